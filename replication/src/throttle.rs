//! Limits the replication rate of replicas that are not in sync, so that a reassignment leaves room for
//! clients (KIP-73).
//!
//! As in Kafka the rate is an average over windows, which allows bursts and forgets old bytes. The leaky
//! bucket of `ring::rate_limiter` does neither.
//!
//! Must not know: clocks, and which partitions are throttled. The caller records all replicated bytes of
//! throttled partitions, also those of in-sync replicas, which are never delayed.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Bytes are counted in windows of this length.
const WINDOW: Duration = Duration::from_secs(1);
/// The number of windows over which the rate is averaged. A partition that is replicated in large pieces
/// exceeds the rate for a while.
const WINDOWS: usize = 11;
/// The longest pause: the limit may be raised meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The bytes of throttled partitions that were replicated in the last seconds.
#[derive(Debug, Default)]
pub struct ReplicationThrottle {
    windows: VecDeque<Sample>,
}

#[derive(Debug)]
struct Sample {
    begin: Instant,
    bytes: u64,
}

impl ReplicationThrottle {
    /// Records that `bytes` of throttled partitions were replicated.
    pub fn record(&mut self, bytes: u64, now: Instant) {
        match self.windows.back_mut() {
            Some(last) if now < last.begin + WINDOW => last.bytes += bytes,
            _ => self.windows.push_back(Sample { begin: now, bytes }),
        }
        if self.windows.len() > WINDOWS {
            self.windows.pop_front();
        }
    }

    /// How long replication must pause if `rate_max` bytes a second are allowed. Zero if it may continue.
    pub fn pause(&mut self, rate_max: u64, now: Instant) -> Duration {
        let is_over = |window: &mut Sample| window.begin + WINDOW * WINDOWS as u32 <= now;
        while self.windows.pop_front_if(is_over).is_some() {}
        let Some(first) = self.windows.front() else {
            return Duration::ZERO;
        };
        let elapsed = now.saturating_duration_since(first.begin).max(WINDOW);
        let bytes: u64 = self.windows.iter().map(|window| window.bytes).sum();
        let seconds = bytes as f64 / rate_max as f64;
        let allowed = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        allowed.saturating_sub(elapsed).min(PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: u64 = 1000;

    #[test]
    fn copying_pauses_until_the_average_is_below_the_limit() {
        let (mut throttle, begin) = (ReplicationThrottle::default(), Instant::now());
        let after = |ms| begin + Duration::from_millis(ms);
        assert_eq!(throttle.pause(RATE, begin), Duration::ZERO);
        throttle.record(600, begin);
        throttle.record(400, after(500));
        assert_eq!(throttle.pause(RATE, after(500)), Duration::ZERO);
        throttle.record(1500, after(900));
        assert_eq!(throttle.pause(RATE, after(900)), PAUSE_MAX);
        assert_eq!(
            throttle.pause(RATE, after(2000)),
            Duration::from_millis(500)
        );
        assert_eq!(throttle.pause(RATE, after(2500)), Duration::ZERO);
        assert_eq!(throttle.pause(2 * RATE, after(1500)), Duration::ZERO);
    }

    #[test]
    fn only_the_last_seconds_count() {
        let (mut throttle, begin) = (ReplicationThrottle::default(), Instant::now());
        throttle.record(1_000_000, begin);
        assert_eq!(throttle.pause(RATE, begin + 10 * WINDOW), PAUSE_MAX);
        assert_eq!(throttle.pause(0, begin + 10 * WINDOW), PAUSE_MAX);
        assert_eq!(throttle.pause(RATE, begin + 11 * WINDOW), Duration::ZERO);
        // Another core's clock may be a little behind.
        throttle.record(1, begin + 11 * WINDOW);
        assert_eq!(throttle.pause(RATE, begin), Duration::ZERO);
        for second in 12..99 {
            throttle.record(RATE, begin + second * WINDOW);
            assert_eq!(
                throttle.pause(RATE, begin + (second + 1) * WINDOW),
                Duration::ZERO
            );
        }
        assert_eq!(throttle.windows.len(), WINDOWS - 1);
    }
}
