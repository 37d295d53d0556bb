//! Shows: when a wall clock that was wrong at the node's start is corrected, committed offsets
//! survive, and transactions still time out.

use std::io;

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::raw::{Body, Connection, FIND_COORDINATOR, Response, batch, produce_to};
use chiplog_tests::state::{SOON, reach, reach_sparingly};
use chiplog_tests::wall_clock::WallClock;
use rdkafka::producer::Producer;

use crate::librdkafka::consumer;
use crate::transactions;

const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const TEN_DAYS_SECONDS: i64 = 10 * 24 * 3600;

/// Skips the fields before the only partition in a response.
fn partition_of(response: &mut Response) {
    assert_eq!(response.i32(), 1, "one topic");
    response.string();
    assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
}

/// Commits offset 5 of partition 0 for a group without members. A retention time of -1 means that
/// of the node.
fn commit(client: &mut Connection, group: &str, retention_ms: i64) {
    let head = Body::new()
        .string(group)
        .i32(-1)
        .string("")
        .i64(retention_ms);
    let one = head.i32(1).string("t").i32(1).i32(0).i64(5).string("");
    reach("the commit is taken", SOON, || {
        let mut response = client.ask(OFFSET_COMMIT, 2, &one);
        partition_of(&mut response);
        (response.i16() == 0).then_some(())
    });
}

fn committed(client: &mut Connection, group: &str) -> i64 {
    let one = Body::new().string(group).i32(1).string("t").i32(1).i32(0);
    reach("the coordinator responds", SOON, || {
        let mut response = client.ask(OFFSET_FETCH, 2, &one);
        partition_of(&mut response);
        let offset = response.i64();
        response.string(); // metadata
        (response.i16() == 0 && response.i16() == 0).then_some(offset)
    })
}

/// Waits until the node has searched for expired offsets in the partition that has them all.
fn wait_for_expiry_check(client: &mut Connection) {
    commit(client, "short-lived", 1);
    reach("old offsets are removed", SOON, || {
        (committed(client, "short-lived") == -1).then_some(())
    });
}

#[test]
fn offsets_survive_a_clock_correction() {
    let clock = WallClock::new();
    let setup = Setup::new()
        .set("offsets.topic.num.partitions", "1")
        .set("offsets.topic.replication.factor", "1")
        .set("offsets.retention.check.interval.ms", "200");
    let mut node = Node::start_with(setup.by(&clock));
    node.create_topic("t", 1);
    let mut client = node.connect();
    reach("a coordinator", SOON, || {
        let mut response = client.ask(FIND_COORDINATOR, 1, &Body::new().string("g").i8(0));
        response.i32(); // throttle time
        (response.i16() == 0).then_some(())
    });
    node.stop();

    clock.set_ahead(-TEN_DAYS_SECONDS);
    node.start_again();
    let mut client = node.connect();
    committed(&mut client, "g");
    clock.set_ahead(0);
    commit(&mut client, "g", -1);
    wait_for_expiry_check(&mut client);
    node.stop();
    node.start_again();
    let mut client = node.connect();
    wait_for_expiry_check(&mut client);
    assert_eq!(committed(&mut client, "g"), 5);

    if node.target() == Target::Kafka {
        return; // Kafka deletes the offsets when it starts with a clock that is ahead.
    }
    node.stop();
    clock.set_ahead(TEN_DAYS_SECONDS);
    node.start_again();
    let mut client = node.connect();
    wait_for_expiry_check(&mut client);
    clock.set_ahead(0);
    wait_for_expiry_check(&mut client);
    assert_eq!(committed(&mut client, "g"), 5);
}

#[test]
fn transactions_time_out_after_a_clock_correction() -> io::Result<()> {
    if Target::selected() == Target::Kafka {
        return Ok(()); // Kafka waits until the clock shows the time of the transaction again.
    }
    let clock = WallClock::new();
    clock.set_ahead(TEN_DAYS_SECONDS);
    let mut node = Node::start_with(transactions::setup().by(&clock));
    node.create_topic("t", 1);
    let producer = transactions::producer(&node, "slow", 3_000);
    producer.init_transactions(SOON).expect("it is initialised");
    producer.begin_transaction().expect("none is open");
    transactions::send(&producer, "t", 0, "late");
    producer.flush(SOON).expect("it is delivered");
    node.kill();
    clock.set_ahead(0);
    node.start_again();
    let stored = reach("the partition is available", SOON, || {
        let stored = produce_to(&mut node.connect(), "t", &batch(&[b"plain"])).ok()?;
        (stored.0 == 0).then_some(stored)
    });
    assert_eq!(stored, (0, 1));
    reach_sparingly("the transaction is aborted", SOON, || {
        let reader = consumer(&node, &[("isolation.level", "read_committed")]);
        (transactions::seen(&reader, "t", 1) == [["plain"]]).then_some(())
    });
    Ok(())
}
