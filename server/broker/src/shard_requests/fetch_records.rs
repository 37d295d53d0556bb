//! Reads one partition for a fetch, on the shard that owns it. The result refers to a slice of the log.
//!
//! A consumer reads below the high watermark, and with read_committed below the last stable offset; at a
//! follower these are the ones that it knows. A follower reads everything, and its fetch offset reports to
//! the leader what it has replicated. Below the local start a consumer reads from the store (`remote_plan`), and a
//! follower gets OFFSET_MOVED_TO_TIERED_STORAGE.

mod read_result;
mod remote_plan;

use engine::log::Log;
use engine::{LogRead, LogReadError, LogReadRange, ReaderId};
use node::{TopicIdPartition, clock};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use replication::{EpochEnd, FollowerFetchPosition, ValidatedFollowerFetch, diverging_end};

use crate::partition::Partition;
use crate::partition::follower_next_step::end_of;
use crate::partition::record_slice::RecordSlice;
use crate::shard::Shard;
use crate::shard_requests::leader_throttle::is_held_back;
use crate::shard_requests::readable_replicas::ReadableReplicas;
pub use read_result::{ColdRead, LogReadResult};
pub use remote_plan::RemoteBudget;

/// The isolation level of a fetch (KIP-98).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FetchIsolation {
    /// Below the high watermark.
    ReadUncommitted,
    /// Below the last stable offset.
    ReadCommitted,
    /// To the end of the leader's log: for followers.
    LogEnd,
    /// To the end of this replica's log, whichever broker leads: for tools that compare replicas.
    OwnLogEnd,
}

/// The follower that sends a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchingReplica {
    pub broker: BrokerId,
    /// The registration of the process that fetches; -1 if the request has none.
    pub broker_epoch: BrokerEpoch,
}

/// A fetch may read several times until it has enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadAttempt {
    /// The fetch has just arrived.
    First,
    /// The fetch has waited for more bytes.
    Repeated,
}

/// One partition of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionToFetch {
    pub key: TopicIdPartition,
    /// The first offset to return.
    pub fetch_offset: Offset,
    /// The client's current leader epoch, or -1 (KIP-320).
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the record before `fetch_offset`, -1 for none (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    /// The log start offset of the fetching follower; -1 for a consumer.
    pub log_start_offset: Offset,
    /// The byte limit of this partition.
    pub max_bytes: usize,
}

/// Whether the first batch is returned although it exceeds the limits (KIP-74).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstBatch {
    /// It is returned whole, so that the client makes progress.
    Whole,
    /// It is truncated at the limits, as other batches are (fetch versions below 3).
    Limited,
}

/// What applies to all partitions of a fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadParams {
    pub reader: ReaderId,
    pub isolation: FetchIsolation,
    /// The follower that fetches; `None` for a consumer.
    pub follower: Option<FetchingReplica>,
    /// The replicas that may serve the fetch.
    pub replicas: ReadableReplicas,
    /// Whether the client supports record batches. Others need down-conversion to older formats.
    pub supports_batches: bool,
    /// Whether it supports Zstandard (KIP-110).
    pub supports_zstd: bool,
    /// The byte limit of the response. Each partition is read as if it were the only one.
    pub max_bytes: usize,
    /// Whether each partition's first batch ignores the limits.
    pub first_batch: FirstBatch,
}

impl ReadParams {
    /// Fills `result`, and returns the part of the read that needs files, if there is one. After
    /// OFFSET_MOVED_TO_TIERED_STORAGE the result has the partition's offsets: a follower takes its log start from them.
    pub fn read(
        &self,
        shard: &Shard,
        partition: &Partition,
        requested: &PartitionToFetch,
        attempt: ReadAttempt,
        result: &mut LogReadResult,
    ) -> Result<Option<Box<ColdRead>>, ErrorCode> {
        self.check_role(partition, requested)?;
        let conversion = partition.conversion();
        if conversion.needs_zstd && !self.supports_zstd {
            return Err(ErrorCode::UnsupportedCompressionType);
        }
        if !conversion.is_enabled && !self.supports_batches {
            return Err(ErrorCode::UnsupportedVersion);
        }
        set_bounds(result, partition, self.isolation)?;
        result.nearer_replica = self.nearer_replica(partition, requested);
        if result.nearer_replica.is_some() {
            return Ok(None);
        }
        let log = partition.log()?;
        let is_within_offer = self.follower.is_some()
            && partition.is_within_offer(requested.fetch_offset, requested.last_fetched_epoch);
        let diverging = match is_within_offer {
            true => Ok(None),
            false => find_divergence(&log, requested),
        };
        if !matches!(diverging, Ok(None)) && self.must_keep_log(shard, &log, requested) {
            // Followers retry after this error, and leave their logs as they are.
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        result.diverging = diverging?;
        if result.diverging.is_some() {
            return Ok(None);
        }
        let mut range = self.range(requested, result.upper_bound);
        let mut offered = None;
        if is_within_offer {
            offered = log
                .read_offered(range.bytes_max)
                .filter(|_| range.offset == log.log_end_offset());
            range.offset = log.log_end_offset();
        }
        let offset = range.offset;
        let cold = self.find_records(&log, range, result)?;
        if result.error != ErrorCode::None {
            return Ok(None);
        }
        if let Some(offered) = offered {
            result.set_records(RecordSlice::Tail(offered));
        }
        log.on_read(self.reader, offset, clock::turn_ms());
        drop(log);
        let Some(follower) = self.follower else {
            partition.on_sent(result.upper_bound);
            return Ok(cold);
        };
        if attempt == ReadAttempt::First {
            let log_start = result.log_start_offset;
            commit_replicated(shard, partition, follower, requested, log_start);
            // The high watermark may have moved just now.
            set_bounds(result, partition, self.isolation)?;
        }
        result.is_hand_over = partition.on_read_by_follower(follower.broker);
        if is_held_back(shard, partition, follower) {
            result.slice = None;
            return Ok(None);
        }
        result.is_throttled = partition.is_throttled();
        Ok(cold)
    }

    /// Whether a follower whose log diverges may have committed records that this one lacks.
    fn must_keep_log(&self, shard: &Shard, log: &Log, requested: &PartitionToFetch) -> bool {
        let comparisons = &shard.node.comparisons;
        let is_held = |it: FetchingReplica| comparisons.hold_truncation(it.broker, &requested.key);
        requested.fetch_offset >= log.log_start_offset() && self.follower.is_some_and(is_held)
    }

    fn range(&self, requested: &PartitionToFetch, upper_bound: Offset) -> LogReadRange {
        LogReadRange {
            offset: requested.fetch_offset,
            upper_bound,
            bytes_max: u32::try_from(requested.max_bytes.min(self.max_bytes)).unwrap_or(u32::MAX),
            min_one_batch: self.first_batch == FirstBatch::Whole,
        }
    }

    fn find_records(
        &self,
        log: &Log,
        range: LogReadRange,
        result: &mut LogReadResult,
    ) -> Result<Option<Box<ColdRead>>, ErrorCode> {
        let mut records = None;
        match log.read_tail(&range) {
            Some(tail) => result.set_records(RecordSlice::Tail(tail)),
            None => match log.read(range) {
                Ok(read) => records = Some(read),
                Err(error @ LogReadError::Tiered { .. }) => result.error = error.code(),
                Err(error) => return Err(error.code()),
            },
        }
        let mut aborted = None;
        if self.isolation == FetchIsolation::ReadCommitted {
            result.aborted = Some(Vec::new());
            if records.is_some() || result.slice.is_some() {
                let look_up = log.aborted_transactions(range.offset, range.upper_bound);
                // Most logs have none.
                aborted = Some(look_up).filter(|it| !it.is_empty());
            }
        }
        Ok(match (records, aborted) {
            (None, None) => None,
            (Some(LogRead::Ready(slice)), None) => {
                result.set_records(RecordSlice::File(slice));
                None
            }
            (records, aborted) => Some(Box::new(ColdRead { records, aborted })),
        })
    }
}

/// See [`LogReadResult::diverging`].
fn find_divergence(log: &Log, requested: &PartitionToFetch) -> Result<Option<EpochEnd>, ErrorCode> {
    let position = FollowerFetchPosition {
        leader_epoch: requested.current_leader_epoch,
        log_start: requested.log_start_offset,
        start: requested.fetch_offset,
        last_epoch: requested.last_fetched_epoch,
    };
    let range = log.log_start_offset()..log.log_end_offset();
    diverging_end(&position, range, |epoch| end_of(log, epoch))
}

fn set_bounds(
    result: &mut LogReadResult,
    partition: &Partition,
    isolation: FetchIsolation,
) -> Result<(), ErrorCode> {
    let log = partition.log()?;
    result.error = ErrorCode::None;
    result.high_watermark = partition.high_watermark();
    result.last_stable_offset = log.last_stable_offset(result.high_watermark);
    result.log_start_offset = match isolation {
        // A follower deletes its records below it.
        FetchIsolation::LogEnd => log.recorded_start(),
        _ => log.log_start_offset(),
    };
    result.upper_bound = match isolation {
        FetchIsolation::ReadUncommitted => result.high_watermark,
        FetchIsolation::ReadCommitted => result.last_stable_offset,
        FetchIsolation::LogEnd if let Some(end) = partition.replicable_end() => end,
        FetchIsolation::LogEnd | FetchIsolation::OwnLogEnd => partition.written_end()?,
    };
    Ok(())
}

/// The follower has the records below the offset that it fetches from. That may advance the high watermark,
/// acknowledge producers, and let the follower join the ISR. This log begins at `log_start`.
fn commit_replicated(
    shard: &Shard,
    partition: &Partition,
    follower: FetchingReplica,
    requested: &PartitionToFetch,
    log_start: Offset,
) {
    let fetch = ValidatedFollowerFetch {
        broker: follower.broker,
        broker_epoch: follower.broker_epoch,
        log_start: requested.log_start_offset,
        log_end: requested.fetch_offset,
        at: ring::timer::now(),
    };
    partition.on_replica_progress(|leader| {
        if let Some(delay) = leader.delay_of(&fetch) {
            shard.on_follower_delay(&fetch, delay);
        }
        leader.on_follower_fetch(&fetch, log_start);
    });
    shard.isr_changes.collect(partition);
}
