//! Finds offsets by time in a log of which a part is only in the store.
//!
//! A search is repeated until its deadline while the store or the metadata is unavailable. It never returns the result
//! of the local part alone, which would make a consumer skip records.

use std::cmp::Reverse;
use std::rc::Rc;
use std::time::{Duration, Instant};

use engine::{ListOffsetsQuery, LogReadRange, SliceBatch, TimestampAndOffset, index_bytes};
use protocol::error::ErrorCode;
use protocol::ids::{Offset, TimestampMs};
use ring::event::{First, first_of};
use tiering::Span;

use super::ERROR_DELAY;
use super::failure::Failure;
use super::remote_log::RemoteLog;
use crate::partition::{Partition, kafka_error};
use crate::shard::Shard;

/// The bytes of one step through a segment.
const SCANNED_BYTES: u32 = 1 << 20;

type Found = Option<TimestampAndOffset>;

/// When the searches of a request give up.
#[derive(Clone, Copy)]
pub struct Deadline(Instant);

impl Deadline {
    /// After the request's timeout, or the node's if that is 0 (KIP-1075).
    pub fn new(shard: &Shard, timeout_ms: i32) -> Deadline {
        let timeout = match (timeout_ms, &shard.borrow_live().tiering) {
            (..=0, Some(tiering)) => tiering.list_offsets_timeout,
            _ => Duration::from_millis(timeout_ms.max(0) as u64),
        };
        Deadline(ring::timer::now() + timeout.min(ring::timer::LONGEST))
    }
}

/// Whether a query may need the store.
pub fn is_needed(partition: &Partition, query: ListOffsetsQuery) -> bool {
    let is_by_time = matches!(
        query,
        ListOffsetsQuery::At(_) | ListOffsetsQuery::MaxTimestamp
    );
    is_by_time && partition.remote_offsets().is_ok_and(|it| !it.is_empty())
}

/// Serves such a query.
pub async fn find(
    shard: &Shard,
    partition: &Rc<Partition>,
    query: ListOffsetsQuery,
    deadline: Deadline,
) -> Result<Found, ErrorCode> {
    let log = RemoteLog::new(shard, partition);
    let mut is_reported = false;
    let attempts = async {
        loop {
            let log_start = log.offsets()?.start;
            let found = match query {
                ListOffsetsQuery::At(time) => log.first_since(time).await,
                _ => log.newest().await,
            };
            let failure = match found {
                Ok(found) => return Ok(found),
                Err(Failure::Replica(error)) => return Err(error),
                Err(_) if log.offsets()?.start > log_start => continue,
                Err(failure) => failure,
            };
            log.report(log_start, &failure);
            is_reported = true;
            ring::timer::sleep(ERROR_DELAY).await;
            if !failure.is_transient() {
                return Err(failure.code());
            }
        }
    };
    let ended = first_of(shard.until_stopping(), ring::timer::sleep_until(deadline.0));
    if let First::A(result) = first_of(attempts, ended).await {
        return result;
    }
    if shard.is_stopping() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    if !is_reported {
        log.report(log.offsets()?.start, &Failure::TimedOut);
    }
    Err(ErrorCode::RequestTimedOut)
}

impl RemoteLog {
    async fn first_since(&self, time: TimestampMs) -> Result<Found, Failure> {
        let mut next = self.offsets()?.start;
        loop {
            let spans = self.spans(next, usize::MAX).await?;
            let Some(last) = spans.last() else {
                return Ok(find_locally(&self.partition, ListOffsetsQuery::At(time)).await?);
            };
            next = last.end;
            for span in spans.iter().filter(|it| it.segment.max_timestamp >= time) {
                if let Some(found) = self.first_in(span, time).await? {
                    return Ok(Some(found));
                }
            }
        }
    }

    /// The first record with the largest timestamp.
    async fn newest(&self) -> Result<Found, Failure> {
        let rank = |it: TimestampAndOffset| (it.timestamp, Reverse(it.offset));
        let rank_max = |it: &Span| (it.segment.max_timestamp, Reverse(it.start));
        // In this order a segment that is deleted locally meanwhile is searched twice instead of never.
        let mut best = find_locally(&self.partition, ListOffsetsQuery::MaxTimestamp).await?;
        let mut spans = self.all_spans().await?;
        spans.sort_unstable_by_key(rank_max);
        while let Some(span) = spans.pop_if(|it| Some(rank_max(it)) > best.map(rank)) {
            let time = span.segment.max_timestamp.max(TimestampMs(0));
            let found = match self.first_in(&span, time).await? {
                None => {
                    self.first_in(&span, self.scan_for_max_timestamp(&span).await?)
                        .await?
                }
                found => found,
            };
            best = std::cmp::max_by_key(best, found, |it| it.map(rank));
        }
        Ok(best)
    }

    /// Reads a span whose segment has its newest record outside of it, such as below the log start.
    async fn scan_for_max_timestamp(&self, span: &Span) -> Result<TimestampMs, Failure> {
        let (mut offset, mut largest) = (span.start, TimestampMs(0));
        loop {
            let range = LogReadRange {
                offset,
                upper_bound: span.end,
                bytes_max: SCANNED_BYTES,
                min_one_batch: true,
            };
            let found = self.batches(range).await?;
            if found.bytes.is_empty() {
                return Ok(largest);
            }
            largest =
                largest.max(ring::compute(move || max_timestamp(&found.bytes, offset)).await?);
            offset = found.end;
        }
    }

    async fn first_in(&self, span: &Span, time: TimestampMs) -> Result<Found, Failure> {
        let found = self
            .store()?
            .find_time(&span.segment, time, span.start)
            .await?;
        Ok(found.filter(|it| it.offset < span.end))
    }
}

/// Searches only the segments on this replica's disk.
pub async fn find_locally(
    partition: &Partition,
    query: ListOffsetsQuery,
) -> Result<Found, ErrorCode> {
    let look_up = partition.log()?.offset_for_timestamp(query);
    look_up.run().await.map_err(|it| kafka_error::of_io(&it))
}

/// The largest timestamp of the records from `from` on, and at least 0.
fn max_timestamp(batches: &[u8], from: Offset) -> Result<TimestampMs, index_bytes::Damaged> {
    let mut largest = 0;
    for batch in SliceBatch::all(batches) {
        let Some(header) = batch.header else { continue };
        let mut limit = header.max_timestamp.0;
        if header.base_offset >= from && header.records_count > 0 {
            largest = largest.max(limit);
        }
        // The header also covers deleted records, so the timestamp is found by bisection.
        let bytes = &batches[batch.bytes.start as usize..batch.bytes.end as usize];
        while largest < limit {
            let middle = limit - (limit - largest) / 2;
            match index_bytes::record_since(bytes, from, TimestampMs(middle))? {
                Some(record) => largest = record.timestamp.0.max(middle),
                None => limit = middle - 1,
            }
        }
    }
    Ok(TimestampMs(largest))
}
