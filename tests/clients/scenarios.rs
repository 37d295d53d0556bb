//! The two scenarios that clients of all languages run: a group with two members, and copying
//! records in transactions. The node is killed after each run, and the committed offsets are
//! checked.

use std::process::Command;

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::state::{SOON, reach_sparingly};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{Offset, TopicPartitionList};

use crate::program::Program;

const PARTITIONS: i32 = 6;
/// The count of numbers in a part of the group scenario, which has three parts.
const PART: i64 = 600;
/// The number of records to copy in transactions.
const COPIED: i64 = 2000;

/// Starts a node whose groups do not delay their first rebalance.
pub fn node() -> Node {
    Node::start_alone_or_in_cluster(Setup::new().set("group.initial.rebalance.delay.ms", "0"))
}

/// Runs the group scenario twice, with `kill -9` in between. The second run must start at the
/// offsets that the first one committed; otherwise it finds unexpected numbers.
///
/// The arguments of `program` are: bootstrap, topic, group, first number, count of numbers in a
/// part.
pub fn group(program: impl Fn(&[String]) -> Command) {
    group_on(&mut node(), program);
}

/// The same with a consumer group of Kafka 4.
pub fn consumer_group(program: impl Fn(&[String]) -> Command) {
    let mut node =
        Node::start_with(Setup::new().set("group.consumer.heartbeat.interval.ms", "200"));
    group_on(&mut node, program);
    let list = [
        "consumer-groups",
        "--bootstrap-server",
        &node.bootstrap(),
        "--list",
        "--type",
        "consumer",
    ];
    assert!(chiplog(&list).succeeded().contains("sharers"));
}

fn group_on(node: &mut Node, program: impl Fn(&[String]) -> Command) {
    node.create_topic("numbers", PARTITIONS);
    for run in 0..2 {
        let words = [
            node.bootstrap(),
            "numbers".into(),
            "sharers".into(),
            (3 * PART * run).to_string(),
            PART.to_string(),
        ];
        Program::run(&mut program(&words));
        node.kill();
        node.start_again();
        assert_eq!(
            committed_at_ends(node, "sharers", "numbers"),
            3 * PART * (run + 1)
        );
    }
}

/// Runs the scenario of transactions, and checks the committed offsets after `kill -9`.
///
/// The arguments of `program` are: bootstrap, topic to read, topic to write, group, count of
/// records.
pub fn transactions(program: impl Fn(&[String]) -> Command) {
    let mut node = node();
    node.create_topic("originals", PARTITIONS);
    node.create_topic("copies", PARTITIONS);
    let words = [
        node.bootstrap(),
        "originals".into(),
        "copies".into(),
        "copiers".into(),
        COPIED.to_string(),
    ];
    Program::run(&mut program(&words));
    node.kill();
    node.start_again();
    assert_eq!(committed_at_ends(&node, "copiers", "originals"), COPIED);
}

/// Checks that `group` has committed the end offset of each partition of `topic`, and returns their
/// sum.
fn committed_at_ends(node: &Node, group: &str, topic: &str) -> i64 {
    let reader = reader(node, group);
    let mut sum = 0;
    for (partition, offset) in committed(&reader, topic, PARTITIONS)
        .into_iter()
        .enumerate()
    {
        let partition = i32::try_from(partition).expect("few partitions");
        // A new leader refuses this until its followers have fetched, as in Kafka.
        let (_, end) =
            reach_sparingly("the leader knows its high watermark", SOON, || match reader
                .fetch_watermarks(topic, partition, SOON)
            {
                Err(KafkaError::MetadataFetch(RDKafkaErrorCode::OffsetNotAvailable)) => None,
                other => Some(other.expect("the node is available")),
            });
        assert_eq!(offset, Some(end), "{group} at {topic}-{partition}");
        sum += end;
    }
    sum
}

/// Creates a consumer that can fetch the committed offsets of `group` without joining it.
fn reader(node: &Node, group: &str) -> BaseConsumer {
    ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("group.id", group)
        .set("enable.auto.commit", "false")
        .create()
        .expect("valid settings")
}

/// Returns the committed offset of each partition of `topic`.
fn committed(reader: &BaseConsumer, topic: &str, partitions: i32) -> Vec<Option<i64>> {
    let mut wanted = TopicPartitionList::new();
    wanted.add_partition_range(topic, 0, partitions - 1);
    let offsets = reader
        .committed_offsets(wanted, SOON)
        .expect("the coordinator is available");
    let offset = |offset| match offset {
        Offset::Offset(offset) => Some(offset),
        _ => None,
    };
    let elements = offsets.elements();
    elements.iter().map(|each| offset(each.offset())).collect()
}
