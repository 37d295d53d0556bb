//! Replaces a partition's log by its copy in another directory. Meanwhile nothing is written, flushed,
//! compacted or deleted; readers continue, and appends wait in the queue.

use std::cell::Ref;
use std::rc::Rc;

use engine::log::Log;
use engine::{CompletedFutureLogSwap, DelayedFileRemoval};

use super::Partition;
use super::task_states::{Cleaner, Flusher, Writer};

/// Keeps a partition's files unchanged until it is dropped.
pub struct FilesGuard {
    partition: Rc<Partition>,
}

impl Partition {
    /// Whether the log is being moved to another directory.
    pub fn is_moving(&self) -> bool {
        self.state.borrow().moving
    }

    /// Sets whether the log is being moved. A log is not compacted while it is moved, since its copy
    /// would differ.
    pub fn set_moving(&self, moving: bool) {
        self.state.borrow_mut().moving = moving;
        if moving {
            self.stop_compaction();
        }
    }

    /// Waits until no task changes old segments.
    pub async fn wait_for_cleaning(&self) {
        self.wait_until(|state| state.cleaner.is_idle()).await;
    }

    /// Runs a blocking call on a thread of the log's disk, while nothing else changes closed segments. Appends go on.
    /// `None` unless the log is open in `directory`.
    pub async fn change_segments<T: Send + 'static>(
        &self,
        directory: &std::path::Path,
        change: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.wait_until(|state| state.cleaner.try_begin()).await;
        let log = self.log().ok().filter(|it| it.directory() == directory);
        let outcome = match log.map(|it| it.disk()) {
            Some(disk) => Some(disk.offload(ring::DiskCallKind::Slow, change).await),
            None => None,
        };
        self.state.borrow_mut().cleaner = Cleaner::Idle;
        self.changed.notify();
        outcome
    }

    /// Waits for the tasks that change the files, and prevents new ones. `None` if the partition is closed.
    pub async fn hold(self: &Rc<Self>) -> Option<FilesGuard> {
        // The cleaner first, because a task that deletes old segments may wait for the writer.
        self.wait_until(|state| state.cleaner.try_begin()).await;
        self.wait_until(|state| state.writer.try_hold()).await;
        self.wait_until(|state| state.flusher.try_begin()).await;
        let held = FilesGuard {
            partition: self.clone(),
        };
        let has_log = self.state.borrow().log.get().is_some();
        has_log.then_some(held)
    }
}

impl FilesGuard {
    pub fn log(&self) -> Ref<'_, Log> {
        Ref::map(self.partition.state.borrow(), |state| {
            state.log.get().expect("a held partition has a log")
        })
    }

    /// Makes `copy` the partition's log. Returns the old log, see [`Log::finish_exchange`].
    pub fn put_in_place(
        self,
        copy: Log,
        exchanged: CompletedFutureLogSwap,
    ) -> (Log, DelayedFileRemoval) {
        self.partition.update(|state, completed| {
            let replaced = state.log.in_use().finish_exchange(copy, exchanged);
            state.on_records_removed(completed);
            replaced
        })
    }
}

impl Drop for FilesGuard {
    fn drop(&mut self) {
        let partition = &self.partition;
        let mut state = partition.state.borrow_mut();
        state.cleaner = Cleaner::Idle;
        state.flusher = Flusher::Idle;
        let has_log = state.log.get().is_some();
        state.writer = match has_log {
            true => Writer::Busy,
            false => Writer::Idle,
        };
        drop(state);
        if has_log {
            // Writes the appends that were queued meanwhile.
            partition.write_queued();
            partition.start_flushing();
        }
        partition.changed.notify();
    }
}
