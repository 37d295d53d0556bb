//! Tracks how long the writes of a partition have been failing, usually because the disk is full. Each failed
//! write was undone, so the log is still usable.

use std::time::{Duration, Instant};

use engine::append::{AppendError, LogAppendInfo};

use super::{Partition, PartitionState};

/// The times of the first and the last failure since the last successful write.
#[derive(Debug, Clone, Copy)]
pub(super) struct WriteFailures {
    first: Instant,
    last: Instant,
}

impl Partition {
    /// The time between the first and the last failure, if no write has succeeded since the first one.
    pub fn unwritable_for(&self) -> Duration {
        let failures = self.state.borrow().write_failures;
        failures.map_or(Duration::ZERO, |it| it.last.duration_since(it.first))
    }

    /// Lets the replica fetch from no leader for this time, unless it leads meanwhile.
    pub fn delay_fetching(&self, delay: Duration) {
        self.state.borrow_mut().fetches_from = Some(ring::timer::now() + delay);
    }

    /// The end of that delay, while it lasts.
    pub fn fetch_delay_end(&self) -> Option<Instant> {
        let end = self.state.borrow().fetches_from;
        end.filter(|end| *end > ring::timer::now())
    }

    /// For tests: simulates that no write has succeeded for this time.
    pub fn fail_writes_for(&self, duration: Duration) {
        let first = ring::timer::now();
        let last = first + duration;
        self.state.borrow_mut().write_failures = Some(WriteFailures { first, last });
    }
}

impl PartitionState {
    /// An append ended at this time.
    pub(super) fn on_written(&mut self, result: &Result<LogAppendInfo, AppendError>, at: Instant) {
        match result {
            Ok(_) => self.write_failures = None,
            Err(AppendError::WriteFailed(_)) => {
                let first = self.write_failures.map_or(at, |it| it.first);
                self.write_failures = Some(WriteFailures { first, last: at });
            }
            Err(_) => {}
        }
    }
}
