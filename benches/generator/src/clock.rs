//! The clock of all measurements: CLOCK_MONOTONIC in nanoseconds.
//!
//! It is the same for all threads and processes of a machine, so a consumer can compare its time
//! with the one that a producer wrote to a record.

use std::time::{Duration, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};
use serde::Serialize;

/// A point in time or a duration in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Nanos(pub u64);

impl Nanos {
    /// A time that is never reached.
    pub const NEVER: Nanos = Nanos(u64::MAX);

    /// The current time of CLOCK_MONOTONIC.
    pub fn now() -> Nanos {
        Self::of(ClockId::Monotonic)
    }

    /// The CPU time that the calling thread has used.
    pub fn thread_cpu_time() -> Nanos {
        Self::of(ClockId::ThreadCPUTime)
    }

    fn of(clock: ClockId) -> Nanos {
        let now = clock_gettime(clock);
        Nanos(now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64)
    }

    /// A duration in seconds.
    pub fn from_seconds(seconds: f64) -> Nanos {
        Nanos((seconds * 1e9) as u64)
    }

    /// A duration in milliseconds.
    pub fn from_millis(millis: f64) -> Nanos {
        Nanos((millis * 1e6) as u64)
    }

    /// The duration in seconds.
    pub fn seconds(self) -> f64 {
        self.0 as f64 / 1e9
    }

    /// The time after `span`.
    pub fn plus(self, span: Nanos) -> Nanos {
        Nanos(self.0.saturating_add(span.0))
    }

    /// The duration in milliseconds.
    pub fn millis(self) -> f64 {
        self.0 as f64 / 1e6
    }

    /// The duration from this time until now.
    pub fn elapsed(self) -> Nanos {
        Nanos::now().since(self)
    }

    /// Sleeps for this duration; the measuring process has nothing else to do.
    pub fn pause(self) {
        std::thread::sleep(self.into());
    }

    /// The duration since `earlier`; 0 if `earlier` is later.
    pub fn since(self, earlier: Nanos) -> Nanos {
        Nanos(self.0.saturating_sub(earlier.0))
    }
}

impl From<Nanos> for Duration {
    fn from(span: Nanos) -> Duration {
        Duration::from_nanos(span.0)
    }
}

/// The wall clock's time in milliseconds since 1970, for timestamps.
pub fn unix_millis() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
