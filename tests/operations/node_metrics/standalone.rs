//! Logs, the process and the start of a standalone node.

use std::fs;
use std::io::Write;
use std::process::Command;
use std::thread;
use std::time::SystemTime;

use chiplog_tests::certificates::CertificateAuthority;
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::Body;
use chiplog_tests::state::{SOON, reach};

use super::{produce, run, standalone, value, wait_for_values};
use crate::http::HttpTestClient;
use crate::metrics_page::MetricsPage;

const DELETE_RECORDS: i16 = 21;

fn now_s() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64()
}

#[test]
fn a_standalone_node_reports_its_logs_and_is_its_own_controller() {
    let node = standalone(&[]);
    node.create_topic("a.b", 3);
    node.create_topic_with("c", 1, &[("min.insync.replicas", "2")]);
    produce(&node, "a.b", 4);
    produce(&node, "a.b", 3);
    let partition = Body::new().i32(1).string("a.b").i32(1).i32(0);
    node.connect()
        .ask(DELETE_RECORDS, 0, &partition.i64(2).i32(30_000));
    let segment = node.log_directory().join("a.b-0/00000000000000000000.log");
    let size = fs::metadata(segment).unwrap().len() as i64;
    let page = wait_for_values(
        &node,
        &[
            ("kafka_server_kafkaserver_brokerstate", 3),
            ("log:size topic=a.b partition=0", size),
            ("log:logstartoffset topic=a.b partition=0", 2),
            ("log:logendoffset topic=a.b partition=0", 7),
            ("log:logendoffset topic=a.b partition=2", 0),
            ("partition:replicascount topic=c partition=0", 1),
            // The minimum is at most the number of replicas.
            ("partition:underminisr topic=c partition=0", 0),
            ("partition:atminisr topic=c partition=0", 1),
            ("replicas:leadercount", 4),
            ("replicas:partitioncount", 4),
            ("replicas:underminisrpartitioncount", 0),
            ("fetchers:maxlag clientId=Replica", 0),
            ("fetchers:minfetchrate clientId=Replica", 0),
            ("controller:activecontrollercount", 1),
            ("controller:activebrokercount", 1),
            ("controller:globaltopiccount", 2),
            ("controller:globalpartitioncount", 4),
            ("controller:offlinepartitionscount", 0),
            ("elections:uncleanleaderelections_total", 0),
            ("chiplog_leadership_changes_total", 4),
            ("chiplog_cluster_brokers_down", 0),
        ],
    );
    for absent in ["zookeeper:syncconnects_total", "kafka_brokers"] {
        assert_eq!(value(&page, absent), None, "{absent}");
    }

    run(&node, "topics --delete --topic a.b");
    let page = wait_for_values(&node, &[("replicas:partitioncount", 1)]);
    assert_eq!(page.samples("kafka_log_log_size").len(), 1);
}

#[test]
fn less_detail_keeps_the_sums() {
    for (detail, sizes) in [("partition", 5), ("topic", 2), ("broker", 1)] {
        let node = standalone(&[("chiplog.metrics.detail", detail)]);
        for (topic, partitions) in [("a", 3), ("b", 2)] {
            node.create_topic(topic, partitions);
            produce(&node, topic, 1);
        }
        let page = wait_for_values(&node, &[("replicas:leadercount", 5)]);
        let of_topic = |topic| {
            node.log_directory()
                .join(format!("{topic}-0/{:020}.log", 0))
        };
        let bytes = ["a", "b"].map(|it| fs::metadata(of_topic(it)).unwrap().len() as f64);
        assert_eq!(page.samples("kafka_log_log_size").len(), sizes, "{detail}");
        assert_eq!(page.sum("kafka_log_log_size", &[]), bytes[0] + bytes[1]);
        assert_eq!(page.sum("kafka_cluster_partition_atminisr", &[]), 5.0);
        let flags = page.samples("kafka_cluster_partition_underminisr").len();
        assert_eq!(flags, if detail == "partition" { 5 } else { 1 });
    }
}

#[test]
fn the_series_of_the_process_are_those_of_the_kernel() {
    let before = now_s();
    let node = standalone(&[("chiplog.io", "epoll")]);
    let proc = |name: &str| format!("/proc/{}/{name}", node.process_id());
    let cpu_before = node.processor_time().as_secs_f64();
    let page = MetricsPage::of(&node);
    let found = |sample| value(&page, sample).unwrap_or_else(|| panic!("no {sample}"));
    let cpu = cpu_before - 0.02..=node.processor_time().as_secs_f64() + 0.02;
    assert!(cpu.contains(&found("process_cpu_seconds_total")));
    assert!((before..=now_s()).contains(&found("process_start_time_seconds")));
    let resident = found("process_resident_memory_bytes");
    assert!((0.5..2.0).contains(&(resident / node.resident_bytes() as f64)));
    assert!(found("process_virtual_memory_bytes") > resident);
    let limits = fs::read_to_string(proc("limits")).unwrap();
    assert!(limits.contains(&format!(" {} ", found("process_max_fds"))));
    let build = format!(
        "chiplog_build_info version={} io=epoll",
        env!("CARGO_PKG_VERSION")
    );
    assert_eq!(found(&build), 1.0);
    reach("threads and descriptors are the kernel's", SOON, || {
        let page = MetricsPage::of(&node);
        let count = |name| fs::read_dir(proc(name)).unwrap().count() as f64;
        // The scrape's connection is closed by now, or soon.
        let has_descriptors =
            (0.0..=1.0).contains(&(value(&page, "process_open_fds")? - count("fd")));
        (has_descriptors && value(&page, "process_threads")? == count("task")).then_some(())
    });
}

#[test]
fn the_expiry_of_a_certificate_follows_its_reload() {
    const DAY_S: f64 = 86_400.0;
    let authority = CertificateAuthority::new();
    let certify = |days: u32| {
        authority.openssl(&format!(
            "req -x509 -CA ca.pem -CAkey ca.key -subj /CN=broker -days {days} -keyout own.key -out own.crt"
        ));
        let parts =
            ["own.key", "own.crt", "ca.pem"].map(|it| fs::read(authority.path(it)).unwrap());
        fs::write(authority.path("next.pem"), parts.concat()).unwrap();
        fs::rename(authority.path("next.pem"), authority.path("own.pem")).unwrap();
    };
    let began = now_s().floor();
    certify(3);
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{{port}},SSL://127.0.0.1:{}",
        free_port()
    );
    let node = standalone(&[
        ("listeners", &listeners),
        ("advertised.listeners", &listeners),
        ("ssl.keystore.type", "PEM"),
        (
            "ssl.keystore.location",
            authority.path("own.pem").to_str().unwrap(),
        ),
    ]);
    let sample = "chiplog_certificate_expiry_timestamp_seconds listener=SSL";
    let first = value(&MetricsPage::of(&node), sample).unwrap();
    assert!((began..=now_s()).contains(&(first - 3.0 * DAY_S)));
    // The authority's certificate has 30 days, and is now the first to expire.
    certify(300);
    let second = super::wait_for_more_than(&node, sample, first);
    assert_eq!(((second - began) / DAY_S).round(), 30.0);
}

#[test]
fn a_starting_node_reports_the_logs_left_to_load() {
    let mut node = standalone(&[("num.recovery.threads.per.data.dir", "1")]);
    node.create_topic("t", 5);
    let (http, epochs) = (
        HttpTestClient::of(&node),
        node.log_directory().join("t-2/leader-epoch-checkpoint"),
    );
    node.stop();
    // Logs are loaded in order, and reading a pipe waits for its writer.
    let _ = fs::remove_file(&epochs);
    assert!(
        Command::new("mkfifo")
            .arg(&epochs)
            .status()
            .unwrap()
            .success()
    );
    let page = thread::scope(|scope| {
        scope.spawn(|| node.start_again());
        let mut pipe = fs::File::options().write(true).open(&epochs).unwrap();
        let response = http.get("/metrics");
        fs::remove_file(&epochs).unwrap();
        pipe.write_all(b"0\n0\n").unwrap();
        MetricsPage::parse(response.text_with_status(200))
    });
    assert_eq!(
        value(&page, "kafka_server_kafkaserver_brokerstate"),
        Some(2.0)
    );
    assert_eq!(value(&page, "chiplog_logs_left_to_load"), Some(3.0));
    assert_eq!(value(&page, "replicas:leadercount"), None);
    wait_for_values(
        &node,
        &[
            ("chiplog_logs_left_to_load", 0),
            ("replicas:leadercount", 5),
        ],
    );
}

mod long {
    use std::time::Instant;

    use super::*;

    #[test]
    fn ten_thousand_replicas_are_scraped() {
        let node = standalone(&[]);
        for topic in 0..100 {
            node.create_topic(&format!("topic-{topic}"), 100);
        }
        let http = HttpTestClient::of(&node);
        for _ in 0..5 {
            let began = Instant::now();
            let response = http.get("/metrics");
            let took = began.elapsed();
            let page = MetricsPage::parse(response.text_with_status(200));
            let collected_s = value(&page, "chiplog_scrape_duration_seconds").unwrap();
            println!(
                "{} bytes in {took:?}, collected in {collected_s} s",
                response.body.len()
            );
            assert_eq!(page.samples("kafka_log_log_logendoffset").len(), 10_000);
            assert_eq!(value(&page, "replicas:leadercount"), Some(10_000.0));
        }
    }
}
