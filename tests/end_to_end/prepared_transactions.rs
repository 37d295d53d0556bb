//! Shows: if a node is killed after a transaction was prepared and before it is complete, the next
//! owner of the data directory completes it: chiplog after Kafka 3.9.1, and Kafka after chiplog.
//!
//! The time between these events is too short for a kill from outside. Therefore, the node is
//! killed after the transaction, and the later records are removed from its logs: the record that
//! marks the transaction as complete, and the markers of some partitions.

use std::fs;
use std::path::Path;

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::is_full_check;
use chiplog_tests::node::{Node, Target};
use chiplog_tests::state::{SOON, reach};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use crate::librdkafka::{Sender, assert_all_delivered, consumer};
use crate::transactions::{initialised, seen, send, send_offset, setup};

const TOPIC: &str = "decided";
const PARTITIONS: i32 = 3;
const PREPARE_COMMIT: u8 = 2;
const PREPARE_ABORT: u8 = 3;

/// A batch in a log file: its position, its marker if it has one, and its value.
pub struct Batch {
    at: u64,
    pub is_marker: bool,
    pub value: Option<Vec<u8>>,
}

/// Returns the batches in the only log file of a partition.
pub fn batches(node: &Node, partition: &str) -> Vec<Batch> {
    let bytes = fs::read(log_of(node, partition)).expect("it is readable");
    let mut at = 0;
    let batches = FetchedBatch::all(&bytes).map(|batch| {
        let begins = at;
        at += batch.size() as u64;
        Batch {
            at: begins,
            is_marker: batch.is_control(),
            value: batch.first_value().map(<[u8]>::to_vec),
        }
    });
    batches.collect()
}

fn log_of(node: &Node, partition: &str) -> std::path::PathBuf {
    let name = format!("{partition}/00000000000000000000.log");
    node.log_directory().join(name)
}

/// Returns the partition of an internal topic that has records.
fn used_partition(node: &Node, topic: &str) -> String {
    let of_topic = |path: &Path| {
        let folder = path.parent()?.file_name()?.to_str()?.to_owned();
        let is_used = fs::metadata(path).is_ok_and(|file| file.len() > 0);
        (folder.starts_with(topic) && is_used).then_some(folder)
    };
    let logs = node.files("log");
    let mut used = logs.iter().filter_map(|path| of_topic(path));
    let partition = used.next().expect("something is in it");
    assert_eq!(used.next(), None, "one of them only");
    partition
}

/// Returns the state of the transaction in the last record of the transaction log.
fn last_state(node: &Node) -> Option<u8> {
    /// The state follows the version, the producer id, the epoch and the timeout.
    const STATE_AT: usize = 2 + 8 + 2 + 4;
    let partition = used_partition(node, "__transaction_state");
    let last = batches(node, &partition).pop();
    last?.value?.get(STATE_AT).copied()
}

pub fn cut_last_batch(node: &Node, partition: &str) -> Batch {
    let last = batches(node, partition).pop().expect("there is a batch");
    let file = fs::File::options()
        .write(true)
        .open(log_of(node, partition));
    file.and_then(|file| file.set_len(last.at))
        .expect("it can be cut");
    last
}

/// Changes the directory of a killed node to the state after the transaction was prepared and the
/// marker of the first partition was written.
fn restore_prepared_state(node: &Node, decided: u8) {
    let complete = last_state(node);
    assert_eq!(complete, Some(decided + 2), "it was complete");
    cut_last_batch(node, &used_partition(node, "__transaction_state"));
    assert_eq!(last_state(node), Some(decided));
    let offsets = used_partition(node, "__consumer_offsets");
    for partition in [&offsets, "decided-1", "decided-2"] {
        let cut = cut_last_batch(node, partition);
        assert!(cut.is_marker, "{partition} ended with the marker");
    }
    // The checkpoints were not written yet.
    for checkpoint in [
        "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint",
    ] {
        // The file may not exist.
        let _ = fs::remove_file(node.log_directory().join(checkpoint));
    }
}

/// Commits or aborts a transaction with a record in each partition and a committed offset. Then
/// writes a plain record to each partition.
fn run_transaction(node: &Node, value: &str, offset: i64, commits: bool) {
    let producer = initialised(node, "decided");
    producer.begin_transaction().expect("none is open");
    for partition in 0..PARTITIONS {
        send(&producer, TOPIC, partition, value);
    }
    let group = consumer(node, &[("group.id", "copier")]);
    send_offset(&producer, &group, "source", offset);
    producer.flush(SOON).expect("all is delivered");
    let plain = Sender::to(node, &[]);
    for partition in 0..PARTITIONS {
        let record = BaseRecord::to(TOPIC).partition(partition);
        let record: BaseRecord<'_, [u8], [u8]> = record.payload(b"plain");
        plain.send(record);
    }
    assert_all_delivered(&plain.finish(), PARTITIONS as usize);
    match commits {
        true => producer.commit_transaction(SOON),
        false => producer.abort_transaction(SOON),
    }
    .expect("it ends");
}

fn committed_offset(group: &BaseConsumer) -> Option<Offset> {
    let mut asked = TopicPartitionList::new();
    asked.add_partition("source", 0);
    let offsets = group.committed_offsets(asked, SOON).ok()?;
    Some(offsets.elements()[0].offset())
}

#[test]
fn prepared_transactions_are_completed_after_migration() {
    let one_each = setup()
        .set("node.id", "1")
        .set("transaction.state.log.num.partitions", "1")
        .set("offsets.topic.num.partitions", "1");
    let mut node = Node::start_with(one_each.of(Target::Kafka));
    node.create_topic("source", 1);
    node.create_topic(TOPIC, PARTITIONS);
    let (mut expected, mut offset) = (Vec::new(), Offset::Invalid);
    // The next owner, and whether it has to commit. A full check commits and aborts in both directions.
    let rounds = [
        (Target::Chiplog, true),
        (Target::Kafka, true),
        (Target::Chiplog, false),
        (Target::Kafka, false),
    ];
    let count = if is_full_check() { 4 } else { 3 };
    for (number, (next, commits)) in rounds.into_iter().take(count).enumerate() {
        let value = format!("{number} of {:?}", node.target());
        let at = 100 + number as i64;
        run_transaction(&node, &value, at, commits);
        let decided = match commits {
            true => PREPARE_COMMIT,
            false => PREPARE_ABORT,
        };
        reach("the transaction is complete", SOON, || {
            (last_state(&node)? == decided + 2).then_some(())
        });
        if commits {
            expected.push(value);
            offset = Offset::Offset(at);
        }
        expected.push("plain".to_owned());
        node.kill();
        restore_prepared_state(&node, decided);
        node.start_again_as(next);
        let reader = consumer(&node, &[("isolation.level", "read_committed")]);
        let all = vec![expected.clone(); PARTITIONS as usize];
        reach("every partition has its marker", SOON, || {
            (seen(&reader, TOPIC, PARTITIONS) == all).then_some(())
        });
        let group = consumer(&node, &[("group.id", "copier")]);
        reach("the group's offsets have theirs", SOON, || {
            (committed_offset(&group)? == offset).then_some(())
        });
        reach("that is recorded", SOON, || {
            (last_state(&node)? == decided + 2).then_some(())
        });
    }
    run_transaction(&node, "goes on", 200, true);
}
