//! Fetches records like a consumer, from any offset and with both isolation levels, and finds the
//! records that a consumer would return.

use std::collections::BTreeSet;

use crate::batch::FetchedBatch;
use crate::raw::{Body, Connection, FETCH};

/// The isolation level of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// All records.
    ReadUncommitted,
    /// Committed records, up to the last stable offset.
    ReadCommitted,
}

/// The response for one partition.
#[derive(Clone, Debug)]
pub struct FetchedPartition {
    /// The error code.
    pub error: i16,
    /// The high watermark.
    pub high_watermark: i64,
    /// The last stable offset.
    pub last_stable: i64,
    /// The aborted transactions: producer id and first offset.
    pub aborted: Vec<(i64, i64)>,
    /// The record set.
    pub records: Vec<u8>,
}

/// Fetches partition 0 of `topic` from `offset` on: up to `bytes_max` bytes, but at least one
/// batch.
pub fn fetch(
    client: &mut Connection,
    topic: &str,
    offset: i64,
    isolation: Isolation,
    bytes_max: i32,
) -> FetchedPartition {
    fetch_partition(client, (topic, 0), offset, isolation, bytes_max)
}

/// Like [`fetch`], for any partition.
pub fn fetch_partition(
    client: &mut Connection,
    (topic, partition): (&str, i32),
    offset: i64,
    isolation: Isolation,
    bytes_max: i32,
) -> FetchedPartition {
    let isolation = i8::from(isolation == Isolation::ReadCommitted);
    let body = Body::new().i32(-1).i32(0).i32(0).i32(bytes_max);
    let body = body.i8(isolation).i32(1).string(topic).i32(1);
    let body = body.i32(partition).i64(offset).i32(bytes_max);
    let mut response = client.ask(FETCH, 4, &body);
    response.i32(); // throttle time
    assert_eq!(
        (response.i32(), response.string().as_deref()),
        (1, Some(topic))
    );
    assert_eq!((response.i32(), response.i32()), (1, partition));
    let (error, high_watermark, last_stable) = (response.i16(), response.i64(), response.i64());
    let aborted = (0..response.i32()).map(|_| (response.i64(), response.i64()));
    let aborted = aborted.collect();
    FetchedPartition {
        error,
        high_watermark,
        last_stable,
        aborted,
        records: response.bytes(),
    }
}

impl FetchedPartition {
    /// The offsets of the records that a `read_committed` consumer returns after a fetch from
    /// `offset`, and the offset of its next fetch. As in Kafka's clients, an aborted transaction
    /// lasts from its first offset to its marker.
    pub fn returned_records(&self, offset: i64) -> (Vec<i64>, i64) {
        let mut named = self.aborted.clone();
        named.sort_by_key(|(_, first_offset)| *first_offset);
        let mut named = named.into_iter().peekable();
        let mut aborted = BTreeSet::new();
        let (mut offsets, mut next) = (Vec::new(), offset);
        for batch in FetchedBatch::all(&self.records) {
            while let Some((producer, _)) = named.next_if(|(_, at)| *at <= batch.last_offset()) {
                aborted.insert(producer);
            }
            next = batch.last_offset() + 1;
            if batch.is_control() {
                if batch.is_abort() {
                    aborted.remove(&batch.producer());
                }
            } else if !(batch.is_transactional() && aborted.contains(&batch.producer())) {
                offsets.extend(batch.offsets().into_iter().filter(|at| *at >= offset));
            }
        }
        (offsets, next)
    }
}
