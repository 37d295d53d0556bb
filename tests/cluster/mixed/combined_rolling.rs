//! Shows: a Kafka cluster of three combined nodes becomes chiplog and Kafka again under load, each node with the
//! directories and the `server.properties` of the one that it replaces. Clients lose no acknowledged record, and read
//! none twice or out of order. Prints how long they waited. With Kafka 4.4 and its default features they use its
//! transactions and all four kinds of groups, and Kafka loads what chiplog has compacted.

mod long {
    use chiplog_tests::cluster::BrokerKind::{self, Chiplog, Kafka};
    use chiplog_tests::cluster::{
        Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource, MetadataService,
    };
    use chiplog_tests::load::{Load, LoadPace};
    use chiplog_tests::node::KafkaRelease;
    use chiplog_tests::share::{self, Queue};

    #[test]
    fn static_voters_become_chiplog_and_return() {
        assert_nodes_of_kafka_3_return(KraftVoterSource::Static);
    }

    #[test]
    fn dynamic_voters_become_chiplog_and_return() {
        assert_nodes_of_kafka_3_return(KraftVoterSource::Dynamic);
    }

    #[test]
    fn nodes_of_kafka_4_become_chiplog_and_return() {
        let mut cluster = start_kafka(KraftQuorumOptions::combined_of_kafka_4());
        let mut load = crate::start_load_of_kafka_4(&cluster, &[]);
        load.add_group_of_kafka_4();
        load.add_streams_group(&cluster);
        let mut queue = Queue::start(&cluster);
        roll(&mut cluster, &load, Some(&queue), Chiplog);
        // With a new member, Kafka loads records of a share group that chiplog has written.
        queue.kill_java_consumer(&cluster);
        queue.wait_for_progress();
        cluster.compact("__consumer_offsets");
        let listed = cluster.run(1, "groups --list").succeeded();
        for kind in ["Classic", "Consumer", "Share", "Streams"] {
            assert!(listed.contains(kind), "{listed}");
        }
        roll(&mut cluster, &load, Some(&queue), Kafka);
        queue.finish(&cluster);
        finish(&cluster, load);
        crate::assert_transactions_had_version_2(&cluster);
    }

    fn assert_nodes_of_kafka_3_return(voters: KraftVoterSource) {
        let mut cluster = start_kafka(KraftQuorumOptions {
            roles: KraftRoles::Combined,
            voters,
            properties: "broker.session.timeout.ms=10000\n".into(),
            ..KraftQuorumOptions::default()
        });
        let load = crate::start_load_at(&cluster, LoadPace::of_this_check());
        for next in [Chiplog, Kafka] {
            roll(&mut cluster, &load, None, next);
        }
        finish(&cluster, load);
    }

    fn finish(cluster: &Cluster, mut load: Load) {
        load.finish(cluster);
        cluster.assert_logs_of_voters_are_equal();
        crate::assert_kafka_loads_all(cluster);
    }

    fn roll(cluster: &mut Cluster, load: &Load, queue: Option<&Queue>, next: BrokerKind) {
        let mut rest = vec![1, 2, 3];
        while !rest.is_empty() {
            // The active controller is next whenever it is one of the rest, so that the lead moves most often.
            let active = cluster.active_controller();
            let id = rest.remove(rest.iter().position(|id| *id == active).unwrap_or(0));
            let figures = load.measure(|| {
                match rest.len() {
                    1 => cluster[id].kill(),
                    _ => _ = cluster[id].stop(),
                }
                cluster.replace(id, next);
                cluster.wait_until_settled();
            });
            if let Some(queue) = queue {
                queue.wait_for_progress();
            }
            let leader = cluster.kind(cluster.active_controller());
            println!("node {id} becomes {next:?}, then {leader:?} leads: {figures}");
            // The next node of the other kind has to take over what this leader writes.
            cluster.create_topic_through(id, &format!("{next:?}-{id}"), 1);
            cluster.wait_until_settled();
            cluster.assert_logs_of_voters_are_equal();
        }
    }

    fn start_kafka(quorum: KraftQuorumOptions) -> Cluster {
        let release = quorum.release;
        let mut cluster = Cluster::start(ClusterOptions {
            brokers: Kafka.with_ids(1..=3),
            properties: Some(include_str!("server.properties")),
            adapt: &|_, setup| match release {
                KafkaRelease::V3_9 => setup,
                // Each kind loads share states from a log that the other has pruned.
                KafkaRelease::V4_4 => share::quick(setup)
                    .with("share.coordinator.state.topic.prune.interval.ms", "2000")
                    .with(
                        "share.coordinator.cold.partition.snapshot.interval.ms",
                        "2000",
                    ),
            },
            metadata: MetadataService::Kraft(quorum),
            ..ClusterOptions::default()
        });
        // The file of a Kafka node has no key of chiplog.
        for node in cluster.brokers_mut() {
            node.unset("chiplog.standalone");
        }
        cluster
    }
}
