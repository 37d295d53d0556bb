//! Time for coordinators, by two clocks, since the wall clock may be changed while the node runs.
//!
//! Deadlines use [`ElapsedMs`], which is monotonic. Recorded times are wall-clock times of the
//! event. The age of an event that happened after the log was loaded is measured by the monotonic
//! clock, so setting the wall clock has no effect on it. An event read from the log only has its
//! wall-clock time, and is at least as old as the load.

use std::ops::{Add, Sub};

use protocol::ids::TimestampMs;

/// Milliseconds since the coordinator started to load its log, by the monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ElapsedMs(pub i64);

impl Add<i64> for ElapsedMs {
    type Output = ElapsedMs;
    fn add(self, ms: i64) -> ElapsedMs {
        ElapsedMs(self.0.saturating_add(ms))
    }
}

impl Sub for ElapsedMs {
    type Output = i64;
    fn sub(self, from: ElapsedMs) -> i64 {
        self.0 - from.0
    }
}

/// The time of an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CoordinatorTime {
    /// Wall-clock time, which is recorded.
    pub wall: TimestampMs,
    /// Monotonic time, for deadlines.
    pub elapsed: ElapsedMs,
}

impl CoordinatorTime {
    /// A timestamp of this moment, to record and to compare with later times.
    #[must_use]
    pub fn stamp(self) -> PastEventTime {
        PastEventTime {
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
pub struct PastEventTime {
    /// Wall-clock time, as recorded.
    pub wall: TimestampMs,
    /// `None` if read from the log.
    elapsed: Option<ElapsedMs>,
}

/// Whether a duration has passed since an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DurationPassed {
    /// The duration has not passed.
    No,
    /// It has passed by the wall clock, which may be or have been wrong.
    ByWallClock,
    /// It has certainly passed.
    Yes,
}

impl PastEventTime {
    /// A time read from the log or set by a client.
    #[must_use]
    pub fn recorded(wall: TimestampMs) -> PastEventTime {
        PastEventTime {
            wall,
            elapsed: None,
        }
    }

    /// Whether `ms` milliseconds have passed since this time.
    #[must_use]
    pub fn passed(self, ms: i64, now: CoordinatorTime) -> DurationPassed {
        if now.elapsed - self.elapsed.unwrap_or_default() >= ms {
            return DurationPassed::Yes;
        }
        // A client may have set any time.
        let by_wall_clock = now.wall.0.saturating_sub(self.wall.0) >= ms;
        match self.elapsed.is_none() && by_wall_clock {
            true => DurationPassed::ByWallClock,
            false => DurationPassed::No,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(wall: i64, elapsed: i64) -> CoordinatorTime {
        CoordinatorTime {
            wall: TimestampMs(wall),
            elapsed: ElapsedMs(elapsed),
        }
    }

    #[test]
    fn setting_the_wall_clock_affects_only_recorded_times() {
        let here = at(1_000, 10).stamp();
        let read = PastEventTime::recorded(TimestampMs(1_000));
        for (now, of_here, of_read) in [
            (at(1_099, 109), DurationPassed::No, DurationPassed::Yes),
            (
                at(1_100, 50),
                DurationPassed::No,
                DurationPassed::ByWallClock,
            ),
            (
                at(9_000, 50),
                DurationPassed::No,
                DurationPassed::ByWallClock,
            ),
            (at(-9_000, 99), DurationPassed::No, DurationPassed::No),
            (at(-9_000, 110), DurationPassed::Yes, DurationPassed::Yes),
        ] {
            assert_eq!(here.passed(100, now), of_here, "{now:?}");
            assert_eq!(read.passed(100, now), of_read, "{now:?}");
        }
    }
}
