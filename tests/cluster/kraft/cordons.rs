//! Shows: a cordoned log directory gets no new logs, and a broker with only such directories no new replicas.

use chiplog_tests::cluster::BrokerKind::Chiplog;
use chiplog_tests::cluster::{Cluster, ClusterOptions, KraftQuorumOptions, POLL};
use chiplog_tests::command_line::chiplog_with_input;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::{Body, Response};
use chiplog_tests::state::{SOON, reach_in_steps};

use super::under;

const ALTER_REPLICA_LOG_DIRS: i16 = 34;
const DESCRIBE_LOG_DIRS: i16 = 35;
const INVALID_REPLICA_ASSIGNMENT: i16 = 39;
const LOG_DIRS: (&str, &str) = ("log.dirs", "{directory}/data,{directory}/more-data");
const UPGRADE: &str = "features upgrade --feature metadata.version=30";

#[test]
fn under_a_controller() {
    let cluster = start(KraftQuorumOptions {
        kinds: vec![Chiplog],
        ..KraftQuorumOptions::default()
    });
    assert!(!try_cordon(&cluster[1], 1, "*"));
    cluster.run(1, UPGRADE).succeeded();
    cordon_one_and_all(&cluster[1], 1);
}

#[test]
fn on_a_standalone_node() {
    let mut node = Node::start_with(Setup::new().set(LOG_DIRS.0, LOG_DIRS.1).set("node.id", "1"));
    assert!(run(&node, UPGRADE));
    cordon_one_and_all(&node, 1);
    assert!(try_cordon(&node, 1, "*"));
    node.stop();
    node.start_again();
    assert!(!run(&node, "topics --create --topic after-start"));
}

fn start(quorum: KraftQuorumOptions) -> Cluster {
    Cluster::start(ClusterOptions {
        settings: &[LOG_DIRS],
        ..under(quorum, vec![(1, Chiplog)])
    })
}

fn cordon_one_and_all(node: &Node, id: i32) {
    let first = node.log_directory().with_file_name("data");
    let path = first.display().to_string();
    reach_in_steps(POLL, "the broker has the level", SOON, || {
        try_cordon(node, id, &path).then_some(())
    });
    assert!(!try_cordon(node, id, "/not/a/log/directory"));
    reach_in_steps(POLL, "the directory is cordoned", SOON, || {
        (cordoned(node) == [true, false]).then_some(())
    });
    node.create_topic("t", 4);
    for log in (0..4).map(|index| format!("more-data/t-{index}")) {
        reach_in_steps(POLL, "the log is in the other directory", SOON, || {
            first.with_file_name("").join(&log).exists().then_some(())
        });
    }
    let request = Body::new()
        .i32(1)
        .string(&path)
        .i32(1)
        .string("t")
        .i32(1)
        .i32(0);
    let response = node.connect().ask(ALTER_REPLICA_LOG_DIRS, 1, &request);
    assert!(
        response
            .rest()
            .ends_with(&INVALID_REPLICA_ASSIGNMENT.to_be_bytes())
    );

    let mut count = 0;
    for (value, is_created) in [("*", false), (&*path, true)] {
        assert!(try_cordon(node, id, value));
        reach_in_steps(POLL, "placement follows the setting", SOON, || {
            count += 1;
            (run(node, &format!("topics --create --topic new-{count}")) == is_created).then_some(())
        });
    }
}

/// Whether each directory is cordoned, by version 5 of DescribeLogDirs for no topic.
fn cordoned(node: &Node) -> Vec<bool> {
    // The header's tagged fields, an empty array, and the body's tagged fields.
    let request = Body::new().raw(&[0, 1, 0]);
    let mut response = node.connect().ask(DESCRIBE_LOG_DIRS, 5, &request);
    response.i8(); // tagged fields
    response.i32(); // throttle time
    assert_eq!(response.i16(), 0);
    let of_directory = |response: &mut Response| {
        assert_eq!(response.i16(), 0);
        response.compact_string(); // path
        assert_eq!(response.varint_unsigned(), 1);
        response.i64(); // total bytes
        response.i64(); // usable bytes
        [response.i8(), response.i8()] == [1, 0]
    };
    (1..response.varint_unsigned())
        .map(|_| of_directory(&mut response))
        .collect()
}

fn try_cordon(node: &Node, id: i32, value: &str) -> bool {
    run(
        node,
        &format!("configs --alter --broker {id} --add-config cordoned.log.dirs={value}"),
    )
}

fn run(node: &Node, command: &str) -> bool {
    let bootstrap = node.bootstrap();
    let mut words: Vec<_> = command.split_whitespace().collect();
    words.splice(1..1, ["--bootstrap-server", &bootstrap]);
    chiplog_with_input(&words, &[]).exit == 0
}

mod long {
    use super::*;
    use crate::kraft::eligible_replicas::long::kafka_4;

    #[test]
    fn under_kafka_4() {
        cordon_one_and_all(&start(kafka_4())[1], 1);
    }
}
