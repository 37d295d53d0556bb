//! Limits the rate of bytes, connections or other units with a leaky bucket: what is used is a debt,
//! which passing time repays. Unused time is not saved up; a caller that allows bursts subtracts
//! their length from the delay.
//!
//! It has no clock and no lock, and the rate is an argument, since settings change at any time.

use std::time::{Duration, Instant};

/// The units that have been used ahead of the rate.
#[derive(Debug, Default)]
pub struct RateLimiter {
    debt: f64,
    repaid_at: Option<Instant>,
}

impl RateLimiter {
    /// Counts units as used at the time of the last [`Self::delay`].
    pub fn record(&mut self, units: f64) {
        self.debt += units;
    }

    /// Counts units as used `now`, and returns the delay that includes them.
    pub fn acquire(&mut self, units: f64, per_second: f64, now: Instant) -> Duration {
        self.delay(per_second, now);
        self.record(units);
        self.delay(per_second, now)
    }

    /// Drops the debt above `units_max`.
    pub fn limit_debt(&mut self, units_max: f64) {
        self.debt = self.debt.min(units_max);
    }

    /// Returns the time until the debt is repaid, which is [`Duration::MAX`] at a rate of 0.
    pub fn delay(&mut self, per_second: f64, now: Instant) -> Duration {
        let since = self.repaid_at.unwrap_or(now);
        let repaid = now.saturating_duration_since(since).as_secs_f64() * per_second;
        self.debt = (self.debt - repaid).max(0.0);
        // The clock of another thread may be ahead.
        self.repaid_at = Some(now.max(since));
        match self.debt {
            0.0 => Duration::ZERO,
            debt => Duration::try_from_secs_f64(debt / per_second).unwrap_or(Duration::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_rate_is_not_accumulated() {
        let (mut limit, now, second) = (
            RateLimiter::default(),
            Instant::now(),
            Duration::from_secs(1),
        );
        assert_eq!(limit.delay(1000.0, now), Duration::ZERO);
        limit.record(3000.0);
        assert_eq!(limit.delay(1000.0, now), 3 * second);
        assert_eq!(limit.delay(1000.0, now + second), 2 * second);
        assert_eq!(limit.delay(500.0, now + second), 4 * second);
        assert_eq!(limit.delay(0.0, now + second), Duration::MAX);
        assert_eq!(limit.delay(1000.0, now + 9 * second), Duration::ZERO);
        limit.record(1000.0);
        assert_eq!(limit.delay(1000.0, now + 9 * second), second);
    }
}
