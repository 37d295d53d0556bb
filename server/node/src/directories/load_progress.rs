//! Counts the logs that are loaded at the start, for other threads.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Advanced by the threads that load logs.
#[derive(Debug, Default)]
pub struct LogLoadCounters {
    total: AtomicUsize,
    /// The logs that are loaded or have failed.
    pub(super) finished: AtomicUsize,
}

/// How far a starting node is with its logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartupLogLoadProgress {
    /// The logs that are loaded, or could not be.
    pub loaded: usize,
    /// The logs in all directories; 0 until they are listed.
    pub total: usize,
}

impl LogLoadCounters {
    pub fn set_total(&self, logs: usize) {
        self.total.store(logs, Ordering::Relaxed);
    }

    /// Also counts the logs of directories that have failed.
    pub(super) fn finish_all(&self) {
        let total = self.total.load(Ordering::Relaxed);
        self.finished.store(total, Ordering::Relaxed);
    }

    pub fn progress(&self) -> StartupLogLoadProgress {
        let total = self.total.load(Ordering::Relaxed);
        let loaded = self.finished.load(Ordering::Relaxed).min(total);
        StartupLogLoadProgress { loaded, total }
    }
}

impl StartupLogLoadProgress {
    /// The number of logs left to load.
    pub fn remaining(&self) -> usize {
        self.total.saturating_sub(self.loaded)
    }
}
