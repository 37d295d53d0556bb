//! Shows: a Kafka cluster of three combined nodes becomes chiplog and Kafka again under load, each node with the
//! directories and the `server.properties` of the one that it replaces. Clients lose no acknowledged record, and read
//! none twice or out of order. Prints how long they waited. With Kafka 4.3 they use its transactions and groups of both
//! protocols, and Kafka loads what chiplog has compacted.

mod long {
    use chiplog_tests::cluster::BrokerKind::{self, Chiplog, Kafka};
    use chiplog_tests::cluster::{
        Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource, MetadataService,
    };
    use chiplog_tests::load::{Load, LoadPace};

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
        roll(&mut cluster, &load, Chiplog);
        cluster.compact("__consumer_offsets");
        assert_kafka_returns(&mut cluster, load);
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
        roll(&mut cluster, &load, Chiplog);
        assert_kafka_returns(&mut cluster, load);
    }

    fn assert_kafka_returns(cluster: &mut Cluster, mut load: Load) {
        roll(cluster, &load, Kafka);
        load.finish(cluster);
        cluster.assert_logs_of_voters_are_equal();
        crate::assert_kafka_loads_all(cluster);
    }

    fn roll(cluster: &mut Cluster, load: &Load, next: BrokerKind) {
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
            let leader = cluster.kind(cluster.active_controller());
            println!("node {id} becomes {next:?}, then {leader:?} leads: {figures}");
            // The next node of the other kind has to take over what this leader writes.
            cluster.create_topic_through(id, &format!("{next:?}-{id}"), 1);
            cluster.wait_until_settled();
            cluster.assert_logs_of_voters_are_equal();
        }
    }

    fn start_kafka(quorum: KraftQuorumOptions) -> Cluster {
        let mut cluster = Cluster::start(ClusterOptions {
            brokers: Kafka.with_ids(1..=3),
            properties: Some(include_str!("server.properties")),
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
