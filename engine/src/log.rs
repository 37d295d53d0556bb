//! One partition's log: its state and most of its public methods.
//!
//! A [`Log`] is owned by one shard. It is `Send`, so that another thread can load it and
//! `ring::offload` can borrow it. Operations on files are either plans that own what they need
//! (`PlannedLogWrite`, `LogRead`, `PlannedLogFlush`, `ReadyOrPendingOffsetLookup`) or documented as blocking. The steps of an append are
//! in `check_batches_and_enqueue`, `assign_offsets_and_plan_write`, `write` and `finish`.
//!
//! Invariants: `log_start <= recovery_point <= log_end`; the active segment contains the end of the
//! log; base offsets of segments increase; at most one write and one flush are in flight.

use crate::append::check_batches_and_enqueue::{AppendCheckOutcome, AppendQueue, QueuedAppend};
use crate::append::in_flight::InFlightWrite;
use crate::append::next_segment::NextSegment;
use crate::append::route::Journaling;
use crate::append::write_rate::WriteRate;
use crate::append::{AppendError, AppendRequest};
use crate::config::LogConfig;
use crate::direct::Direct;
use crate::directory::health::LogDirectoryHealth;
use crate::directory::partition_files;
use crate::directory::partition_name::TopicPartition;
use crate::leader_epochs::{LeaderEpochCache, LeaderEpochEnd};
use crate::producers::table::ProducerStateTable;
use crate::read::cursors::Cursors;
use crate::segment::active::ActiveSegment;
use crate::segment::removal::DelayedFileRemoval;
use crate::segment::sealed::SealedSegment;
use protocol::ids::{LeaderEpoch, Offset, Position, TimestampMs, Uuid};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The segments, indexes, leader epochs and producer states of one partition, owned by one shard.
#[derive(Debug)]
pub struct Log {
    pub(crate) topic_partition: TopicPartition,
    pub(crate) topic_id: Option<Uuid>,
    pub(crate) directory: Arc<Path>,
    pub(crate) config: Arc<LogConfig>,
    /// The topic's settings, while `config` differs from them to keep the remote part (`tiered/remote_part`).
    pub(crate) untiered_config: Option<Arc<LogConfig>>,
    /// The log has been tiered since it was opened.
    pub(crate) was_tiered: bool,
    pub(crate) segments: LogSegments,
    pub(crate) log_start: Offset,
    /// A tiered log had no checkpointed start, and was opened at 0.
    pub(crate) is_start_guessed: bool,
    pub(crate) log_end: Offset,
    pub(crate) recovery_point: Offset,
    pub(crate) tiered_end: Option<Offset>,
    pub(crate) epochs: LeaderEpochCache,
    /// The epochs have changed since the checkpoint was written, and the next flush stores them.
    pub(crate) epochs_dirty: bool,
    /// The checkpoint may begin before the log does. Opening a log corrects that, so retention need not replace the file.
    pub(crate) has_trimmed_epochs: bool,
    pub(crate) producers: ProducerStateTable,
    pub(crate) snapshots: ProducerSnapshotFileOffsets,
    pub(crate) queue: AppendQueue,
    pub(crate) in_flight: Option<Box<InFlightWrite>>,
    pub(crate) journaling: Journaling,
    pub(crate) direct: Direct,
    pub(crate) has_lost_journal: bool,
    pub(crate) has_lost_synced_journal: bool,
    /// It is shorter than it was, and has neither skipped those offsets nor left them to other replicas.
    pub(crate) lost_end: Option<crate::lost_end::LostEnd>,
    /// See [`Log::former_end`].
    pub(crate) former_end: Option<Offset>,
    /// What the last cut has set aside, until the log has it again.
    pub(crate) awaited: Option<Box<crate::set_aside::AwaitedBatches>>,
    pub(crate) write_rate: WriteRate,
    pub(crate) next_segment: Option<NextSegment>,
    pub(crate) flush: UnflushedLogFiles,
    pub(crate) read_cursors: Arc<Cursors>,
    /// Everything below has been compacted: the cleaner checkpoint.
    pub(crate) cleaned_to: Option<Offset>,
    /// Compaction failed and is disabled until the next start.
    pub(crate) is_uncleanable: bool,
    /// A timestamp in the future that prevents retention was logged.
    pub(crate) future_reported: Arc<AtomicBool>,
    /// Files that recovery removed from the log.
    pub(crate) removed_files: Option<DelayedFileRemoval>,
    /// Shared by all logs of the directory: when it fails, all of them are offline.
    pub(crate) health: Arc<LogDirectoryHealth>,
}

/// The files with batches, oldest first.
#[derive(Debug)]
pub(crate) struct LogSegments {
    pub(crate) sealed: Arc<Vec<Arc<SealedSegment>>>,
    pub(crate) active: ActiveSegment,
}

/// The producer snapshots on disk.
#[derive(Debug, Default)]
pub(crate) struct ProducerSnapshotFileOffsets {
    pub(crate) offsets: BTreeSet<Offset>,
    /// No further snapshot is needed up to this offset.
    pub(crate) covered: Offset,
}

/// The state of unflushed files.
#[derive(Debug, Default)]
pub(crate) struct UnflushedLogFiles {
    /// The recovery point after the flush in flight.
    pub(crate) in_flight: Option<Offset>,
    /// Segments closed since the last flush.
    pub(crate) unsynced: Vec<Arc<SealedSegment>>,
    /// Files were created or replaced since the last sync of the directory and the small files.
    pub(crate) new_names: bool,
    /// A segment was created, or a journal's marker was created or removed. For that only the directory needs a sync.
    pub(crate) directory_changed: bool,
    /// The recovery point was raised to this log start without a sync, so a power loss may shorten the segment before it.
    pub(crate) deleted_unsynced: Option<Offset>,
    /// The last flush could not begin, and that was logged.
    pub(crate) is_retrying: bool,
}

impl Log {
    /// Checks an append and queues it for the next write. May take long if records must be checked
    /// or encoded again.
    pub fn enqueue(&mut self, append: AppendRequest) -> Result<(), AppendError> {
        let append = match self.check(append, None)? {
            AppendCheckOutcome::Ready(append) => append,
            AppendCheckOutcome::Unprepared(preparation) => preparation.run(None)?,
        };
        self.enqueue_checked(append)
    }

    /// The first half of [`Log::enqueue`], which never takes long. See [`crate::UnvalidatedAppend::run`] for `now`.
    #[inline]
    pub fn check(
        &self,
        append: AppendRequest,
        now: Option<TimestampMs>,
    ) -> Result<AppendCheckOutcome, AppendError> {
        self.require_online()?;
        QueuedAppend::check(append, &self.config, now)
    }

    /// The second half of [`Log::enqueue`].
    #[inline]
    pub fn enqueue_checked(&mut self, append: QueuedAppend) -> Result<(), AppendError> {
        self.require_online()?;
        self.queue.push(append, self.config.queued_bytes_max)
    }

    #[inline]
    fn require_online(&self) -> Result<(), AppendError> {
        match self.health.failure() {
            Some(reason) => Err(AppendError::Offline(reason.to_string())),
            None => Ok(()),
        }
    }

    /// Returns the files that recovery removed from the log, to be deleted after a delay. If this
    /// is not done, they stay until the next start.
    pub fn take_removed_files(&mut self) -> Option<DelayedFileRemoval> {
        self.removed_files.take()
    }

    /// A new leader's epoch starts at the end of the log. The next flush writes the checkpoint.
    pub fn begin_leader_epoch(&mut self, epoch: LeaderEpoch) {
        if self.epochs.assign(epoch, self.log_end) {
            self.epochs_dirty = true;
        }
    }

    /// Increases the log start offset to `offset`; earlier records can no longer be read. Returns
    /// whether it changed.
    ///
    /// # Panics
    /// If `offset` is beyond the log's end.
    pub fn advance_log_start(&mut self, offset: Offset) -> bool {
        let end = self.log_end;
        assert!(offset <= end, "start {offset} beyond the end {end}");
        if offset <= self.log_start {
            return false;
        }
        (self.log_start, self.is_start_guessed) = (offset, false);
        if self.recovery_point < offset {
            (self.recovery_point, self.flush.deleted_unsynced) = (offset, Some(offset));
        }
        self.has_trimmed_epochs |= self.epochs.truncate_from_start(offset);
        self.release_remote_part();
        true
    }

    /// The high watermark has increased: transactions that ended below it are complete.
    #[inline]
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.producers.on_high_watermark(high_watermark);
    }

    /// Removes idempotent producers without writes for `producer_expiration_ms`.
    pub fn expire_producers(&mut self, now: TimestampMs) {
        self.producers
            .expire(now, self.config.producer_expiration_ms);
    }

    /// Applies a changed topic configuration. Queued appends were checked with the old one. When tiering ends with
    /// the deletion of the remote records, the log starts with its local ones.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        let local_start = self.local_start_offset();
        self.apply_topic_config(config, self.has_remote_part());
        let config = self.config.clone();
        if config.tiering.is_none() {
            self.advance_log_start(local_start);
            (self.tiered_end, self.is_start_guessed) = (None, false);
        }
        let active = &mut self.segments.active;
        active.offset_index.set_bytes_max(config.index_bytes_max);
        active.time_index.set_bytes_max(config.index_bytes_max);
        active.rule.set_interval(config.index_interval_bytes);
    }

    /// Takes this log and all others of its log directory offline, because the disk is failing. The
    /// next write completes all waiting appends.
    pub(crate) fn go_offline(&self, reason: &str) {
        let failure = format!("{}: {reason}", self.topic_partition);
        if self.health.fail(&failure) {
            tracing::error!(
                partition = %self.topic_partition,
                directory = %self.directory.display(),
                reason,
                "log directory is offline: its partitions are no longer available; check the disk and \
                 restart"
            );
        }
    }

    /// Topic and partition index.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// Writes a missing topic id. Blocking. The next flush with new names makes it durable; if it
    /// is lost, it is written again.
    pub fn restore_topic_id(&mut self, id: Uuid) -> io::Result<()> {
        partition_files::write_topic_id(&self.directory, id)?;
        self.topic_id = Some(id);
        self.flush.new_names = true;
        Ok(())
    }

    /// The topic's id, if the directory has it.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.topic_id
    }

    /// Path of the log's directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The file system of the log. Blocking calls for the log belong on its threads.
    pub fn disk(&self) -> ring::MountedFileSystem {
        self.segments.active.file.shared().disk()
    }

    /// The topic's configuration, which is replaced as a whole when it changes.
    pub fn config(&self) -> &Arc<LogConfig> {
        &self.config
    }

    /// The first offset that may be read, from either tier.
    pub fn log_start_offset(&self) -> Offset {
        self.log_start
    }

    /// The offset of the next record.
    pub fn log_end_offset(&self) -> Offset {
        self.log_end
    }

    /// All records below this offset are durable, in their segments or in a journal.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// The offset up to which `read_committed` consumers may read.
    #[inline]
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let unstable = self.producers.first_unstable(high_watermark);
        let stable = unstable.map_or(high_watermark, |offset| offset.max(self.log_start));
        stable.min(high_watermark)
    }

    /// The latest leader epoch that has records or was started here.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// The leader epoch of the record at an offset.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_of(offset)
    }

    /// Where a leader epoch ends (KIP-101, KIP-279); `None` if this log does not know.
    pub fn offset_for_leader_epoch(&self, epoch: LeaderEpoch) -> Option<LeaderEpochEnd> {
        self.epochs.end_of(epoch, self.log_end)
    }

    /// Whether it was opened without records that a damaged or missing journal may have had.
    pub fn has_lost_journal(&self) -> bool {
        self.has_lost_journal
    }

    /// Whether a power loss cannot explain that.
    pub fn has_lost_synced_journal(&self) -> bool {
        self.has_lost_synced_journal
    }

    /// Whether appends wait for a write.
    pub fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Whether a write is in flight.
    pub fn write_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether the log is offline because its log directory failed.
    #[inline]
    pub fn is_offline(&self) -> bool {
        self.health.failure().is_some()
    }

    /// Size of all local batches in bytes.
    pub fn size_bytes(&self) -> u64 {
        let sealed = self.segments.sealed.iter().map(|s| u64::from(s.end.0));
        sealed.sum::<u64>() + u64::from(self.segments.active.file.end().0)
    }

    /// Base offset of the first segment; may be below the log start offset, and in a tiered log above it.
    pub fn first_segment_offset(&self) -> Offset {
        self.segments.first_base()
    }

    /// Panics if the offsets are not in order.
    #[inline]
    pub(crate) fn assert_order(&self) {
        let (start, point, end) = (self.log_start, self.recovery_point, self.log_end);
        assert!(
            start <= point && point <= end,
            "log start {start}, recovery point {point}, end {end}"
        );
        let base = self.segments.active.base_offset;
        assert!(
            base <= end,
            "the active segment's base {base} is beyond the end {end}"
        );
    }
}

impl LogSegments {
    /// Marks the sealed segments from index `at` on, whose records are about to be removed.
    pub(crate) fn discard_from(&self, at: usize) {
        self.sealed[at..]
            .iter()
            .for_each(|it| it.file_state.discard());
    }

    pub(crate) fn first_base(&self) -> Offset {
        self.sealed
            .first()
            .map_or(self.active.base_offset, |s| s.base_offset)
    }

    /// Base offset of the segment after index `at`; `None` if `at` is the active one.
    pub(crate) fn next_base(&self, at: usize) -> Option<Offset> {
        match self.sealed.get(at + 1) {
            Some(next) => Some(next.base_offset),
            None => (at < self.sealed.len()).then_some(self.active.base_offset),
        }
    }

    /// The file and the end of the segment at an index; after the sealed ones, of the active one.
    pub(crate) fn file_blocking(&self, at: usize) -> io::Result<(ring::file::File, Position)> {
        match self.sealed.get(at) {
            Some(segment) => Ok((segment.file_blocking()?, segment.end)),
            None => Ok((self.active.file.shared().clone(), self.active.file.end())),
        }
    }

    /// Index of the sealed segment that contains an offset; the number of sealed segments if the
    /// active one does.
    pub(crate) fn floor(&self, offset: Offset) -> usize {
        if offset >= self.active.base_offset {
            return self.sealed.len();
        }
        self.sealed
            .partition_point(|s| s.base_offset <= offset)
            .saturating_sub(1)
    }
}
