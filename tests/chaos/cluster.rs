//! Three brokers in their network namespaces, and ZooKeeper.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use chiplog_tests::batch::Stored;
use chiplog_tests::node::{Description, Node, Setup, Target};
use chiplog_tests::raw::{Body, CREATE_TOPICS};
use chiplog_tests::state::{SOON, reach_in_steps};
use chiplog_tests::zookeeper::ZooKeeper;

use crate::network::{Host, Network};

/// The ids of the brokers.
pub const BROKERS: [i32; 3] = [1, 2, 3];
/// The time after which ZooKeeper gives up on a broker, and a leader on a follower.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(4);
/// The pause between two looks at a state.
pub const POLL: Duration = Duration::from_millis(100);

/// The servers, which end in this order when it is dropped.
pub struct Cluster {
    pub brokers: Vec<Node>,
    pub zookeeper: ZooKeeper,
    pub network: Network,
}

impl Cluster {
    /// Starts the servers. The first `kafka` brokers are Kafka.
    pub fn start(kafka: usize) -> Cluster {
        let network = Network::create();
        let zookeeper = ZooKeeper::start();
        let port = zookeeper.port();
        let start = |id| {
            let target = match index(id) < kafka {
                true => Target::KafkaWithZooKeeper { port },
                false => Target::Chiplog,
            };
            let namespace = format!("--net={}", network.namespace(id).display());
            let setup = Setup::new().of(target).properties(&properties(id, port));
            let setup = setup.at(Host::Broker(id).address());
            Node::start_with(setup.through(&["nsenter", &namespace]))
        };
        let mut cluster = Cluster {
            brokers: BROKERS.map(start).into(),
            zookeeper,
            network,
        };
        cluster.wait_until_settled();
        cluster
    }

    /// The broker with this id.
    pub fn broker_mut(&mut self, id: i32) -> &mut Node {
        &mut self.brokers[index(id)]
    }

    /// Waits until all brokers say that all replicas are in sync and the preferred ones lead. Panics if a
    /// broker has ended by itself.
    pub fn wait_until_settled(&mut self) {
        reach_in_steps(POLL, "the cluster is settled", 2 * SOON, || {
            for id in BROKERS {
                assert!(self.broker_mut(id).is_running(), "broker {id} has ended");
            }
            let is_settled = |it: Description| it.is_settled(BROKERS.len());
            let mut said = self.brokers.iter().map(Node::describe);
            said.all(|it| it.is_some_and(is_settled)).then_some(())
        });
    }

    /// Waits until the other brokers say that this one has left the cluster.
    pub fn wait_until_replaced(&self, id: i32) {
        for other in BROKERS.into_iter().filter(|other| *other != id) {
            let what = format!("broker {other} says that {id} has left");
            reach_in_steps(POLL, &what, SOON, || {
                let described = self.brokers[index(other)].describe();
                described.filter(|it| !it.brokers.contains(&id))
            });
        }
    }

    /// Waits until the replicas of each partition, also of internal topics, have the same batches.
    pub fn wait_until_replicas_are_equal(&self) {
        let described = self.brokers[0].describe().expect("the broker answers");
        for partition in described.partitions {
            let name = format!("{}-{}", partition.topic, partition.number);
            reach_in_steps(
                POLL,
                &format!("the replicas of {name} are equal"),
                SOON,
                || {
                    let logs: Vec<_> = self.brokers.iter().map(|it| batches(it, &name)).collect();
                    logs.iter()
                        .all(|log| !log.is_empty() && *log == logs[0])
                        .then_some(())
                },
            );
        }
    }

    /// The id of the controller.
    pub fn controller(&self) -> i32 {
        reach_in_steps(POLL, "a controller is known", SOON, || {
            Some(self.brokers[0].describe()?.controller).filter(|id| *id > 0)
        })
    }

    /// The value of `bootstrap.servers` for clients.
    pub fn bootstrap(&self) -> String {
        let each: Vec<_> = self.brokers.iter().map(Node::bootstrap).collect();
        each.join(",")
    }

    /// Creates a topic with three replicas, and waits until all brokers know it.
    pub fn create_topic(&self, topic: &str, partitions: i32) {
        let head = Body::new().i32(1).string(topic).i32(partitions).i16(3);
        let body = head.i32(0).i32(0).i32(30_000).i8(0);
        let mut controller = self.brokers[index(self.controller())].connect();
        let mut answer = controller.ask(CREATE_TOPICS, 2, &body);
        answer.i32(); // throttle time
        assert_eq!((answer.i32(), answer.string().as_deref()), (1, Some(topic)));
        assert_eq!(answer.i16(), 0, "{topic} is created: {:?}", answer.string());
        for broker in &self.brokers {
            reach_in_steps(POLL, "the topic is known", SOON, || {
                broker.describe()?.leader(topic, 0)
            });
        }
    }

    /// Writes each broker's log, its description of the cluster and its data to `directory`.
    pub fn save_logs(&self, directory: &Path) {
        for (broker, id) in self.brokers.iter().zip(BROKERS) {
            let mut text = broker.output();
            if let Some(it) = broker.describe() {
                let _ = writeln!(
                    text,
                    "brokers {:?}, controller {}",
                    it.brokers, it.controller
                );
                for partition in it.partitions {
                    let _ = writeln!(text, "{partition:?}");
                }
            }
            fs::write(directory.join(format!("broker-{id}.log")), text).expect("writable");
            let data = directory.join(format!("broker-{id}"));
            // An earlier run may have had the same seed. Files that vanish while they are copied do no harm.
            let _ = fs::remove_dir_all(&data);
            let _ = Command::new("cp")
                .arg("-r")
                .args([broker.log_directory(), data])
                .output();
        }
    }
}

fn index(id: i32) -> usize {
    usize::try_from(id - 1).expect("ids begin at 1")
}

fn properties(id: i32, zookeeper_port: u16) -> String {
    let (host, zookeeper) = (Host::Broker(id).address(), Host::ZooKeeper.address());
    let timeout_ms = SESSION_TIMEOUT.as_millis();
    let own = format!(
        "broker.id={id}\n\
         listeners=PLAINTEXT://{host}:{{port}}\n\
         zookeeper.connect={zookeeper}:{zookeeper_port}\n\
         zookeeper.session.timeout.ms={timeout_ms}\n\
         replica.lag.time.max.ms={timeout_ms}\n"
    );
    own + include_str!("server.properties")
}

/// The batches of a replica. Replicas may begin their segments at different offsets, and have zeroes after the
/// last batch.
pub fn batches(broker: &Node, partition: &str) -> Vec<u8> {
    const EMPTY_BATCH_BYTES: usize = 12;
    let directory = broker.log_directory().join(partition);
    let mut batches = Vec::new();
    for segment in broker
        .files("log")
        .iter()
        .filter(|it| it.starts_with(&directory))
    {
        let bytes = fs::read(segment).expect("segments are readable");
        for batch in Stored::all(&bytes).take_while(|batch| batch.size() > EMPTY_BATCH_BYTES) {
            batches.extend_from_slice(batch.bytes());
        }
    }
    batches
}
