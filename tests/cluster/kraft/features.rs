//! Shows: a cluster whose features are beyond those of Kafka 3.9 refuses the broker, whose log names each of them. At
//! the oldest level that it supports it replicates with Kafka in both directions, and follows an upgrade.

mod long {
    use chiplog_tests::cluster::{BrokerKind, Cluster, KraftQuorumOptions};
    use chiplog_tests::java::{Tool, run};
    use chiplog_tests::node::{KafkaRelease, Node};
    use chiplog_tests::records::write;

    use crate::kraft::under;

    #[test]
    fn the_log_names_each_feature_that_is_in_the_way() {
        let quorum = KraftQuorumOptions {
            release: KafkaRelease::V4_3,
            release_version: "4.3",
            ..KraftQuorumOptions::default()
        };
        let cluster = Cluster::start(under(quorum, Vec::new()));
        let setup = cluster.setup(1, BrokerKind::Chiplog);
        let setup = setup.set("initial.broker.registration.timeout.ms", "30000");
        let failed = Node::try_start_with(setup).expect_err("the broker is refused");
        assert!(!failed.status.success());
        for (feature, level) in [
            ("metadata.version", "30"),
            ("group.version", "1"),
            ("transaction.version", "2"),
            ("eligible.leader.replicas.version", "1"),
            ("share.version", "1"),
            ("streams.version", "1"),
        ] {
            let mut after_name = failed.output.split(feature).skip(1);
            let is_named = after_name.any(|rest| {
                let mut numbers = rest.split(|it: char| !it.is_ascii_digit());
                numbers.find(|it| !it.is_empty()) == Some(level)
            });
            assert!(is_named, "{feature} {level}:\n{}", failed.output);
        }
    }

    #[test]
    fn replication_with_kafka_goes_on_from_the_oldest_level_to_the_newest() {
        let quorum = KraftQuorumOptions {
            release_version: "3.3",
            ..KraftQuorumOptions::default()
        };
        let brokers = vec![(1, BrokerKind::Chiplog), (2, BrokerKind::Kafka)];
        let cluster = Cluster::start(under(quorum, brokers));
        let replicate = |release: &str| {
            for (leader, follower) in [(1, 2), (2, 1)] {
                let topic = format!("at-{release}-from-{leader}");
                cluster.create_topic_on(&topic, &[leader, follower], 2);
                write(&cluster[leader], &topic, 0..3);
            }
        };
        replicate("3.3");
        // These change the version of Fetch, add SCRAM, and add directories.
        for release in ["3.5", "3.7", "3.9"] {
            let bootstrap = cluster[1].bootstrap();
            let upgrade = [
                "--bootstrap-server",
                &bootstrap,
                "upgrade",
                "--metadata",
                release,
            ];
            run(Tool::Features, &upgrade).succeeded();
            replicate(release);
        }
        write(&cluster[1], "at-3.3-from-1", 3..6);
        cluster.assert_replicas_are_equal();
        cluster.assert_metadata_logs_are_equal();
    }
}
