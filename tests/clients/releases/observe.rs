//! Reads what is compared of a log: batch headers, offsets by time, and its start after retention.

use std::collections::BTreeMap;

use chiplog_tests::batch::FetchedBatch;
use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::raw::{Body, Connection, LIST_OFFSETS, end_offset};
use chiplog_tests::state::{SOON, reach};

const ALTER_CONFIGS: i16 = 33;
const TOPIC_RESOURCE: i8 = 2;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;

/// The fields of a batch's header, with their sizes in bytes.
const FIELDS: [(&str, usize); 13] = [
    ("base_offset", 8),
    ("length", 4),
    ("leader_epoch", 4),
    ("magic", 1),
    ("crc", 4),
    ("attributes", 2),
    ("last_offset_delta", 4),
    ("base_timestamp", 8),
    ("max_timestamp", 8),
    ("producer_id", 8),
    ("producer_epoch", 2),
    ("base_sequence", 4),
    ("count", 4),
];
const CRC_COVERS_FROM: usize = 21;

type Header = BTreeMap<&'static str, i64>;

/// What readers see of partition 0 of a topic.
#[derive(Debug, PartialEq, Eq)]
pub struct Log {
    pub headers: Vec<Header>,
    /// The timestamp and the offset that ListOffsets returns for a time.
    by_time: BTreeMap<i64, (i64, i64)>,
    /// The log start offset after retention.
    pub kept_from: i64,
}

impl Log {
    /// Reads the headers and the offsets at and after `times`. Then sets the retention, which must
    /// delete a segment.
    pub fn observe(node: &mut Connection, topic: &str, times: &[i64], retention_ms: i64) -> Log {
        let headers = headers(node, topic);
        let times = times.iter().flat_map(|ms| [*ms, ms + 1]);
        let times = times.chain([0, MAX_TIMESTAMP]);
        let by_time = times.map(|ms| (ms, list_offset(node, topic, ms))).collect();
        set_retention(node, topic, retention_ms);
        let kept_from = reach(&format!("a segment of {topic} is deleted"), SOON, || {
            let (_, start) = list_offset(node, topic, EARLIEST);
            (start > 0).then_some(start)
        });
        Log {
            headers,
            by_time,
            kept_from,
        }
    }
}

fn headers(node: &mut Connection, topic: &str) -> Vec<Header> {
    let (mut headers, mut next) = (Vec::new(), 0);
    while next < end_offset(node, topic) {
        let fetched = fetch(node, topic, next, Isolation::ReadUncommitted, 1);
        assert_eq!(fetched.error, 0, "{topic} at {next}");
        let batch = FetchedBatch::all(&fetched.records).next();
        let batch = batch.expect("a fetch returns at least one batch");
        headers.push(header(batch.bytes()));
        next = batch.last_offset() + 1;
    }
    headers
}

/// The CRC is verified and left out, because kafka-python writes the current time into gzip data.
fn header(batch: &[u8]) -> Header {
    let mut rest = batch;
    let mut header = Header::from(FIELDS.map(|(name, size)| {
        let field = rest.split_off(..size).expect("a batch has a header");
        let first = i64::from(field[0].cast_signed());
        let append = |value: i64, byte: &u8| (value << 8) | i64::from(*byte);
        (name, field[1..].iter().fold(first, append))
    }));
    let crc = crc32c::crc32c(&batch[CRC_COVERS_FROM..]).cast_signed();
    assert_eq!(header.remove("crc"), Some(crc.into()), "{header:?}");
    header
}

/// Returns the timestamp and the offset. Version 7 is the first with [`MAX_TIMESTAMP`]; it has
/// compact lengths and tagged fields.
fn list_offset(node: &mut Connection, topic: &str, time: i64) -> (i64, i64) {
    let length = u32::try_from(topic.len()).expect("names are short");
    let body = Body::new().i8(0).i32(-1).i8(0).varint_unsigned(2);
    let body = body.varint_unsigned(length + 1).raw(topic.as_bytes());
    let body = body.varint_unsigned(2).i32(0).i32(-1).i64(time);
    let mut response = node.ask(LIST_OFFSETS, 7, &body.raw(&[0; 3]));
    response.i8(); // tagged fields
    response.i32(); // throttle time
    assert_eq!(response.varint_unsigned(), 2, "one topic");
    assert_eq!(response.compact_string().as_deref(), Some(topic));
    assert_eq!(response.varint_unsigned(), 2, "one partition");
    assert_eq!((response.i32(), response.i16()), (0, 0), "{topic}");
    (response.i64(), response.i64())
}

fn set_retention(node: &mut Connection, topic: &str, ms: i64) {
    let body = Body::new().i32(1).i8(TOPIC_RESOURCE).string(topic).i32(1);
    let body = body.string("retention.ms").string(&ms.to_string());
    let mut response = node.ask(ALTER_CONFIGS, 1, &body.i8(0));
    response.i32(); // throttle time
    assert_eq!((response.i32(), response.i16()), (1, 0), "{topic}");
}
