//! Shows: a fetch session (KIP-227) has each partition once, even if the client names it twice. Fetches of
//! other brokers get responses on any connection.

use std::collections::BTreeMap;

use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, Connection, FETCH, batch, produce_to};

/// A client with a session for topic `t`.
struct Session {
    client: Connection,
    id: i32,
    epoch: i32,
}

impl Session {
    fn new(node: &Node) -> Session {
        Session {
            client: node.connect(),
            id: 0,
            epoch: 0,
        }
    }

    /// Fetches with new offsets of `partitions`, without those in `forgotten`. Returns the size of
    /// the records of each partition in the response.
    fn fetch(&mut self, partitions: &[(i32, i64)], forgotten: &[i32]) -> BTreeMap<i32, usize> {
        let count = |len: usize| i32::try_from(len).expect("few partitions");
        let head = Body::new().i32(-1).i32(0).i32(0).i32(i32::MAX).i8(0);
        let head = head.i32(self.id).i32(self.epoch);
        let mut body = head.i32(1).string("t").i32(count(partitions.len()));
        for (partition, offset) in partitions {
            body = body.i32(*partition).i64(*offset).i64(-1).i32(i32::MAX);
        }
        body = body.i32(1).string("t").i32(count(forgotten.len()));
        body = forgotten.iter().fold(body, |body, one| body.i32(*one));
        let mut response = self.client.ask(FETCH, 7, &body);
        response.i32(); // throttle time
        assert_eq!(response.i16(), 0, "the session continues");
        self.id = response.i32();
        self.epoch += 1;
        let mut fetched = BTreeMap::new();
        for _ in 0..response.i32() {
            response.string();
            for _ in 0..response.i32() {
                let partition = response.i32();
                assert_eq!(response.i16(), 0, "no error");
                for _ in 0..3 {
                    response.i64(); // high watermark, last stable offset, log start
                }
                assert!(response.i32() <= 0, "no aborted transactions");
                let earlier = fetched.insert(partition, response.bytes().len());
                assert_eq!(earlier, None, "partition {partition} is returned once");
            }
        }
        fetched
    }
}

#[test]
fn partitions_named_twice_are_updated_and_forgotten() {
    let node = Node::start();
    node.create_topic("t", 2);
    let one = batch(&[b"value"]);
    let mut producer = node.connect();
    let mut append = || assert_eq!(produce_to(&mut producer, "t", &one).unwrap().0, 0);
    append();
    append();
    let mut session = Session::new(&node);
    let fetched = session.fetch(&[(0, 0), (1, 0), (0, 1)], &[]);
    assert_eq!(fetched, BTreeMap::from([(0, one.len()), (1, 0)]));
    assert_eq!(session.fetch(&[(0, 2)], &[]), BTreeMap::new());
    append();
    assert_eq!(session.fetch(&[], &[0]), BTreeMap::new());
}

#[test]
fn followers_get_responses_whichever_partitions_they_fetch() {
    const UNKNOWN_TOPIC_ID: i16 = 100;
    let node = Node::start();
    for partition in 0..4 {
        let mut follower = node.connect();
        let header_end = Body::new().i8(0);
        let limits = header_end.i32(0).i32(0).i32(i32::MAX).i8(0);
        let topic = limits.i32(0).i32(0).varint_unsigned(2).raw(&[5; 16]);
        let part = topic.varint_unsigned(2).i32(partition).i32(-1).i64(0);
        let part = part.i32(-1).i64(0).i32(i32::MAX).i8(0).i8(0);
        let no_others = part.varint_unsigned(1).varint_unsigned(1);
        // One tagged field: the follower.
        let fetch = no_others.raw(&[1, 1, 13]).i32(9).i64(-1).i8(0);
        for _ in 0..3 {
            let mut response = follower.ask(FETCH, 15, &fetch);
            assert_eq!(response.i8(), 0, "no tagged fields");
            assert_eq!((response.i32(), response.i16()), (0, 0), "no error");
            response.i32(); // session
            assert_eq!(response.varint_unsigned(), 2, "one topic");
            assert!(response.rest().starts_with(&[5; 16]));
            let part = &response.rest()[17..];
            assert_eq!(part[..4], partition.to_be_bytes());
            assert_eq!(part[4..6], UNKNOWN_TOPIC_ID.to_be_bytes());
        }
    }
}
