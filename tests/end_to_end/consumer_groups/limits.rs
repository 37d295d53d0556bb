//! Shows: a heartbeat past a limit gets Kafka's error, while the shard serves other connections.

use std::io;

use chiplog_tests::raw::{Body, Connection, FIND_COORDINATOR};

use super::long::{HEARTBEAT, of_group, text};
use super::*;
use crate::hostile_counts::{WITNESS_WAITS_MAX, with_concurrent_client};

const NONE: i16 = 0;
const INVALID_REQUEST: i16 = 42;
const GROUP_MAX_SIZE_REACHED: i16 = 81;
const INVALID_REGULAR_EXPRESSION: i16 = 128;

/// The first heartbeat of a member, which subscribes to this many topics of its own.
fn join(group: &str, member: usize, names: u32, expression: Option<&str>) -> Body {
    let body = text(of_group(group), Some(&member.to_string())).i32(0);
    let body = text(text(body, None), None)
        .i32(60_000)
        .varint_unsigned(names + 1);
    let body = (0..names).fold(body, |body, n| text(body, Some(&format!("{member}-{n}"))));
    text(text(body, expression), None).i8(1).i8(0)
}

fn error_of(client: &mut Connection, body: &Body) -> i16 {
    let mut response = client.ask(HEARTBEAT, 1, body);
    let _tags_and_throttle_time = (response.i8(), response.i32());
    response.i16()
}

#[test]
fn heartbeats_past_a_limit_are_refused() -> io::Result<()> {
    let setup = quick(Setup::new()).set("num.shards", "1");
    // The members send no second heartbeat.
    let setup = setup.set("group.consumer.max.session.timeout.ms", "3600000");
    let setup = setup.set("group.consumer.session.timeout.ms", "3600000");
    let node = Node::start_with(setup.set("group.consumer.max.size", "200"));
    let mut client = node.connect();
    client.ask(FIND_COORDINATOR, 0, &Body::new().string("first"));
    reach("the coordinator is loaded", SOON, || {
        (error_of(&mut client, &join("first", 0, 1, None)) == NONE).then_some(())
    });
    let filled = |count: usize, join: &dyn Fn(usize) -> Body| {
        let error = |member| {
            if member < count {
                NONE
            } else {
                GROUP_MAX_SIZE_REACHED
            }
        };
        Vec::from_iter((0..=count).map(|it| (join(it), error(it))))
    };
    let of_expression =
        |text: &str| vec![(join("g", 0, 0, Some(text)), INVALID_REGULAR_EXPRESSION)];
    for (what, requests) in [
        ("members", filled(200, &|it| join("members", it, 1, None))),
        (
            "names of a group",
            filled(10, &|it| join("names", it, 10_000, None)),
        ),
        (
            "expressions",
            filled(100, &|it| {
                join("expressions", it, 0, Some(&format!("{it}.*")))
            }),
        ),
        (
            "names of a member",
            vec![(join("g", 0, 90_000, None), INVALID_REQUEST)],
        ),
        (
            "a long heartbeat",
            vec![(join("g", 0, 500_000, None), INVALID_REQUEST)],
        ),
        ("a deep expression", of_expression(&"(".repeat(30_000))),
        (
            "a large expression",
            of_expression("((a{1000}){1000}){1000}"),
        ),
    ] {
        let (past, within) = requests.split_last().unwrap();
        for (body, error) in within {
            assert_eq!(error_of(&mut client, body), *error, "{what}");
        }
        let (error, waited) = with_concurrent_client(&node, || Ok(error_of(&mut client, &past.0)))?;
        println!("{what}: others waited {waited:?}");
        assert_eq!(error, past.1, "{what}");
        assert!(waited < WITNESS_WAITS_MAX, "{what}: {waited:?}");
    }
    Ok(())
}
