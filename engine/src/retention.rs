//! Deletes the oldest segments: those before the log start offset, those that exceed
//! `retention.bytes`, and those whose records exceed `retention.ms`. In this order, as in Kafka,
//! and never at or above the high watermark.
//!
//! Three steps: [`Log::check_retention`] plans a check, [`PlannedLogRetentionCheck::run_blocking`] examines
//! the files and decides, [`Log::drop_expired`] removes the segments from the log and returns the
//! pending rename of their files. If the active segment has expired too, the caller closes it first
//! ([`Log::start_roll`]).
//!
//! A log that is copied to a remote store also has the limits `local.retention.*`. By those its segments go only when the
//! store has them, and the log start stays. An active segment over them is only closed, so that it can be copied.
//! The limits of the whole log need no copy, so they free the disk while the store is down.

use crate::config::LogConfig;
use crate::directory::partition_files::EPOCHS;
use crate::directory::partition_name::TopicPartition;
use crate::disk;
use crate::log::Log;
use crate::open::leftover_files;
use crate::segment::file_name::SegmentFileKind;
use crate::segment::record_times::RecordTimes;
use crate::segment::removal::DelayedFileRemoval;
use crate::segment::sealed::{SealedSegment, modified};
use crate::segment::{file_name, removal};
use crate::tiered::{remote_part, snapshots};
use protocol::ids::{Offset, TimestampMs};
use ring::file::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A planned check of a log's segments.
#[derive(Debug)]
pub struct PlannedLogRetentionCheck {
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    active: ActiveSegmentRetentionView,
    log_start: Offset,
    log_end: Offset,
    high_watermark: Offset,
    tiered_end: Option<Offset>,
    has_ended_tiering: bool,
    /// Records before the first segment may be in the store. Their age is not known here.
    may_have_remote_part: bool,
    directory: Arc<Path>,
    config: Arc<LogConfig>,
    partition: TopicPartition,
    future_reported: Arc<AtomicBool>,
}

/// A timestamp this far in the future is not caused by clock differences.
const FUTURE_MS_MIN: i64 = 3_600_000;

#[derive(Debug)]
struct ActiveSegmentRetentionView {
    base_offset: Offset,
    bytes: u64,
    /// Negative if the records have no timestamps.
    max_timestamp: TimestampMs,
    path: PathBuf,
    file: File,
    has_journal: bool,
    has_pending: bool,
    record_times: Arc<RecordTimes>,
}

/// The segments to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiredSegmentRange {
    /// All segments that end at or before this offset.
    before: Offset,
    /// Up to here they leave the log, and the later ones only the disk.
    log_start: Offset,
    with_active: bool,
    /// The log is copied to a remote store.
    is_local: bool,
}

/// Whose limit a segment is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// `retention.*`
    Log,
    /// `local.retention.*`
    Disk,
}

/// Segments removed from the log, whose files must be renamed.
#[derive(Debug)]
#[must_use = "the files must be renamed"]
pub struct SegmentsPendingDeletion {
    partition: TopicPartition,
    directory: Arc<Path>,
    segments: Vec<Arc<SealedSegment>>,
    is_local: bool,
    delay_ms: i64,
}

impl ExpiredSegmentRange {
    /// Whether the active segment has expired: it must be closed before it can be deleted.
    #[must_use]
    pub fn takes_active(&self) -> bool {
        self.with_active
    }
}

impl Log {
    /// The offset below which retention or DeleteRecords has deleted the records, and followers may delete theirs. It is
    /// below the log start if the first segments were removed by hand. The leader epochs still begin there.
    pub fn recorded_start(&self) -> Offset {
        let first = self.epochs.entries().first();
        let first = first.filter(|_| self.config.tiering.is_none());
        first.map_or(self.log_start, |it| it.start_offset.min(self.log_start))
    }

    /// The records below `offset` are to be deleted. Returns whether that has raised the [recorded
    /// start](Self::recorded_start).
    ///
    /// # Panics
    /// If `offset` is beyond the log's end.
    pub fn record_start(&mut self, offset: Offset) -> bool {
        if self.advance_log_start(offset) {
            return true;
        }
        let is_raised = offset > self.recorded_start() && self.epochs.truncate_from_start(offset);
        self.has_trimmed_epochs |= is_raised;
        is_raised
    }

    /// Plans a check; `None` while the log is offline.
    pub fn check_retention(&self, high_watermark: Offset) -> Option<PlannedLogRetentionCheck> {
        if self.is_offline() {
            return None;
        }
        let active = &self.segments.active;
        Some(PlannedLogRetentionCheck {
            sealed: self.segments.sealed.clone(),
            active: ActiveSegmentRetentionView {
                base_offset: active.base_offset,
                bytes: u64::from(active.file.end().0),
                max_timestamp: active.rule.max_timestamp().0,
                path: file_name::path(&self.directory, active.base_offset, SegmentFileKind::Log),
                file: active.file.shared().clone(),
                has_journal: self.journaling.attachment().is_some(),
                has_pending: self.journaling.unwritten().is_some(),
                record_times: active.record_times.clone(),
            },
            log_start: self.log_start,
            log_end: self.log_end,
            high_watermark,
            // Above the recovery point only the batches may show a leader epoch, by which remote segments are found.
            tiered_end: self.tiered_end.min(Some(self.recovery_point)),
            has_ended_tiering: self.was_tiered && self.config.tiering.is_none(),
            may_have_remote_part: self.config.copying().is_some()
                && (self.has_remote_part() || self.is_start_in_doubt()),
            directory: self.directory.clone(),
            config: self.config.clone(),
            partition: self.topic_partition.clone(),
            future_reported: self.future_reported.clone(),
        })
    }

    /// The largest timestamp in the last segment that has one; negative if none has. Blocking.
    pub fn last_timestamp_blocking(&self) -> io::Result<TimestampMs> {
        let of_active = self.segments.active.rule.max_timestamp().0;
        match self.segments.sealed.last() {
            Some(segment) if of_active < TimestampMs(0) => segment.checked_timestamp_blocking(),
            _ => Ok(of_active),
        }
    }

    /// Removes the segments from the log and increases its start, or only its local start; `None` if there are none.
    /// The active segment stays.
    pub fn drop_expired(
        &mut self,
        expired: ExpiredSegmentRange,
    ) -> Option<SegmentsPendingDeletion> {
        let is_local = self.config.copying().is_some();
        let log_start = expired.log_start.max(self.log_start);
        let is_tiered = Some(expired.before) <= self.tiered_end.max(Some(log_start));
        if is_local != expired.is_local || (is_local && !is_tiered) {
            return None; // The log has changed since the check.
        }
        let before = expired.before.min(self.segments.active.base_offset);
        let ends = (0..).map_while(|at| self.segments.next_base(at));
        let count = ends.take_while(|end| *end <= before).count();
        if count == 0 {
            return None;
        }
        let sealed = Arc::make_mut(&mut self.segments.sealed);
        let segments: Vec<_> = sealed.drain(..count).collect();
        let is_gone = |base: Offset| segments.iter().any(|s| s.base_offset == base);
        self.flush.unsynced.retain(|s| !is_gone(s.base_offset));
        self.snapshots.offsets.retain(|at| !is_gone(*at));
        let first = self.segments.first_base();
        self.advance_log_start(log_start.min(first));
        if is_local && first > self.log_start {
            tracing::info!(
                partition = %self.topic_partition, segments = count, local_start = %first,
                "deleting local segments that are in the remote store"
            );
        } else {
            self.advance_log_start(first);
            tracing::info!(
                partition = %self.topic_partition, segments = count, log_start = %self.log_start,
                "deleting expired segments"
            );
        }
        Some(SegmentsPendingDeletion {
            partition: self.topic_partition.clone(),
            directory: self.directory.clone(),
            segments,
            is_local,
            delay_ms: self.config.file_delete_delay_ms,
        })
    }
}

impl PlannedLogRetentionCheck {
    /// Whether the check would find nothing, as far as that is known without a file. Most logs of a node with many
    /// partitions have one segment, and a call on a helper thread for each costs two wake-ups.
    #[must_use]
    pub fn is_needless(&self, now: TimestampMs) -> bool {
        let (config, newest) = (&self.config, self.active.max_timestamp.0);
        let kept_since = (config.retention_ms_max).map_or(0, |ms| now.0.saturating_sub(ms).max(0));
        let is_kept = (kept_since..now.0.saturating_add(FUTURE_MS_MIN)).contains(&newest)
            && (config.retention_bytes_max).is_none_or(|max| self.active.bytes < max);
        let is_plain =
            self.sealed.is_empty() && config.tiering.is_none() && !self.has_ended_tiering;
        is_plain && (is_kept || self.active.bytes == 0)
    }

    /// Runs the check; `None` if no segment has expired.
    pub fn run_blocking(&self, now: TimestampMs) -> io::Result<Option<ExpiredSegmentRange>> {
        if self.has_ended_tiering {
            remote_part::unmark(&self.directory)?;
        }
        let mut count = self.while_deletable(0, Scope::Log, |at| Ok(self.is_below_start(at)))?;
        let (config, local) = (&self.config, self.config.copying());
        if config.cleanup.delete {
            count = self.exceeding_size(count, Scope::Log, config.retention_bytes_max)?;
            // Earlier records can have later timestamps. The leader raises the log start past those that have expired.
            if count > 0 || !self.may_have_remote_part {
                count = self.exceeding_age(count, Scope::Log, config.retention_ms_max, now)?;
            }
        }
        let log_start = count
            .checked_sub(1)
            .map_or(self.log_start, |at| self.end_of(at));
        let mut before = log_start;
        if let Some(local) = local.filter(|_| config.cleanup.delete) {
            let expired = count;
            count = self.exceeding_size(count, Scope::Disk, local.local_retention_bytes_max)?;
            count = self.exceeding_age(count, Scope::Disk, local.local_retention_ms_max, now)?;
            if count > expired {
                before = self.prepare_local_start(count.min(self.sealed.len()), log_start)?;
            }
        }
        if count == 0 {
            return Ok(None);
        }
        Ok(Some(ExpiredSegmentRange {
            before,
            log_start,
            with_active: count > self.sealed.len(),
            is_local: local.is_some(),
        }))
    }

    /// Makes durable what cannot be rebuilt without the first `count` segments, and returns their end.
    fn prepare_local_start(&self, count: usize, log_start: Offset) -> io::Result<Offset> {
        let (start, directory) = (self.base_of(count), &self.directory);
        if count == 0 || start <= log_start.max(self.log_start) {
            return Ok(start);
        }
        let sync = |path: &Path| disk::sync_all(&disk::open_to_read(path)?);
        // After a crash the log may begin with any of them.
        for at in 1..=count {
            snapshots::after(directory, &self.sealed[..at], self.base_of(at))?;
            sync(&file_name::path(
                directory,
                self.base_of(at),
                SegmentFileKind::Snapshot,
            ))?;
        }
        sync(&directory.join(EPOCHS))?;
        remote_part::mark(directory)?;
        sync(directory)?;
        Ok(start)
    }

    /// Whether a closed segment has records that are only on this disk, and are going to be copied.
    fn awaits_copy(&self, at: usize) -> bool {
        at < self.sealed.len() && Some(self.end_of(at)) > self.tiered_end.max(Some(self.log_start))
    }

    fn is_below_start(&self, at: usize) -> bool {
        at < self.sealed.len() && self.end_of(at) <= self.log_start
    }

    fn exceeding_size(
        &self,
        from: usize,
        scope: Scope,
        bytes_max: Option<u64>,
    ) -> io::Result<usize> {
        let Some(bytes_max) = bytes_max else {
            return Ok(from);
        };
        let total: u64 = (from..=self.sealed.len()).map(|at| self.bytes(at)).sum();
        let Some(mut excess) = total.checked_sub(bytes_max) else {
            return Ok(from);
        };
        self.while_deletable(from, scope, |at| {
            let left = excess.checked_sub(self.bytes(at));
            excess = left.unwrap_or(excess);
            Ok(left.is_some())
        })
    }

    fn exceeding_age(
        &self,
        from: usize,
        scope: Scope,
        age_ms_max: Option<i64>,
        now: TimestampMs,
    ) -> io::Result<usize> {
        let Some(age_ms_max) = age_ms_max else {
            return Ok(from);
        };
        self.while_deletable(from, scope, |at| {
            let newest = self.largest_timestamp_blocking(at)?;
            let kept_since = TimestampMs(now.0.saturating_sub(age_ms_max));
            if scope == Scope::Disk {
                // No record is lost, so a wrong timestamp need not fill the disk.
                let closed_at = self.sealed.get(at).and_then(|it| it.closed_at);
                return Ok(closed_at.filter(|_| newest > now).unwrap_or(newest) < kept_since);
            }
            if newest.0.saturating_sub(now.0) >= FUTURE_MS_MIN {
                self.report_future(self.base_of(at), newest, now);
            }
            Ok(newest < kept_since && !self.has_since_blocking(at, kept_since)?)
        })
    }

    /// Whether a segment that its time index calls older has a record at or after `since`.
    fn has_since_blocking(&self, at: usize, since: TimestampMs) -> io::Result<bool> {
        if let Some(segment) = self.sealed.get(at) {
            return segment.has_since_blocking(since);
        }
        let active = &self.active;
        if active.has_pending {
            return Ok(true);
        }
        let (file, modified) = (|| Ok(active.file.clone()), || modified(&active.path));
        match (active.record_times).examine(file, modified, since) {
            // Batches have become pending since the plan. The segments before it must still be deleted.
            Err(_) if active.has_journal => Ok(true),
            times => Ok(times?.largest() >= since),
        }
    }

    /// Warns once that a future timestamp prevents deletion by age.
    fn report_future(&self, segment: Offset, newest: TimestampMs, now: TimestampMs) {
        if !self.future_reported.swap(true, Ordering::Relaxed) {
            let days_ahead = newest.0.saturating_sub(now.0) / (24 * 3_600_000);
            tracing::warn!(
                partition = %self.partition, %segment, timestamp_ms = %newest, days_ahead,
                "a record has a timestamp in the future: retention.ms cannot delete its segment and \
                 later ones before that time; check the clocks, or delete records by offset"
            );
        }
    }

    /// Index of the first segment from `from` on that must stay.
    fn while_deletable(
        &self,
        from: usize,
        scope: Scope,
        mut wanted: impl FnMut(usize) -> io::Result<bool>,
    ) -> io::Result<usize> {
        let mut at = from;
        while at <= self.sealed.len() {
            let last_and_empty = at == self.sealed.len() && self.active.bytes == 0;
            if self.end_of(at) > self.high_watermark
                || last_and_empty
                || (scope == Scope::Disk && self.awaits_copy(at))
                || !wanted(at)?
            {
                break;
            }
            at += 1;
        }
        Ok(at)
    }

    fn base_of(&self, at: usize) -> Offset {
        let sealed = self.sealed.get(at);
        sealed.map_or(self.active.base_offset, |segment| segment.base_offset)
    }

    /// Base offset of the next segment; for the active one, the log's end.
    fn end_of(&self, at: usize) -> Offset {
        match at < self.sealed.len() {
            true => self.base_of(at + 1),
            false => self.log_end,
        }
    }

    fn bytes(&self, at: usize) -> u64 {
        match self.sealed.get(at) {
            Some(segment) => u64::from(segment.end.0),
            None => self.active.bytes,
        }
    }

    fn largest_timestamp_blocking(&self, at: usize) -> io::Result<TimestampMs> {
        match self.sealed.get(at) {
            Some(segment) => segment.checked_timestamp_blocking(),
            None if self.active.max_timestamp < TimestampMs(0) => modified(&self.active.path),
            None => Ok(self.active.max_timestamp),
        }
    }
}

impl SegmentsPendingDeletion {
    /// Renames the files, so that the next start ignores them. They can be removed when no reader
    /// uses them any more.
    pub fn run_blocking(self) -> io::Result<DelayedFileRemoval> {
        let mut renamed = if self.is_local {
            self.mark_left_over()?
        } else {
            Vec::new()
        };
        for segment in &self.segments {
            renamed.extend(match self.is_local {
                true => removal::mark_tiered_deleted(&self.directory, segment)?,
                false => removal::mark_sealed_deleted(&self.directory, segment)?,
            });
        }
        for segment in &self.segments {
            renamed.extend(removal::mark_snapshot_deleted(
                &self.directory,
                segment.base_offset,
            )?);
        }
        tracing::debug!(partition = %self.partition, files = renamed.len(), "renamed expired segments to .deleted");
        let bytes = self.segments.iter().map(|it| u64::from(it.end.0)).sum();
        Ok(DelayedFileRemoval::of_files(renamed, self.delay_ms).paced(bytes))
    }

    /// Renames the segments of an earlier deletion that has failed. After the next start, readers would skip the gap
    /// behind them instead of reading it from the store.
    fn mark_left_over(&self) -> io::Result<Vec<PathBuf>> {
        let mut renamed = Vec::new();
        for (base, _) in leftover_files::segments(&self.directory)? {
            if base < self.segments[0].base_offset {
                renamed.extend(removal::mark_deleted(&self.directory, base)?);
            }
        }
        Ok(renamed)
    }
}
