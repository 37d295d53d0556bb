//! What a fetch has read of one partition, and what it still has to read from files.

use std::io;

use engine::{AbortedTransaction, LogRead, PlannedTxnIndexLookup};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Offset};
use replication::EpochEnd;

use crate::partition::kafka_error;
use crate::partition::record_slice::RecordSlice;
use crate::shard_requests::remote_reads::{StoreWait, add_aborted};

#[derive(Debug)]
pub struct LogReadResult {
    /// NONE, or the reason why nothing is returned.
    pub error: ErrorCode,
    /// Offset bounds; -1 with an error other than OFFSET_MOVED_TO_TIERED_STORAGE.
    pub high_watermark: Offset,
    /// See [`crate::partition::Partition::last_stable_offset`].
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// Later records are not returned.
    pub upper_bound: Offset,
    /// The largest epoch that the client's log shares with the leader's, and its end offset, if the
    /// logs diverge.
    pub diverging: Option<EpochEnd>,
    /// The follower to read from instead.
    pub nearer_replica: Option<BrokerId>,
    /// With read_committed, the aborted transactions whose records the client has to skip.
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// Whether the records count for the limit of throttled partitions.
    pub is_throttled: bool,
    /// Whether the follower needs this high watermark because the leadership is about to end.
    pub is_hand_over: bool,
    /// Why records that are only in the store are not returned yet.
    pub store_wait: Option<StoreWait>,
    pub slice: Option<RecordSlice>,
}

impl LogReadResult {
    /// The result for a partition that cannot be read.
    pub fn failed(error: ErrorCode) -> LogReadResult {
        LogReadResult {
            error,
            high_watermark: Offset(-1),
            last_stable_offset: Offset(-1),
            log_start_offset: Offset(-1),
            upper_bound: Offset(-1),
            diverging: None,
            nearer_replica: None,
            aborted: None,
            is_throttled: false,
            is_hand_over: false,
            store_wait: None,
            slice: None,
        }
    }

    pub fn set_records(&mut self, slice: RecordSlice) {
        self.slice = (!slice.is_empty()).then_some(slice);
    }

    /// The bytes that count for `min.bytes`: those up to the partition's limit, also if they exceed the limit
    /// of the response. The maximum if there are later segments.
    pub fn available_bytes(&self, max_bytes: usize) -> u64 {
        self.slice.as_ref().map_or(0, |slice| {
            let available = slice.available_bytes(self.upper_bound);
            available.map_or(u64::MAX, |it| u64::from(it).min(max_bytes as u64))
        })
    }

    /// The size of the records.
    pub fn bytes(&self) -> usize {
        self.slice.as_ref().map_or(0, |slice| slice.len() as usize)
    }

    /// Whether a client that has read from `offset` has to wait for further records, and for nothing else.
    pub fn is_at_end(&self, offset: Offset) -> bool {
        let is_empty = self.slice.is_none() && self.store_wait.is_none() && !self.is_urgent();
        is_empty && offset == self.upper_bound
    }

    /// Whether the result is returned at once, without waiting for `max.wait.ms`.
    pub fn is_urgent(&self) -> bool {
        let is_sent_on = self.nearer_replica.is_some();
        let has_failed = self.error != ErrorCode::None && self.store_wait.is_none();
        has_failed || self.diverging.is_some() || is_sent_on || self.is_hand_over
    }
}

/// The part of a partition's read that needs its files.
pub struct ColdRead {
    /// `None` if the result has them already.
    pub(super) records: Option<LogRead>,
    pub(super) aborted: Option<PlannedTxnIndexLookup>,
}

impl ColdRead {
    /// Completes `result`.
    pub async fn run(self, result: &mut LogReadResult) {
        if let Err(error) = self.try_run(result).await {
            *result = LogReadResult::failed(kafka_error::of_io(&error));
        }
    }

    async fn try_run(mut self, result: &mut LogReadResult) -> io::Result<()> {
        if let Some(records) = self.records {
            let slice = records.run().await?;
            // If a segment was compacted, the records may come from a later one.
            self.aborted = self.aborted.map(|it| it.below(slice.segment_end));
            result.set_records(RecordSlice::File(slice));
        }
        if let Some(look_up) = self.aborted {
            add_aborted(result.aborted.get_or_insert_default(), look_up.run().await?);
        }
        Ok(())
    }
}
