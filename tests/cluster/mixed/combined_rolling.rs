//! Shows: a Kafka cluster of three combined nodes becomes chiplog and Kafka again under load, each node with the
//! directories and the `server.properties` of the one that it replaces. Clients lose no acknowledged record, and read
//! none twice or out of order. Prints how long they waited.

mod long {
    use chiplog_tests::cluster::BrokerKind::{Chiplog, Kafka};
    use chiplog_tests::cluster::{
        Cluster, ClusterOptions, KraftQuorumOptions, KraftRoles, KraftVoterSource, MetadataService,
    };
    use chiplog_tests::load::LoadPace;

    #[test]
    fn static_voters_become_chiplog_and_return() {
        assert_nodes_become_chiplog_and_return(KraftVoterSource::Static);
    }

    #[test]
    fn dynamic_voters_become_chiplog_and_return() {
        assert_nodes_become_chiplog_and_return(KraftVoterSource::Dynamic);
    }

    fn assert_nodes_become_chiplog_and_return(voters: KraftVoterSource) {
        let mut cluster = start_kafka(voters);
        let mut load = crate::start_load_at(&cluster, LoadPace::of_this_check());
        for next in [Chiplog, Kafka] {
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
        load.finish(&cluster);
        cluster.assert_logs_of_voters_are_equal();
        for node in cluster.brokers() {
            let is_fault = |line: &&str| line.contains("Encountered") && line.contains(" fault");
            assert_eq!(node.output().lines().find(is_fault), None);
        }
    }

    fn start_kafka(voters: KraftVoterSource) -> Cluster {
        let mut cluster = Cluster::start(ClusterOptions {
            brokers: Kafka.with_ids(1..=3),
            properties: Some(include_str!("server.properties")),
            metadata: MetadataService::Kraft(KraftQuorumOptions {
                roles: KraftRoles::Combined,
                voters,
                properties: "broker.session.timeout.ms=10000\n".into(),
                ..KraftQuorumOptions::default()
            }),
            ..ClusterOptions::default()
        });
        // The file of a Kafka node has no key of chiplog.
        for node in cluster.brokers_mut() {
            node.unset("chiplog.standalone");
        }
        cluster
    }
}
