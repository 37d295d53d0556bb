//! Reads partitions for a fetch on the shard that owns them. The results refer to slices of the logs. A fetch
//! that has to wait leaves a watcher at each partition; `partition/waiting_fetches` wakes it.
//!
//! A consumer reads below the high watermark, and with read_committed below the last stable offset; at a
//! follower these are the ones that it knows. A follower reads everything, and its fetch offset reports to
//! the leader what it has replicated. Below the local start a consumer reads from the store (`remote_plan`), and a
//! follower gets OFFSET_MOVED_TO_TIERED_STORAGE.

mod read_plan;
mod read_result;
mod remote_plan;

use std::rc::Rc;

use config::topic_log::DownConversionSettings;
use engine::log::Log;
use engine::{LogReadError, LogReadRange};
use node::TopicIdPartition;
use node::metrics::topics::{TopicCounterKind, count_without_topic};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use replication::{EpochEnd, FollowerFetchPosition, ValidatedFollowerFetch, diverging_end};

use crate::partition::fetch_watcher::FetchWatcher;
use crate::partition::follower_next_step::end_of;
use crate::partition::{Partition, kafka_error};
use crate::shard::Shard;
use crate::shard::messaging::{ShardRequest, ShardResponseSender};
use crate::shard_requests::fetch_wakeups::FetchWakeups;
use crate::shard_requests::fetch_watchers::{FetchWatchers, WakeAfter};
use crate::shard_requests::isr_changes::ProposedIsrChanges;
use crate::shard_requests::leader_throttle::is_held_back;
use crate::shard_requests::readable_replicas::ReadableReplicas;
use crate::shard_requests::record_slice::RecordSlice;
use read_plan::PartitionReadPlan;
pub use read_result::LogReadResult;

/// After this many bytes, the reads of one shard for a fetch are no longer copied from the caches of the logs.
const COPIED_BYTES_MAX: usize = 1 << 20;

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
#[derive(Debug, Clone)]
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

/// The formats and codecs that a client supports, by the version of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientFormats {
    /// Record batches. Other clients need down-conversion to older formats.
    pub batches: bool,
    /// Zstandard (KIP-110).
    pub zstd: bool,
}

/// One fetch's partitions on one shard, in the order of the request.
pub struct FetchShardRequest {
    pub partitions: Vec<PartitionToFetch>,
    pub isolation: FetchIsolation,
    /// The follower that fetches; `None` for a consumer.
    pub follower: Option<FetchingReplica>,
    /// The replicas that may serve the fetch.
    pub replicas: ReadableReplicas,
    /// Whether the partitions are read again.
    pub attempt: ReadAttempt,
    pub supports: ClientFormats,
    /// The byte limit of the response. Each partition is read as if it were the only one.
    pub max_bytes: usize,
    /// Whether each partition's first batch ignores the limits.
    pub first_batch: FirstBatch,
    /// The fetch to wake if fewer bytes are available now, after that number of new ones.
    pub watch: Option<WakeAfter>,
}

impl ShardRequest for FetchShardRequest {
    type Response = Vec<LogReadResult>;

    fn serve(self, shard: &Rc<Shard>, done: ShardResponseSender<Vec<LogReadResult>>) {
        // The watcher is registered before the read, so that bytes which arrive during a read from disk are
        // counted.
        let watch = self.watch.map(|watch| self.begin_watch(shard, watch));
        let counts_reads = self.attempt == ReadAttempt::First;
        let reader = ShardFetchReader {
            counts_reads,
            ..ShardFetchReader::new(self, watch)
        };
        let Some(writing) = reader.request.awaited_write(shard) else {
            return reader.run(shard, |_, reads| done.put(reads));
        };
        let shard = shard.clone();
        ring::spawn(async move {
            writing.wait_for_write().await;
            reader.run(&shard, |_, reads| done.put(reads));
        });
    }
}

/// The condition that carries out `wake`.
pub fn watch_for(shard: &Rc<Shard>, wake: WakeAfter) -> Rc<FetchWatcher> {
    let owner_shard = shard.clone();
    FetchWatcher::new(wake.bytes, move || {
        owner_shard.post_to(wake.fetch.connection_shard, move |there| {
            there.service::<FetchWakeups>().wake(wake.fetch.number)
        });
    })
}

impl FetchShardRequest {
    fn begin_watch(&self, shard: &Rc<Shard>, wake: WakeAfter) -> Rc<FetchWatcher> {
        let watch = watch_for(shard, wake);
        for requested in &self.partitions {
            match (shard.partition(&requested.key), self.isolation) {
                (None, _) => {}
                (Some(partition), _) if is_held_back(shard, &partition, self.follower) => {}
                (Some(partition), FetchIsolation::LogEnd | FetchIsolation::OwnLogEnd) => {
                    partition.watch_appends(watch.clone())
                }
                (Some(partition), _) => partition.watch(watch.clone()),
            }
        }
        let watchers = shard.service::<FetchWatchers>();
        watchers.add(wake.fetch, watch.clone());
        watch
    }
}

/// See [`LogReadResult::available_bytes`].
fn available_in(requested: &PartitionToFetch, read: &LogReadResult) -> u64 {
    read.slice.as_ref().map_or(0, |slice| {
        let available = slice.available_bytes(read.upper_bound);
        available.map_or(u64::MAX, |it| u64::from(it).min(requested.max_bytes as u64))
    })
}

/// The sum over all partitions of a fetch, see [`LogReadResult::available_bytes`].
pub fn available_bytes(reads: &[LogReadResult]) -> u64 {
    let available = reads.iter().map(|read| read.available_bytes);
    available.fold(0, u64::saturating_add)
}

/// A fetch in progress on one shard. Its partitions are read one after another.
pub(super) struct ShardFetchReader {
    request: FetchShardRequest,
    watch: Option<Rc<FetchWatcher>>,
    reads: Vec<LogReadResult>,
    /// A fetch counts once however often it reads, and a follower's session counts its own.
    counts_reads: bool,
    copied_bytes: usize,
    remote_bytes: usize,
}

impl ShardFetchReader {
    /// `watch` gets the number of bytes that are found.
    pub(super) fn new(request: FetchShardRequest, watch: Option<Rc<FetchWatcher>>) -> Self {
        ShardFetchReader {
            watch,
            reads: Vec::with_capacity(request.partitions.len()),
            request,
            counts_reads: false,
            copied_bytes: 0,
            remote_bytes: 0,
        }
    }

    /// Reads all partitions, and passes them to `done` with their results.
    pub(super) fn run(
        mut self,
        shard: &Rc<Shard>,
        done: impl FnOnce(Vec<PartitionToFetch>, Vec<LogReadResult>) + 'static,
    ) {
        match self.read_warm(shard) {
            None => self.finish(done),
            Some(cold) => {
                let shard = shard.clone();
                ring::spawn(async move {
                    self.read_rest(&shard, cold).await;
                    self.finish(done);
                });
            }
        }
    }

    /// Reads partitions until one needs file access, and returns that one.
    fn read_warm(&mut self, shard: &Shard) -> Option<PartitionReadPlan> {
        while let Some(requested) = self.request.partitions.get(self.reads.len()) {
            match self.plan(shard, requested) {
                Err(error) => self.push(LogReadResult::failed(error)),
                Ok(planned) if planned.is_warm() => self.push(planned.result),
                Ok(cold) => return Some(cold),
            }
        }
        None
    }

    fn plan(
        &self,
        shard: &Shard,
        requested: &PartitionToFetch,
    ) -> Result<PartitionReadPlan, ErrorCode> {
        let (kind, reads) = (
            TopicCounterKind::TotalFetchRequests,
            self.counts_reads.into(),
        );
        let partition = shard.hosted(&requested.key);
        let partition = partition.inspect_err(|_| count_without_topic(kind, reads))?;
        partition.counters.add(kind, reads);
        let planned = self.request.fetch_partition(shard, &partition, requested);
        let mut planned = planned.inspect_err(|error| partition.counters.on_read_failed(*error))?;
        if planned.result.error == ErrorCode::OffsetMovedToTieredStorage
            && self.request.follower.is_none()
        {
            let range = self.request.range(requested, planned.result.upper_bound);
            return self.plan_remote_read(shard, &partition, range, planned.result);
        }
        if let Some(RecordSlice::Local(slice)) = &planned.result.slice
            && self.copied_bytes < COPIED_BYTES_MAX
        {
            planned.result.copy = partition.log()?.cached_copy(slice);
        }
        Ok(planned)
    }

    /// Reads a partition that needs file access, and all after it.
    async fn read_rest(&mut self, shard: &Shard, cold: PartitionReadPlan) {
        let mut next = Some(cold);
        while let Some(cold) = next {
            let read = cold.run().await.map_err(|error| kafka_error::of_io(&error));
            self.push(read.unwrap_or_else(LogReadResult::failed));
            next = self.read_warm(shard);
        }
    }

    fn push(&mut self, mut read: LogReadResult) {
        let requested = &self.request.partitions[self.reads.len()];
        read.available_bytes = available_in(requested, &read);
        self.copied_bytes += read.copy.as_ref().map_or(0, Vec::len);
        self.remote_bytes += remote_plan::bytes_of(&read).min(requested.max_bytes);
        self.reads.push(read);
    }

    fn finish(self, done: impl FnOnce(Vec<PartitionToFetch>, Vec<LogReadResult>)) {
        if let Some(watch) = self.watch {
            match self.reads.iter().any(LogReadResult::is_urgent) {
                true => watch.cancel(),
                false => watch.found(available_bytes(&self.reads)),
            }
        }
        done(self.request.partitions, self.reads);
    }
}

impl FetchShardRequest {
    /// The steps of a fetch of one partition. The records are included if their position is in memory.
    fn fetch_partition(
        &self,
        shard: &Shard,
        partition: &Partition,
        requested: &PartitionToFetch,
    ) -> Result<PartitionReadPlan, ErrorCode> {
        self.check_role(partition, requested)?;
        check_format(partition.conversion(), self.supports)?;
        let mut result = bounds(partition, self.isolation)?;
        result.nearer_replica = self.nearer_replica(partition, requested);
        if result.nearer_replica.is_some() {
            return Ok(PartitionReadPlan::warm(result));
        }
        let log = partition.log()?;
        let diverging = find_divergence(&log, requested);
        if !matches!(diverging, Ok(None)) && self.must_keep_log(shard, &log, requested) {
            // Followers retry after this error, and leave their logs as they are.
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        result.diverging = diverging?;
        if result.diverging.is_some() {
            return Ok(PartitionReadPlan::warm(result));
        }
        let range = self.range(requested, result.upper_bound);
        let mut planned = self.plan_read(&log, range, result)?;
        if planned.result.error != ErrorCode::None {
            return Ok(planned);
        }
        drop(log);
        match (self.follower, self.attempt) {
            (None, _) => partition.on_sent(planned.result.upper_bound),
            (Some(follower), ReadAttempt::First) => {
                let log_start = planned.result.log_start_offset;
                commit_replicated(shard, partition, follower, requested, log_start);
                // The high watermark may have moved just now.
                planned.result = bounds(partition, self.isolation)?;
            }
            (Some(_), ReadAttempt::Repeated) => {}
        }
        if let Some(follower) = self.follower {
            planned.result.is_hand_over = partition.on_read_by_follower(follower.broker);
        }
        if is_held_back(shard, partition, self.follower) {
            return Ok(PartitionReadPlan::warm(planned.result));
        }
        planned.result.is_throttled = self.follower.is_some() && partition.is_throttled();
        Ok(planned.skip_empty_lookup().use_ready_records())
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

    fn plan_read(
        &self,
        log: &Log,
        range: LogReadRange,
        mut result: LogReadResult,
    ) -> Result<PartitionReadPlan, ErrorCode> {
        let read = log.read(range);
        if let Err(error @ LogReadError::Tiered { .. }) = read {
            // A follower takes its log start from this result.
            result.error = error.code();
            return Ok(PartitionReadPlan::warm(result));
        }
        Ok(PartitionReadPlan {
            records: Some(read.map_err(|error| error.code())?),
            aborted: (self.isolation == FetchIsolation::ReadCommitted)
                .then(|| log.aborted_transactions(range.offset, range.upper_bound)),
            result,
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

/// The offsets of a partition, without records.
fn bounds(partition: &Partition, isolation: FetchIsolation) -> Result<LogReadResult, ErrorCode> {
    let high_watermark = partition.high_watermark();
    let last_stable_offset = partition.last_stable_offset()?;
    let log_start_offset = partition.log()?.log_start_offset();
    Ok(LogReadResult {
        error: ErrorCode::None,
        topic_id: partition.key.topic_id,
        high_watermark,
        last_stable_offset,
        log_start_offset,
        upper_bound: match isolation {
            FetchIsolation::ReadUncommitted => high_watermark,
            FetchIsolation::ReadCommitted => last_stable_offset,
            FetchIsolation::LogEnd | FetchIsolation::OwnLogEnd => partition.written_end()?,
        },
        diverging: None,
        nearer_replica: None,
        aborted: None,
        available_bytes: 0,
        is_throttled: false,
        is_hand_over: false,
        store_wait: None,
        slice: None,
        copy: None,
        converted: None,
    })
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
        leader.on_follower_fetch(&fetch, log_start);
    });
    shard.service::<ProposedIsrChanges>().collect(partition);
}

/// Checks that the client supports the topic's compression, and that records may be converted if it
/// does not support batches.
fn check_format(
    conversion: DownConversionSettings,
    supports: ClientFormats,
) -> Result<(), ErrorCode> {
    if conversion.needs_zstd && !supports.zstd {
        return Err(ErrorCode::UnsupportedCompressionType);
    }
    if !conversion.is_enabled && !supports.batches {
        return Err(ErrorCode::UnsupportedVersion);
    }
    Ok(())
}
