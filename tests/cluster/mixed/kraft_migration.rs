//! Shows: Kafka's controllers migrate a ZooKeeper cluster of chiplog and Kafka brokers to KRaft, and the cluster can
//! go back until the last step. Clients lose no acknowledged record, and read none twice or out of order.
//!
//! The steps are those of docs/migrate-from-kafka.md. With `CHIPLOG_TEST_TARGET=kafka` all brokers are Kafka.

mod long {
    use std::fs;
    use std::time::Instant;

    use chiplog_tests::cluster::{
        BrokerKind, Cluster, ClusterOptions, KraftQuorum, KraftQuorumOptions, METADATA_LOG,
        MetadataService, POLL,
    };
    use chiplog_tests::load::Load;
    use chiplog_tests::node::Node;
    use chiplog_tests::records;
    use chiplog_tests::state::{SOON, reach_in_steps};

    const ENABLE: &str = "zookeeper.metadata.migration.enable";
    const CONNECT: &str = "zookeeper.connect";
    const PROTOCOLS: &str =
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT";
    /// The broker that is always Kafka.
    const KAFKA: i32 = 2;

    struct MigratedCluster {
        /// Dropped first: after a failure it queries the cluster for the states of its transactions.
        load: Load,
        cluster: Cluster,
    }

    #[test]
    fn a_mixed_cluster_is_migrated_to_kraft() {
        let mut migrated = MigratedCluster::start();
        migrated.enable_migration();
        migrated.change_topics();
        migrated.restart(1, |_| {});
        migrated.load.measure(|| {
            migrated.cluster[3].kill();
            migrated.cluster[3].start_again();
            migrated.cluster.wait_until_settled();
        });
        for id in 1..=3 {
            migrated.restart_in_kraft_mode(id);
        }
        let quorum = migrated.cluster.quorum_mut();
        for id in quorum.ids() {
            quorum[id].stop();
            quorum[id].unset(ENABLE);
            quorum[id].unset(CONNECT);
        }
        quorum.start_again();
        migrated.cluster.create_topic_through(3, "afterwards", 1);
        let znodes = migrated.cluster.zookeeper.znodes();
        assert!(!znodes.contains_key("/brokers/topics/afterwards"));
        migrated.finish();
    }

    #[test]
    fn a_migration_is_rolled_back() {
        let mut migrated = MigratedCluster::start();
        migrated.enable_migration();
        for id in [1, KAFKA] {
            migrated.restart_in_kraft_mode(id);
        }
        migrated.change_topics();
        let connect = migrated.cluster.zookeeper.connect();
        for id in [1, KAFKA] {
            migrated.restart(id, |broker| {
                broker.unset("process.roles");
                broker.set(CONNECT, &connect);
                broker.set(ENABLE, "true");
            });
        }

        let mut quorum = migrated.cluster.quorum.take().expect("it was started");
        quorum.kill();
        for znode in ["/migration", "/controller"] {
            migrated.cluster.zookeeper.delete(znode);
        }
        // Until then a broker that stops would wait for the quorum's controlled shutdown.
        migrated.cluster.brokers().for_each(wait_for_zk_controller);
        // Until its restart, Kafka ignores a state with a lower partition epoch than the quorum's.
        for id in [KAFKA, 1, 3] {
            migrated.restart(id, |broker| {
                for key in [
                    ENABLE,
                    "controller.listener.names",
                    quorum.address_setting().0,
                ] {
                    broker.unset(key);
                }
            });
        }
        let cluster = &migrated.cluster;
        for id in [1, 3]
            .into_iter()
            .filter(|id| cluster.kind(*id) == BrokerKind::Chiplog)
        {
            assert!(!cluster[id].log_directory().join(METADATA_LOG).exists());
            assert!(
                !cluster[id]
                    .output()
                    .contains("has run as a standalone node")
            );
        }
        cluster.create_topic("afterwards", 1);
        migrated.finish();
    }

    /// Waits until the broker no longer names a random broker as the controller.
    fn wait_for_zk_controller(broker: &Node) {
        const SAMPLES: usize = 20;
        let controller = || Some(broker.describe()?.controller).filter(|id| *id >= 0);
        reach_in_steps(POLL, "a broker controls the cluster again", SOON, || {
            let first = controller()?;
            (0..SAMPLES)
                .all(|_| controller() == Some(first))
                .then_some(())
        });
    }

    impl MigratedCluster {
        fn start() -> MigratedCluster {
            let file = include_str!("server.properties");
            // Beside other tests Kafka's session could expire while it starts.
            let properties = format!("{file}zookeeper.session.timeout.ms=10000\n{PROTOCOLS}\n");
            let kinds = [
                BrokerKind::selected(),
                BrokerKind::Kafka,
                BrokerKind::selected(),
            ];
            let cluster = Cluster::start(ClusterOptions {
                brokers: (1..).zip(kinds).collect(),
                properties: Some(&properties),
                metadata: MetadataService::SharedZooKeeper,
                ..ClusterOptions::default()
            });
            MigratedCluster {
                load: crate::start_load(&cluster),
                cluster,
            }
        }

        /// Returns when the KRaft controller has taken over.
        fn enable_migration(&mut self) {
            let mut quorum = self.start_quorum();
            // Brokers start without it, and Kafka's forwards to a broker as the controller.
            quorum.kill();
            let (key, addresses) = quorum.address_setting();
            for id in [1, 3, KAFKA] {
                self.restart(id, |broker| {
                    broker.set(ENABLE, "true");
                    broker.set("controller.listener.names", "CONTROLLER");
                    broker.set(key, &addresses);
                });
            }
            assert_ne!(self.cluster.controller(), KAFKA);
            self.cluster.create_topic_through(KAFKA, "deleted", 1);

            let figures = self.load.measure(|| {
                quorum.start_again();
                self.cluster.quorum = Some(quorum);
                // Once it knows the KRaft controller, a broker names a random broker as the controller.
                for id in 1..=3 {
                    self.cluster
                        .wait_until_says(id, "a new controller", |it| it.controller == KAFKA);
                }
            });
            println!("the take-over: {figures}");
        }

        fn start_quorum(&self) -> KraftQuorum {
            let znode = self.cluster.zookeeper.znodes()["/cluster/id"].clone();
            let (_, id) = znode.split_once(r#""id":""#).expect("it has an id");
            let properties = format!(
                "{ENABLE}=true\n\
                 {CONNECT}={}\n\
                 zookeeper.connection.timeout.ms=60000\n\
                 inter.broker.listener.name=PLAINTEXT\n\
                 {PROTOCOLS}\n\
                 min.insync.replicas=2\n\
                 leader.imbalance.check.interval.seconds=1\n",
                self.cluster.zookeeper.connect()
            );
            KraftQuorum::start(KraftQuorumOptions {
                cluster_id: id.split('"').next().map(str::to_owned),
                properties,
                ..KraftQuorumOptions::default()
            })
        }

        /// Creates, configures, reassigns and deletes topics under the KRaft controller.
        fn change_topics(&self) {
            let cluster = &self.cluster;
            cluster.create_topic_through(3, "forwarded", 1);
            cluster.create_topic_on("moved", &[3, KAFKA], 1);
            records::write(&cluster[3], "moved", 0..100);
            let alter = "configs --alter --entity-type topics --entity-name moved --add-config retention.ms=7200000";
            cluster.run(3, alter).succeeded();
            // The leader learns of the new replica within its leader epoch.
            let plan = cluster[3].log_directory().with_file_name("plan.json");
            let json = r#"{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[3,2,1]}]}"#;
            fs::write(&plan, json).expect("the directory is writable");
            let execute = format!(
                "reassign-partitions --execute --reassignment-json-file {}",
                plan.display()
            );
            cluster.run(3, &execute).succeeded();
            cluster.wait_for_isr(&[1, 2, 3], "moved", 3, &[1, 2, 3]);
            cluster
                .run(3, "topics --delete --topic deleted")
                .succeeded();
            cluster.wait_until_all_say("the topic is deleted", |it| {
                it.first_of("deleted").is_none()
            });
            reach_in_steps(20 * POLL, "ZooKeeper has the changes", SOON, || {
                let znodes = cluster.zookeeper.znodes();
                let is_written = znodes.get("/config/topics/moved")?.contains("7200000")
                    && znodes.contains_key("/brokers/topics/forwarded")
                    && !znodes.contains_key("/brokers/topics/deleted");
                is_written.then_some(())
            });
        }

        fn restart_in_kraft_mode(&mut self, id: i32) {
            self.restart(id, |broker| {
                broker.unset(ENABLE);
                broker.unset(CONNECT);
                broker.set("process.roles", "broker");
                broker.set("node.id", &id.to_string());
            });
        }

        /// Returns when all replicas are in sync again.
        fn restart(&mut self, id: i32, reconfigure: impl FnOnce(&mut Node)) {
            let (kind, cluster) = (self.cluster.kind(id), &mut self.cluster);
            let begin = Instant::now();
            let figures = self.load.measure(|| {
                cluster[id].stop();
                reconfigure(&mut cluster[id]);
                cluster.replace(id, kind);
                cluster.wait_until_settled();
            });
            if kind == BrokerKind::Kafka {
                // In ZooKeeper mode it serves clients before the controller has told it of any topic.
                self.load.accept_unknown_topics_since(begin);
            }
            println!("{kind:?} restarted: {figures}");
        }

        fn finish(mut self) {
            let leader = self.cluster.leader_in_sync("moved");
            assert_eq!(
                records::count_missing(&self.cluster[leader], "moved", 100),
                0
            );
            let describe = "configs --describe --entity-type topics --entity-name moved";
            assert!(
                self.cluster
                    .run(1, describe)
                    .succeeded()
                    .contains("retention.ms=7200000")
            );
            self.load.finish(&self.cluster);
        }
    }
}
