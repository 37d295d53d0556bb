//! Requests and responses of all sizes pass through TLS unchanged.

use std::io::Read;

use chiplog_tests::raw::{self, Body, FETCH, PRODUCE, batch, end_offset};
use chiplog_tests::state::{SOON, reach};

use super::TlsNode;
use super::tls_client::{TlsClient, VERSIONS, config, frame};

/// A Produce request of version 7 with one record of `size` bytes.
fn produce(topic: &str, partition: i32, acks: i16, size: usize) -> Vec<u8> {
    let value: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
    let body = Body::new().i16(-1).i16(acks).i32(30_000).i32(1);
    let body = body.string(topic).i32(1).i32(partition);
    frame(PRODUCE, 7, &body.bytes(&batch(&[&value])))
}

/// The body of a Fetch request of version 4 for all records of these partitions.
fn fetch(topic: &str, partitions: i32) -> Body {
    let body = Body::new().i32(-1).i32(0).i32(0).i32(50 << 20).i8(0);
    let body = body.i32(1).string(topic).i32(partitions);
    (0..partitions).fold(body, |body, it| body.i32(it).i64(0).i32(10 << 20))
}

#[test]
fn records_are_the_same_as_without_tls() {
    // Around the sizes of a record, of a send, and of the node's buffers.
    const SIZES: [usize; 9] = [1, 4000, 16_250, 16_384, 10, 65_536, 245_700, 900_000, 100];
    let TlsNode { node, port } = TlsNode::start(&[]);
    for (version, topic) in VERSIONS.into_iter().zip(["a", "b"]) {
        node.create_topic(topic, 3);
        let mut client = TlsClient::connect(port, config(version, None));
        let requests = (0..)
            .zip(SIZES)
            .map(|(n, size)| produce(topic, n % 3, 1, size));
        client.send(&requests.collect::<Vec<_>>().concat()).unwrap();
        for _ in SIZES {
            let response = client.receive().unwrap();
            assert_eq!(response[15..17], [0, 0], "the partition's error code");
            // TLS 1.2 has no key updates.
            let updated = client.0.conn.refresh_traffic_keys();
            assert_eq!(updated.is_ok(), version == &rustls::version::TLS13);
        }
        let plain = node.connect().ask(FETCH, 4, &fetch(topic, 3));
        assert!(plain.rest().len() > SIZES.iter().sum());
        // The node's socket is full while the client sends the further requests.
        for _ in 0..3 {
            client.send(&frame(FETCH, 4, &fetch(topic, 3))).unwrap();
        }
        for _ in 0..3 {
            assert!(client.receive().unwrap() == plain.rest(), "{version:?}");
        }
    }
}

#[test]
fn messages_may_be_split_at_every_byte() {
    let TlsNode { node, port } = TlsNode::start(&[("ssl.client.auth", "required")]);
    node.create_topic("t", 1);
    for version in VERSIONS {
        let mut config = config(version, Some("alice"));
        config.max_fragment_size = Some(64);
        let mut client = TlsClient::connect(port, config);
        client.0.sock.write_bytes_max = 1;
        client.send(&produce("t", 0, 1, 200)).unwrap();
        client.receive().unwrap();
    }
    assert_eq!(end_offset(&mut node.connect(), "t"), 2);
}

#[test]
fn both_sides_close_after_their_data() {
    let TlsNode { node, port } = TlsNode::start(&[]);
    node.create_topic("t", 1);
    for (version, records) in VERSIONS.into_iter().zip(1..) {
        let mut client = TlsClient::connect(port, config(version, None));
        client.ping().unwrap();
        let last = produce("t", 0, 0, 100);
        std::io::Write::write_all(&mut client.0.conn.writer(), &last).unwrap();
        client.0.conn.send_close_notify();
        client.send(&[]).unwrap();
        reach("the record before the close is appended", SOON, || {
            (end_offset(&mut node.connect(), "t") == records).then_some(())
        });

        let mut client = TlsClient::connect(port, config(version, None));
        client.ping().unwrap();
        client
            .send(&frame(raw::API_VERSIONS, 0, &Body::new()))
            .unwrap();
        client.send(&frame(-5, 0, &Body::new())).unwrap();
        client.receive().unwrap();
        // Without close_notify this is an error.
        assert_eq!(client.0.read(&mut [0]).unwrap(), 0);
    }
}
