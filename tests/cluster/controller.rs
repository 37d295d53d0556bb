//! What operators do to a cluster of three, intended or not. After each act it has a controller, all replicas
//! are in sync again, no record is lost, and topics can be created. `CHIPLOG_TEST_TARGET=kafka` does the same
//! to Kafka.

use std::fs;

use chiplog_tests::command_line::{chiplog, chiplog_with_input};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::state::{SOON, reach, reach_in_steps};
use chiplog_tests::zookeeper::{ZooKeeper, wait_until_deleted};
use rustix::process::Signal;
use serde_json::Value;

type Act = (&'static str, fn(&mut Three));

const ACTS: [Act; 7] = [
    ("the-controllers-znode-is-deleted", |cluster| {
        let epoch = |cluster: &Three| cluster.zookeeper.znodes().remove("/controller_epoch");
        let before = epoch(cluster);
        cluster.zookeeper.delete("/controller");
        reach("there is an election", SOON, || {
            (epoch(cluster) != before).then_some(())
        });
    }),
    ("the-controllers-machine-is-suspended", |cluster| {
        let id = cluster.controller();
        cluster.brokers[id].signal(Signal::STOP);
        wait_until_deleted(cluster.zookeeper.port(), &format!("/brokers/ids/{id}"));
        cluster.brokers[id].signal(Signal::CONT);
    }),
    ("the-controllers-disk-is-replaced", |cluster| {
        let id = cluster.controller();
        let broker = &mut cluster.brokers[id];
        broker.stop();
        fs::remove_dir_all(broker.log_directory()).expect("the broker has stopped");
        broker.start_again();
    }),
    ("all-brokers-are-stopped-at-once", |cluster| {
        for broker in &cluster.brokers {
            broker.signal(Signal::TERM);
        }
        for broker in &mut cluster.brokers {
            reach("the broker ends", SOON, || {
                (!broker.is_running()).then_some(())
            });
        }
        cluster.brokers.iter_mut().rev().for_each(Node::start_again);
    }),
    ("the-broker-that-stopped-first-starts-first", |cluster| {
        for broker in &mut cluster.brokers {
            broker.stop();
        }
        cluster.brokers.iter_mut().for_each(Node::start_again);
    }),
    ("a-topic-is-deleted-while-a-broker-is-down", |cluster| {
        cluster.create("gone");
        cluster.brokers[2].stop();
        cluster.run(&["topics", "--delete", "--topic", "gone"]);
        assert!(
            cluster
                .zookeeper
                .znodes()
                .contains_key("/brokers/topics/gone")
        );
        cluster.brokers[2].start_again();
        reach("the deletion ends", SOON, || {
            let znodes = cluster.zookeeper.znodes();
            (!znodes.keys().any(|path| path.contains("/gone"))).then_some(())
        });
        assert!(!cluster.brokers[2].log_directory().join("gone-0").exists());
        cluster.create("gone");
    }),
    ("zookeeper-is-restarted", |cluster| {
        cluster.zookeeper.kill();
        cluster.zookeeper.start_again();
    }),
];

/// Brokers 0 to 2.
struct Three {
    brokers: Vec<Node>,
    zookeeper: ZooKeeper,
}

#[test]
fn a_cluster_recovers_from_what_operators_do() {
    let mut cluster = Three::start();
    cluster.controller();
    cluster.create("t");
    let bootstrap = cluster.brokers[0].bootstrap();
    let mut written = String::new();
    for (done, (name, act)) in ACTS.into_iter().enumerate() {
        println!("{name}");
        let produce = [
            "console-producer",
            "--bootstrap-server",
            &bootstrap,
            "--topic",
            "t",
        ];
        chiplog_with_input(&produce, name.as_bytes()).succeeded();
        written += &format!("{name}\n");
        act(&mut cluster);
        cluster.controller();
        cluster.create(name);
        let count = format!("--max-messages={}", done + 1);
        let read = cluster.run(&[
            "console-consumer",
            "--topic=t",
            "--partition=0",
            "--offset=earliest",
            "--timeout-ms=60000",
            &count,
        ]);
        assert_eq!(read, written, "{name}");
    }
}

impl Three {
    fn start() -> Three {
        let zookeeper = ZooKeeper::start();
        let port = zookeeper.port();
        let target = match Target::selected() {
            Target::Chiplog => Target::Chiplog,
            _ => Target::KafkaWithZooKeeper { port },
        };
        let setup = |id: usize| {
            Setup::new()
                .of(target)
                .set("broker.id", &id.to_string())
                .set("zookeeper.connect", &format!("127.0.0.1:{port}"))
                .set("zookeeper.connection.timeout.ms", "60000")
                .set(super::SESSION_TIMEOUT.0, super::SESSION_TIMEOUT.1)
                .set("controlled.shutdown.retry.backoff.ms", "100")
                .set("min.insync.replicas", "2")
        };
        Three {
            brokers: (0..3).map(setup).map(Node::start_with).collect(),
            zookeeper,
        }
    }

    /// Waits until all brokers know each other and the elected controller, and all replicas are in sync.
    fn controller(&self) -> usize {
        reach_in_steps(SOON / 600, "the cluster is complete", SOON, || {
            let znodes = self.zookeeper.znodes();
            let elected: Value = serde_json::from_str(znodes.get("/controller")?).ok()?;
            for (id, broker) in self.brokers.iter().enumerate() {
                znodes.get(&format!("/brokers/ids/{id}"))?;
                let run = chiplog(&[
                    "cluster",
                    "--bootstrap-server",
                    &broker.bootstrap(),
                    "--output",
                    "json",
                ]);
                let seen: Value = serde_json::from_str(&run.output).ok()?;
                let counts = ["brokers", "underReplicated", "offline"]
                    .map(|key| seen[key].as_array().map(Vec::len));
                if counts != [Some(3), Some(0), Some(0)]
                    || seen["controller"] != elected["brokerid"]
                {
                    return None;
                }
            }
            Some(elected["brokerid"].as_u64()? as usize)
        })
    }

    fn create(&self, topic: &str) {
        self.run(&[
            "topics",
            "--create",
            "--topic",
            topic,
            "--replication-factor",
            "3",
        ]);
        self.controller();
    }

    fn run(&self, arguments: &[&str]) -> String {
        let bootstrap = self.brokers[0].bootstrap();
        chiplog(&[arguments, &["--bootstrap-server", &bootstrap]].concat()).succeeded()
    }
}
