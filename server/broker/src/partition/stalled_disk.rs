//! Measures how long a partition has been waiting for a disk that does not respond.
//!
//! A write that only waits behind others does not hang: its disk makes progress.
//!
//! A stalled disk gets no more appends, and doubles the memory for requests: its waiting appends would otherwise stop
//! all connections from being read.

use std::time::{Duration, Instant};

use logging::repeated;
use node::directories::disk_stalls::STALL;
use ring::MountedFileSystem;

use super::Partition;

/// A write that takes longer hangs even if others to its disk end.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The write and the flush in progress.
#[derive(Debug, Default)]
pub(super) struct DiskOperations {
    /// By [`Kind`].
    running: [Option<DiskOperation>; 2],
    /// This wait has been logged.
    is_reported: bool,
    /// See [`Partition::decline_leadership`].
    pub(super) declines_leadership: bool,
}

#[derive(Debug, Clone, Copy)]
struct DiskOperation {
    disk: MountedFileSystem,
    since: Instant,
}

impl DiskOperation {
    fn hanging_for(self, now: Instant) -> Duration {
        let waited = now.saturating_duration_since(self.since);
        match waited < WAIT_MAX {
            true => waited.min(self.disk.stalled_for(now)),
            false => waited,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Write,
    /// Only if appends wait for it.
    Flush,
}

impl Partition {
    /// Counts an operation while it runs. Like any write, it must not be cancelled.
    pub(super) async fn watch_disk<T>(
        &self,
        kind: Kind,
        disk: MountedFileSystem,
        operation: impl Future<Output = T>,
    ) -> T {
        self.begin_disk_wait(kind, disk);
        self.watch_deadlines();
        let _pending = disk.begin_write(ring::timer::now());
        let result = operation.await;
        self.end_disk_wait(kind);
        result
    }

    /// The caller counts the operation for its disk.
    pub(super) fn begin_disk_wait(&self, kind: Kind, disk: MountedFileSystem) {
        let since = ring::timer::now();
        let waits = &mut self.state.borrow_mut().disk_waits;
        waits.running[kind as usize] = Some(DiskOperation { disk, since });
    }

    pub(super) fn end_disk_wait(&self, kind: Kind) {
        let waits = &mut self.state.borrow_mut().disk_waits;
        if let Some(wait) = waits.running[kind as usize].take()
            && std::mem::take(&mut waits.is_reported)
        {
            tracing::info!(
                partition = %self.name(),
                waited_ms = wait.since.elapsed().as_millis(),
                "a write that hung has ended"
            );
        }
    }

    /// Whether a write is in progress, or a flush that appends wait for.
    pub fn waits_for_disk(&self) -> bool {
        let waits = &self.state.borrow().disk_waits;
        waits.running.iter().any(Option::is_some)
    }

    /// How long such a write or flush has been hanging.
    pub fn hanging_for(&self, now: Instant) -> Duration {
        let waits = &self.state.borrow().disk_waits;
        let both = waits.running.iter().flatten();
        let hanging = both.map(|wait| wait.hanging_for(now));
        hanging.max().unwrap_or_default()
    }

    /// Logs a write that hangs, at a limited rate for each log directory.
    pub fn report_hanging(&self, now: Instant) {
        let hanging_for = self.hanging_for(now);
        if hanging_for < STALL {
            return;
        }
        let state = &mut *self.state.borrow_mut();
        let directory = state.log.get().and_then(|log| log.directory().parent());
        let directory = directory.map(|path| path.display().to_string());
        let directory = directory.unwrap_or_default();
        // The count of suppressed lines would be that of the checks.
        if repeated::due(format!("a write hangs in {directory}")).is_some() {
            state.disk_waits.is_reported = true;
            tracing::warn!(
                directory,
                partition = %self.name(),
                hanging_for_s = hanging_for.as_secs(),
                "a write hangs, and appends to this log directory wait: check whether its file \
                 system is frozen or its disk fails"
            );
        }
    }

    /// How long the disk of the log has not completed any write.
    pub fn disk_stalled_for(&self, now: Instant) -> Duration {
        let log = self.log();
        log.map_or(Duration::ZERO, |log| log.disk().stalled_for(now))
    }

    /// Responds to the appends that are not written yet, so that their producers turn to the next leader.
    /// They are still written, and truncated when this replica follows.
    pub fn reject_unwritten(&self) {
        self.update(|state, completed| state.appends.reject_unwritten(completed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_on_a_disk_that_makes_progress_hangs_late() {
        // No test writes to this file system.
        let (disk, since) = (MountedFileSystem::holding("/proc".as_ref()), Instant::now());
        let wait = DiskOperation { disk, since };
        let after = |seconds| wait.hanging_for(since + Duration::from_secs(seconds));
        assert_eq!([after(29), after(30)], [Duration::ZERO, WAIT_MAX]);
        let _pending = disk.begin_write(since + Duration::from_secs(3));
        assert_eq!(after(5), Duration::from_secs(2));
    }
}
