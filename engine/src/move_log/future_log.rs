//! The copy of a log in another log directory, which will replace the log (KIP-113):
//! `<topic>-<partition>.<32 hex>-future`. Until it is complete, it contains nothing that its log
//! does not have.
//!
//! Blocking: for start-up and threads that may wait. Batches are copied unchanged, with offsets,
//! leader epochs and producer ids. Invariant: a copy contains a contiguous part of its log,
//! starting at the local start of some earlier time.

use crate::append::flush::LogFlushScope;
use crate::append::record_rules::DECOMPRESSED_BYTES_MAX;
use crate::append::{AppendError, AppendOrigin, AppendRequest};
use crate::config::LogConfig;
use crate::directory::contents::partition_names;
use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::{
    CHECKPOINTS, CLEANED, HIGH_WATERMARKS, LOG_STARTS, LogDirectory, PartitionCheckpoint,
    RECOVERY_POINTS, checkpoint, partition_files,
};
use crate::disk;
use crate::disk::atomic_file::sync_directory;
use crate::disk::error::if_valid;
use crate::log::Log;
use crate::open::error::LogOpenError;
use crate::read::log_slice::LogSlice;
use crate::read::{LogRead, LogReadError, LogReadRange};
use bytes::Bytes;
use protocol::ids::{LeaderEpoch, Offset, TimestampMs, Uuid};
use protocol::log_entry::BatchOrLegacyMessage;
use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// A copy started by an earlier process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FutureLogOnDisk {
    /// The partition of the log.
    pub partition: TopicPartition,
    /// The topic's id, if the copy has it.
    pub topic_id: Option<Uuid>,
    /// Path of its directory.
    pub path: PathBuf,
}

/// Why copying failed.
#[derive(Debug, thiserror::Error)]
pub enum FutureLogCopyError {
    /// The log could not be read.
    #[error("{0}")]
    Read(#[from] io::Error),
    /// The log's next batch does not continue the copy, which must be started again.
    #[error("the log has no batch that begins where its copy ends, at {0}")]
    DoesNotFit(Offset),
    /// The copy could not be written.
    #[error("{0}")]
    Append(#[from] AppendError),
}

/// A planned read of the next part of a log for its copy.
pub struct PlannedReadForFutureLogCopy {
    read: LogRead,
    upper_bound: Offset,
}

/// The result of a [`PlannedReadForFutureLogCopy`]: batches, or nothing if the copy has reached the log's end at the
/// time of the plan.
pub struct FutureLogChunk {
    slice: LogSlice,
    upper_bound: Offset,
}

impl PlannedReadForFutureLogCopy {
    /// Runs the read.
    pub async fn run(self) -> io::Result<FutureLogChunk> {
        Ok(FutureLogChunk {
            slice: self.read.run().await?,
            upper_bound: self.upper_bound,
        })
    }
}

impl LogDirectory {
    /// The copies in this directory, with their topic ids.
    pub fn future_logs(&self) -> io::Result<Vec<FutureLogOnDisk>> {
        let mut found = Vec::new();
        for (partition, path) in self.logs_of(PartitionDirectoryKind::Future)? {
            let topic_id = partition_files::read_topic_id(&path)?;
            found.push(FutureLogOnDisk {
                partition,
                topic_id,
                path,
            });
        }
        Ok(found)
    }

    /// Whether a deleted log of this partition waits here for its removal: after a completed move
    /// or a deletion.
    pub fn has_deleted(&self, partition: &TopicPartition) -> io::Result<bool> {
        let deleted = (partition.clone(), PartitionDirectoryKind::Deleted);
        Ok(partition_names(self.path())?.any(|it| it == deleted))
    }

    /// Creates a copy. A failed attempt leaves no files. The directory's checkpoints must not be
    /// written concurrently.
    pub fn create_future(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<Log, LogOpenError> {
        let name = partition.new_directory_name(PartitionDirectoryKind::Future);
        let path = self.path().join(name);
        self.remove_checkpoint_entries(partition)
            .map_err(LogOpenError::at(self.path()))?;
        self.create_log_at(path, partition, topic_id, config, now)
    }

    /// Removes a partition's old checkpoint entries, which are not valid for its copy.
    fn remove_checkpoint_entries(&self, partition: &TopicPartition) -> io::Result<()> {
        CHECKPOINTS.into_iter().try_for_each(|file| {
            self.change_checkpoint(file, |offsets| offsets.remove(partition).is_some())
        })
    }

    /// Changes a checkpoint if `change` returns true. A damaged one is skipped and replaced with
    /// the next regular checkpoint.
    fn change_checkpoint(
        &self,
        file: &str,
        change: impl FnOnce(&mut HashMap<TopicPartition, Offset>) -> bool,
    ) -> io::Result<()> {
        let path = self.path().join(file);
        let Some(mut offsets) = if_valid(checkpoint::read_offsets(&path))? else {
            return Ok(());
        };
        if !change(&mut offsets) {
            return Ok(());
        }
        let left: Vec<_> = offsets.into_iter().collect();
        let written_at = disk::metadata(&path).and_then(|it| it.modified());
        checkpoint::write_offsets(&path, &left)?;
        // The other entries are as old as before. Only `verify` needs that, to ignore those of a deleted topic.
        let _ = written_at.and_then(|at| disk::set_modified(&disk::open_to_read(&path)?, at));
        Ok(())
    }

    /// Replaces the checkpoint entries of one partition, for a copy that will replace its log.
    /// Other entries are unchanged. The directory's checkpoints must not be written concurrently.
    pub fn write_checkpoint_of(
        &self,
        partition: &TopicPartition,
        entries: PartitionCheckpoint,
    ) -> io::Result<()> {
        let entries = [
            (RECOVERY_POINTS, entries.recovery_point),
            (CLEANED, entries.cleaned_to),
            (LOG_STARTS, entries.log_start),
            (HIGH_WATERMARKS, entries.high_watermark),
        ];
        for (file, offset) in entries {
            self.change_checkpoint(file, |offsets| {
                let before = offsets.remove(partition);
                offsets.extend(offset.map(|offset| (partition.clone(), offset)));
                before != offset
            })?;
        }
        Ok(())
    }

    /// Opens an existing copy to continue it.
    pub fn open_future(
        &self,
        found: &FutureLogOnDisk,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<Log, LogOpenError> {
        self.load_log_at(found.path.clone(), &found.partition, config, now)
    }

    /// Renames the directory of a copy that is not open: to the partition's log, or to a kind that
    /// is deleted at the next start or ignored.
    pub fn rename_future(
        &self,
        found: &FutureLogOnDisk,
        kind: PartitionDirectoryKind,
    ) -> io::Result<()> {
        let name = match kind {
            PartitionDirectoryKind::Current => found.partition.to_string(),
            other => found.partition.new_directory_name(other),
        };
        let to = self.path().join(name);
        disk::rename(&found.path, &to)?;
        tracing::info!(from = %found.path.display(), to = %to.display(), "renamed the copy of a log");
        sync_directory(self.path())
    }
}

impl Log {
    /// Plans to read the next part for a copy that ends at `copy_end`: up to `bytes_max`, or one
    /// batch if that is larger.
    pub fn read_for_copy(
        &self,
        copy_end: Offset,
        bytes_max: u32,
    ) -> Result<PlannedReadForFutureLogCopy, LogReadError> {
        let upper_bound = self.log_end;
        let read = self.read(LogReadRange {
            offset: copy_end,
            upper_bound,
            bytes_max,
            min_one_batch: true,
        })?;
        Ok(PlannedReadForFutureLogCopy { read, upper_bound })
    }

    /// Appends a part of the original log to this copy, and updates its log start offset. Closed
    /// segments are synced. Returns the number of bytes.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn copy_blocking(
        &mut self,
        piece: &FutureLogChunk,
        log_start: Offset,
        now: TimestampMs,
    ) -> Result<usize, FutureLogCopyError> {
        let slice = &piece.slice;
        if slice.is_empty() {
            self.extend_copy_to(piece.upper_bound, now)?;
            return Ok(0);
        }
        let mut bytes = vec![0; slice.len as usize];
        disk::read_exact_at(&slice.file, &mut bytes, slice.position)?;
        let entries = BatchOrLegacyMessage::all(&bytes).map_while(Result::ok);
        let whole = entries.map(|entry| entry.bytes().len()).sum();
        let Ok(first) = BatchOrLegacyMessage::first_of(&bytes) else {
            let what = format!("no batch at position {}", slice.position);
            return Err(FutureLogCopyError::Read(disk::invalid(&slice.file, what)));
        };
        let first = match self.log_start == self.log_end {
            true => first.first_offset(DECOMPRESSED_BYTES_MAX),
            false => first.header().base_offset,
        };
        bytes.truncate(whole);
        if first < self.log_end {
            if self.log_start < self.log_end {
                return Err(FutureLogCopyError::DoesNotFit(self.log_end));
            }
            // The log start offset is within a batch.
            self.restart_copy_at(first, now)?;
        }
        let append = AppendRequest {
            token: 0,
            batches: Bytes::from(bytes),
            leader_epoch: LeaderEpoch::NONE,
            origin: AppendOrigin::Leader,
        };
        self.append_now(append, now)?;
        self.advance_log_start(log_start.min(self.log_end));
        if let Some(to) = self.flush_due() {
            self.flush_to_blocking(to)?;
        }
        Ok(whole)
    }

    /// Deletes all records of a copy, which continues at `start`.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn restart_copy_at(&mut self, start: Offset, now: TimestampMs) -> io::Result<()> {
        for removal in self.truncate_fully_and_start_at(start, now)? {
            removal.run_blocking();
        }
        Ok(())
    }

    /// Truncates a copy to `end`.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn truncate_copy_to(&mut self, end: Offset, now: TimestampMs) -> io::Result<()> {
        for removal in self.truncate_to(end, now)? {
            removal.run_blocking();
        }
        Ok(())
    }

    /// Moves the end of a copy to `end` where compaction left a gap at the end of the log. A copy
    /// that already ends with a gap stays unchanged until records follow.
    pub(crate) fn extend_copy_to(
        &mut self,
        end: Offset,
        now: TimestampMs,
    ) -> Result<(), FutureLogCopyError> {
        if self.first_segment_offset() == self.log_end && !self.has_remote_part() {
            self.restart_copy_at(end, now)?;
        } else if let Some(write) = self.start_roll_to(end, now) {
            let mut done = Vec::new();
            self.finish_write(write.run_blocking(), &mut done);
        }
        Ok(())
    }

    /// Makes all of a log durable.
    ///
    /// # Panics
    /// If a flush is in flight.
    pub fn flush_blocking(&mut self) -> Result<(), AppendError> {
        self.flush_to_blocking(LogFlushScope::WholeLog)
    }

    fn flush_to_blocking(&mut self, to: LogFlushScope) -> Result<(), AppendError> {
        assert!(!self.flush_in_flight(), "a flush of this log is in flight");
        match self.start_flush(to) {
            Some(flush) => self.finish_flush(flush.run_blocking()),
            None => Ok(()),
        }
    }
}
