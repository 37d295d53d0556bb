//! Limits the number of logs that move between directories at the same time:
//! `num.replica.alter.log.dirs.threads`, by default the number of log directories. All shards share
//! the slots.

use std::sync::atomic::{AtomicUsize, Ordering};

/// A counting semaphore for the moves of all shards.
#[derive(Debug)]
pub struct LogDirMoveSlots {
    count: usize,
    free: AtomicUsize,
}

impl LogDirMoveSlots {
    /// `count` free slots.
    pub fn new(count: usize) -> LogDirMoveSlots {
        LogDirMoveSlots {
            count,
            free: AtomicUsize::new(count),
        }
    }

    /// The number of slots.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Takes a slot, if one is free.
    pub fn try_take(&self) -> bool {
        let (set, fetch) = (Ordering::Relaxed, Ordering::Relaxed);
        let taken = self
            .free
            .fetch_update(set, fetch, |free| free.checked_sub(1));
        taken.is_ok()
    }

    /// Frees a slot that `try_take` took.
    pub fn release(&self) {
        self.free.fetch_add(1, Ordering::Relaxed);
    }
}
