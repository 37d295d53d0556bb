//! All shards take the memory of requests from one limit, and what frees memory does not wait for it.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::RwLock;
use std::thread;
use std::time::Duration;

use chiplog_tests::cluster::POLL;
use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, Connection, FETCH, PRODUCE, batch, header, produce, produce_to};
use chiplog_tests::state::{SOON, reach_in_steps};

use super::{produce_to_all, start_cluster, start_node};
use crate::metrics_page::MetricsPage;

const MIB: usize = 1 << 20;
const LIMIT_BYTES: usize = 16 * MIB;

fn settings(shards: &str) -> [(&str, &str); 3] {
    [
        ("num.shards", shards),
        ("queued.max.request.bytes", "16777216"),
        ("socket.request.max.bytes", "8000000"),
    ]
}

fn in_use_bytes(node: &Node) -> usize {
    MetricsPage::of(node).sum("chiplog_request_memory_bytes", &[]) as usize
}

/// With its size.
fn frame(api: i16, version: i16, body: &Body) -> Vec<u8> {
    Body::new().bytes(&header(api, version, 1).raw(&body.0).0).0
}

fn produce_frame(value_bytes: usize) -> Vec<u8> {
    frame(PRODUCE, 7, &produce("unknown", 1, &vec![0; value_bytes]))
}

/// A fetch of version 4 that reads the first partitions of each topic from one offset on.
fn fetch(topics: &[(&str, i32, i64)]) -> Body {
    let head = Body::new().i32(-1).i32(0).i32(0).i32(50 << 20).i8(0);
    topics.iter().fold(
        head.i32(topics.len() as i32),
        |body, (name, partitions, offset)| {
            let add = |body: Body, index| body.i32(index).i64(*offset).i32(8 << 20);
            (0..*partitions).fold(body.string(name).i32(*partitions), add)
        },
    )
}

/// Connections that have sent the first half of a Produce of 1 MB, or as much of it as the node has taken.
fn begin_requests(node: &Node, count: usize) -> Vec<Connection> {
    let frame = produce_frame(1_000_000);
    let begin = |_| {
        let mut client = node.connect();
        let sent = client.send_bytes_within(&frame[..500_000], Duration::from_millis(20));
        sent.expect("the connection is open");
        client
    };
    (0..count).map(begin).collect()
}

#[test]
fn requests_that_wait_for_a_follower_hold_no_memory() {
    const PRODUCERS: usize = 120;
    let cluster = start_cluster(&settings("4"));
    cluster.create_topic_on("t", &[1, 2], 2);
    cluster.produce(1, "t", &[b"first"]);
    let (leader, records) = (&cluster[1], batch(&[&vec![7; 270_000]]));
    thread::scope(|scope| {
        let mut producers = Vec::new();
        cluster.pause(2, || {
            let send = || produce_to(&mut leader.connect(), "t", &records).unwrap().0;
            producers.extend((0..PRODUCERS).map(|_| scope.spawn(send)));
            reach_in_steps(
                POLL,
                "all requests wait, and use little memory",
                SOON,
                || {
                    let name = "kafka_server_delayedoperationpurgatory_purgatorysize";
                    let waiting =
                        MetricsPage::of(leader).sum(name, &[("delayedOperation", "Produce")]);
                    (waiting == PRODUCERS as f64 && in_use_bytes(leader) < LIMIT_BYTES / 8)
                        .then_some(())
                },
            );
        });
        for producer in producers {
            assert_eq!(producer.join().unwrap(), 0);
        }
    });
}

#[test]
fn a_fetch_does_not_wait_for_the_memory_of_produce_requests() {
    let node = start_node(&settings("1"));
    let _unfinished = begin_requests(&node, 24);
    reach_in_steps(POLL, "producers use their memory", SOON, || {
        (in_use_bytes(&node) > LIMIT_BYTES * 5 / 8).then_some(())
    });
    node.connect()
        .ask(FETCH, 4, &fetch(&[("unknown", 3000, 0)]));
    let were_closed = node
        .output()
        .contains("the rest of a request did not arrive");
    assert!(!were_closed, "the fetch has waited for the producers");
}

#[test]
fn one_request_of_all_shards_exceeds_the_limit() {
    const BUFFER_BYTES: usize = 4 * MIB;
    let node = start_node(&settings("64"));
    let (frame, gate) = (produce_frame(3_000_000), RwLock::new(()));
    let (most, last) = frame.split_at(frame.len() - 1);
    let bytes = thread::scope(|scope| {
        let _closed = gate.write().unwrap();
        for _ in 0..64 {
            scope.spawn(|| {
                let mut client = node.connect();
                // The last client waits for all others.
                let patience = 5 * SOON;
                client.set_timeout(patience).unwrap();
                assert!(client.send_bytes_within(most, patience).unwrap());
                drop(gate.read());
                assert!(client.send_bytes_within(last, patience).unwrap());
                client.receive_response(1).unwrap();
            });
        }
        reach_in_steps(POLL, "the node takes no more", SOON, || {
            let has_stopped = node.output().contains("requests have waited for seconds");
            Some(in_use_bytes(&node)).filter(|bytes| has_stopped || *bytes > 4 * LIMIT_BYTES)
        })
    });
    assert!(
        bytes <= LIMIT_BYTES + BUFFER_BYTES,
        "{bytes} bytes are in use"
    );
}

#[test]
fn a_follower_catches_up_within_the_limit() {
    const PARTITIONS: i32 = 96;
    let mut cluster = start_cluster(&settings("16"));
    cluster.create_topic("t", PARTITIONS);
    cluster.wait_until_settled();
    assert!(cluster[3].stop().success());
    cluster.wait_until_gone(3);
    let records = batch(&[&vec![7; 50_000]]);
    for leader in [1, 2] {
        let mut client = cluster[leader].connect();
        (0..20).for_each(|_| drop(produce_to_all(&mut client, "t", PARTITIONS, &records)));
    }
    cluster[3].start_again();
    cluster.wait_until_settled();

    let follower = &cluster[3];
    let stored = MetricsPage::of(follower).sum("kafka_log_log_size", &[("topic", "t")]);
    assert_eq!(stored as usize, 20 * PARTITIONS as usize * records.len());
    let freed_bytes = (follower.peak_bytes()).saturating_sub(follower.resident_bytes());
    assert!(freed_bytes <= 2 * LIMIT_BYTES as u64, "{freed_bytes} bytes");
}

/// Each consumer gets more than its socket takes, and behind that the newest small batches.
fn start_with_consumers_that_do_not_read() -> (Node, Vec<TcpStream>) {
    const PARTITIONS: i32 = 16;
    let node = start_node(&settings("2"));
    node.create_topic("large", 1);
    node.create_topic("small", PARTITIONS);
    let (mut producer, small) = (node.connect(), batch(&[&vec![7; 30_000]]));
    for _ in 0..4 {
        let large = batch(&[&vec![7; 1_000_000]]);
        assert_eq!(produce_to(&mut producer, "large", &large).unwrap().0, 0);
    }
    let consumer = |offset| {
        let errors = produce_to_all(&mut producer, "small", PARTITIONS, &small);
        assert_eq!(errors, [0; PARTITIONS as usize]);
        let request = fetch(&[("large", 1, 0), ("small", PARTITIONS, offset)]);
        let mut socket = TcpStream::connect(node.bootstrap()).unwrap();
        socket.write_all(&frame(FETCH, 4, &request)).unwrap();
        socket.read_exact(&mut [0; 4]).unwrap();
        socket
    };
    let consumers = (0..56).map(consumer).collect();
    (node, consumers)
}

#[test]
fn consumers_that_do_not_read_leave_memory_for_producers() {
    let (node, _consumers) = start_with_consumers_that_do_not_read();
    let bytes = in_use_bytes(&node);
    assert!(bytes < LIMIT_BYTES * 5 / 8, "{bytes} bytes are in use");
}

mod long {
    use super::*;

    /// The fetches of followers would wait behind it.
    #[test]
    fn a_fetch_that_exceeds_the_limit_does_not_wait_for_long() {
        let node = start_node(&settings("2"));
        node.create_topic("t", 1);
        // The same partition again and again, for a frame that needs more than the node's memory.
        let head = Body::new().i32(-1).i32(600_000).i32(1).i32(1 << 20).i8(0);
        let add = |body: Body, _| body.i32(0).i64(0).i32(1 << 20);
        let request = (0..200_000).fold(head.i32(1).string("t").i32(200_000), add);
        assert!(node.connect().try_ask(FETCH, 4, &request).is_err());
        node.wait_for_line(&["exceeds queued.max.request.bytes for too long"]);
    }

    #[test]
    fn consumers_that_do_not_read_are_closed_when_memory_is_short() {
        let (node, _consumers) = start_with_consumers_that_do_not_read();
        let _unfinished = begin_requests(&node, 4);
        node.wait_for_line(&["the client does not receive its replies"]);
    }
}
