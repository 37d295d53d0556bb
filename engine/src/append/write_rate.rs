//! How much a log was written lately. Space is reserved, and segments are uploaded, in proportion to that. Pure.

use protocol::ids::TimestampMs;

pub(crate) const WINDOW_MS: i64 = 5_000;
/// A log is busy while its last two windows have this much.
pub(crate) const BUSY_BYTES_MIN: u64 = 1 << 20;
/// It also counts as not busy if its reserved blocks would last for this many windows: more than 20 minutes.
const UNUSED_PER_RECENT_BYTE_MAX: u64 = 256;
/// A log that was not busy for this time gives its reserved space back.
pub(crate) const QUIET_MS: i64 = 30_000;

/// The bytes of the current window and of the one before. A burst counts by its size and not by its speed.
#[derive(Debug, Default)]
pub(crate) struct WriteRate {
    window_start: i64,
    current: u64,
    previous: u64,
    busy_since: i64,
    busy_at: i64,
}

impl WriteRate {
    /// Counts a write. Returns the bytes of the last 5 to 10 seconds, or 0 unless the log is busy.
    pub(crate) fn add(&mut self, bytes: u64, unused_bytes: u64, now: TimestampMs) -> u64 {
        let windows = (now.0 - self.window_start).abs() / WINDOW_MS;
        if windows > 0 {
            self.previous = if windows == 1 { self.current } else { 0 };
            (self.window_start, self.current) = (now.0, 0);
        }
        self.current += bytes;
        let recent = self.previous + self.current;
        if recent < BUSY_BYTES_MIN.max(unused_bytes / UNUSED_PER_RECENT_BYTE_MAX) {
            return 0;
        }
        if self.is_quiet(now) {
            self.busy_since = now.0;
        }
        self.busy_at = now.0;
        recent
    }

    /// The rate of the fuller window, unless both are over.
    pub(crate) fn bytes_per_second(&self, now: TimestampMs) -> u64 {
        let bytes = match (now.0 - self.window_start).abs() / WINDOW_MS {
            0 => self.current.max(self.previous),
            1 => self.current,
            _ => 0,
        };
        bytes * 1000 / WINDOW_MS as u64
    }

    /// Whether the log was quiet a window ago, so that its rate is not known yet.
    pub(crate) fn is_newly_busy(&self, now: TimestampMs) -> bool {
        (now.0 - self.busy_since).abs() < WINDOW_MS
    }

    pub(crate) fn is_quiet(&self, now: TimestampMs) -> bool {
        (now.0 - self.busy_at).abs() >= QUIET_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_bytes_count() {
        let mut rate = WriteRate::default();
        for second in 0..100 {
            assert_eq!(rate.add(100_000, 0, TimestampMs(second * 1000)), 0);
        }
        assert!(rate.is_quiet(TimestampMs(100_000)));
        assert_eq!(rate.add(2_000_000, 0, TimestampMs(100_000)), 2_500_000);
        assert!(
            rate.is_newly_busy(TimestampMs(104_999)) && !rate.is_newly_busy(TimestampMs(105_000))
        );
        assert!(!rate.is_quiet(TimestampMs(110_000)));
        assert_eq!(rate.add(1, 0, TimestampMs(110_000)), 0);
    }

    #[test]
    fn the_rate_is_that_of_the_writes_and_ends_with_them() {
        let mut rate = WriteRate::default();
        for second in 0..12 {
            rate.add(100_000, 0, TimestampMs(second * 1000));
        }
        let rates = [11_000, 15_000, 20_000].map(|ms| rate.bytes_per_second(TimestampMs(ms)));
        assert_eq!(rates, [100_000, 40_000, 0]);
    }

    #[test]
    fn a_log_that_slows_down_keeps_no_large_reservation() {
        for (unused_bytes, is_quiet) in [(100 << 20, false), (1 << 30, true)] {
            let mut rate = WriteRate::default();
            for second in 0..60 {
                rate.add(300_000, unused_bytes, TimestampMs(second * 1000));
            }
            assert_eq!(rate.is_quiet(TimestampMs(60_000)), is_quiet);
        }
    }
}
