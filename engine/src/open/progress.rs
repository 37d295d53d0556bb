//! Logs the progress of loading many logs.
//!
//! Shared by the threads that load logs.

use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

/// Interval of the progress messages.
const PROGRESS_INTERVAL_MS: u64 = 1000;

/// Counts loaded logs and writes a message in regular intervals.
pub(crate) struct LogLoadProgress {
    began: Instant,
    done: AtomicUsize,
    of: usize,
    /// Time of the next message, in milliseconds after `began`.
    next_line_ms: AtomicU64,
}

impl LogLoadProgress {
    pub(crate) fn of(logs: usize) -> Self {
        Self {
            began: Instant::now(),
            done: AtomicUsize::new(0),
            of: logs,
            next_line_ms: AtomicU64::new(PROGRESS_INTERVAL_MS),
        }
    }

    /// Counts a loaded log.
    pub(crate) fn one_more(&self, directory: &Path) {
        let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
        let passed_ms = self.began.elapsed().as_millis() as u64;
        let is_due = passed_ms >= self.next_line_ms.load(Ordering::Relaxed);
        if is_due && done < self.of {
            let next = passed_ms + PROGRESS_INTERVAL_MS;
            self.next_line_ms.store(next, Ordering::Relaxed);
            let (directory, left) = (directory.display(), self.of - done);
            tracing::info!(%directory, loaded = done, left, "loading logs");
        }
        if done == self.of {
            let directory = directory.display();
            tracing::info!(%directory, loaded = done, ms = passed_ms, "loaded all logs");
        }
    }
}
