//! Makes a log durable and tracks the recovery point.
//!
//! One flush runs at a time; writes continue meanwhile. All syncs run on helper threads: on the few for
//! background work if the active segment is not part of the flush.
//! If too many closed segments wait for a flush, closing another one syncs it (`roll`).
//!
//! A flush first replaces the checkpoint of the leader epochs if they have changed. No write does that, since replacing a
//! file can wait for the disk, and recovery finds the epochs above the recovery point in the batches.
//!
//! Invariants: the recovery point rises only after everything below it is synced, with its leader epochs; a failed sync
//! takes the log offline and is never retried, since the kernel may have dropped the dirty pages.

use crate::append::write::is_transient;
use crate::append::{AppendError, reserve_blocks};
use crate::directory::checkpoint::EpochsToStore;
use crate::directory::partition_files;
use crate::disk;
use crate::journal::attachment::Attachment;
use crate::log::Log;
use crate::segment::file_name::SegmentFileKind::{OffsetIndex, Snapshot, TimeIndex, TxnIndex};
use crate::segment::sealed::SealedSegment;
use crate::segment::{file_name, open_files, record_times};
use protocol::ids::{Offset, Position};
use ring::file::File;
use ring::{DiskCallKind, MountedFileSystem};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Which part of a log is made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogFlushScope {
    /// No records. Only the checkpoint of the leader epochs is replaced, and a later flush syncs it.
    Epochs,
    /// All closed segments.
    SealedSegments,
    /// Everything that was acknowledged before the call.
    WholeLog,
}

/// A planned flush, which owns the files to sync. Its result must be passed to `finish_flush`.
#[derive(Debug)]
#[must_use = "a flush must be run and given to finish_flush"]
pub struct PlannedLogFlush {
    disk: MountedFileSystem,
    directory: Arc<Path>,
    scope: LogFlushScope,
    epochs: Option<EpochsToStore>,
    sealed: Vec<Arc<SealedSegment>>,
    /// Base offset of the active segment, where the last snapshot was written.
    active_base: Offset,
    active: Option<File>,
    /// If `active` has one, it is synced through that.
    attachment: Option<Arc<Attachment>>,
    /// Also sync the directory's names, the topic id and the leader epochs.
    names: bool,
    /// Also sync the directory's names.
    directory_changed: bool,
    recovery_point: Offset,
}

/// The result of a flush.
#[derive(Debug)]
#[must_use = "what was flushed must be given to finish_flush"]
pub struct LogFlushResult {
    /// Its files are flushed again if it did not begin.
    plan: PlannedLogFlush,
    outcome: Result<(), LogFlushError>,
}

/// Why a flush failed.
#[derive(Debug)]
pub(crate) enum LogFlushError {
    /// A file could not be opened for lack of descriptors or memory, or pending bytes or the leader epochs lack space.
    /// No sync of the log's files has failed, so the next flush may succeed.
    NotBegun(io::Error),
    /// A sync failed: the state of the disk is unknown.
    Failed(io::Error),
}

impl LogFlushError {
    fn of_open(error: io::Error) -> Self {
        match is_transient(&error) {
            true => Self::NotBegun(error),
            false => Self::Failed(error),
        }
    }
}

impl Log {
    /// The flush that is due, now or when the one in flight has ended: after a segment was closed,
    /// after `flush.messages` unflushed records, or after a change of the leader epochs.
    #[inline]
    pub fn flush_due(&self) -> Option<LogFlushScope> {
        if self.is_offline() {
            return None;
        }
        let reached = self.flush.in_flight.map_or(self.recovery_point, |to| {
            to.max(self.recovery_point).min(self.log_end)
        });
        let (unflushed, config) = (self.log_end - reached, &self.config);
        if unflushed >= config.flush_records
            || (self.segments.active.file.has_unflushed_marker()
                && unflushed >= config.marker_flush_records)
        {
            return Some(LogFlushScope::WholeLog);
        }
        if !self.flush.unsynced.is_empty() {
            return Some(LogFlushScope::SealedSegments);
        }
        self.are_epochs_due().then_some(LogFlushScope::Epochs)
    }

    /// A log without unflushed records leaves its changed epochs to the flush of its next write. Otherwise a synced
    /// journal could take that write, and raise the recovery point before the checkpoint is synced.
    fn are_epochs_due(&self) -> bool {
        self.epochs_dirty && self.recovery_point < self.log_end && !self.flush_in_flight()
    }

    /// The time within which the unflushed records must be flushed. `None` without such records, or without a limit.
    #[inline]
    pub fn flush_interval_ms(&self) -> Option<i64> {
        let own = self.config.flush_interval_ms;
        let interval_ms = match self.segments.active.file.has_unflushed_marker() {
            true => own.min(self.config.marker_flush_interval_ms),
            false => own,
        };
        (interval_ms < i64::MAX && self.recovery_point != self.log_end).then_some(interval_ms)
    }

    /// Whether a flush is in flight.
    pub fn flush_in_flight(&self) -> bool {
        self.flush.in_flight.is_some()
    }

    /// Plans a flush. `None` if everything is durable, or a flush is in flight.
    pub fn start_flush(&mut self, to: LogFlushScope) -> Option<PlannedLogFlush> {
        if self.flush_in_flight() || self.is_offline() {
            return None;
        }
        let active = &self.segments.active;
        let mut plan = PlannedLogFlush {
            disk: self.disk(),
            directory: self.directory.clone(),
            scope: to,
            epochs: (self.epochs_dirty).then(|| self.epochs_to_store()),
            sealed: Vec::new(),
            active_base: active.base_offset,
            active: None,
            attachment: None,
            names: false,
            directory_changed: false,
            recovery_point: match to {
                LogFlushScope::Epochs => Offset::ZERO,
                LogFlushScope::SealedSegments => active.base_offset,
                LogFlushScope::WholeLog => self.log_end,
            },
        };
        if to == LogFlushScope::Epochs {
            if !self.are_epochs_due() {
                return None;
            }
        } else {
            plan.sealed = std::mem::take(&mut self.flush.unsynced);
            if plan.recovery_point <= self.recovery_point && plan.sealed.is_empty() {
                return None;
            }
            plan.names = std::mem::take(&mut self.flush.new_names) || self.epochs_dirty;
            plan.directory_changed = std::mem::take(&mut self.flush.directory_changed);
        }
        if to == LogFlushScope::WholeLog {
            plan.active = Some(active.file.shared().clone());
            plan.attachment = self.journaling.attachment().cloned();
            let config = &self.config;
            let file = &mut self.segments.active.file;
            // With default settings a segment ends with its last batch, as Kafka's tools expect.
            if !config.has_durable_acks
                || config.flush_records.min(config.flush_interval_ms) < i64::MAX
            {
                file.expect_like_flushes();
            }
            file.begin_flush();
        }
        self.flush.in_flight = Some(plan.recovery_point);
        Some(plan)
    }

    /// Takes back a flush that ran.
    pub fn finish_flush(&mut self, flushed: LogFlushResult) -> Result<(), AppendError> {
        let LogFlushResult { plan, outcome } = flushed;
        self.flush.in_flight = None;
        let was_retrying = std::mem::take(&mut self.flush.is_retrying);
        match outcome {
            Ok(()) => {}
            Err(LogFlushError::NotBegun(error)) => {
                if !was_retrying {
                    tracing::warn!(partition = %self.topic_partition, %error, "flush could not start; it will be retried");
                }
                self.flush.is_retrying = true;
                let newer = std::mem::replace(&mut self.flush.unsynced, plan.sealed);
                self.flush.unsynced.extend(newer);
                self.flush.new_names |= plan.names;
                self.flush.directory_changed |= plan.directory_changed;
                return Err(AppendError::WriteFailed(error.to_string()));
            }
            Err(LogFlushError::Failed(error)) => {
                self.go_offline(&format!("flush failed: {error}"));
                return Err(AppendError::Offline(error.to_string()));
            }
        }
        if let Some(reason) = self.health.failure() {
            // The same disk failed elsewhere: later successful syncs prove nothing.
            return Err(AppendError::Offline(reason.to_string()));
        }
        if let Some(stored) = plan.epochs {
            self.epochs_dirty = stored.entries != self.epochs.entries();
            self.flush.new_names |= !plan.names;
        }
        // A truncation may have lowered the log end meanwhile.
        let reached = plan.recovery_point.min(self.log_end);
        self.recovery_point = self.recovery_point.max(reached);
        self.flush
            .deleted_unsynced
            .take_if(|it| *it <= plan.recovery_point);
        self.extend_recovery_point();
        for segment in &plan.sealed {
            record_times::check_in_background(segment);
        }
        self.assert_order();
        Ok(())
    }
}

impl PlannedLogFlush {
    /// The file system that is synced.
    pub fn disk(&self) -> MountedFileSystem {
        self.disk
    }

    /// Which part of the log it makes durable.
    pub fn scope(&self) -> LogFlushScope {
        self.scope
    }

    /// Runs the flush.
    pub async fn run(mut self) -> LogFlushResult {
        let active = self.active.take();
        let mut outcome = Ok(());
        if self.epochs.is_some() || self.names || self.directory_changed || !self.sealed.is_empty()
        {
            // A flush to the log's end is urgent: appends may wait for it. Keyed records make many logs roll at once.
            let work = match self.scope {
                LogFlushScope::Epochs => DiskCallKind::Change,
                LogFlushScope::SealedSegments => DiskCallKind::BackgroundSync,
                LogFlushScope::WholeLog => DiskCallKind::Sync,
            };
            let on = self.disk;
            let sync = move || {
                let outcome = self.sync_rest_blocking();
                (self, outcome)
            };
            (self, outcome) = disk::offload(on, work, sync).await;
        }
        if let (Ok(()), Some(attachment)) = (&outcome, self.attachment.take()) {
            let synced = disk::offload(self.disk, DiskCallKind::Sync, move || attachment.sync());
            outcome = synced.await.map_err(LogFlushError::of_open);
        } else if let (Ok(()), Some(file)) = (&outcome, &active) {
            outcome = disk::sync_data_async(file)
                .await
                .map_err(LogFlushError::Failed);
        }
        let plan = self;
        LogFlushResult { plan, outcome }
    }

    /// Runs the flush on the calling thread.
    pub(crate) fn run_blocking(self) -> LogFlushResult {
        let outcome = self.sync_rest_blocking().and_then(|()| match &self.active {
            _ if let Some(it) = &self.attachment => it.sync().map_err(LogFlushError::of_open),
            Some(file) => disk::sync_data(file).map_err(LogFlushError::Failed),
            None => Ok(()),
        });
        let plan = self;
        LogFlushResult { plan, outcome }
    }

    /// Syncs everything but the active segment.
    fn sync_rest_blocking(&self) -> Result<(), LogFlushError> {
        if let Some(epochs) = &self.epochs {
            let store = || epochs.store(&self.directory);
            (open_files::of_process().with_free_descriptor(store))
                .map_err(LogFlushError::of_open)?;
        }
        // A segment that was deleted meanwhile need not be durable.
        let closed = self.sealed.iter().filter(|s| !s.is_durable());
        for segment in closed.filter(|s| s.file_state.is_in_use()) {
            match segment.file_blocking() {
                Ok(file) => sync_segment(&self.directory, segment.base_offset, &file, segment.end)?,
                Err(_) if !segment.file_state.is_in_use() => continue,
                Err(error) => return Err(LogFlushError::of_open(error)),
            }
            segment.set_durable();
        }
        let of_active = |kind| file_name::path(&self.directory, self.active_base, kind);
        if !self.sealed.is_empty() {
            sync_if_exists(&of_active(Snapshot))?;
        }
        if self.names {
            for small in [partition_files::METADATA, partition_files::EPOCHS] {
                sync_if_exists(&self.directory.join(small))?;
            }
            sync_if_exists(&of_active(TxnIndex))?;
        }
        if self.names || self.directory_changed || !self.sealed.is_empty() {
            sync_if_exists(&self.directory)?;
        }
        match self.directory.parent() {
            Some(parent) if self.names => sync_if_exists(parent),
            _ => Ok(()),
        }
    }
}

/// Syncs a closed segment: its batches, through the file they were written to, and its indexes. Frees the blocks
/// after its `end`.
pub(crate) fn sync_segment(
    directory: &Path,
    base_offset: Offset,
    file: &File,
    end: Position,
) -> Result<(), LogFlushError> {
    reserve_blocks::release(file, end.0.into());
    disk::sync_data(file).map_err(LogFlushError::Failed)?;
    for kind in [OffsetIndex, TimeIndex, TxnIndex] {
        sync_if_exists(&file_name::path(directory, base_offset, kind))?;
    }
    Ok(())
}

/// Syncs a file or a directory. A missing one was deleted and is skipped.
fn sync_if_exists(path: &Path) -> Result<(), LogFlushError> {
    match open_files::of_process().with_free_descriptor(|| disk::open_to_read(path)) {
        Ok(file) => disk::sync_all(&file).map_err(LogFlushError::Failed),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(LogFlushError::of_open(error)),
    }
}
