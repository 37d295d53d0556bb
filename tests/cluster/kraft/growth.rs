//! Shows: a standalone node with records and committed offsets grows to a cluster of three, which survives the loss
//! of that node, and shrinks to one node again.

mod long;
pub mod numbered_load;

use std::fs;

use chiplog_tests::cluster::POLL;
use chiplog_tests::node::{ClusterDescription, Node, PartitionDescription, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::end_offset;
use chiplog_tests::records::{count_missing, write};
use chiplog_tests::state::{SOON, reach_in_steps};

use super::voter_commands::{self, identity, run, wait_for_voters};

const RECORDS: usize = 10;
const COMMITTED: &str = "7";

#[test]
fn a_standalone_node_grows_to_three_and_shrinks_to_one() {
    assert_growth_keeps_data(|[first, second, third]| {
        voter_commands::add(first, second);
        voter_commands::add(first, third);
        reassign_all(first, &[1, 2, 3]);
    });
}

#[test]
fn one_command_adds_the_voters_and_the_replicas() {
    assert_growth_keeps_data(|[first, ..]| {
        let printed = run(first, "metadata-quorum grow --dry-run").succeeded();
        assert!(printed.contains("would be 1, 2, 3"), "{printed}");
        run(first, "metadata-quorum grow --replication-factor 3").succeeded();
        let partitions = first.describe().expect("the node responds").partitions;
        assert!(
            partitions.iter().all(|it| it.replicas.len() == 3),
            "{partitions:?}"
        );
        // In this order node 2 takes over all partitions.
        reassign_all(first, &[1, 2, 3]);
    });
}

/// `grow` gets the three nodes when they run, and makes them the voters and the replicas of all partitions.
fn assert_growth_keeps_data(grow: fn([&Node; 3])) {
    let ports = [(); 3].map(|()| free_port());
    let mut first = Node::start_with(setup(1));
    first.create_topic("t", 1);
    write(&first, "t", 0..RECORDS);
    let reset = format!("--reset-offsets --topic t --to-offset {COMMITTED} --execute");
    run(&first, &format!("consumer-groups --group g {reset}")).succeeded();
    let cluster_id = format!("--cluster-id={}", identity(&first, "cluster.id"));

    first.stop();
    for (key, value) in quorum_settings(ports[0], &ports) {
        first.set(key, &value);
    }
    first.start_again();
    wait_for_voters(&first, &[&first]);
    assert_eq!(end_offset(&mut first.connect(), "t"), RECORDS as i64);
    let [mut second, mut third] = [2, 3].map(|id| {
        let settings = quorum_settings(ports[id - 1], &ports).into_iter();
        let setup = settings.fold(setup(id), |setup, (key, value)| setup.set(key, &value));
        Node::start_with(setup.formatted(&[&cluster_id, "--no-initial-controllers"]))
    });
    grow([&first, &second, &third]);
    wait_for_voters(&second, &[&first, &second, &third]);
    write(&first, "t", RECORDS..2 * RECORDS);

    first.kill();
    wait_until_says(&second, "it leads", |it| {
        it.partitions.iter().all(|it| it.leader == 2)
    });
    assert_has_data(&second, 2 * RECORDS);

    first.start_again();
    reassign_all(&second, &[2]);
    for (id, node) in [(1, &mut first), (3, &mut third)] {
        voter_commands::remove(&second, id, &identity(node, "directory.id")).succeeded();
        node.stop();
    }
    wait_for_voters(&second, &[&second]);
    second.stop();
    second.start_again();
    second.create_topic("alone", 1);
    assert_has_data(&second, 2 * RECORDS);
}

fn setup(id: usize) -> Setup {
    Setup::new()
        .of(Target::Chiplog)
        .set("node.id", &id.to_string())
        .set("offsets.topic.num.partitions", "2")
}

/// The settings of a node of the cluster, with the ports of its own controller listener and of all.
fn quorum_settings(own: u16, all: &[u16]) -> [(&'static str, String); 8] {
    let servers: Vec<_> = all.iter().map(|it| format!("127.0.0.1:{it}")).collect();
    let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://127.0.0.1:{own}");
    [
        ("process.roles", "broker,controller".into()),
        ("chiplog.standalone", "false".into()),
        ("controller.listener.names", "CONTROLLER".into()),
        ("controller.quorum.bootstrap.servers", servers.join(",")),
        ("listeners", listeners.clone()),
        ("advertised.listeners", listeners),
        ("broker.heartbeat.interval.ms", "500".into()),
        ("broker.session.timeout.ms", "3000".into()),
    ]
}

/// Moves all partitions, also the internal ones, to these brokers, and waits until they are in sync.
fn reassign_all(node: &Node, replicas: &[i32]) {
    let partitions = node.describe().expect("the node responds").partitions;
    let is_internal = |it: &PartitionDescription| it.topic == "__consumer_offsets";
    assert!(partitions.iter().any(is_internal), "{partitions:?}");
    let entries = partitions.iter().map(
        |it| serde_json::json!({"topic": it.topic, "partition": it.number, "replicas": replicas}),
    );
    let plan = serde_json::json!({"version": 1, "partitions": Vec::from_iter(entries)});
    let file = node.log_directory().with_file_name("plan.json");
    fs::write(&file, plan.to_string()).unwrap();
    let execute = "reassign-partitions --execute --reassignment-json-file";
    run(node, &format!("{execute} {}", file.display())).succeeded();
    wait_until_says(node, "the replicas have moved", |described| {
        let mut all = described.partitions.iter();
        all.all(|it| it.replicas == replicas && it.in_sync.len() == replicas.len())
    });
}

fn assert_has_data(leader: &Node, records: usize) {
    assert_eq!(count_missing(leader, "t", records), 0);
    let described = run(leader, "consumer-groups --describe --group g").succeeded();
    let expected = ["g", "t", "0", COMMITTED];
    let is_expected = |line: &str| line.split_whitespace().take(4).eq(expected);
    assert!(described.lines().any(is_expected), "{described}");
}

fn wait_until_says(node: &Node, what: &str, is_met: impl Fn(&ClusterDescription) -> bool) {
    reach_in_steps(POLL, what, SOON, || node.describe().filter(&is_met));
}
