//! Shows: a client that sends requests but does not read the responses uses no memory of the node
//! and does not delay other clients. The node stops reading from it, and resumes when the client
//! reads.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use chiplog_tests::node::{Node, Target};
use chiplog_tests::raw::{
    Body, Connection, FETCH, METADATA, PRODUCE, batch, end_offset, header, produce, produce_to,
};
use chiplog_tests::state::{SOON, reach};

const MIB: u64 = 1024 * 1024;
const TOPIC: &str = "pressed";

/// The size of the segment that [`fill`] writes, at least.
const FILLED_BYTES: i32 = 64 * 1024 * 1024;

/// Writes to partition 0, and returns the base offset of its largest segment. The log may roll early once, and a
/// response ends with its segment.
fn fill(node: &Node) -> io::Result<i64> {
    let mut client = node.connect();
    let half_mib = batch(&[&vec![b'x'; 512 * 1024]]);
    for offset in 0..256 {
        assert_eq!(produce_to(&mut client, TOPIC, &half_mib)?, (0, offset));
    }
    let files = std::fs::read_dir(node.log_directory().join(format!("{TOPIC}-0")))?;
    let segments = files.flatten().filter_map(|file| {
        let base_offset: i64 = file
            .file_name()
            .to_str()?
            .strip_suffix(".log")?
            .parse()
            .ok()?;
        Some((file.metadata().ok()?.len(), base_offset))
    });
    Ok(segments.max().expect("a log has a segment").1)
}

/// Checks that other clients are served, and that the memory of the node has grown by at most
/// `bytes` over `before`. The memory of Kafka is not checked.
fn assert_not_under_pressure(node: &Node, before: u64, bytes: u64) -> io::Result<()> {
    let begin = Instant::now();
    let mut client = node.connect();
    for _ in 0..10 {
        let (error, offset) = produce_to(&mut client, TOPIC, &batch(&[b"witness"]))?;
        assert_eq!(error, 0);
        assert_eq!(end_offset(&mut client, TOPIC), offset + 1);
    }
    assert!(begin.elapsed() < SOON, "served in {:?}", begin.elapsed());
    let grown = node.resident_bytes().saturating_sub(before);
    if node.target() == Target::Chiplog {
        assert!(
            grown <= bytes,
            "memory grew by {grown} bytes, allowed are {bytes}"
        );
    }
    Ok(())
}

#[test]
fn consumers_that_do_not_read_use_no_memory() -> io::Result<()> {
    let node = Node::start();
    node.create_topic(TOPIC, 1);
    let base_offset = fill(&node)?;
    let before = node.resident_bytes();
    let head = Body::new().i32(-1).i32(0).i32(0).i32(FILLED_BYTES).i8(0);
    let fetch = head
        .i32(1)
        .string(TOPIC)
        .i32(1)
        .i32(0)
        .i64(base_offset)
        .i32(FILLED_BYTES);
    let mut clients = Vec::new();
    for _ in 0..50 {
        let mut client = node.connect();
        let sent: Vec<i32> = (0..4)
            .map(|_| client.send(FETCH, 4, &fetch))
            .collect::<io::Result<_>>()?;
        clients.push((client, sent));
    }
    assert_not_under_pressure(&node, before, 64 * MIB)?;
    // One client reads its responses, each of up to 55 MiB, which is `fetch.max.bytes` of the
    // broker.
    let (mut client, sent) = clients.swap_remove(17);
    for correlation in sent {
        let response = client.receive_response(correlation)?;
        assert!(
            response.rest().len() > 50 * MIB as usize,
            "a whole response"
        );
    }
    drop(clients);
    assert_not_under_pressure(&node, before, 64 * MIB)
}

#[test]
fn unread_responses_do_not_accumulate() -> io::Result<()> {
    let node = Node::start();
    node.create_topic(TOPIC, 200);
    let before = node.resident_bytes();
    let request = Body::new().bytes(&header(METADATA, 1, 1).raw(&Body::new().i32(-1).0).0);
    let many = request.0.repeat(1_000);
    let mut clients = Vec::new();
    for _ in 0..4 {
        let mut client = node.connect();
        // Each response has some kilobytes. If the node read all these requests, it would hold a
        // gigabyte of responses for each client.
        let mut taken = 0;
        while taken < 200 && client.send_bytes_within(&many, Duration::from_secs(1))? {
            taken += 1;
        }
        assert!(taken < 200, "the node stops reading");
        clients.push(client);
    }
    assert_not_under_pressure(&node, before, 64 * MIB)
}

#[test]
fn a_connection_has_a_limit_of_requests_in_flight() -> io::Result<()> {
    const REQUESTS_MAX: i64 = 64;
    let node = Node::start();
    if node.target() == Target::Kafka {
        // Kafka serves one request of a connection at a time.
        return Ok(());
    }
    node.create_topic(TOPIC, 1);
    node.create_topic("tail", 1);
    let (mut client, mut other) = (node.connect(), node.connect());
    let head = Body::new().i32(-1).i32(50_000).i32(1).i32(i32::MAX).i8(0);
    let waiting = head.i32(1).string("tail").i32(1).i32(0).i64(0).i32(1);
    let produce = produce(TOPIC, 1, &batch(&[b"one"]));
    let mut requests = vec![(FETCH, 4, &waiting)];
    requests.resize(200, (PRODUCE, 7, &produce));
    let sent = client.send_together(&requests)?;
    let served = reach("the first requests are served", SOON, || {
        Some(end_offset(&mut other, TOPIC)).filter(|end| *end >= REQUESTS_MAX - 1)
    });
    assert_eq!(served, REQUESTS_MAX - 1, "the fetch is the first request");
    // The other responses wait for that of the fetch.
    assert_eq!(produce_to(&mut other, "tail", &batch(&[b"end"]))?.0, 0);
    for correlation in sent {
        client.receive_response(correlation)?;
    }
    assert_eq!(end_offset(&mut other, TOPIC), 199);
    Ok(())
}

#[test]
fn slow_readers_get_all_responses_in_order() -> io::Result<()> {
    const REQUESTS: i32 = 20_000;
    let node = Node::start();
    node.create_topic(TOPIC, 1);
    let mut reader = node.connect();
    let mut writer = reader.second_handle()?;
    let value = batch(&[b"late"]);
    let sending = thread::spawn(move || -> io::Result<()> {
        for number in 0..REQUESTS {
            let request = header(PRODUCE, 7, number).raw(&produce(TOPIC, -1, &value).0);
            writer.send_frame(&request.0)?;
        }
        Ok(())
    });
    // Another client also writes. The offsets of the first one still have the order of its
    // requests.
    let mut other = Connection::open(node.port())?;
    for _ in 0..100 {
        assert_eq!(produce_to(&mut other, TOPIC, &batch(&[b"other"]))?.0, 0);
    }
    let mut last = -1;
    for number in 0..REQUESTS {
        let mut response = reader.receive_response(number)?;
        assert_eq!(
            (response.i32(), response.string().as_deref()),
            (1, Some(TOPIC))
        );
        assert_eq!(
            (response.i32(), response.i32(), response.i16()),
            (1, 0, 0),
            "no error"
        );
        let offset = response.i64();
        assert!(offset > last, "offset {offset} comes after {last}");
        last = offset;
    }
    sending.join().expect("the sender does not panic")?;
    assert_eq!(end_offset(&mut other, TOPIC), i64::from(REQUESTS) + 100);
    Ok(())
}
