//! Compares the figures of two chiplog brokers with those of two Kafka brokers with jmx_exporter.

mod long {
    use std::collections::BTreeMap;

    use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, POLL};
    use chiplog_tests::fetched::{Isolation, fetch};
    use chiplog_tests::node::Setup;
    use chiplog_tests::paths::free_port;
    use chiplog_tests::raw::{batch, batch_by, produce_to, try_end_offset};
    use chiplog_tests::state::{SOON, reach_in_steps};

    use crate::http::HttpTestClient;
    use crate::metrics_page::MetricsPage;
    use crate::monitoring::with_jmx_exporter;

    const MESSAGE_TOO_LARGE: i16 = 10;
    const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;

    /// The series whose values depend only on the traffic, and not on its timing.
    const COMPARED: &[&str] = &[
        "kafka_server_brokertopicmetrics_bytesin_total",
        "kafka_server_brokertopicmetrics_bytesout_total",
        "kafka_server_brokertopicmetrics_bytesrejected_total",
        "kafka_server_brokertopicmetrics_messagesin_total",
        "kafka_server_brokertopicmetrics_totalproducerequests_total",
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        "kafka_server_brokertopicmetrics_failedfetchrequests_total",
        "kafka_server_brokertopicmetrics_replicationbytesin_total",
        "kafka_server_brokertopicmetrics_replicationbytesout_total",
        "kafka_server_replicamanager_leadercount",
        "kafka_server_replicamanager_partitioncount",
        "kafka_server_replicamanager_underreplicatedpartitions",
        "kafka_server_replicamanager_underminisrpartitioncount",
        "kafka_server_replicamanager_atminisrpartitioncount",
        "kafka_server_kafkaserver_brokerstate",
        "kafka_cluster_partition_replicascount",
        "kafka_cluster_partition_atminisr",
        "kafka_cluster_partition_underminisr",
        "kafka_cluster_partition_underreplicated",
        "kafka_log_log_size",
        "kafka_log_log_logstartoffset",
        "kafka_log_log_logendoffset",
        "kafka_controller_kafkacontroller_activecontrollercount",
        "kafka_controller_kafkacontroller_activebrokercount",
        "kafka_controller_kafkacontroller_globaltopiccount",
        "kafka_controller_kafkacontroller_globalpartitioncount",
        "kafka_controller_kafkacontroller_offlinepartitionscount",
        "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
    ];

    #[test]
    fn the_same_traffic_gives_the_same_figures() {
        let of_kafka = figures_after_traffic(BrokerKind::Kafka);
        let of_chiplog = figures_after_traffic(BrokerKind::Chiplog);
        assert!(of_kafka.len() > 50, "{of_kafka:#?}");
        let differences: BTreeMap<_, _> = (of_kafka.keys().chain(of_chiplog.keys()))
            .map(|series| (series, [of_kafka.get(series), of_chiplog.get(series)]))
            .filter(|(_, [kafka, chiplog])| kafka != chiplog)
            .collect();
        assert!(differences.is_empty(), "Kafka, chiplog: {differences:#?}");
        println!("{} figures above zero are equal", of_kafka.len());
    }

    /// Returns the values above zero, since Kafka creates a topic's series at its first event.
    fn figures_after_traffic(kind: BrokerKind) -> BTreeMap<String, f64> {
        let ports = BTreeMap::from([(1, free_port()), (2, free_port())]);
        let cluster = Cluster::start(ClusterOptions {
            brokers: kind.with_ids([1, 2]),
            settings: &[("message.max.bytes", "10000")],
            adapt: &|id, setup| with_metrics_port(setup, kind, ports[&id]),
            ..ClusterOptions::default()
        });
        let topics: [(&str, &[i32], usize); 3] = [
            ("my.orders", &[1, 2], 2),
            ("payments", &[2, 1], 1),
            ("single", &[2], 1),
        ];
        for (topic, replicas, in_sync_min) in topics {
            cluster.create_topic_on(topic, replicas, in_sync_min);
            send_traffic(&cluster, replicas[0], topic);
        }
        let scrape = |id: i32| {
            let address = ([127, 0, 0, 1], ports[&id]).into();
            let response = HttpTestClient {
                address,
                from: None,
            }
            .get("/metrics");
            MetricsPage::parse(response.text_with_status(200))
        };
        reach_in_steps(POLL, "the controller has counted all topics", SOON, || {
            let counted = scrape(1).sum("kafka_controller_kafkacontroller_globaltopiccount", &[]);
            (counted >= topics.len() as f64).then_some(())
        });
        let mut figures = BTreeMap::new();
        for id in [1, 2] {
            let page = scrape(id);
            let samples = COMPARED.iter().flat_map(|name| page.samples(name));
            let above_zero = samples.filter(|it| it.value > 0.0);
            figures.extend(
                above_zero.map(|it| (format!("{id} {} {:?}", it.name, it.labels), it.value)),
            );
        }
        figures
    }

    fn with_metrics_port(setup: Setup, kind: BrokerKind, port: u16) -> Setup {
        if kind == BrokerKind::Chiplog {
            return setup.set("chiplog.http.listener", &format!("127.0.0.1:{port}"));
        }
        with_jmx_exporter(setup, port)
    }

    /// Sends each request once, since a repeated one would count again.
    fn send_traffic(cluster: &Cluster, leader: i32, topic: &str) {
        let mut client = cluster[leader].connect();
        reach_in_steps(POLL, "the broker leads", SOON, || {
            try_end_offset(&mut client, topic, 0).ok()
        });
        let mut produce = |records: Vec<u8>| {
            let response = produce_to(&mut client, topic, &records);
            response.expect("the broker responds").0
        };
        for records in 1..=topic.len() {
            assert_eq!(produce(batch(&vec![topic.as_bytes(); records])), 0);
        }
        assert_eq!(produce(batch_by(7, 0, 0, &[b"first"])), 0);
        let after_gap = batch_by(7, 0, 5, &[b"sixth"]);
        assert_eq!(produce(after_gap), OUT_OF_ORDER_SEQUENCE_NUMBER);
        assert_eq!(produce(batch(&[&[0; 20_000]])), MESSAGE_TOO_LARGE);
        for offset in [0, 3, 1_000_000] {
            fetch(
                &mut client,
                topic,
                offset,
                Isolation::ReadUncommitted,
                1 << 20,
            );
        }
    }
}
