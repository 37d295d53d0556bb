//! The series that report a node's state: what each means, and that it follows the state.

mod cluster;
mod consumer_lag;
mod coordinators;
mod disks;
mod shard_placement;
mod standalone;

use chiplog_tests::cluster::POLL;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, FIND_COORDINATOR, batch, produce_to};
use chiplog_tests::state::{SOON, reach_in_steps};

use crate::http::with_http_port;
use crate::metrics_page::MetricsPage;

const OFFSET_COMMIT: i16 = 8;

/// Short names for the beginnings of Kafka's series.
const PREFIXES: [(&str, &str); 8] = [
    ("replicas:", "kafka_server_replicamanager_"),
    ("fetchers:", "kafka_server_replicafetchermanager_"),
    ("partition:", "kafka_cluster_partition_"),
    ("log:", "kafka_log_log_"),
    ("controller:", "kafka_controller_kafkacontroller_"),
    ("elections:", "kafka_controller_controllerstats_"),
    ("zookeeper:", "kafka_server_sessionexpirelistener_zookeeper"),
    ("groups:", "kafka_coordinator_group_groupmetadatamanager_"),
];

fn monitored(setup: Setup) -> Setup {
    with_http_port(setup).set("num.shards", "2")
}

fn standalone(settings: &[(&str, &str)]) -> Node {
    let setup = monitored(Setup::new().of(Target::Chiplog));
    Node::start_with(
        settings
            .iter()
            .fold(setup, |setup, it| setup.set(it.0, it.1)),
    )
}

/// The value of a sample such as `log:size topic=a partition=0`, which has exactly these labels.
fn value(page: &MetricsPage, sample: &str) -> Option<f64> {
    let mut words = sample.split(' ');
    let name = words.next().expect("a name");
    let name = PREFIXES
        .iter()
        .fold(name.to_owned(), |name, it| name.replace(it.0, it.1));
    let labels: Vec<_> = words
        .map(|it| it.split_once('=').expect("a label"))
        .collect();
    page.value(&name, &labels)
}

/// Waits for one scrape that has all these values, and returns it.
fn wait_for_values(node: &Node, expected: &[(&str, i64)]) -> MetricsPage {
    let mut reported = String::new();
    reach_in_steps(POLL, "the samples have the expected values", SOON, || {
        let page = MetricsPage::of(node);
        let found = expected
            .iter()
            .map(|(sample, wanted)| (sample, wanted, value(&page, sample)));
        let wrong: Vec<_> = found
            .filter(|(_, wanted, found)| *found != Some(**wanted as f64))
            .collect();
        let report = format!("sample, expected, found: {wrong:?}");
        if !wrong.is_empty() && report != reported {
            eprintln!("{report}");
            reported = report;
        }
        wrong.is_empty().then_some(page)
    })
}

/// Waits until a sample is above `floor`, and returns its value.
fn wait_for_more_than(node: &Node, sample: &str, floor: f64) -> f64 {
    reach_in_steps(POLL, &format!("{sample} > {floor}"), SOON, || {
        value(&MetricsPage::of(node), sample).filter(|it| *it > floor)
    })
}

/// Runs a tool against a node. Spaces separate its arguments.
fn run(node: &Node, command: &str) -> String {
    let bootstrap = node.bootstrap();
    let mut words: Vec<_> = command.split_whitespace().collect();
    words.splice(1..1, ["--bootstrap-server", &bootstrap]);
    chiplog(&words).succeeded()
}

/// Appends one batch to partition 0.
fn produce(node: &Node, topic: &str, records: usize) {
    let records = batch(&vec![&b"value"[..]; records]);
    assert_eq!(
        produce_to(&mut node.connect(), topic, &records).unwrap().0,
        0
    );
}

/// Commits partitions and offsets at the coordinator of a group without members.
fn commit(node: &Node, group: &str, topic: &str, offsets: &[(i32, i64)]) {
    let head = Body::new().string(group).i32(-1).string("").i64(-1);
    let head = head.i32(1).string(topic).i32(offsets.len() as i32);
    let body = offsets
        .iter()
        .fold(head, |body, it| body.i32(it.0).i64(it.1).string(""));
    let mut client = node.connect();
    reach_in_steps(POLL, "the coordinator accepts the commit", SOON, || {
        // It creates the coordinators' topic.
        client.ask(FIND_COORDINATOR, 0, &Body::new().string(group));
        let mut response = client.ask(OFFSET_COMMIT, 2, &body);
        let _topic = (response.i32(), response.string(), response.i32());
        let mut results = offsets.iter().map(|_| (response.i32(), response.i16()));
        results.all(|(_, error)| error == 0).then_some(())
    });
}
