//! Shows: share consumers are limited in their sessions, in the node's memory, and by quotas.

use std::time::{Duration, Instant};

use chiplog_tests::raw::Body;

use super::*;

const SHARE_ACKNOWLEDGE: i16 = 79;
const SESSION_LIMIT_REACHED: i16 = 133;

#[test]
fn a_partition_is_acknowledged_once_in_a_request() {
    let node = start();
    let [mut a, _] = holder_and_other(&node, "jobs");
    let head = Body::new().compact("jobs").compact("a").i32(a.epoch).i8(1);
    let renewal = Body::new()
        .i32(0)
        .count(1)
        .i64(0)
        .i64(9)
        .count(1)
        .raw(&[RENEW])
        .tags()
        .tags();
    let body = head
        .count(1)
        .raw(&a.partition.topic_id)
        .count(2)
        .raw(&renewal.0.repeat(2))
        .tags();
    let mut response = a
        .connection
        .ask_flexible(SHARE_ACKNOWLEDGE, 2, &body)
        .unwrap();
    let _head = (
        response.i32(),
        response.i16(),
        response.compact_string(),
        response.i32(),
    );
    let _topic = (response.count(), response.uuid());
    let errors = response.structs(|it| {
        let (_index, error, _message) = (it.i32(), it.i16(), it.compact_string());
        let _leader = (it.i32(), it.i32(), it.i8());
        error
    });
    assert_eq!(errors, [0, INVALID_REQUEST]);
}

#[test]
fn a_session_past_the_limit_is_refused_until_another_ends() {
    let setup = setup().set("group.share.max.size", "2");
    let node = Node::start_with(setup.set("group.share.max.share.sessions", "2"));
    let [a, mut b] = holder_and_other(&node, "jobs");
    b.assert_gets_nothing();
    let mut third = session(&node, &a.partition, "c");
    assert_eq!(
        third.fetch(Fetch::ANY).errors,
        [SESSION_LIMIT_REACHED, 0, 0]
    );
    node.wait_for_line(&["group.share.max.share.sessions"]);
    drop(b);
    reach("there is room", SOON, || {
        (third.fetch(Fetch::ANY).errors == OK).then_some(())
    });
}

#[test]
fn memory_is_bounded_when_nobody_acknowledges() {
    const RECORDS: i64 = 400;
    const WINDOW: i64 = 100;
    let setup = setup().set("group.share.delivery.count.limit", "2");
    let setup = setup.set("group.share.partition.max.record.locks", "100");
    let setup = setup.set("group.share.max.record.lock.duration.ms", "3600000");
    let node = Node::start_with(setup.set("group.share.record.lock.duration.ms", "3600000"));
    let partition = topic(&node, "jobs");
    assert_eq!(partition.reset(&node, 0), 0);
    let records = batch(&[&vec![7; 160_000]]);
    let mut client = node.connect();
    for _ in 0..RECORDS {
        assert_eq!(produce_to(&mut client, "jobs", &records).unwrap().0, 0);
    }
    let take = |member: &mut ShareSession| -> i64 {
        let outcome = member.fetch(Fetch {
            wait_ms: 1,
            ..Fetch::ANY
        });
        outcome
            .acquired
            .iter()
            .map(|(first, last, _)| last - first + 1)
            .sum()
    };
    let before = node.reset_peak_bytes();

    // Members that stay get one window in all.
    let mut members =
        Vec::from_iter((0..64).map(|it| session(&node, &partition, &format!("idle-{it}"))));
    let (mut delivered, mut rounds) = (0, 0);
    reach("the window is full", SOON, || {
        delivered += members.iter_mut().map(take).sum::<i64>();
        rounds += i32::from(delivered >= WINDOW);
        (rounds == 3).then_some(())
    });
    assert_eq!(delivered, WINDOW);
    drop(members);

    // Members that go move it, as records reach the limit.
    reach("all records are archived", 3 * SOON, || {
        rounds += 1;
        let mut member = session(&node, &partition, &rounds.to_string());
        delivered += (0..WINDOW)
            .map(|_| take(&mut member))
            .take_while(|it| *it > 0)
            .sum::<i64>();
        (partition.lag(&node) == 0).then_some(())
    });
    assert_eq!(delivered, 2 * RECORDS);
    let grown = node.peak_bytes().saturating_sub(before);
    println!("{delivered} deliveries took {} KiB", grown / 1024);
    assert!(grown < 24 << 20, "{grown} bytes");
}

#[test]
fn a_consumer_quota_throttles_share_fetch() {
    let node = Node::start_with(setup().set("quota.window.num", "2"));
    let [mut a, _] = holder_and_other(&node, "jobs");
    assert_eq!(a.fetch(Fetch::ANY).throttle_time_ms, 0);
    run(
        &node,
        "configs --alter --client-defaults --add-config consumer_byte_rate=10000",
    )
    .succeeded();
    let records = batch(&[&[7; 30_000]]);
    assert_eq!(
        produce_to(&mut node.connect(), "jobs", &records).unwrap(),
        (0, 10)
    );
    let began = Instant::now();
    let outcome = a.acquire_by(Fetch::ANY);
    assert_eq!(outcome.acquired, [(10, 10, 1)], "no attempt is used up");
    assert_eq!(
        outcome.throttle_time_ms, 0,
        "a client that waits would lose its locks"
    );
    assert_eq!(a.acknowledge(&[(0, 10, &[ACCEPT])]), OK);
    write(&node, "jobs", 1);
    assert_eq!(a.acquire(), [(11, 11, 1)]);
    assert!(
        began.elapsed() > Duration::from_millis(900),
        "the next records wait"
    );
}
