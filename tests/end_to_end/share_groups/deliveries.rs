//! Shows: which records a member acquires, and which acknowledgements the leader takes.

use std::time::{Duration, Instant};

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::raw::{Body, PRODUCE, try_end_offset};

use super::*;

const NON_EMPTY_GROUP: i16 = 68;

like_kafka![
    only_released_records_return,
    wrong_acknowledgements_change_nothing,
    the_record_limit_divides_a_batch_only_if_strict,
    an_open_record_stops_the_window,
    an_expired_lock_passes_to_another_member,
    a_renewal_fetches_nothing,
    only_an_empty_group_is_reset,
];

fn only_released_records_return(node: &Node) {
    let [mut a, mut b] = holder_and_other(node, "types");
    assert_eq!(
        a.acknowledge(&[(0, 3, &[ACCEPT, RELEASE, REJECT, GAP]), (6, 7, &[RELEASE])]),
        OK
    );
    assert_eq!(b.acquire(), [(1, 1, 2), (6, 7, 2)]);
    assert_eq!(a.partition.lag(node), 7);
    a.assert_gets_nothing();
}

fn wrong_acknowledgements_change_nothing(node: &Node) {
    let [mut a, mut b] = holder_and_other(node, "wrong");
    assert_eq!(a.acknowledge(&[(5, 5, &[ACCEPT])]), OK);
    let cases: [(&[Ack<'_>], _); 7] = [
        (&[(3, 2, &[ACCEPT])], INVALID_REQUEST),
        (&[(2, 3, &[ACCEPT]), (0, 1, &[ACCEPT])], INVALID_REQUEST),
        (&[(0, 2, &[ACCEPT, ACCEPT])], INVALID_REQUEST),
        (&[(0, 0, &[])], INVALID_REQUEST),
        (&[(0, 0, &[5])], INVALID_REQUEST),
        (&[(6, i64::MAX, &[ACCEPT])], INVALID_REQUEST),
        (
            &[(0, 1, &[ACCEPT]), (5, 5, &[RELEASE])],
            INVALID_RECORD_STATE,
        ),
    ];
    for (acks, error) in cases {
        assert_eq!(a.acknowledge(acks), [0, 0, error], "{acks:?}");
        assert_eq!(
            a.fetch(Fetch { acks, ..Fetch::ANY }).errors,
            [0, 0, error],
            "{acks:?}"
        );
    }
    b.assert_gets_nothing();
    assert_eq!(
        b.acknowledge(&[(0, 0, &[ACCEPT])]),
        [0, 0, INVALID_RECORD_STATE]
    );
    assert_eq!(a.acknowledge(&[(0, 4, &[ACCEPT]), (6, 9, &[ACCEPT])]), OK);
    assert_eq!(a.partition.lag(node), 0);
}

fn the_record_limit_divides_a_batch_only_if_strict(node: &Node) {
    let mut a = session(node, &queue(node, "limit", 10), "a");
    write(node, "limit", 10);
    write(node, "limit", 10);
    for (is_strict, acquired, batch) in [
        (false, (0, 9, 1), 0),
        (true, (10, 12, 1), 10),
        (true, (13, 15, 1), 10),
    ] {
        let outcome = a.acquire_by(Fetch {
            records_max: 3,
            is_strict,
            ..Fetch::ANY
        });
        assert_eq!(outcome.acquired, [acquired]);
        let batches = FetchedBatch::all(&outcome.records).map(|it| it.base_offset());
        assert_eq!(Vec::from_iter(batches), [batch]);
    }
}

fn an_open_record_stops_the_window(node: &Node) {
    configure(node, "window", "share.partition.max.record.locks=100");
    let mut a = session(node, &queue(node, "window", 100), "a");
    write(node, "window", 10);
    assert_eq!(a.acquire(), [(0, 99, 1)]);
    assert_eq!(a.acknowledge(&[(1, 99, &[ACCEPT])]), OK);
    a.assert_gets_nothing();
    assert_eq!(a.acknowledge(&[(0, 0, &[REJECT])]), OK);
    assert_eq!(a.acquire(), [(100, 109, 1)]);
}

fn an_expired_lock_passes_to_another_member(node: &Node) {
    configure(node, "expiry", "share.record.lock.duration.ms=1000");
    let partition = queue(node, "expiry", 10);
    let [mut a, mut b] = ["a", "b"].map(|it| session(node, &partition, it));
    let began = Instant::now();
    assert_eq!(a.acquire(), [(0, 9, 1)]);
    assert_eq!(b.acquire(), [(0, 9, 2)]);
    assert!(began.elapsed() > Duration::from_millis(900));
    assert_eq!(
        a.acknowledge(&[(0, 9, &[ACCEPT])]),
        [0, 0, INVALID_RECORD_STATE]
    );
}

fn a_renewal_fetches_nothing(node: &Node) {
    let acks: &[Ack<'_>] = &[(0, 9, &[RENEW])];
    let [mut a, _] = holder_and_other(node, "renewal");
    write(node, "renewal", 1);
    assert_eq!(a.acknowledge(acks), OK);
    let outcome = a.fetch(Fetch {
        acks,
        wait_ms: 0,
        records_max: 0,
        ..Fetch::ANY
    });
    assert_eq!((outcome.errors, outcome.acquired), (OK, Vec::new()));
    a.version = 1;
    assert_eq!(a.acknowledge(acks), [0, 0, INVALID_REQUEST]);
    a.version = 2;
    assert_eq!(
        a.fetch(Fetch { acks, ..Fetch::ANY }).errors,
        [INVALID_REQUEST, 0, 0]
    );

    configure(node, "no-renewal", "share.renew.acknowledge.enable=false");
    let [mut a, _] = holder_and_other(node, "no-renewal");
    assert_eq!(a.acknowledge(acks), [0, 0, INVALID_RECORD_STATE]);
}

fn only_an_empty_group_is_reset(node: &Node) {
    let partition = queue(node, "reset", 10);
    partition.join(node, "a");
    assert_eq!(partition.reset(node, 4), NON_EMPTY_GROUP);
    partition.leave(node, "a");
    assert_eq!(partition.reset(node, 4), 0);
    assert_eq!(partition.lag(node), 6);
    assert_eq!(session(node, &partition, "b").acquire(), [(4, 9, 1)]);
}

#[test]
fn partition_added_to_shared_topic() {
    assert_eq!(first_offset_of_added_partition(&start()), 0);
}

#[test]
fn a_reset_of_all_topics_moves_a_partition_that_was_added_to_an_empty_group() {
    let node = start();
    let added = queue(&node, "grown", 1).with_number(1);
    let produce = add_partition(&node);
    node.connect().ask(PRODUCE, 7, &produce);
    assert_eq!(added.lag(&node), 1);
    let reset = "share-groups --group grown --reset-offsets --all-topics --to-latest --execute";
    run(&node, reset).succeeded();
    assert_eq!(added.lag(&node), 0);
    added.join(&node, "a");
    node.connect().ask(PRODUCE, 7, &produce);
    assert_eq!(session(&node, &added, "a").acquire(), [(1, 1, 1)]);
}

/// Writes to a new partition of a subscribed topic, and returns the offset at which the group begins.
pub fn first_offset_of_added_partition(node: &Node) -> i64 {
    let first = topic(node, "grown");
    first.join(node, "a");
    let (produce, mut client) = (add_partition(node), node.connect());
    client.ask(PRODUCE, 7, &produce);
    let added = first.with_number(1);
    added.join(node, "a");
    let mut a = session(node, &added, "a");
    let (start, ..) = reach("a record is acquired", SOON, || {
        client.ask(PRODUCE, 7, &produce);
        a.fetch(Fetch::ANY).acquired.first().copied()
    });
    start
}

/// Gives the topic `grown` a second partition, and returns a request that writes a record to it.
fn add_partition(node: &Node) -> Body {
    run(node, "topics --alter --topic grown --partitions 2").succeeded();
    let mut client = node.connect();
    reach("the partition exists", SOON, || {
        try_end_offset(&mut client, "grown", 1).ok()
    });
    let head = Body::new()
        .i16(-1)
        .i16(-1)
        .i32(30_000)
        .i32(1)
        .string("grown");
    head.i32(1).i32(1).bytes(&batch(&[b"job"]))
}

#[test]
fn acknowledgements_and_counts_survive_a_kill() {
    let mut node = start();
    let [mut a, _] = holder_and_other(&node, "jobs");
    assert_eq!(
        a.acknowledge(&[(0, 3, &[ACCEPT, RELEASE, REJECT, ACCEPT])]),
        OK
    );
    node.kill();
    node.start_again();
    reach("the lag is known", SOON, || {
        (a.partition.lag(&node) == 7).then_some(())
    });
    assert_eq!(
        session(&node, &a.partition, "a").acquire(),
        [(1, 1, 2), (4, 9, 1)]
    );
}

#[test]
fn a_reset_reaches_a_leader_that_has_served_the_group() {
    let node = start();
    let [mut a, mut b] = holder_and_other(&node, "jobs");
    a.epoch = -1;
    assert_eq!(a.acknowledge(&[(0, 9, &[ACCEPT])]), OK);
    a.connection.finish_sending().unwrap();
    assert!(a.connection.is_closed_by_node());
    assert_eq!(b.partition.reset(&node, 4), 0);
    assert_eq!(b.acquire(), [(4, 9, 1)]);
}
