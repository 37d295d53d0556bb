//! Shows: fetches wait for `fetch.min.bytes`, but at most for `max.wait.ms`. Requests on the same
//! connection are accepted in the meantime, and completed in order.

use std::io;
use std::time::{Duration, Instant};

use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::{
    API_VERSIONS, Body, Connection, FETCH, METADATA, PRODUCE, Response, batch, end_offset,
    produce_to,
};
use chiplog_tests::transactional::TransactionalProducer;

use crate::transactions::setup;

/// A wait that is longer than any test. If a response arrives earlier, something else has ended the
/// wait.
const LONG: Duration = Duration::from_secs(50);

fn fetch(wait: Duration, bytes_min: i32, offset: i64) -> Body {
    let wait_ms = i32::try_from(wait.as_millis()).expect("short");
    let head = Body::new()
        .i32(-1)
        .i32(wait_ms)
        .i32(bytes_min)
        .i32(i32::MAX)
        .i8(0);
    head.i32(1)
        .string("tail")
        .i32(1)
        .i32(0)
        .i64(offset)
        .i32(i32::MAX)
}

/// Returns the error code, the high watermark and the size of the records in the response to
/// [`fetch`].
fn fetched(mut response: Response) -> (i16, i64, usize) {
    response.i32(); // throttle time
    assert_eq!(
        (response.i32(), response.string().as_deref()),
        (1, Some("tail"))
    );
    assert_eq!((response.i32(), response.i32()), (1, 0), "one partition, 0");
    let (error, high_watermark) = (response.i16(), response.i64());
    assert_eq!(response.i64(), high_watermark, "no transaction is open");
    assert!(response.i32() <= 0, "no transaction was aborted");
    let length = response
        .rest()
        .first_chunk()
        .copied()
        .map(i32::from_be_bytes);
    assert!(
        length >= Some(0),
        "records may be empty, and are never null"
    );
    (error, high_watermark, response.bytes().len())
}

#[test]
fn fetches_return_when_records_arrive() -> io::Result<()> {
    let node = Node::start();
    node.create_topic("tail", 1);
    let (mut reader, mut writer) = (node.connect(), node.connect());
    let begin = Instant::now();
    let sent = reader.send(FETCH, 4, &fetch(LONG, 1, 0))?;
    assert_eq!(produce_to(&mut writer, "tail", &batch(&[b"now"]))?, (0, 0));
    let response = reader.receive_response(sent)?;
    let (error, high_watermark, bytes) = fetched(response);
    assert_eq!((error, high_watermark), (0, 1));
    assert_eq!(bytes, batch(&[b"now"]).len());
    assert!(
        begin.elapsed() < LONG / 2,
        "the write ends the wait, not the time"
    );
    Ok(())
}

#[test]
fn fetches_wait_for_min_bytes() -> io::Result<()> {
    let node = Node::start();
    node.create_topic("tail", 1);
    let (mut reader, mut writer) = (node.connect(), node.connect());
    let one = batch(&[&[b'x'; 1_000]]);
    let three = i32::try_from(3 * one.len()).expect("small");
    let sent = reader.send(FETCH, 4, &fetch(LONG, three, 0))?;
    for offset in 0..3 {
        assert_eq!(produce_to(&mut writer, "tail", &one)?, (0, offset));
    }
    let response = reader.receive_response(sent)?;
    assert_eq!(fetched(response), (0, 3, 3 * one.len()));
    Ok(())
}

#[test]
fn fetches_at_the_log_end_return_empty_after_max_wait() {
    let node = Node::start();
    node.create_topic("tail", 1);
    let mut reader = node.connect();
    let wait = Duration::from_millis(300);
    let begin = Instant::now();
    assert_eq!(fetched(reader.ask(FETCH, 4, &fetch(wait, 1, 0))), (0, 0, 0));
    assert!(
        begin.elapsed() >= wait,
        "not before its time: {:?}",
        begin.elapsed()
    );
    assert!(
        begin.elapsed() < LONG,
        "soon after its time: {:?}",
        begin.elapsed()
    );
}

#[test]
fn fetches_return_when_the_node_stops() -> io::Result<()> {
    let mut node = Node::start();
    node.create_topic("tail", 1);
    let mut reader = node.connect();
    let (versions, fetch) = (Body::new(), fetch(LONG, 1, 0));
    let sent = reader.send_together(&[(API_VERSIONS, 0, &versions), (FETCH, 4, &fetch)])?;
    // The response to the first request shows that the second one was received.
    reader.receive_response(sent[0])?;
    assert!(node.stop().success());
    assert_eq!(fetched(reader.receive_response(sent[1])?), (0, 0, 0));
    Ok(())
}

#[test]
fn fetches_out_of_range_return_at_once() {
    const OFFSET_OUT_OF_RANGE: i16 = 1;
    let node = Node::start();
    node.create_topic("tail", 1);
    let begin = Instant::now();
    let (error, _, bytes) = fetched(node.connect().ask(FETCH, 4, &fetch(LONG, 1, 1)));
    assert_eq!((error, bytes), (OFFSET_OUT_OF_RANGE, 0));
    assert!(begin.elapsed() < LONG / 2);
}

/// Creates a fetch of `partitions` partitions of each topic from the beginning.
fn fetch_each(topics: &[(&str, i32)], wait: Duration, bytes_min: i32, bytes_max: i32) -> Body {
    let wait_ms = i32::try_from(wait.as_millis()).expect("short");
    let head = Body::new().i32(-1).i32(wait_ms).i32(bytes_min);
    let count = i32::try_from(topics.len()).expect("few topics");
    let mut body = head.i32(bytes_max).i8(0).i32(count);
    for (topic, partitions) in topics {
        body = body.string(topic).i32(*partitions);
        for partition in 0..*partitions {
            body = body.i32(partition).i64(0).i32(bytes_max);
        }
    }
    body
}

/// Returns the error code and the size of the records of each partition in the response to
/// [`fetch_each`].
fn each_fetched(mut response: Response) -> Vec<(i16, usize)> {
    let mut each = Vec::new();
    response.i32(); // throttle time
    for _ in 0..response.i32() {
        response.string();
        for _ in 0..response.i32() {
            response.i32(); // partition
            let error = response.i16();
            response.i64(); // high watermark
            response.i64(); // last stable offset
            assert!(response.i32() <= 0, "no transaction was aborted");
            each.push((error, response.bytes().len()));
        }
    }
    each
}

#[test]
fn fetches_wait_although_a_topic_is_deleted() {
    const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
    let node = Node::start_with(Setup::new().set("auto.create.topics.enable", "false"));
    node.create_topic("tail", 1);
    let mut reader = node.connect();
    for partitions in [1, 5_000] {
        let (begin, wait) = (Instant::now(), Duration::from_millis(300));
        let gone =
            vec![(UNKNOWN_TOPIC_OR_PARTITION, 0); usize::try_from(partitions).expect("positive")];
        let both = fetch_each(&[("tail", 1), ("gone", partitions)], wait, 1, 1 << 20);
        let fetched = each_fetched(reader.ask(FETCH, 4, &both));
        let sound = fetched.iter().position(|one| *one == (0, 0));
        assert_eq!(fetched.len(), gone.len() + 1);
        assert!(
            sound.is_some() && begin.elapsed() >= wait,
            "not before its time"
        );
        let alone = fetch_each(&[("gone", partitions)], LONG, 1, 1 << 20);
        assert_eq!(each_fetched(reader.ask(FETCH, 4, &alone)), gone);
        assert!(begin.elapsed() < LONG / 2, "there is nothing to wait for");
    }
}

#[test]
fn read_committed_fetches_return_when_the_transaction_ends() -> io::Result<()> {
    let node = Node::start_with(setup());
    node.create_topic("tail", 1);
    let (mut reader, mut writer) = (node.connect(), node.connect());
    let producer = TransactionalProducer::initialise(&node, "writer");
    producer.add(&mut writer, "tail", &[0]);
    let records = producer.batch(0, &[&[b'x'; 1_000]]);
    let body = producer.produce("tail", &[(0, records.clone())]);
    writer.ask(PRODUCE, 7, &body);
    // More than the size of the marker.
    let mut fetch = fetch(LONG, 500, 0);
    fetch.0[16] = 1; // read_committed
    let versions = Body::new();
    let sent = reader.send_together(&[(API_VERSIONS, 0, &versions), (FETCH, 4, &fetch)])?;
    reader.receive_response(sent[0])?;
    let begin = Instant::now();
    producer.end(&mut writer, true);
    let (error, high_watermark, bytes) = fetched(reader.receive_response(sent[1])?);
    assert_eq!((error, high_watermark), (0, 2));
    assert!(bytes >= records.len());
    assert!(
        begin.elapsed() < LONG / 2,
        "the end of the transaction ends the wait"
    );
    Ok(())
}

#[test]
fn fetches_do_not_wait_for_available_bytes() -> io::Result<()> {
    let node = Node::start();
    let small = &[("segment.bytes", "100000")][..];
    node.create_topic_with("first", 1, small);
    node.create_topic("second", 1);
    let mut client = node.connect();
    let one = batch(&[&[b'x'; 1_000]]);
    let bytes = one.len();
    for topic in ["first", "second"] {
        for _ in 0..150 {
            assert_eq!(produce_to(&mut client, topic, &one)?.0, 0);
        }
    }
    let begin = Instant::now();
    let mut ask = |topics: &[(&str, i32)], bytes_min, bytes_max| {
        let body = fetch_each(topics, LONG, bytes_min, bytes_max);
        let fetched = each_fetched(client.ask(FETCH, 4, &body));
        assert!(
            begin.elapsed() < LONG / 2,
            "{topics:?} {bytes_min} {bytes_max}"
        );
        fetched.iter().map(|(_, bytes)| *bytes).collect::<Vec<_>>()
    };
    // The last batch does not fit completely.
    assert!(ask(&[("second", 1)], 50_000, 50_000)[0] > 40_000);
    // The batch of the second partition does not fit after that of the first one.
    assert_eq!(
        ask(&[("first", 1), ("second", 1)], 1_500, 1_500)[0] / bytes,
        1
    );
    // The next records are in another segment.
    assert!(ask(&[("first", 1)], 120_000, 1 << 20)[0] <= 100_000);
    Ok(())
}

#[test]
fn pipelined_requests_get_responses_in_order() -> io::Result<()> {
    let node = Node::start();
    node.create_topic("tail", 1);
    let mut client = node.connect();
    let mut sent = Vec::new();
    // The first request waits. Later ones may be processed, but not completed before it.
    sent.push(client.send(FETCH, 4, &fetch(Duration::from_millis(200), 1, 0))?);
    for _ in 0..200 {
        sent.push(client.send(API_VERSIONS, 0, &Body::new())?);
        sent.push(client.send(METADATA, 1, &Body::new().i32(0))?);
        sent.push(client.send(FETCH, 4, &fetch(Duration::ZERO, 0, 0))?);
    }
    for correlation in sent {
        client.receive_response(correlation)?;
    }
    Ok(())
}

#[test]
fn pipelined_produce_requests_are_stored_in_order() -> io::Result<()> {
    let node = Node::start();
    node.create_topic("tail", 1);
    let mut client = node.connect();
    let mut frames = Body::new();
    for number in 0..100 {
        let value = format!("value {number}");
        let body = chiplog_tests::raw::produce("tail", -1, &batch(&[value.as_bytes()]));
        let header = chiplog_tests::raw::header(PRODUCE, 7, number);
        frames = frames.bytes(&header.raw(&body.0).0);
    }
    client.send_bytes(&frames.0)?;
    for number in 0..100 {
        let mut response = client.receive_response(number)?;
        assert_eq!(
            (response.i32(), response.string().as_deref()),
            (1, Some("tail"))
        );
        assert_eq!((response.i32(), response.i32(), response.i16()), (1, 0, 0));
        assert_eq!(
            response.i64(),
            i64::from(number),
            "offsets follow the order of requests"
        );
    }
    assert_eq!(end_offset(&mut Connection::open(node.port())?, "tail"), 100);
    Ok(())
}
