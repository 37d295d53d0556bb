//! Counts the logs that are loaded at the start, for other threads.

use std::sync::atomic::{AtomicUsize, Ordering};

use status::StartupLogLoadProgress;

/// Advanced by the threads that load logs.
#[derive(Debug, Default)]
pub struct LogLoadCounters {
    total: AtomicUsize,
    /// The logs that are loaded or have failed.
    pub(super) finished: AtomicUsize,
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
