//! Removes records from the end of a log: for a follower whose log diverged from the leader's, or a
//! log that restarts at another offset.
//!
//! Blocking: lend the log to `ring::offload`. Deleted segments are renamed to `.deleted` and
//! removed later, since reads may be using them. Truncated indexes are written to new files, since
//! the old ones may be mapped. If a step fails, the log goes offline.

use crate::append::roll;
use crate::append::roll::FinalIndexEntries;
use crate::directory::checkpoint::EpochsToStore;
use crate::disk;
use crate::disk::atomic_file;
use crate::index::entry::{
    IndexedPositionWithOffsetBounds, OffsetIndexEntry, TimeIndexEntry, entries_while, floor,
    relative, relative_to_search,
};
use crate::index::repair::SegmentReaderForIndexValidation;
use crate::index::transactions;
use crate::log::Log;
use crate::open::active_segment::open_active;
use crate::producers::load::ProducerStateRebuildParams;
use crate::read::batch_walk::{BatchLocation, find_blocking};
use crate::segment::active::ActiveSegment;
use crate::segment::file_name::SegmentFileKind;
use crate::segment::removal::DelayedFileRemoval;
use crate::segment::{file_name, removal};
use protocol::ids::{Offset, Position, TimestampMs};
use ring::file::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

impl Log {
    /// Removes all records from `target` on. Changes no records if the log ends before that.
    ///
    /// Below the local start of a tiered log the producers' states are unknown. The log then ends at its log start, and
    /// is filled again like a new replica.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn truncate_to(
        &mut self,
        target: Offset,
        now: TimestampMs,
    ) -> io::Result<Vec<DelayedFileRemoval>> {
        self.check_idle()?;
        if target >= self.log_end {
            // Epochs without records may have been started at the log's end.
            self.epochs_dirty |= self.epochs.truncate_from_end(self.log_end);
            if self.epochs_dirty {
                self.store_epochs()?;
            }
            return Ok(Vec::new());
        }
        if target < self.segments.first_base() {
            return self.truncate_fully_and_start_at(target.min(self.log_start), now);
        }
        tracing::info!(partition = %self.topic_partition, from = %self.log_end, to = %target, "truncating a log");
        let truncated = self.truncate_within(target, now);
        self.offline_if_failed(truncated)
    }

    /// Removes all records and continues at `start`.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn truncate_fully_and_start_at(
        &mut self,
        start: Offset,
        now: TimestampMs,
    ) -> io::Result<Vec<DelayedFileRemoval>> {
        self.check_idle()?;
        tracing::info!(partition = %self.topic_partition, from = %self.log_end, to = %start, "removing all records of a log");
        let restarted = self.restart_at(start, now);
        self.offline_if_failed(restarted)
    }

    /// Lets the next append begin a new file, after a truncation. Slices of the old one may still be sent:
    /// their reads fail at its end, instead of returning records that replaced those that were read.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn continue_in_new_file(&mut self, now: TimestampMs) -> io::Result<()> {
        self.check_idle()?;
        let continued = match self.start_roll(now) {
            Some(write) => {
                self.finish_write(write.run_blocking(), &mut Vec::new());
                match self.segments.active.file.end() == Position::ZERO {
                    true => Ok(()),
                    false => Err(io::Error::other("no segment could be created")),
                }
            }
            None => self.replace_empty_segment(now),
        };
        self.offline_if_failed(continued)
    }

    fn replace_empty_segment(&mut self, now: TimestampMs) -> io::Result<()> {
        let base = self.segments.active.base_offset;
        let file = roll::create_segment(&self.directory, base)?;
        self.segments.active = ActiveSegment::new(base, File::from_std(file), now, &self.config);
        self.flush.new_names = true;
        Ok(())
    }

    pub(crate) fn check_idle(&self) -> io::Result<()> {
        assert!(
            !self.write_in_flight() && !self.flush_in_flight(),
            "a write or flush of this log is in flight"
        );
        match self.health.failure() {
            Some(reason) => Err(io::Error::other(format!("the log is offline: {reason}"))),
            None => Ok(()),
        }
    }

    pub(crate) fn offline_if_failed<T>(&mut self, done: io::Result<T>) -> io::Result<T> {
        done.inspect_err(|error| self.go_offline(&format!("truncation failed: {error}")))
    }

    fn truncate_within(
        &mut self,
        target: Offset,
        now: TimestampMs,
    ) -> io::Result<Vec<DelayedFileRemoval>> {
        self.leave_journal()?;
        let active = &self.segments.active;
        FinalIndexEntries::of(active).store_blocking(&self.directory)?;
        let at = self.segments.floor(target);
        self.segments.discard_from(at);
        self.snapshots.list_again(&self.directory)?;
        let (base, end) = match self.segments.sealed.get(at) {
            Some(segment) => (segment.base_offset, segment.end),
            None => (active.base_offset, active.file.end()),
        };
        let mut removed = Vec::new();
        for segment in self.segments.sealed.iter().skip(at + 1) {
            removed.extend(removal::mark_sealed_deleted(&self.directory, segment)?);
        }
        if base != active.base_offset {
            removed.extend(removal::mark_deleted(&self.directory, active.base_offset)?);
        }
        if !removed.is_empty() {
            // The deleted segments must not reappear after the truncated one.
            atomic_file::sync_directory(&self.directory)?;
        }
        self.truncate_segment(base, end, target)?;
        let mut active = self.reopen(base, now)?;
        add_later_timestamps(&mut active)?;
        self.read_cursors = Arc::default();
        active.producer_states = std::mem::take(&mut self.segments.active.producer_states);
        active.producer_states.truncate(target);
        self.segments.active = active;
        Arc::make_mut(&mut self.segments.sealed).truncate(at);
        self.log_end = target;
        // The remote segment with the target has records that this log no longer has, and its start is unknown here.
        self.tiered_end = self.tiered_end.filter(|end| *end <= target);
        // Later records were never compacted.
        self.cleaned_to = self.cleaned_to.min(Some(target));
        self.log_start = self.log_start.min(target);
        self.recovery_point = self.recovery_point.min(target);
        self.flush.unsynced.retain(|s| s.base_offset < base);
        self.epochs.truncate_from_end(target);
        self.store_epochs()?;
        self.reload_producers()?;
        Ok(self.removal_of(removed))
    }

    pub(crate) fn restart_at(
        &mut self,
        start: Offset,
        now: TimestampMs,
    ) -> io::Result<Vec<DelayedFileRemoval>> {
        self.leave_journal()?;
        self.segments.discard_from(0);
        self.snapshots.list_again(&self.directory)?;
        (self.tiered_end, self.is_start_guessed) = (None, false);
        let mut removed = Vec::new();
        for segment in self.segments.sealed.iter() {
            removed.extend(removal::mark_sealed_deleted(&self.directory, segment)?);
        }
        let active_base = self.segments.active.base_offset;
        removed.extend(removal::mark_deleted(&self.directory, active_base)?);
        self.snapshots.remove_where(&self.directory, |_| true)?;
        self.snapshots.covered = Offset::ZERO;
        let file = roll::create_segment(&self.directory, start)?;
        self.segments.active = ActiveSegment::new(start, File::from_std(file), now, &self.config);
        self.segments.sealed = Arc::default();
        self.read_cursors = Arc::default();
        self.flush.unsynced.clear();
        self.producers.clear();
        self.epochs.clear();
        self.store_epochs()?;
        self.log_start = start;
        self.log_end = start;
        self.cleaned_to = self.cleaned_to.min(Some(start));
        self.recovery_point = start;
        atomic_file::sync_directory(&self.directory)?;
        Ok(self.removal_of(removed))
    }

    /// Afterwards no replay writes to any of the segments, even after a power loss, and readers get only what those have.
    pub(crate) fn leave_journal(&mut self) -> io::Result<()> {
        self.direct.drop_tail();
        self.journaling.detach()?;
        match self.health.journals.disk() {
            Some(_) => atomic_file::sync_directory(&self.directory),
            None => Ok(()),
        }
    }

    fn removal_of(&self, files: Vec<PathBuf>) -> Vec<DelayedFileRemoval> {
        if files.is_empty() {
            return Vec::new();
        }
        let delay_ms = self.config.file_delete_delay_ms;
        vec![DelayedFileRemoval::of_files(files, delay_ms)]
    }

    /// Truncates a segment's files before the batch that contains `target`.
    fn truncate_segment(&self, base: Offset, end: Position, target: Offset) -> io::Result<()> {
        let path = |kind| file_name::path(&self.directory, base, kind);
        let offsets = disk::read(&path(SegmentFileKind::OffsetIndex))?;
        let times = disk::read(&path(SegmentFileKind::TimeIndex))?;
        let bound = relative_to_search(target, base);
        let log = path(SegmentFileKind::Log);
        let log = disk::open_to_change(&log)?;
        let first_gone = self.first_batch_from(&log, (base, end), target)?;
        let end = first_gone.map_or(end, |batch| batch.position);
        disk::set_length(&log, u64::from(end.0))?;
        disk::sync_data(&log)?;
        let offsets = entries_while::<OffsetIndexEntry>(&offsets, |e| e.relative_offset < bound);
        atomic_file::replace_derived(&path(SegmentFileKind::OffsetIndex), offsets)?;
        let times = entries_while::<TimeIndexEntry>(&times, |e| e.relative_offset < bound);
        atomic_file::replace_derived(&path(SegmentFileKind::TimeIndex), times)?;
        transactions::truncate(&path(SegmentFileKind::TxnIndex), target).map(drop)
    }

    /// The first batch in a segment's file that reaches `target`. The segment's offset index must be on disk.
    pub(crate) fn first_batch_from(
        &self,
        log: &std::fs::File,
        (base, end): (Offset, Position),
        target: Offset,
    ) -> io::Result<Option<BatchLocation>> {
        let index = file_name::path(&self.directory, base, SegmentFileKind::OffsetIndex);
        let mut start = floor(&disk::read(&index)?, relative_to_search(target, base));
        let batches = SegmentReaderForIndexValidation {
            file: log,
            base_offset: base,
            end,
        };
        if !batches.confirms(&start)? {
            tracing::warn!(
                index = %index.display(),
                "an index is damaged: an entry does not match its batch"
            );
            start = IndexedPositionWithOffsetBounds::BEGINNING;
        }
        find_blocking(log, start.position..end, |b| b.last_offset >= target)
    }

    fn reopen(&self, base: Offset, now: TimestampMs) -> io::Result<ActiveSegment> {
        let opened = open_active(&self.directory, base, &self.config, now);
        let damaged = || io::Error::other("the segment is damaged after the truncation");
        Ok(opened?.ok_or_else(damaged)?.0)
    }

    fn reload_producers(&mut self) -> io::Result<()> {
        let (start, end, active) = (self.log_start, self.log_end, &self.segments.active);
        let (file, snapshots) = (&active.file, &mut self.snapshots);
        if self.producers.iter().len() == 0 {
            self.producers.clear();
            snapshots.remove_where(&self.directory, |at| at > end || at <= start)?;
        } else if let Some(producers) = active.producer_states.replay(file.shared(), file.end())? {
            self.producers = producers;
            snapshots.remove_where(&self.directory, |at| at > end)?;
        } else {
            let replay = ProducerStateRebuildParams {
                directory: &self.directory,
                segments: &Vec::from_iter(self.segments_from(Offset(i64::MIN))),
                log_start: start,
                log_end: end,
                rebuild_from: None,
            };
            self.producers = replay.load(&mut self.snapshots, false)?;
            return Ok(());
        }
        snapshots.covered = snapshots.offsets.last().copied().unwrap_or(start);
        snapshots.take(&self.directory, end, &self.producers)
    }

    pub(crate) fn store_epochs(&mut self) -> io::Result<()> {
        self.epochs_to_store().store(&self.directory)?;
        self.epochs_dirty = false;
        self.flush.new_names = true;
        Ok(())
    }

    pub(crate) fn epochs_to_store(&self) -> EpochsToStore {
        let entries = self.epochs.entries();
        EpochsToStore {
            entries: entries.to_vec(),
            has_remote_part: self.has_remote_part() && !entries.is_empty(),
        }
    }
}

/// Updates the largest timestamp from the batches after the last time index entry.
fn add_later_timestamps(active: &mut ActiveSegment) -> io::Result<()> {
    let (_, indexed) = active.rule.max_timestamp();
    let floor = active.start_of(indexed);
    let start = floor.map_or(Position::ZERO, |it| it.position);
    let (rule, base) = (&mut active.rule, active.base_offset);
    find_blocking(active.file.shared(), start..active.file.end(), |batch| {
        if relative(batch.last_offset, base).is_some() {
            rule.add_timestamp(batch.max_timestamp, batch.last_offset);
        }
        false
    })?;
    Ok(())
}
