//! chiplog as a member of a cluster: beside Kafka 3.9.1, and among its own kind. `kraft` has Kafka's
//! controllers, and the other modules have ZooKeeper.

mod controller;
mod coordinators;
mod damaged_segments;
mod fail_over;
mod first_client;
mod hand_over;
mod kraft;
mod lost_ends;
mod metadata;
mod old_data;
mod outcomes;
mod overview;
mod partitions;
mod protocols;
mod racks;
mod registration;
mod replication;
mod security;
mod settings;
mod throttles;
mod tool_outages;
mod tools;
mod unsupported;
mod wrong_zookeeper;
mod zookeeper_client;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, POLL};
use chiplog_tests::is_full_check;
use chiplog_tests::java::{Tool, run};
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::state::{SOON, reach_in_steps};

/// The time without contact after which ZooKeeper ends the session of a broker that a test disturbs.
const SESSION_TIMEOUT: (&str, &str) = ("zookeeper.session.timeout.ms", "6000");

/// The first broker of a [`pair`].
const CONTROLLER: i32 = 1;
/// The same, where it is always Kafka.
const KAFKA: i32 = CONTROLLER;
/// The second broker, which is never the controller.
const CHIPLOG: i32 = 2;

/// A controller of this kind, and chiplog.
fn pair(controller: BrokerKind) -> ClusterOptions<'static> {
    ClusterOptions {
        brokers: vec![(CONTROLLER, controller), (CHIPLOG, BrokerKind::Chiplog)],
        settings: &[
            ("offsets.topic.num.partitions", "2"),
            ("transaction.state.log.num.partitions", "2"),
            ("group.initial.rebalance.delay.ms", "0"),
        ],
        adapt: &in_pair,
        ..ClusterOptions::default()
    }
}

fn in_pair(id: i32, setup: Setup) -> Setup {
    match id {
        CONTROLLER => setup.set("offsets.topic.replication.factor", "1"),
        _ => setup
            .set("chiplog.controller.enable", "false")
            .set(SESSION_TIMEOUT.0, SESSION_TIMEOUT.1),
    }
}

/// Starts Kafka and chiplog.
fn start() -> Cluster {
    Cluster::start(pair(BrokerKind::Kafka))
}

/// The controller of a test whose subject is the other broker. chiplog starts much faster than Kafka.
fn kafka_in_full_check() -> BrokerKind {
    match is_full_check() {
        true => BrokerKind::Kafka,
        false => BrokerKind::Chiplog,
    }
}

/// The setup of a pair's second broker.
fn member(cluster: &Cluster) -> Setup {
    in_pair(CHIPLOG, cluster.setup(CHIPLOG, BrokerKind::Chiplog))
}

/// The registration of a pair's second broker, if there is one. Each has another time.
fn registration(cluster: &Cluster) -> Option<String> {
    cluster.zookeeper.znodes().remove("/brokers/ids/2")
}

/// Runs a tool of Kafka with a broker. Returns its output.
fn ask(tool: Tool, broker: &Node, arguments: &[&str]) -> String {
    let bootstrap = broker.bootstrap();
    let arguments = [&["--bootstrap-server", &*bootstrap], arguments].concat();
    run(tool, &arguments).succeeded()
}

/// Waits until both brokers describe the same, and that contains `expected`.
fn reach_same(cluster: &Cluster, tool: Tool, arguments: &[&str], expected: &[&str]) {
    reach_in_steps(POLL, &format!("both respond {arguments:?}"), SOON, || {
        // A tool fails while a broker does not know yet what it is asked to describe.
        let [kafka, chiplog] = [KAFKA, CHIPLOG].map(|id| {
            let bootstrap = cluster[id].bootstrap();
            let described = run(
                tool,
                &[&["--bootstrap-server", &*bootstrap], arguments].concat(),
            );
            (described.exit == 0).then_some(described.output)
        });
        let (kafka, chiplog) = (kafka?, chiplog?);
        let is_complete = expected.iter().all(|it| kafka.contains(it));
        (is_complete && kafka == chiplog).then_some(())
    });
}
