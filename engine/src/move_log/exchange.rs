//! Replaces a log by its copy in another log directory (KIP-113).
//!
//! Order on disk: the log's directory is renamed to `-delete`; once that is durable, the copy's
//! directory gets the plain name. After a crash in between, only the complete copy exists, and the
//! next start renames it (the cluster metadata assigns the partition to that directory). So a
//! partition never has two logs, and a copy is known to be complete.
//!
//! Invariant: between [`Log::start_exchange`] and [`Log::finish_exchange`] nothing is written to
//! either log.

use crate::directory::partition_name::PartitionDirectoryKind;
use crate::disk;
use crate::disk::atomic_file::sync_directory;
use crate::journal::attachment::Attachment;
use crate::log::Log;
use crate::segment::removal::DelayedFileRemoval;
use crate::segment::sealed::SealedSegment;
use crate::set_aside::PlannedMove;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// A planned exchange, which renames both directories.
#[derive(Debug)]
#[must_use = "an exchange must be run"]
pub struct PlannedFutureLogSwap {
    log: Arc<Path>,
    copy: Arc<Path>,
    deleted: Arc<Path>,
    /// The log's segments, which may be read during and after the exchange.
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    attachment: Option<Arc<Attachment>>,
    set_aside: PlannedMove,
    delete_delay_ms: i64,
}

/// An exchange that is done on disk, but not yet in memory.
#[derive(Debug)]
#[must_use = "a completed exchange must be given to finish_exchange"]
pub struct CompletedFutureLogSwap {
    directory: Arc<Path>,
    removal: DelayedFileRemoval,
}

/// Why the copy did not replace the log.
#[derive(Debug, thiserror::Error)]
pub enum FutureLogSwapError {
    /// Nothing has changed.
    #[error("{0}")]
    Undone(io::Error),
    /// The log's directory was renamed, but not the copy's. The next start completes the exchange.
    #[error("{0}")]
    HalfDone(io::Error),
}

impl Log {
    /// Plans to replace this log by `copy`.
    ///
    /// # Panics
    /// If the copy is not complete, or one of them is being written or flushed.
    pub fn start_exchange(&self, copy: &Log) -> PlannedFutureLogSwap {
        for log in [self, copy] {
            let idle = !log.write_in_flight() && !log.flush_in_flight();
            let directory = log.directory.display();
            assert!(idle, "a write or flush of {directory} is in flight");
        }
        assert_eq!(self.log_end, copy.log_end, "the copy is complete");
        assert!(
            copy.recovery_point >= self.recovery_point.min(copy.log_end),
            "the recovery point must not decrease"
        );
        let name = self
            .topic_partition
            .new_directory_name(PartitionDirectoryKind::Deleted);
        PlannedFutureLogSwap {
            log: self.directory.clone(),
            copy: copy.directory.clone(),
            deleted: parent(&self.directory).join(name).into(),
            sealed: self.segments.sealed.clone(),
            attachment: self.journaling.attachment().cloned(),
            set_aside: self.move_set_aside(copy),
            delete_delay_ms: self.config.file_delete_delay_ms,
        }
    }

    /// Replaces this log by its copy, which takes over the queued appends, producer states and
    /// leader epochs. Returns the old log, to be dropped where closing files may block, and the
    /// removal of its files.
    pub fn finish_exchange(
        &mut self,
        mut copy: Log,
        exchanged: CompletedFutureLogSwap,
    ) -> (Log, DelayedFileRemoval) {
        copy.set_directory(exchanged.directory);
        std::mem::swap(&mut self.queue, &mut copy.queue);
        std::mem::swap(&mut self.producers, &mut copy.producers);
        copy.epochs = self.epochs.clone();
        copy.epochs_dirty = true;
        copy.advance_log_start(self.log_start);
        copy.set_cleaned_to(self.cleaned_to());
        copy.set_config(self.config.clone());
        if self.has_remote_part() {
            copy.log_start = self.log_start;
        }
        copy.untiered_config = self.untiered_config.clone();
        copy.is_start_guessed = self.is_start_guessed;
        copy.tiered_end = self.tiered_end;
        copy.health.set_aside.add(self.topic_partition.clone());
        copy.assert_order();
        tracing::info!(
            partition = %self.topic_partition,
            from = %self.directory.display(),
            to = %copy.directory.display(),
            "moved a log to another directory"
        );
        (std::mem::replace(self, copy), exchanged.removal)
    }

    /// Takes the log offline after a half-done exchange.
    pub fn fail_exchange(&self, error: &FutureLogSwapError) {
        self.go_offline(&format!("moving a log to another directory: {error}"));
    }

    /// Sets the directory's new path.
    fn set_directory(&mut self, directory: Arc<Path>) {
        let sealed = self.segments.sealed.iter();
        let moved: Vec<_> = sealed.map(|s| Arc::new(s.moved_to(&directory))).collect();
        for unsynced in &mut self.flush.unsynced {
            let same = moved.iter().find(|s| s.base_offset == unsynced.base_offset);
            *unsynced = same.expect("unsynced segments are part of the log").clone();
        }
        self.segments.sealed = Arc::new(moved);
        self.directory = directory;
    }
}

impl PlannedFutureLogSwap {
    /// Renames both directories.
    pub fn run_blocking(self) -> Result<CompletedFutureLogSwap, FutureLogSwapError> {
        (self.set_aside.run_blocking()).map_err(FutureLogSwapError::Undone)?;
        // Its journal would otherwise miss the marker while the directory has another name, which may be undone.
        if let Some(closed) = self.attachment.as_ref().filter(|it| it.is_closed()) {
            closed.detach().map_err(FutureLogSwapError::Undone)?;
        }
        self.sealed
            .iter()
            .for_each(|s| s.begin_directory_rename(&self.deleted));
        self.attachment.iter().for_each(|it| it.release());
        let renamed = disk::rename(&self.log, &self.deleted).map_err(FutureLogSwapError::Undone);
        let settled = renamed.and_then(|()| self.rename_copy().map_err(|error| self.undo(error)));
        for segment in &*self.sealed {
            match &settled {
                Err(FutureLogSwapError::Undone(_)) => segment.file_state.cancel_rename(),
                _ => segment.file_state.finish_rename(),
            }
        }
        let removal =
            DelayedFileRemoval::of_directory(self.deleted.to_path_buf(), self.delete_delay_ms);
        settled.map(|directory| CompletedFutureLogSwap { directory, removal })
    }

    fn rename_copy(&self) -> io::Result<Arc<Path>> {
        sync_directory(parent(&self.log))?;
        let to = parent(&self.copy).join(self.log.file_name().expect("a partition's directory"));
        disk::rename(&self.copy, &to)?;
        if let Err(error) = sync_directory(parent(&to)) {
            // After a power loss it may have its old name again; the next start then renames it.
            tracing::warn!(directory = %to.display(), %error, "cannot sync the directory; the next start may have to complete the move");
        }
        Ok(to.into())
    }

    fn undo(&self, error: io::Error) -> FutureLogSwapError {
        let back = disk::rename(&self.deleted, &self.log);
        match back.and_then(|()| sync_directory(parent(&self.log))) {
            Ok(()) => FutureLogSwapError::Undone(error),
            Err(_) => FutureLogSwapError::HalfDone(error),
        }
    }
}

fn parent(directory: &Path) -> &Path {
    directory
        .parent()
        .expect("a partition's directory has a parent")
}
