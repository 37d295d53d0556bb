//! `controller_mutation_rate`.

use chiplog_tests::node::{Node, Target};
use chiplog_tests::raw::{Body, CREATE_TOPICS, DELETE_TOPICS, METADATA, Response};

use super::requests::{QuotaClient, set_quota};
use super::sharded;

const CREATE_PARTITIONS: i16 = 37;
const TOPIC_ALREADY_EXISTS: i16 = 36;
const THROTTLING_QUOTA_EXCEEDED: i16 = 89;

/// A node where each client id may change one partition in 100 s.
fn start() -> Node {
    let node = Node::start_with(sharded());
    let all = [("client-id", None)];
    set_quota(
        &mut node.connect(),
        &all,
        "controller_mutation_rate",
        Some(0.01),
    );
    node
}

/// Begins a flexible request with an array of `count` topics.
fn flexible(count: usize) -> Body {
    Body::new().i8(0).varint_unsigned(count as u32 + 1)
}

fn compact(body: Body, name: &str) -> Body {
    body.varint_unsigned(name.len() as u32 + 1)
        .raw(name.as_bytes())
}

/// A CreateTopics request of version 5 or 6 for topics of three partitions.
fn creation(names: &[&str]) -> Body {
    let topic = |body, name: &&str| compact(body, name).i32(3).i16(1).i8(1).i8(1).i8(0);
    let topics = names.iter().fold(flexible(names.len()), topic);
    topics.i32(30_000).i8(0).i8(0)
}

/// The throttle time of a flexible response, and the error code of a topic, which follows its name.
fn result_of(mut response: Response, name: &str) -> (i32, i16) {
    response.i8(); // the header's tagged fields
    let (throttle_time_ms, name) = (response.i32(), compact(Body::new(), name).0);
    let mut windows = response.rest().windows(name.len() + 2);
    let found = windows.find(|window| window.starts_with(&name));
    let code = found
        .and_then(<[u8]>::last_chunk)
        .expect("it has the topic");
    (throttle_time_ms, i16::from_be_bytes(*code))
}

#[test]
fn recent_versions_are_refused_once_the_quota_is_exceeded() {
    let node = start();
    let ask = |id, api, version, body: &Body, topic| {
        let (throttle_time_ms, error) =
            result_of(QuotaClient::new(&node, id).ask(api, version, body), topic);
        (throttle_time_ms > 0, error)
    };
    let refused = (true, THROTTLING_QUOTA_EXCEEDED);
    let two = creation(&["first", "second"]);
    assert_eq!(ask("a", CREATE_TOPICS, 6, &two, "second"), refused);
    assert_eq!(
        ask("a", CREATE_TOPICS, 6, &two, "first").1,
        TOPIC_ALREADY_EXISTS
    );
    assert_eq!(ask("b", CREATE_TOPICS, 6, &two, "second"), (false, 0));

    let increase = compact(flexible(1), "first").i32(5).i8(0).i8(0);
    let increase = increase.i32(30_000).i8(0).i8(0);
    assert_eq!(ask("a", CREATE_PARTITIONS, 3, &increase, "first"), refused);
    assert_eq!(
        ask("c", CREATE_PARTITIONS, 3, &increase, "first"),
        (false, 0)
    );
    let deletion = |name| compact(flexible(1), name).i32(30_000).i8(0);
    assert_eq!(
        ask("c", DELETE_TOPICS, 5, &deletion("first"), "first"),
        refused
    );
    assert_eq!(
        ask("d", DELETE_TOPICS, 5, &deletion("first"), "first"),
        (false, 0)
    );
    assert_eq!(
        ask("d", DELETE_TOPICS, 5, &deletion("second"), "second"),
        refused
    );
}

#[test]
fn older_versions_are_carried_out_and_then_throttled() {
    let node = start();
    let response =
        QuotaClient::new(&node, "a").ask(CREATE_TOPICS, 5, &creation(&["first", "second"]));
    let (throttle_time_ms, error) = result_of(response, "second");
    assert_eq!(error, 0);
    // Six partitions, less the 11 s of the burst and the time since the decision.
    assert!(
        (500_000..=589_000).contains(&throttle_time_ms),
        "{throttle_time_ms}"
    );
    if node.target() == Target::Chiplog {
        let created_on_demand = Body::new().i32(1).string("third").i8(1);
        assert!(
            QuotaClient::new(&node, "b")
                .ask(METADATA, 4, &created_on_demand)
                .i32()
                > 0
        );
        assert_eq!(QuotaClient::new(&node, "b").produce("third", 1), (0, 0));
    }
}
