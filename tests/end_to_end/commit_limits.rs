//! Shows: the metadata of committed offsets is stored up to its maximum size. Larger metadata is
//! refused for its partition only. A commit that exceeds `max.message.bytes` of
//! `__consumer_offsets` is refused completely.

use std::io;

use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, Connection, FIND_COORDINATOR, PRODUCE, Response};
use chiplog_tests::state::{SOON, reach};

use crate::transactions::setup;

const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const MESSAGE_TOO_LARGE: i16 = 10;
const OFFSET_METADATA_TOO_LARGE: i16 = 12;
const INVALID_COMMIT_OFFSET_SIZE: i16 = 28;
/// The default of `offset.metadata.max.bytes`.
const METADATA_MAX: usize = 4096;

/// Commits an offset for each of the first partitions of `source`, and returns the error codes.
fn commit(client: &mut Connection, group: &str, metadata: &[Option<&str>]) -> Vec<i16> {
    let body = Body::new().string(group).i32(-1).string("").i16(-1);
    let count = i32::try_from(metadata.len()).expect("few");
    let mut body = body.i32(1).string("source").i32(count);
    for (partition, metadata) in (0..).zip(metadata) {
        body = body.i32(partition).i64(100 + i64::from(partition)).i32(-1);
        body = match metadata {
            Some(metadata) => body.string(metadata),
            None => body.i16(-1),
        };
    }
    let mut response = client.ask(OFFSET_COMMIT, 7, &body);
    response.i32(); // throttle time
    assert_eq!(response.i32(), 1, "one topic");
    response.string();
    // Kafka's response has a different order.
    let each = (0..response.i32()).map(|_| (response.i32(), response.i16()));
    let mut codes: Vec<_> = each.collect();
    codes.sort_unstable();
    codes.into_iter().map(|(_, code)| code).collect()
}

/// Returns offset and metadata of each of the first partitions of `source`.
fn committed(client: &mut Connection, group: &str, count: i32) -> Vec<(i64, String)> {
    let mut body = Body::new().string(group).i32(1).string("source").i32(count);
    for partition in 0..count {
        body = body.i32(partition);
    }
    let mut response = client.ask(OFFSET_FETCH, 5, &body);
    response.i32(); // throttle time
    if response.i32() == 0 {
        return Vec::new(); // The coordinator is not available yet.
    }
    response.string();
    let offsets = (0..response.i32()).map(|_| read_offset(&mut response));
    let mut offsets: Vec<_> = offsets.collect();
    offsets.sort();
    offsets.into_iter().map(|(_, offset)| offset).collect()
}

fn read_offset(response: &mut Response) -> (i32, (i64, String)) {
    let partition = response.i32();
    let offset = response.i64();
    response.i32(); // leader epoch
    let metadata = response.string().expect("it is not null");
    // Kafka may still be loading the log.
    let offset = if response.i16() == 0 {
        offset
    } else {
        i64::MIN
    };
    (partition, (offset, metadata))
}

/// Waits until the coordinator of `group` accepts commits.
fn find_coordinator(node: &Node, group: &str) -> Connection {
    let mut client = node.connect();
    reach("the coordinator is available", SOON, || {
        client.ask(FIND_COORDINATOR, 1, &Body::new().string(group).i8(0));
        let codes = commit(&mut client, group, &[None]);
        (codes == [0]).then_some(())
    });
    client
}

#[test]
fn commit_metadata_is_limited_per_partition() {
    let mut node = Node::start_with(setup());
    node.create_topic("source", 6);
    let largest = "m".repeat(METADATA_MAX);
    // The limit applies to UTF-16 units. This character has two of them, and four bytes in UTF-8.
    let wide = "\u{1f600}".repeat(METADATA_MAX / 2);
    let beyond = format!("{largest}m");
    let wide_beyond = format!("{wide}m");
    let all = [
        Some(&*largest),
        Some(""),
        None,
        Some(&*beyond),
        Some(&*wide),
        Some(&*wide_beyond),
    ];
    let rejected = OFFSET_METADATA_TOO_LARGE;
    let mut client = find_coordinator(&node, "keeps");
    let codes = commit(&mut client, "keeps", &all);
    assert_eq!(codes, [0, 0, 0, rejected, 0, rejected]);
    let none = (-1, String::new());
    let expected = [
        (100, largest.clone()),
        (101, String::new()),
        (102, String::new()),
        none.clone(),
        (104, wide.clone()),
        none,
    ];
    assert_eq!(committed(&mut client, "keeps", 6), expected);
    for cleanly in [false, true] {
        match cleanly {
            true => drop(node.stop()),
            false => node.kill(),
        }
        node.start_again();
        let mut client = node.connect();
        reach("the offsets are available again", SOON, || {
            let found = client.ask(FIND_COORDINATOR, 1, &Body::new().string("keeps").i8(0));
            drop(found);
            (committed(&mut client, "keeps", 6) == expected).then_some(())
        });
    }
}

/// Sets `max.message.bytes` of a topic.
fn limit_messages(client: &mut Connection, topic: &str, bytes: &str) {
    const TOPIC: i8 = 2;
    const SET: i8 = 0;
    let body = Body::new().i32(1).i8(TOPIC).string(topic).i32(1);
    let body = body.string("max.message.bytes").i8(SET).string(bytes).i8(0);
    let mut response = client.ask(INCREMENTAL_ALTER_CONFIGS, 0, &body);
    response.i32(); // throttle time
    assert_eq!(
        (response.i32(), response.i16()),
        (1, 0),
        "one resource, no error"
    );
}

#[test]
fn max_message_bytes_applies_to_the_offsets_topic() -> io::Result<()> {
    let node = Node::start_with(setup());
    node.create_topic("source", 3);
    let mut client = find_coordinator(&node, "small");
    limit_messages(&mut client, "__consumer_offsets", "1000");
    let large = "m".repeat(600);
    let rejected = vec![INVALID_COMMIT_OFFSET_SIZE; 2];
    reach("the limit applies", SOON, || {
        let codes = commit(&mut client, "small", &[Some(&large), Some(&large)]);
        (codes == rejected).then_some(())
    });
    assert_eq!(committed(&mut client, "small", 2)[1], (-1, String::new()));
    assert_eq!(commit(&mut client, "small", &[None, Some("m")]), [0, 0]);
    let expected = [(100, String::new()), (101, "m".to_owned())];
    assert_eq!(committed(&mut client, "small", 2), expected);

    // Kafka allows clients with this id to write to internal topics.
    let record = Record {
        key: Some(b"k"),
        ..Record::now(&[b'v'; 2000])
    };
    let batch = Batch::PLAIN.of(&[record]);
    let header = Body::new().i16(PRODUCE).i16(7).i32(1_000_000);
    let header = header.string("__admin_client");
    let body = chiplog_tests::raw::produce("__consumer_offsets", -1, &batch);
    client.send_frame(&header.raw(&body.0).0)?;
    let mut response = client.receive_response(1_000_000)?;
    assert_eq!(response.i32(), 1, "one topic");
    response.string();
    let (partitions, partition, error) = (response.i32(), response.i32(), response.i16());
    assert_eq!((partitions, partition, error), (1, 0, MESSAGE_TOO_LARGE));
    Ok(())
}
