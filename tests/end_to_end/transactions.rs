//! Shows: read_committed consumers get all records of a transaction in order or none, even if the
//! node is killed. A new producer with the same transactional id fences the previous one, and
//! transactions that exceed their timeout are aborted.

use std::time::Duration;
use std::{fs, io, thread};

use chiplog_tests::is_full_check;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::{Body, Connection, INIT_PRODUCER_ID};
use chiplog_tests::state::{SOON, reach, reach_sparingly};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};

use crate::librdkafka::{Sender, consumer, read_to_ends};

const INVALID_TRANSACTION_TIMEOUT: i16 = 50;

/// Settings for small internal topics and frequent checks for expired transactions.
pub fn setup() -> Setup {
    Setup::new()
        .set("transaction.state.log.replication.factor", "1")
        .set("transaction.state.log.min.isr", "1")
        .set("transaction.state.log.num.partitions", "5")
        .set("offsets.topic.replication.factor", "1")
        .set("offsets.topic.num.partitions", "5")
        .set("group.initial.rebalance.delay.ms", "0")
        .set(
            "transaction.abort.timed.out.transaction.cleanup.interval.ms",
            "200",
        )
}

/// Creates a producer with a transactional id, without initialising it.
pub fn producer(node: &Node, id: &str, timeout_ms: u32) -> BaseProducer {
    ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("transactional.id", id)
        .set("transaction.timeout.ms", timeout_ms.to_string())
        .set("message.timeout.ms", timeout_ms.to_string())
        .create()
        .expect("valid settings")
}

/// Creates an initialised producer with a transactional id.
pub fn initialised(node: &Node, id: &str) -> BaseProducer {
    let producer = producer(node, id, 60_000);
    producer.init_transactions(SOON).expect("it is initialised");
    producer
}

/// Sends a record in the transaction of the producer.
pub fn send(producer: &BaseProducer, topic: &str, partition: i32, value: &str) {
    let record: BaseRecord<'_, [u8], str> =
        BaseRecord::to(topic).partition(partition).payload(value);
    producer.send(record).expect("the queue is not full");
}

/// Commits an offset of a group in the transaction of the producer.
pub fn send_offset(producer: &BaseProducer, group: &BaseConsumer, topic: &str, offset: i64) {
    let mut offsets = TopicPartitionList::new();
    offsets
        .add_partition_offset(topic, 0, Offset::Offset(offset))
        .expect("a valid offset");
    let metadata = group.group_metadata().expect("it has a group");
    producer
        .send_offsets_to_transaction(&offsets, &metadata, SOON)
        .expect("the offsets are taken");
}

fn send_plain(sender: &Sender, topic: &str, partition: i32) {
    let (key, value): (&[u8], &[u8]) = (b"k", b"plain");
    let record = BaseRecord::to(topic).partition(partition);
    sender.send(record.key(key).payload(value));
}

/// Commits a transaction with these values in each of three partitions.
fn transaction(producer: &BaseProducer, topic: &str, values: &[String]) {
    producer.begin_transaction().expect("none is open");
    for value in values {
        for partition in 0..3 {
            send(producer, topic, partition, value);
        }
    }
    producer.flush(SOON).expect("all is delivered");
}

fn values_of(name: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{name} {n}")).collect()
}

fn reader(node: &Node, isolation: &str) -> BaseConsumer {
    consumer(node, &[("isolation.level", isolation)])
}

/// Returns the values that a consumer reads from each of the first `partitions` partitions.
pub fn seen(consumer: &BaseConsumer, topic: &str, partitions: i32) -> Vec<Vec<String>> {
    let mut seen = vec![Vec::new(); usize::try_from(partitions).expect("not negative")];
    read_to_ends(consumer, topic, partitions, Offset::Beginning, |message| {
        let value = message.payload().map(String::from_utf8_lossy);
        let at = usize::try_from(message.partition()).expect("not negative");
        seen[at].push(value.unwrap_or_default().into_owned());
    });
    seen
}

fn code(error: &KafkaError) -> Option<RDKafkaErrorCode> {
    error.rdkafka_error_code()
}

#[test]
fn only_committed_records_are_read() {
    let node = Node::start_with(setup());
    node.create_topic("ledger", 3);
    let producer = initialised(&node, "ledger");
    let plain = Sender::to(&node, &[]);
    let mut expected = Vec::new();
    for round in 0..10 {
        let values = values_of(&format!("round {round}"), 30);
        transaction(&producer, "ledger", &values);
        if round % 3 == 1 {
            producer.abort_transaction(SOON).expect("it is aborted");
        } else {
            producer.commit_transaction(SOON).expect("it is committed");
            expected.extend(values);
        }
    }
    let committed = || seen(&reader(&node, "read_committed"), "ledger", 3);
    // The producer gets the response when the transaction is prepared; the markers follow.
    reach("all markers are written", SOON, || {
        (committed() == vec![expected.clone(); 3]).then_some(())
    });
    let all = seen(&reader(&node, "read_uncommitted"), "ledger", 3);
    assert!(all.iter().all(|partition| partition.len() == 300));

    // An open transaction blocks later records until it ends.
    let values = values_of("open", 2);
    transaction(&producer, "ledger", &values);
    send_plain(&plain, "ledger", 1);
    plain.finish();
    assert_eq!(committed(), vec![expected.clone(); 3]);
    producer.abort_transaction(SOON).expect("it is aborted");
    let mut with_plain = vec![expected; 3];
    with_plain[1].push("plain".to_owned());
    reach("the open transaction has ended", SOON, || {
        (committed() == with_plain).then_some(())
    });
}

#[test]
fn a_new_producer_fences_the_previous_one() {
    let node = Node::start_with(setup());
    node.create_topic("fenced", 3);
    let first = initialised(&node, "worker");
    transaction(&first, "fenced", &values_of("lost", 5));
    let second = initialised(&node, "worker");
    let rejected = first.commit_transaction(SOON).expect_err("it is fenced");
    assert_eq!(
        code(&rejected),
        Some(RDKafkaErrorCode::Fenced),
        "{rejected}"
    );
    let values = values_of("kept", 5);
    transaction(&second, "fenced", &values);
    second.commit_transaction(SOON).expect("it is committed");
    reach("only the second one's records are seen", SOON, || {
        let seen = seen(&reader(&node, "read_committed"), "fenced", 3);
        (seen == vec![values.clone(); 3]).then_some(())
    });
}

#[test]
fn expired_transactions_are_aborted_and_fenced() {
    let node = Node::start_with(setup());
    node.create_topic("late", 3);
    let slow = producer(&node, "slow", 1_000);
    slow.init_transactions(SOON).expect("it is initialised");
    transaction(&slow, "late", &values_of("late", 5));
    let plain = Sender::to(&node, &[]);
    for partition in 0..3 {
        send_plain(&plain, "late", partition);
    }
    plain.finish();
    reach_sparingly("the transaction is aborted", SOON, || {
        let seen = seen(&reader(&node, "read_committed"), "late", 3);
        (seen == vec![vec!["plain".to_owned()]; 3]).then_some(())
    });
    slow.commit_transaction(SOON).expect_err("its time is up");
}

#[test]
fn transaction_timeouts_are_limited() -> io::Result<()> {
    let node = Node::start_with(setup().set("transaction.max.timeout.ms", "5000"));
    let mut client = node.connect();
    for (timeout_ms, accepted) in [(0, false), (-1, false), (5_001, false), (5_000, true)] {
        let error = initialise(&node, &mut client, timeout_ms)?;
        let expected = if accepted {
            0
        } else {
            INVALID_TRANSACTION_TIMEOUT
        };
        assert_eq!(error, expected, "{timeout_ms}");
    }
    Ok(())
}

/// Sends an InitProducerId request, and returns the error code.
fn initialise(node: &Node, client: &mut Connection, timeout_ms: i32) -> io::Result<i16> {
    // Clients first look up the coordinator, which creates its topic.
    drop(producer(node, "by hand", 1_000).init_transactions(SOON));
    let request = Body::new().string("by hand").i32(timeout_ms);
    let mut response = client.try_ask(INIT_PRODUCER_ID, 0, &request)?;
    response.i32(); // throttle time
    Ok(response.i16())
}

/// Commits, and kills the node as soon as the logs of this topic grow, or immediately if the topic
/// does not exist. Returns whether the commit was acknowledged.
fn commit_and_kill(node: &mut Node, producer: &BaseProducer, topic: &str) -> bool {
    let logs = node.files("log");
    let of_topic = |path: &&std::path::PathBuf| path.display().to_string().contains(topic);
    let logs: Vec<_> = logs.iter().filter(of_topic).collect();
    let sizes = || {
        let size = |log: &&std::path::PathBuf| fs::metadata(log).map_or(0, |log| log.len());
        logs.iter().map(size).collect::<Vec<_>>()
    };
    let before = sizes();
    thread::scope(|scope| {
        let commit = scope.spawn(|| producer.commit_transaction(Duration::from_secs(3)));
        while !logs.is_empty() && sizes() == before && !commit.is_finished() {
            thread::yield_now();
        }
        node.kill();
        commit.join().expect("it does not panic").is_ok()
    })
}

#[test]
fn transactions_survive_a_restart() {
    let mut node = Node::start_with(setup());
    node.create_topic("survives", 3);
    let mut expected: Vec<String> = Vec::new();
    let rounds: u64 = if is_full_check() { 8 } else { 5 };
    for round in 0..rounds {
        let producer = producer(&node, "survivor", 2_000);
        producer.init_transactions(SOON).expect("it is initialised");
        let values = values_of(&format!("round {round}"), 20);
        transaction(&producer, "survives", &values);
        // The first rounds leave the transaction open. In the others, the node is killed while the
        // transaction ends.
        let ended = if round < 2 {
            node.kill();
            None
        } else {
            let kill_at = match round % 3 {
                0 => "the request is sent",
                1 => "__transaction_state",
                _ => "survives-",
            };
            Some(commit_and_kill(&mut node, &producer, kill_at))
        };
        drop(producer);
        node.start_again();
        // The next producer waits until prepared transactions are complete, and aborts open ones.
        initialised(&node, "survivor");
        let seen = seen(&reader(&node, "read_committed"), "survives", 3);
        let with = [expected.as_slice(), values.as_slice()].concat();
        let is_there = seen[0] == with;
        expected = if is_there { with } else { expected };
        assert_eq!(
            seen,
            vec![expected.clone(); 3],
            "all of it or nothing, round {round}"
        );
        match ended {
            None => assert!(!is_there, "it was never committed"),
            Some(true) => assert!(is_there, "the commit was acknowledged"),
            Some(false) => {}
        }
    }
}

#[test]
fn abandoned_transactions_are_aborted_after_a_crash() {
    let mut node = Node::start_with(setup());
    node.create_topic("orphan", 3);
    let orphan = producer(&node, "orphan", 1_500);
    orphan.init_transactions(SOON).expect("it is initialised");
    transaction(&orphan, "orphan", &values_of("orphan", 3));
    node.kill();
    drop(orphan);
    node.start_again();
    let plain = Sender::to(&node, &[]);
    for partition in 0..3 {
        send_plain(&plain, "orphan", partition);
    }
    plain.finish();
    reach_sparingly("the transaction is aborted", SOON, || {
        let seen = seen(&reader(&node, "read_committed"), "orphan", 3);
        (seen == vec![vec!["plain".to_owned()]; 3]).then_some(())
    });
    let client = reader(&node, "read_committed");
    let (_, end) = client
        .fetch_watermarks("orphan", 0, SOON)
        .expect("it responds");
    assert!(end > 4, "a marker is in the log: {end}");
}

#[test]
fn offsets_are_committed_atomically_with_their_transaction() {
    let mut node = Node::start_with(setup());
    node.create_topic("source", 1);
    node.create_topic("sink", 3);
    let group = consumer(&node, &[("group.id", "copier")]);
    let producer = initialised(&node, "copier");
    let committed = |group: &BaseConsumer| {
        let mut asked = TopicPartitionList::new();
        asked.add_partition("source", 0);
        let offsets = group.committed_offsets(asked, SOON);
        offsets.expect("the coordinator responds").elements()[0].offset()
    };
    for (offset, commits) in [(3, true), (7, false), (9, true), (12, false)] {
        let before = committed(&group);
        transaction(&producer, "sink", &values_of("copied", 1));
        send_offset(&producer, &group, "source", offset);
        // While the transaction is open, clients that require stable offsets have to retry.
        let expected = if commits {
            producer.commit_transaction(SOON).expect("it is committed");
            Offset::Offset(offset)
        } else {
            producer.abort_transaction(SOON).expect("it is aborted");
            before
        };
        reach("the end has reached the group", SOON, || {
            (committed(&group) == expected).then_some(())
        });
    }
    drop(producer);
    node.kill();
    node.start_again();
    let group = consumer(&node, &[("group.id", "copier")]);
    assert_eq!(committed(&group), Offset::Offset(9));
}
