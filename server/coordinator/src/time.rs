//! Time for coordinators, by two clocks, since the wall clock may be changed while the node runs.
//!
//! Deadlines use [`CoordinatorMonotonicMs`], which is monotonic. Recorded times are wall-clock times of the
//! event. The age of an event that happened after the log was loaded is measured by the monotonic
//! clock, so setting the wall clock has no effect on it. An event read from the log only has its
//! wall-clock time, and is at least as old as the load.
//!
//! Committed offsets that only the wall clock calls expired are kept for one more retention time, since it may be
//! wrong.

use std::ops::{Add, Sub};

use protocol::ids::TimestampMs;

/// Milliseconds since the coordinator started to load its log, by the monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct CoordinatorMonotonicMs(pub i64);

impl Add<i64> for CoordinatorMonotonicMs {
    type Output = CoordinatorMonotonicMs;
    fn add(self, ms: i64) -> CoordinatorMonotonicMs {
        CoordinatorMonotonicMs(self.0.saturating_add(ms))
    }
}

impl Sub for CoordinatorMonotonicMs {
    type Output = i64;
    fn sub(self, from: CoordinatorMonotonicMs) -> i64 {
        self.0 - from.0
    }
}

/// The time of an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CoordinatorTime {
    /// Wall-clock time, which is recorded.
    pub wall: TimestampMs,
    /// Monotonic time, for deadlines.
    pub elapsed: CoordinatorMonotonicMs,
}

impl CoordinatorTime {
    /// A timestamp of this moment, to record and to compare with later times.
    #[must_use]
    pub fn stamp(self) -> CoordinatorPastEventTime {
        CoordinatorPastEventTime {
            wall: self.wall,
            elapsed: Some(self.elapsed),
        }
    }
}

#[cfg(test)]
impl std::ops::AddAssign<i64> for CoordinatorTime {
    /// Advances both clocks.
    fn add_assign(&mut self, ms: i64) {
        self.wall += ms;
        self.elapsed = self.elapsed + ms;
    }
}

/// The time of a past event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoordinatorPastEventTime {
    /// Wall-clock time, as recorded.
    pub wall: TimestampMs,
    /// `None` if read from the log.
    elapsed: Option<CoordinatorMonotonicMs>,
}

/// Whether a duration has passed since an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CoordinatorExpiryVerdict {
    /// The duration has not passed.
    No,
    /// It has passed by the wall clock, which may be or have been wrong.
    ByWallClock,
    /// It has certainly passed.
    Yes,
}

impl CoordinatorPastEventTime {
    /// A time read from the log or set by a client.
    #[must_use]
    pub fn recorded(wall: TimestampMs) -> CoordinatorPastEventTime {
        CoordinatorPastEventTime {
            wall,
            elapsed: None,
        }
    }

    /// The milliseconds since this time. Those of a time that was read from the log depend on the wall clock.
    #[must_use]
    pub fn age_ms(self, now: CoordinatorTime) -> i64 {
        match self.elapsed {
            Some(elapsed) => now.elapsed - elapsed,
            None if self.wall == TimestampMs::NONE => now.elapsed.0,
            None => now.wall.0.saturating_sub(self.wall.0).max(now.elapsed.0),
        }
    }

    /// Whether `ms` milliseconds have passed since this time.
    #[must_use]
    pub fn passed(self, ms: i64, now: CoordinatorTime) -> CoordinatorExpiryVerdict {
        if now.elapsed - self.elapsed.unwrap_or_default() >= ms {
            return CoordinatorExpiryVerdict::Yes;
        }
        // A client may have set any time.
        let by_wall_clock = now.wall.0.saturating_sub(self.wall.0) >= ms;
        match self.elapsed.is_none() && by_wall_clock {
            true => CoordinatorExpiryVerdict::ByWallClock,
            false => CoordinatorExpiryVerdict::No,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(wall: i64, elapsed: i64) -> CoordinatorTime {
        CoordinatorTime {
            wall: TimestampMs(wall),
            elapsed: CoordinatorMonotonicMs(elapsed),
        }
    }

    #[test]
    fn a_recorded_time_is_at_least_as_old_as_the_load() {
        let read = CoordinatorPastEventTime::recorded(TimestampMs(1_000));
        assert_eq!(at(1_000, 10).stamp().age_ms(at(0, 30)), 20);
        assert_eq!(read.age_ms(at(1_500, 30)), 500);
        assert_eq!(read.age_ms(at(0, 30)), 30);
    }

    #[test]
    fn setting_the_wall_clock_affects_only_recorded_times() {
        let here = at(1_000, 10).stamp();
        let read = CoordinatorPastEventTime::recorded(TimestampMs(1_000));
        for (now, of_here, of_read) in [
            (
                at(1_099, 109),
                CoordinatorExpiryVerdict::No,
                CoordinatorExpiryVerdict::Yes,
            ),
            (
                at(1_100, 50),
                CoordinatorExpiryVerdict::No,
                CoordinatorExpiryVerdict::ByWallClock,
            ),
            (
                at(9_000, 50),
                CoordinatorExpiryVerdict::No,
                CoordinatorExpiryVerdict::ByWallClock,
            ),
            (
                at(-9_000, 99),
                CoordinatorExpiryVerdict::No,
                CoordinatorExpiryVerdict::No,
            ),
            (
                at(-9_000, 110),
                CoordinatorExpiryVerdict::Yes,
                CoordinatorExpiryVerdict::Yes,
            ),
        ] {
            assert_eq!(here.passed(100, now), of_here, "{now:?}");
            assert_eq!(read.passed(100, now), of_read, "{now:?}");
        }
    }
}
