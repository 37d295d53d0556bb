//! Shows: pipelined requests have the same results as sequential ones. Each request sees the
//! changes of earlier ones on the same connection.

use std::io;

use chiplog_tests::node::Node;
use chiplog_tests::raw::{
    Body, Connection, FETCH, FIND_COORDINATOR, LIST_OFFSETS, PRODUCE, Response, batch, produce,
};
use chiplog_tests::state::{SOON, reach};

pub const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const DELETE_RECORDS: i16 = 21;
const DELETE_GROUPS: i16 = 42;
const DESCRIBE_CLIENT_QUOTAS: i16 = 48;
const ALTER_CLIENT_QUOTAS: i16 = 49;
const DESCRIBE_USER_SCRAM_CREDENTIALS: i16 = 50;
const ALTER_USER_SCRAM_CREDENTIALS: i16 = 51;

/// Creates an OffsetCommit of version 3 for a group without members.
pub fn commit(group: &str, topic: &str, offset: i64) -> Body {
    let head = Body::new().string(group).i32(-1).string("").i64(-1);
    let one = head.i32(1).string(topic).i32(1).i32(0);
    one.i64(offset).string("")
}

/// Creates an OffsetFetch of version 3 for partition 0.
pub fn fetch(group: &str, topic: &str) -> Body {
    let head = Body::new().string(group).i32(1).string(topic);
    head.i32(1).i32(0)
}

/// Sends a change and an OffsetFetch without waiting in between. Returns the fetched offset, or
/// `None` while the coordinator is not available.
pub fn offset_after(
    client: &mut Connection,
    change: (i16, i16, &Body),
    fetch: &Body,
) -> io::Result<Option<i64>> {
    let sent = client.send_together(&[change, (OFFSET_FETCH, 3, fetch)])?;
    client.receive_response(sent[0])?;
    let mut response = client.receive_response(sent[1])?;
    response.i32(); // throttle time
    if response.i32() == 0 {
        return Ok(None);
    }
    response.string();
    assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
    let offset = response.i64();
    response.string(); // metadata
    assert_eq!((response.i16(), response.i16()), (0, 0), "no error");
    Ok(Some(offset))
}

#[test]
fn pipelined_reads_see_committed_offsets() -> io::Result<()> {
    let node = Node::start();
    node.create_topic("source", 1);
    let mut client = node.connect();
    reach("the coordinator is available", SOON, || {
        let mut response = client.ask(FIND_COORDINATOR, 1, &Body::new().string("simple").i8(0));
        response.i32(); // throttle time
        (response.i16() == 0).then_some(())
    });
    reach("it takes commits", SOON, || {
        let change = (OFFSET_COMMIT, 3, &commit("simple", "source", 0));
        let fetched = offset_after(&mut client, change, &fetch("simple", "source"));
        fetched.expect("a response").filter(|offset| *offset == 0)
    });
    for offset in 1..50 {
        let change = (OFFSET_COMMIT, 3, &commit("simple", "source", offset));
        let fetched = offset_after(&mut client, change, &fetch("simple", "source"))?;
        assert_eq!(fetched, Some(offset));
    }
    let delete = Body::new().i32(1).string("simple");
    let change = (DELETE_GROUPS, 0, &delete);
    let fetched = offset_after(&mut client, change, &fetch("simple", "source"))?;
    assert_eq!(fetched, Some(-1), "the group is gone");
    Ok(())
}

#[test]
fn pipelined_reads_see_altered_quotas() -> io::Result<()> {
    let node = Node::start();
    let mut client = node.connect();
    let describe = Body::new().i32(1).string("user").i8(0).string("ann").i8(0);
    for rate in 1..30 {
        let of_ann = Body::new().i32(1).i32(1).string("user").string("ann");
        let rate = f64::from(rate).to_bits() as i64;
        let alter = of_ann.i32(1).string("producer_byte_rate").i64(rate).i8(0);
        let alter = alter.i8(0);
        let sent = client.send_together(&[
            (ALTER_CLIENT_QUOTAS, 0, &alter),
            (DESCRIBE_CLIENT_QUOTAS, 0, &describe),
        ])?;
        client.receive_response(sent[0])?;
        let mut response = client.receive_response(sent[1])?;
        assert_eq!((response.i32(), response.i16()), (0, 0), "no error");
        response.string(); // its message
        assert_eq!(
            (response.i32(), response.i32()),
            (1, 1),
            "one entry of one part"
        );
        response.string(); // user
        response.string(); // ann
        assert_eq!(response.i32(), 1, "one value");
        response.string();
        assert_eq!(response.i64(), rate);
    }
    Ok(())
}

#[test]
fn pipelined_reads_see_altered_scram_credentials() -> io::Result<()> {
    const SHA_256: i8 = 1;
    let node = Node::start();
    let mut client = node.connect();
    // Lengths are one more than what they count. Each 0 stands for no tagged fields.
    let ann = |body: Body| body.varint_unsigned(4).raw(b"ann");
    let describe = ann(Body::new().i8(0).varint_unsigned(2)).i8(0).i8(0);
    for iterations in 4097..4127 {
        let without_deletions = Body::new().i8(0).varint_unsigned(1);
        let alter = ann(without_deletions.varint_unsigned(2)).i8(SHA_256);
        let alter = alter.i32(iterations).varint_unsigned(5).raw(b"salt");
        let alter = alter.varint_unsigned(33).raw(&[7; 32]).i8(0).i8(0);
        let sent = client.send_together(&[
            (ALTER_USER_SCRAM_CREDENTIALS, 0, &alter),
            (DESCRIBE_USER_SCRAM_CREDENTIALS, 0, &describe),
        ])?;
        client.receive_response(sent[0])?;
        let mut response = client.receive_response(sent[1])?;
        let head = (response.i8(), response.i32(), response.i16());
        assert_eq!(head, (0, 0, 0), "no error");
        response.compact_string(); // its message
        assert_eq!(response.varint_unsigned(), 2, "one user");
        response.compact_string(); // ann
        assert_eq!(response.i16(), 0, "no error");
        response.compact_string(); // its message
        assert_eq!(response.varint_unsigned(), 2, "one credential");
        assert_eq!((response.i8(), response.i32()), (SHA_256, iterations));
    }
    Ok(())
}

/// Creates a ListOffsets of version 2 for the end of partition 0.
fn ends(topic: &str) -> Body {
    let one = Body::new().i32(-1).i8(0).i32(1).string(topic);
    one.i32(1).i32(0).i64(-1)
}

fn read_end_offset(mut response: Response) -> i64 {
    response.i32(); // throttle time
    response.i32();
    response.string();
    assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
    assert_eq!(response.i16(), 0, "no error");
    response.i64(); // timestamp
    response.i64()
}

/// Creates a Fetch of version 4 for partition 0 that does not wait.
fn read_at(topic: &str, offset: i64) -> Body {
    let head = Body::new().i32(-1).i32(0).i32(0).i32(1 << 20).i8(0);
    let one = head.i32(1).string(topic).i32(1).i32(0);
    one.i64(offset).i32(1 << 20)
}

fn bytes_read(mut response: Response) -> usize {
    response.i32(); // throttle time
    response.i32();
    response.string();
    assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
    assert_eq!(response.i16(), 0, "no error");
    response.i64(); // high watermark
    response.i64(); // last stable offset
    assert!(response.i32() <= 0, "no aborted transactions");
    response.bytes().len()
}

#[test]
fn pipelined_reads_see_produced_records() -> io::Result<()> {
    let node = Node::start();
    // The partitions are on different shards.
    let topics = ["first", "second", "third"];
    for topic in topics {
        node.create_topic(topic, 1);
    }
    let mut client = node.connect();
    for offset in 0..50 {
        for topic in topics {
            let records = batch(&[b"value"]);
            let sent = client.send_together(&[
                (PRODUCE, 7, &produce(topic, 1, &records)),
                (LIST_OFFSETS, 2, &ends(topic)),
                (PRODUCE, 7, &produce(topic, -1, &records)),
                (FETCH, 4, &read_at(topic, 2 * offset + 1)),
            ])?;
            client.receive_response(sent[0])?;
            assert_eq!(
                read_end_offset(client.receive_response(sent[1])?),
                2 * offset + 1
            );
            client.receive_response(sent[2])?;
            let read = bytes_read(client.receive_response(sent[3])?);
            assert_eq!(read, records.len(), "the record that was just produced");
        }
    }
    Ok(())
}

#[test]
fn no_request_is_served_after_one_that_closes_the_connection() -> io::Result<()> {
    let node = Node::start();
    let topics = ["first", "second", "third"];
    for topic in topics {
        node.create_topic_with(topic, 1, &[("max.message.bytes", "500")]);
        let mut client = node.connect();
        client.ask(PRODUCE, 7, &produce(topic, 1, &batch(&[b"value"])));
        let delete = Body::new().i32(1).string(topic).i32(1).i32(0).i64(1);
        client.send_together(&[
            (PRODUCE, 7, &produce(topic, 0, &batch(&[&[7; 1000]]))),
            (DELETE_RECORDS, 1, &delete.i32(30_000)),
        ])?;
        assert!(client.is_closed_by_node());
    }
    for topic in topics {
        assert!(bytes_read(node.connect().ask(FETCH, 4, &read_at(topic, 0))) > 0);
    }
    Ok(())
}
