//! A cluster of three brokers with ZooKeeper. Brokers and ZooKeeper may be connected through proxies, which
//! tests can interrupt; clients connect directly.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Description, Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{Body, CREATE_TOPICS};
use chiplog_tests::state::{SOON, reach_in_steps};
use chiplog_tests::zookeeper::{ZooKeeper, wait_until_created};

use super::link::Link;

/// The settings of all brokers.
const SETTINGS: &[(&str, &str)] = &[
    ("inter.broker.listener.name", "BROKERS"),
    (
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT",
    ),
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.replication.factor", "3"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
    ("transaction.state.log.num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
    // Faults are noticed after seconds, and leaders move back at once.
    ("zookeeper.session.timeout.ms", "4000"),
    ("replica.lag.time.max.ms", "4000"),
    ("controlled.shutdown.retry.backoff.ms", "500"),
    ("leader.imbalance.check.interval.seconds", "1"),
    ("leader.imbalance.per.broker.percentage", "0"),
    // Replicas are compacted at different times, and are compared before.
    ("log.cleaner.min.compaction.lag.ms", "3600000"),
    // Three brokers share one machine.
    ("log.cleaner.dedupe.buffer.size", "2097152"),
    ("num.io.threads", "2"),
    ("num.network.threads", "2"),
];

/// The pause between two requests for a description, which cost Kafka processor time.
pub const POLL: Duration = Duration::from_millis(50);

/// No broker has this id.
const NOBODY: i32 = 0;

/// The configuration of a broker that is Kafka or chiplog. `{id}` and `{zookeeper}` stand for the broker's id
/// and ZooKeeper's port.
const PROPERTIES: &str = include_str!("server.properties");
/// The second of the log directories in [`PROPERTIES`], beside the first.
const SECOND_LOG_DIRECTORY: &str = "more-data";

/// The program of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Kafka 3.9.1.
    Kafka,
    /// chiplog.
    Chiplog,
}

impl Kind {
    /// The program that `CHIPLOG_TEST_TARGET` selects.
    pub fn selected() -> Kind {
        match Target::selected() {
            Target::Chiplog => Kind::Chiplog,
            Target::Kafka | Target::KafkaWithZooKeeper { .. } => Kind::Kafka,
        }
    }
}

/// A broker of the cluster.
pub struct Broker {
    /// The broker's process.
    pub node: Node,
    proxies: Option<Proxies>,
}

/// The connections of a broker that lead through proxies.
pub struct Proxies {
    /// The connections from other brokers.
    pub from_brokers: Link,
    /// The connections to ZooKeeper.
    pub to_zookeeper: Link,
}

impl Broker {
    /// The proxies of a broker that was started with them.
    pub fn proxies(&self) -> &Proxies {
        let proxies = self.proxies.as_ref();
        proxies.expect("the broker was started with proxies")
    }

    /// The directory of a partition's log.
    pub fn log(&self, partition: &str) -> PathBuf {
        let first = self.node.log_directory();
        let second = first.with_file_name(SECOND_LOG_DIRECTORY);
        let mut logs = [second, first].map(|it| it.join(partition)).into_iter();
        let log = logs.find(|log| log.exists());
        log.expect("the broker has a log of the partition")
    }

    /// The name of its program.
    pub fn name(&self) -> &'static str {
        match self.node.target() {
            Target::Chiplog => "chiplog",
            Target::Kafka | Target::KafkaWithZooKeeper { .. } => "Kafka",
        }
    }
}

/// Changes the setup of the broker with an id.
pub type Adapt = fn(i32, Setup) -> Setup;

/// The brokers 1, 2 and 3.
pub struct Cluster {
    // Dropped in this order.
    brokers: Vec<Broker>,
    zookeeper: ZooKeeper,
}

impl Cluster {
    /// Starts these programs with proxies. Broker 1 is the controller.
    pub fn start(kinds: [Kind; 3], adapt: Adapt) -> Cluster {
        Cluster::start_with(&|id, zookeeper| {
            start_behind_proxies(id, zookeeper, kinds[position(id)], adapt)
        })
    }

    /// Starts Kafka as all brokers, with a configuration that chiplog can use too.
    pub fn start_of_kafka() -> Cluster {
        Cluster::start_with(&start_replaceable)
    }

    fn start_with(start_broker: &(dyn Fn(i32, u16) -> Broker + Sync)) -> Cluster {
        let zookeeper = ZooKeeper::start();
        let port = zookeeper.port();
        let first = start_broker(1, port);
        let [second, third] = thread::scope(|scope| {
            let starts = [2, 3].map(|id| scope.spawn(move || start_broker(id, port)));
            starts.map(|broker| broker.join().expect("the broker starts"))
        });
        let cluster = Cluster {
            brokers: vec![first, second, third],
            zookeeper,
        };
        cluster.wait_until_all_say("three brokers are alive", |described| {
            described.brokers.len() == 3
        });
        cluster
    }

    /// The cluster's ZooKeeper server.
    pub fn zookeeper(&self) -> &ZooKeeper {
        &self.zookeeper
    }

    /// Kafka as a broker of this cluster.
    pub fn kafka(&self) -> Target {
        let port = self.zookeeper.port();
        Target::KafkaWithZooKeeper { port }
    }

    /// The value of `bootstrap.servers` for clients.
    pub fn bootstrap(&self) -> String {
        let each = self.brokers.iter().map(|broker| broker.node.bootstrap());
        each.collect::<Vec<_>>().join(",")
    }

    /// The broker with this id.
    pub fn broker(&self, id: i32) -> &Broker {
        &self.brokers[position(id)]
    }

    /// The broker with this id.
    pub fn broker_mut(&mut self, id: i32) -> &mut Broker {
        &mut self.brokers[position(id)]
    }

    /// All brokers in the order of their ids.
    pub fn brokers(&self) -> &[Broker] {
        &self.brokers
    }

    /// The id of the controller, which all brokers know.
    pub fn controller(&self) -> i32 {
        reach_in_steps(POLL, "all brokers know the controller", SOON, || {
            let mut said = self.brokers.iter().map(|it| it.node.describe());
            let controller = said.next()??.controller;
            let is_known = |described: Option<Description>| {
                described.is_some_and(|described| described.controller == controller)
            };
            (controller > 0 && said.all(is_known)).then_some(controller)
        })
    }

    /// Makes a broker the controller: the others learn of the election only when it is over.
    pub fn move_controller_to(&self, id: i32) {
        if self.controller() == id {
            return;
        }
        // The first use of the ZooKeeper client takes longer than a session lasts without contact.
        self.zookeeper.znodes();
        let others = || (1..=3).filter(|it| *it != id).map(|it| self.broker(it));
        for other in others() {
            other.proxies().to_zookeeper.cut(other.node.process_id());
        }
        self.zookeeper.delete("/controller");
        wait_until_created(self.zookeeper.port(), "/controller");
        for other in others() {
            other.proxies().to_zookeeper.repair();
        }
        self.wait_until_all_say("the controller has moved", |it| it.controller == id);
        self.wait_until_in_sync();
    }

    /// Creates a topic with three replicas.
    pub fn create_topic(&self, topic: &str, partitions: i32) {
        let head = Body::new().i32(1).string(topic).i32(partitions).i16(3);
        let body = head.i32(0).i32(0).i32(30_000).i8(0);
        let mut client = self.broker(self.controller()).node.connect();
        let mut answer = client.ask(CREATE_TOPICS, 2, &body);
        answer.i32(); // throttle time
        assert_eq!((answer.i32(), answer.string().as_deref()), (1, Some(topic)));
        assert_eq!(answer.i16(), 0, "{topic} is created: {:?}", answer.string());
    }

    /// Creates a topic with one partition on these brokers, and waits until all brokers know it.
    pub fn create_topic_on(&self, topic: &str, replicas: &[i32], in_sync_min: usize) {
        let replicas: Vec<_> = replicas.iter().map(i32::to_string).collect();
        let command = format!(
            "topics --bootstrap-server {} --create --topic {topic} --replica-assignment {} \
             --config min.insync.replicas={in_sync_min}",
            self.bootstrap(),
            replicas.join(":")
        );
        chiplog(&command.split(' ').collect::<Vec<_>>()).succeeded();
        self.wait_until_all_say("the topic exists", |it| it.first_of(topic).is_some());
    }

    /// Waits until ZooKeeper has ended the broker's session, and the others know it.
    pub fn wait_until_gone(&self, id: i32) {
        self.wait_until_others_say(id, "the broker is not alive", |described| {
            !described.brokers.contains(&id)
        });
    }

    /// Waits until all replicas are in sync and led by their preferred leaders, and all brokers say so.
    pub fn wait_until_in_sync(&self) {
        self.wait_until_all_say("all replicas are in sync", |described| {
            let mut partitions = described.partitions.iter();
            partitions
                .all(|it| it.in_sync.len() == it.replicas.len() && it.leader == it.replicas[0])
        });
    }

    /// Waits until a condition is met by what each broker says about the cluster.
    pub fn wait_until_all_say(&self, what: &str, is_met: impl Fn(&Description) -> bool) {
        self.wait_until_others_say(NOBODY, what, is_met);
    }

    /// Like [`Cluster::wait_until_all_say`], without asking the broker `id`.
    pub fn wait_until_others_say(
        &self,
        id: i32,
        what: &str,
        is_met: impl Fn(&Description) -> bool,
    ) {
        let others = self.brokers.iter().zip(1..).filter(|(_, it)| *it != id);
        for (broker, _) in others {
            reach_in_steps(POLL, what, 2 * SOON, || {
                is_met(&broker.node.describe()?).then_some(())
            });
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            for (broker, id) in self.brokers.iter().zip(1..) {
                eprintln!("broker {id} says: {:?}", broker.node.describe());
            }
        }
    }
}

fn position(id: i32) -> usize {
    usize::try_from(id - 1).expect("ids begin at 1")
}

fn start_replaceable(id: i32, zookeeper: u16) -> Broker {
    let text = PROPERTIES.replace("{id}", &id.to_string());
    let text = text.replace("{zookeeper}", &zookeeper.to_string());
    let kafka = Target::KafkaWithZooKeeper { port: zookeeper };
    Broker {
        node: Node::start_with(Setup::new().of(kafka).properties(&text)),
        proxies: None,
    }
}

fn start_behind_proxies(id: i32, zookeeper: u16, kind: Kind, adapt: Adapt) -> Broker {
    let port = free_port();
    let from_brokers = Link::to(port);
    let to_zookeeper = Link::to(zookeeper);
    let target = match kind {
        Kind::Chiplog => Target::Chiplog,
        Kind::Kafka => Target::KafkaWithZooKeeper { port: zookeeper },
    };
    let listeners =
        |of_brokers| format!("PLAINTEXT://127.0.0.1:{{port}},BROKERS://127.0.0.1:{of_brokers}");
    let mut setup = Setup::new()
        .of(target)
        .set("broker.id", &id.to_string())
        .set("listeners", &listeners(port))
        .set("advertised.listeners", &listeners(from_brokers.port()))
        .set(
            "zookeeper.connect",
            &format!("127.0.0.1:{}", to_zookeeper.port()),
        );
    for (key, value) in SETTINGS {
        setup = setup.set(key, value);
    }
    let proxies = Proxies {
        from_brokers,
        to_zookeeper,
    };
    Broker {
        node: Node::start_with(adapt(id, setup)),
        proxies: Some(proxies),
    }
}
