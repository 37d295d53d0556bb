//! Reads many partitions with one fetch session (KIP-227). After the first fetch, requests contain
//! only the partitions whose offset has changed.
//!
//! Invariant: it panics if a response begins with an incomplete batch, which clients cannot read.

use crate::batch::FetchedBatch;
use crate::node::Node;
use crate::raw::{Body, Connection, FETCH, Response};

/// The size limits of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchLimits {
    /// The limit of the whole response in bytes.
    pub max_bytes: i32,
    /// The limit of each partition in bytes.
    pub partition_max_bytes: i32,
}

/// The number of fetches needed to read all partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadStatistics {
    /// The number of fetches.
    pub requests: usize,
    /// The largest number of consecutive fetches that returned no records of a partition that had
    /// some.
    pub longest_wait: usize,
}

/// A consumer with a fetch session.
#[derive(Debug)]
pub struct SessionReader {
    client: Connection,
    topic: String,
    limits: FetchLimits,
    session: i32,
    epoch: i32,
    offsets: Vec<i64>,
    moved: Vec<usize>,
}

impl SessionReader {
    /// Creates a reader at the beginning of all partitions.
    pub fn new(node: &Node, topic: &str, partitions: usize, limits: FetchLimits) -> SessionReader {
        SessionReader {
            client: node.connect(),
            topic: topic.into(),
            limits,
            session: 0,
            epoch: 0,
            offsets: vec![0; partitions],
            moved: (0..partitions).collect(),
        }
    }

    /// Reads all partitions up to these end offsets.
    pub fn read_to(&mut self, ends: &[i64]) -> ReadStatistics {
        let (mut requests, mut longest_wait) = (0, 0);
        let mut responded_at = vec![0; ends.len()];
        while self.offsets != ends {
            requests += 1;
            for partition in self.fetch() {
                longest_wait = longest_wait.max(requests - responded_at[partition]);
                responded_at[partition] = requests;
            }
        }
        ReadStatistics {
            requests,
            longest_wait,
        }
    }

    /// Sends the next fetch, and returns the partitions with records in the response.
    fn fetch(&mut self) -> Vec<usize> {
        let mut response = self.client.ask(FETCH, 7, &self.request());
        response.i32(); // throttle time
        assert_eq!(response.i16(), 0, "the session goes on");
        self.session = response.i32();
        assert_ne!(self.session, 0, "there is a session");
        self.epoch += 1;
        self.moved.clear();
        for _ in 0..response.i32() {
            assert_eq!(response.string().as_deref(), Some(&*self.topic));
            for _ in 0..response.i32() {
                self.take_partition(&mut response);
            }
        }
        self.moved.clone()
    }

    fn request(&self) -> Body {
        let head = Body::new()
            .i32(-1)
            .i32(500)
            .i32(1)
            .i32(self.limits.max_bytes);
        let head = head.i8(0).i32(self.session).i32(self.epoch);
        let count = i32::try_from(self.moved.len()).expect("few partitions");
        let mut body = head.i32(1).string(&self.topic).i32(count);
        for partition in &self.moved {
            let number = i32::try_from(*partition).expect("few partitions");
            body = body.i32(number).i64(self.offsets[*partition]).i64(-1);
            body = body.i32(self.limits.partition_max_bytes);
        }
        body.i32(0) // forgotten topics
    }

    fn take_partition(&mut self, response: &mut Response) {
        let partition = usize::try_from(response.i32()).expect("not negative");
        assert_eq!(response.i16(), 0, "no error");
        for _ in 0..3 {
            response.i64(); // high watermark, last stable offset, log start
        }
        assert!(response.i32() <= 0, "no aborted transactions");
        let records = response.bytes();
        if records.is_empty() {
            return;
        }
        let last = FetchedBatch::all(&records).last();
        let last = last.unwrap_or_else(|| {
            let bytes = records.len();
            panic!("partition {partition}: {bytes} bytes that are no whole batch")
        });
        self.offsets[partition] = last.last_offset() + 1;
        self.moved.push(partition);
    }
}
