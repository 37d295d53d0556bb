//! Shows: a fetch that does not name its partition gets the result of each kind of change there.

use std::thread;
use std::time::{Duration, Instant};

use super::*;

const UNKNOWN_TOPIC_ID: i16 = 100;

/// Without a wake-up the connection times out.
const LONG: Fetch<'_> = Fetch {
    wait_ms: 600_000,
    ..Fetch::ANY
};

/// A member that has accepted offset 0 of a new queue, and then has found nothing.
fn idle(node: &Node, name: &str) -> ShareSession {
    let mut member = session(node, &queue(node, name, 1), "idle");
    assert_eq!(member.acquire(), [(0, 0, 1)]);
    assert_eq!(member.acknowledge(&[(0, 0, &[ACCEPT])]), OK);
    member.is_incremental = true;
    member.assert_gets_nothing();
    member
}

/// The same, and another member that holds offsets 1 to 100.
fn idle_and_holder(node: &Node, name: &str) -> [ShareSession; 2] {
    let mut idle = idle(node, name);
    let mut holder = session(node, &idle.partition, "holder");
    write(node, name, 100);
    assert_eq!(holder.acquire(), [(1, 100, 1)]);
    idle.assert_gets_nothing();
    [idle, holder]
}

/// What a single fetch acquires, during which `event` happens.
fn during(member: &mut ShareSession, fetch: Fetch<'_>, event: impl FnOnce()) -> Vec<Acquired> {
    thread::scope(|scope| {
        let waiting = scope.spawn(|| member.fetch(fetch).acquired);
        event();
        waiting.join().unwrap()
    })
}

#[test]
fn committed_records_reach_a_waiting_fetch_and_one_that_does_not_wait() {
    let node = &start();
    let mut member = idle(node, "jobs");
    let acquired = during(&mut member, LONG, || write(node, "jobs", 1));
    assert_eq!(acquired, [(1, 1, 1)]);
    member.assert_gets_nothing();
    write(node, "jobs", 1);
    let at_once = Fetch {
        wait_ms: 0,
        ..Fetch::ANY
    };
    assert_eq!(member.fetch(at_once).acquired, [(2, 2, 1)]);
}

#[test]
fn a_release_and_the_end_of_a_session_reach_an_idle_member() {
    let node = &start();
    let [mut idle, mut holder] = idle_and_holder(node, "jobs");
    let release = || assert_eq!(holder.acknowledge(&[(1, 1, &[RELEASE])]), OK);
    assert_eq!(during(&mut idle, LONG, release), [(1, 1, 2)]);
    idle.assert_gets_nothing();
    assert_eq!(during(&mut idle, LONG, || drop(holder)), [(2, 100, 2)]);
}

#[test]
fn an_expired_lock_reaches_an_idle_member() {
    let node = &start();
    configure(node, "jobs", "share.record.lock.duration.ms=2000");
    let mut member = idle(node, "jobs");
    write(node, "jobs", 1);
    assert_eq!(member.acquire(), [(1, 1, 1)]);
    assert_eq!(member.fetch(LONG).acquired, [(1, 1, 2)]);
}

#[test]
fn room_in_the_window_and_a_higher_limit_reach_an_idle_member() {
    let node = &start();
    configure(node, "jobs", "share.partition.max.record.locks=100");
    let [mut idle, mut holder] = idle_and_holder(node, "jobs");
    write(node, "jobs", 1);
    write(node, "jobs", 1);
    idle.assert_gets_nothing();
    let accept = || assert_eq!(holder.acknowledge(&[(1, 1, &[ACCEPT])]), OK);
    assert_eq!(during(&mut idle, LONG, accept), [(101, 101, 1)]);
    idle.assert_gets_nothing();
    configure(node, "jobs", "share.partition.max.record.locks=200");
    assert_eq!(idle.acquire(), [(102, 102, 1)]);
}

#[test]
fn state_that_is_loaded_again_reaches_an_idle_member() {
    let node = &start();
    let mut idle = idle(node, "jobs");
    assert_eq!(idle.partition.reset(node, 0), 0);
    let mut next = session(node, &idle.partition, "next");
    // Its arrival makes the leader compare its state with the stored one.
    let arrive = || {
        let at_once = Fetch {
            wait_ms: 0,
            ..Fetch::ANY
        };
        assert_eq!(next.fetch(at_once).acquired, []);
    };
    assert_eq!(during(&mut idle, LONG, arrive), [(0, 0, 1)]);
}

#[test]
fn a_deleted_topic_is_reported_in_each_response() {
    let node = &start();
    let mut member = idle(node, "jobs");
    run(node, "topics --delete --topic jobs").succeeded();
    reach("the member gets the error", SOON, || {
        (member.fetch(Fetch::ANY).errors == [0, UNKNOWN_TOPIC_ID, 0]).then_some(())
    });
    assert_eq!(member.fetch(LONG).errors, [0, UNKNOWN_TOPIC_ID, 0]);
}

#[test]
fn a_fetch_waits_for_min_bytes_or_its_deadline() {
    let node = &start();
    let mut member = idle(node, "jobs");
    let bytes_min = 3 * batch(&[&b"job"[..]]).len() as i32;
    let three = || (0..3).for_each(|_| write(node, "jobs", 1));
    let acquired = during(&mut member, Fetch { bytes_min, ..LONG }, three);
    assert_eq!(acquired, [(1, 3, 1)]);
    write(node, "jobs", 1);
    let began = Instant::now();
    let short = Fetch {
        bytes_min,
        ..Fetch::ANY
    };
    assert_eq!(member.fetch(short).acquired, [(4, 4, 1)]);
    assert!(began.elapsed() >= Duration::from_millis(90));
}
