//! Shows: large subscriptions and assignments harm no other member or client, and a large classic group is converted.

use std::io;
use std::time::Instant;

use chiplog_tests::raw::{Body, Connection, FIND_COORDINATOR, Response};

use super::long::{HEARTBEAT, of_group, text};
use super::*;
use crate::feature_levels::run;
use crate::hostile_counts::with_concurrent_client;

const JOIN_GROUP: i16 = 11;
const SYNC_GROUP: i16 = 14;
const UNKNOWN_SERVER_ERROR: i16 = -1;
const LONG_INTERVALS: (&str, &str) = ("group.consumer.max.assignment.interval.ms", "3600000");

/// Starts a node whose sessions outlast the test, and waits for the coordinator.
fn start_with(settings: &[(&str, &str)]) -> (Node, Connection) {
    let setup = quick(Setup::new())
        .set("num.shards", "1")
        .set("group.consumer.max.session.timeout.ms", "3600000")
        .set("group.consumer.session.timeout.ms", "3600000");
    let node = Node::start_with(
        settings
            .iter()
            .fold(setup, |it, (key, value)| it.set(key, value)),
    );
    let mut client = node.connect();
    client.ask(FIND_COORDINATOR, 0, &Body::new().string("first"));
    reach("the coordinator is loaded", SOON, || {
        join(&mut client, "first", "first", &["none"]).ok()
    });
    (node, client)
}

/// Sends a first heartbeat, which a member may repeat. Returns its epoch and the number of its partitions, or the error.
fn join(
    client: &mut Connection,
    group: &str,
    member: &str,
    topics: &[impl AsRef<str>],
) -> Result<(i32, usize), i16> {
    let body = text(of_group(group), Some(member)).i32(0);
    let body = text(text(body, None), None).i32(60_000).count(topics.len());
    let body = topics
        .iter()
        .fold(body, |body, it| body.compact(it.as_ref()));
    let body = text(text(body, None), None).count(0).tags();
    let mut response = client.ask(HEARTBEAT, 1, &body);
    let (_tags, _throttle_time, error) = (response.i8(), response.i32(), response.i16());
    if error != 0 {
        return Err(error);
    }
    let _message_and_member = (response.compact_string(), response.compact_string());
    let (epoch, _interval, _is_present) = (response.i32(), response.i32(), response.i8());
    let count = |it: &mut Response| (0..it.count()).map(|_| it.i32()).collect::<Vec<_>>().len();
    let topics = response.structs(|it| (it.uuid(), count(it)).1);
    Ok((epoch, topics.iter().sum()))
}

#[test]
fn a_classic_group_whose_records_fit_only_compressed_is_converted() {
    let (node, mut client) = start_with(&[
        ("message.max.bytes", "20000"),
        ("offsets.topic.compression.codec", "3"),
    ]);
    let names = Vec::from_iter((0..200).map(|it| format!("{}-{it}", "orders".repeat(10))));
    let subscription = Body::new().i16(0).i32(names.len() as i32);
    let subscription = names.iter().fold(subscription, |it, name| it.string(name));
    let body = Body::new().string("billing").i32(60_000).string("");
    let body = body.string("consumer").i32(1).string("range");
    let mut joined = client.ask(JOIN_GROUP, 0, &body.bytes(&subscription.i32(-1).0));
    let (error, generation, _protocol) = (joined.i16(), joined.i32(), joined.string());
    assert_eq!(error, 0);
    let leader = joined.string().unwrap();
    let body = Body::new().string("billing").i32(generation);
    assert_eq!(
        client
            .ask(SYNC_GROUP, 0, &body.string(&leader).i32(0))
            .i16(),
        0
    );

    assert_eq!(join(&mut client, "billing", "new", &[TOPIC]), Ok((2, 0)));
    node.wait_for_line(&["a classic group has become a consumer group"]);
}

#[test]
fn only_the_member_whose_assignment_is_too_large_fails() {
    let (node, mut client) = start_with(&[("message.max.bytes", "1000")]);
    node.create_topic("small", 1);
    node.create_topic("large", 120);
    assert_eq!(join(&mut client, "g", "other", &["small"]), Ok((2, 1)));
    assert_eq!(
        join(&mut client, "g", "one", &["large"]),
        Err(UNKNOWN_SERVER_ERROR)
    );
    assert_eq!(join(&mut client, "g", "other", &["small"]), Ok((4, 1)));
    node.wait_for_line(&["refused the heartbeat", "max.message.bytes"]);
}

#[test]
fn the_assignment_interval_changes_at_run_time() {
    const KEY: &str = "group.consumer.assignment.interval.ms";
    let (node, mut client) = start_with(&[LONG_INTERVALS, (KEY, "3600000")]);
    node.create_topic(TOPIC, 1);
    assert_eq!(join(&mut client, "first", "new", &[TOPIC]), Ok((2, 0)));
    let alter = |value| {
        let command = format!("configs --broker-defaults --alter --add-config {KEY}={value}");
        run(&node, &command)
    };
    let refused = alter(3_600_001);
    assert!(
        refused.errors.contains("group.consumer.max.assignment"),
        "{refused:?}"
    );
    alter(0).succeeded();
    reach("the member has the partition", SOON, || {
        (join(&mut client, "first", "new", &[TOPIC]) == Ok((3, 1))).then_some(())
    });
}

#[test]
fn a_large_assignment_reaches_its_member() {
    let (node, mut client) = start_with(&[]);
    node.create_topic(TOPIC, 3);
    let names = (0..3000).map(|it| it.to_string()).chain([TOPIC.into()]);
    let names = Vec::from_iter(names);
    assert_eq!(join(&mut client, "g", "one", &names), Ok((1, 0)));
    reach("the target is computed", SOON, || {
        (join(&mut client, "g", "one", &names) == Ok((2, 3))).then_some(())
    });
}

mod long {
    use super::*;

    /// Each member subscribes to 90 of 200 topics.
    #[test]
    fn no_request_waits_for_the_assignor_of_1000_members() -> io::Result<()> {
        const KEY: &str = "consumer.assignment.interval.ms";
        let (node, mut client) = start_with(&[LONG_INTERVALS]);
        (0..200).for_each(|it| node.create_topic(&format!("t{it}"), 10));
        let topics = |member: u64| {
            let mut rng = test_rng::Rng::scrambled(member);
            let chosen = (0..200).filter(|_| rng.percent(45));
            Vec::from_iter(chosen.map(|it| format!("t{it}")))
        };
        let mut join = |member: u64| join(&mut client, "g", &member.to_string(), &topics(member));
        let configure = |change| run(&node, &format!("configs --group g --alter {change}"));
        configure(format!("--add-config {KEY}=3600000")).succeeded();
        assert!((0..1000).all(|it| join(it).is_ok()));
        configure(format!("--delete-config {KEY}")).succeeded();
        // The group's epoch is 1 plus the number of members.
        let mut settle = |member: u64, epoch| {
            reach("the target is computed", SOON, || {
                (join(member).unwrap().0 == epoch).then_some(())
            })
        };
        settle(999, 1001);
        let mut shares = Vec::new();
        for member in 1000..1005 {
            let (took, waited) = with_concurrent_client(&node, || {
                let began = Instant::now();
                settle(member, member as i32 + 2);
                Ok(began.elapsed())
            })?;
            println!("the target took {took:?}, and others waited {waited:?}");
            shares.push(100 * waited.as_micros() / took.as_micros());
        }
        assert!(shares.iter().any(|it| *it < 25), "percent: {shares:?}");
        Ok(())
    }
}
