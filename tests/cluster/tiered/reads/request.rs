//! Fetch and ListOffsets requests for several partitions of one topic.

use std::time::{Duration, Instant};

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, FETCH, LIST_OFFSETS};

pub const TOPIC: &str = "t";

#[derive(Clone, Copy)]
pub struct Fetch {
    /// From 3 to 11.
    pub version: i16,
    pub replica: i32,
    pub wait_ms: i32,
    pub bytes_max: i32,
}

pub struct Fetched {
    pub error: i16,
    pub log_start: i64,
    pub records: Vec<u8>,
}

impl Fetch {
    /// Waits longer than the connection does, so the test fails unless it is woken.
    pub const PATIENT: Fetch = Fetch {
        version: 11,
        replica: -1,
        wait_ms: 600_000,
        bytes_max: 50 << 20,
    };
    pub const HASTY: Fetch = Fetch {
        wait_ms: 0,
        ..Fetch::PATIENT
    };

    /// Fetches the first partitions from these offsets.
    pub fn send<const N: usize>(self, node: &Node, offsets: [i64; N]) -> [Fetched; N] {
        let since =
            |version, bytes: &'static [u8]| if self.version >= version { bytes } else { &[] };
        let head = Body::new()
            .i32(self.replica)
            .i32(self.wait_ms)
            .i32(1)
            .i32(self.bytes_max);
        let without_session = head
            .raw(since(4, &[0]))
            .raw(since(7, &[0, 0, 0, 0, 255, 255, 255, 255]));
        let mut body = without_session.i32(1).string(TOPIC).i32(N as i32);
        for (partition, offset) in (0..).zip(offsets) {
            let without_epoch = body.i32(partition).raw(since(9, &[255; 4]));
            body = without_epoch
                .i64(offset)
                .raw(since(5, &[0; 8]))
                .i32(1 << 20);
        }
        let body = body.raw(since(7, &[0; 4])).raw(since(11, &[0; 2]));
        let mut response = node.connect().ask(FETCH, self.version, &body);
        response.i32(); // throttle time
        let _session = (self.version >= 7).then(|| (response.i16(), response.i32()));
        let _topic = (response.i32(), response.string(), response.i32());
        offsets.map(|_| {
            let (_, error, _) = (response.i32(), response.i16(), response.i64());
            let _last_stable = (self.version >= 4).then(|| response.i64());
            let log_start = if self.version >= 5 {
                response.i64()
            } else {
                -1
            };
            let _no_aborts = (self.version >= 4).then(|| response.i32());
            let _replica = (self.version >= 11).then(|| response.i32());
            Fetched {
                error,
                log_start,
                records: response.bytes(),
            }
        })
    }
}

impl Fetched {
    /// The base offset of the first batch.
    pub fn first(&self) -> Option<i64> {
        assert_eq!(self.error, 0);
        FetchedBatch::all(&self.records)
            .next()
            .map(|it| it.base_offset())
    }
}

/// The offsets or error codes of the first partitions for these times.
pub fn list_offsets<const N: usize>(
    node: &Node,
    times: [i64; N],
    timeout_ms: i32,
) -> [Result<i64, i16>; N] {
    let mut body = Body::new().i32(-1).i8(0).count(1).compact(TOPIC).count(N);
    for (partition, time) in (0..).zip(times) {
        body = body.i32(partition).i32(-1).i64(time).tags();
    }
    let response = node
        .connect()
        .ask_flexible(LIST_OFFSETS, 11, &body.tags().i32(timeout_ms));
    let mut response = response.unwrap();
    let _topic = (response.i32(), response.count(), response.compact_string());
    let found = response.structs(
        |it| match (it.i32(), it.i16(), it.i64(), it.i64(), it.i32()) {
            (_, 0, _, offset, _) => Ok(offset),
            (_, error, ..) => Err(error),
        },
    );
    found.try_into().unwrap()
}

/// ListOffsets version 0 for the first partition.
pub fn segment_offsets(node: &Node, time: i64) -> Vec<i64> {
    let body = Body::new()
        .i32(-1)
        .i32(1)
        .string(TOPIC)
        .i32(1)
        .i32(0)
        .i64(time)
        .i32(10);
    let mut response = node.connect().ask(LIST_OFFSETS, 0, &body);
    let _partition = (response.i32(), response.string(), response.i64());
    assert_eq!(response.i16(), 0);
    (0..response.i32()).map(|_| response.i64()).collect()
}

/// Asserts that a client which repeats a request at once does not spin.
#[track_caller]
pub fn assert_delayed<T>(request: impl FnOnce() -> T) -> T {
    let (began, response) = (Instant::now(), request());
    assert!(
        began.elapsed() > Duration::from_millis(400),
        "{:?}",
        began.elapsed()
    );
    response
}
