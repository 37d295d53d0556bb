//! One client that sends a batch to each partition in each request, and remembers what was acknowledged.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::batch::FetchedBatch;
use crate::fetched::{Isolation, fetch_partition};
use crate::node::Node;
use crate::raw::{Body, Connection, PRODUCE, batch};
use crate::state::{SOON, reach};

/// The caller creates it.
pub const TOPIC: &str = "small";
/// The node must lead all of them.
pub const PARTITIONS: i32 = 32;
/// The broker sets the bytes of a batch before these.
const UNCHANGED_FROM: usize = 16;

/// What each request has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// The first ones of the topic get a batch.
    pub partitions: i32,
    /// Each batch has one record of this size.
    pub value_bytes: usize,
    /// -1 or 1.
    pub acks: i16,
}

/// For the journals of small writes.
pub const SMALL: Shape = Shape {
    partitions: PARTITIONS,
    value_bytes: 1001,
    acks: -1,
};
/// For a journal whose passes write directly.
pub const LARGE: Shape = Shape {
    partitions: 2,
    value_bytes: 100_000,
    acks: -1,
};
/// With syncs these go directly to their segments, and use no journal.
pub const LARGEST: Shape = Shape {
    value_bytes: 700_000,
    ..LARGE
};
/// A faster load would only fill the disk.
const BYTES_PER_S_MAX: f64 = 50e6;

/// The running client.
pub struct Load {
    requests: Arc<AtomicUsize>,
    /// Dropped to stop it.
    running: mpsc::Sender<()>,
    thread: JoinHandle<Acknowledged>,
}

/// What it has sent, and how much of that was acknowledged.
pub struct Acknowledged {
    topic: &'static str,
    shape: Shape,
    /// Each partition gets the same batch at an offset.
    sent: Vec<Vec<u8>>,
    ends: Vec<usize>,
}

impl Load {
    /// Returns when all partitions of the empty topic in `directory` write through journals.
    pub fn start(node: &Node, directory: &Path) -> Load {
        Load::start_on(TOPIC, node, directory)
    }

    /// The same for another topic than [`TOPIC`].
    pub fn start_on(topic: &'static str, node: &Node, directory: &Path) -> Load {
        Load::spawn(topic, SMALL, node).with_markers(topic, SMALL, directory)
    }

    /// Returns when the logs of the empty topic are written in the way that the shape is for.
    pub fn start_with(shape: Shape, node: &Node, directory: &Path) -> Load {
        let load = Load::spawn(TOPIC, shape, node);
        if shape != LARGEST {
            return load.with_markers(TOPIC, shape, directory);
        }
        load.wait_for_requests(20);
        load
    }

    /// Returns at once.
    pub fn spawn(topic: &'static str, shape: Shape, node: &Node) -> Load {
        let (requests, (running, stop)) = (Arc::new(AtomicUsize::new(0)), mpsc::channel());
        let (mut client, process) = (node.connect(), node.process_id());
        let request_bytes = shape.partitions as usize * shape.value_bytes;
        let interval = match shape.value_bytes == SMALL.value_bytes {
            true => Duration::ZERO,
            false => Duration::from_secs_f64(request_bytes as f64 / BYTES_PER_S_MAX),
        };
        let mut all = Acknowledged {
            topic,
            shape,
            sent: Vec::new(),
            ends: vec![0; shape.partitions as usize],
        };
        Load {
            requests: requests.clone(),
            running,
            thread: thread::spawn(move || {
                let mut began = Instant::now();
                while all.send(&mut client, process) {
                    requests.fetch_add(1, SeqCst);
                    let pause = interval.saturating_sub(began.elapsed());
                    if stop.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                        break;
                    }
                    began = Instant::now();
                }
                all
            }),
        }
    }

    fn with_markers(self, topic: &str, shape: Shape, directory: &Path) -> Load {
        for partition in 0..shape.partitions {
            let log = directory.join(format!("{topic}-{partition}"));
            reach("a journal's marker", SOON, || journal_files(&log).pop());
        }
        self.wait_for_requests(20);
        self
    }

    /// Waits until `more` further requests are acknowledged.
    pub fn wait_for_requests(&self, more: usize) {
        let now = self.requests.load(SeqCst);
        for wanted in now..=now + more {
            reach("another request", SOON, || {
                (self.requests.load(SeqCst) >= wanted).then_some(())
            });
        }
    }

    /// It also ends by itself, at the first error.
    pub fn stop(self) -> Acknowledged {
        drop(self.running);
        self.thread.join().unwrap()
    }
}

impl Acknowledged {
    /// The number of records that the node does not have. Panics if it has one that was not sent.
    pub fn count_lost(&self, node: &Node) -> usize {
        let mut client = node.connect();
        let ends = (0..).zip(&self.ends);
        ends.map(|(partition, end)| end.saturating_sub(self.read(&mut client, partition)))
            .sum()
    }

    fn read(&self, client: &mut Connection, partition: i32) -> usize {
        let mut offset = 0;
        loop {
            let fetched = reach("a leader", SOON, || {
                let isolation = Isolation::ReadUncommitted;
                Some(fetch_partition(
                    client,
                    (self.topic, partition),
                    offset as i64,
                    isolation,
                    1 << 20,
                ))
                .filter(|it| it.error == 0)
            });
            if offset as i64 == fetched.high_watermark {
                return offset;
            }
            assert!(
                !fetched.records.is_empty(),
                "nothing at {offset} of {partition}"
            );
            for stored in FetchedBatch::all(&fetched.records) {
                if stored.size() < self.sent[0].len() {
                    // A start has skipped these offsets.
                    assert_eq!(stored.last_offset() + 1, fetched.high_watermark);
                    return offset;
                }
                let stored = stored.bytes();
                assert_eq!(stored[..8], (offset as i64).to_be_bytes());
                assert_eq!(
                    stored[UNCHANGED_FROM..],
                    self.sent[offset][UNCHANGED_FROM..]
                );
                offset += 1;
            }
        }
    }

    /// Returns whether all batches were acknowledged.
    fn send(&mut self, client: &mut Connection, process: u32) -> bool {
        let offset = self.sent.len();
        let text = format!("{process:10} {offset:10} ");
        let value = text.repeat(self.shape.value_bytes.div_ceil(text.len()));
        let records = batch(&[&value.as_bytes()[..self.shape.value_bytes]]);
        let head = Body::new()
            .i16(-1)
            .i16(self.shape.acks)
            .i32(30_000)
            .i32(1)
            .string(self.topic)
            .i32(self.shape.partitions);
        let body = (0..self.shape.partitions).fold(head, |body, it| body.i32(it).bytes(&records));
        self.sent.push(records);
        let Ok(mut response) = client.try_ask(PRODUCE, 3, &body) else {
            return false;
        };
        assert_eq!(
            (response.i32(), response.string().as_deref()),
            (1, Some(self.topic))
        );
        for _ in 0..response.i32() {
            let (partition, error, stored_at, _time) = (
                response.i32(),
                response.i16(),
                response.i64(),
                response.i64(),
            );
            if error == 0 {
                assert_eq!(stored_at, offset as i64);
                self.ends[partition as usize] = offset + 1;
            }
        }
        self.ends.iter().all(|end| *end > offset)
    }
}

/// The journals of a log directory, or the markers of a partition.
pub fn journal_files(directory: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let own = all.filter(|it| {
        it.file_name()
            .to_string_lossy()
            .starts_with("chiplog.journal.")
    });
    own.map(|it| it.path()).collect()
}
