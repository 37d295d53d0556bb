//! Limits the speed of compactions and stops them: a byte rate that all cleaner threads share
//! (`log.cleaner.io.max.bytes.per.second`), and a stop signal for each compaction.

use std::io;
use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};

use ring::rate_limiter::RateLimiter;

/// How often a waiting compaction checks whether the rate has changed.
const RATE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The wait with a rate of 0: longer than any process runs.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// Stops one compaction from another thread.
#[derive(Debug, Default)]
pub struct CompactionStopSignal {
    stopped: Mutex<bool>,
    changed: Condvar,
}

/// Limits the bytes a second that all compactions together read and write.
#[derive(Debug)]
pub struct CompactionThrottler {
    state: Mutex<CompactionThrottlerState>,
}

#[derive(Debug)]
struct CompactionThrottlerState {
    bytes_per_second: f64,
    limiter: RateLimiter,
}

impl CompactionStopSignal {
    /// Stops the compaction at its next check.
    pub fn stop(&self) {
        *self.stopped.lock().expect("lock poisoned") = true;
        self.changed.notify_all();
    }

    /// Returns an error of kind `Interrupted` once stopped.
    pub(crate) fn check(&self) -> io::Result<()> {
        self.wait(Duration::ZERO)
    }

    fn wait(&self, at_most: Duration) -> io::Result<()> {
        let stopped = self.stopped.lock().expect("lock poisoned");
        let waited = self
            .changed
            .wait_timeout_while(stopped, at_most, |stopped| !*stopped);
        match *waited.expect("lock poisoned").0 {
            true => Err(io::ErrorKind::Interrupted.into()),
            false => Ok(()),
        }
    }
}

impl CompactionThrottler {
    /// A throttle with a rate in bytes a second. As in Kafka, 0 stops compaction, and a negative rate
    /// is no limit.
    pub fn new(bytes_per_second: f64) -> Self {
        let state = CompactionThrottlerState {
            bytes_per_second,
            limiter: RateLimiter::default(),
        };
        Self {
            state: Mutex::new(state),
        }
    }

    /// Changes the rate, also for running compactions. Ends the waits of the old rate.
    pub fn set_rate(&self, bytes_per_second: f64) {
        let mut state = self.state.lock().expect("lock poisoned");
        if state.bytes_per_second != bytes_per_second {
            *state = CompactionThrottlerState {
                bytes_per_second,
                limiter: RateLimiter::default(),
            };
        }
    }

    fn rate(&self) -> f64 {
        self.state.lock().expect("lock poisoned").bytes_per_second
    }

    /// Accounts for `bytes` and waits as long as the rate requires.
    pub(crate) fn take(&self, bytes: usize, stop_signal: &CompactionStopSignal) -> io::Result<()> {
        let rate = self.rate();
        let mut wait = self.delay(bytes, Instant::now());
        loop {
            stop_signal.wait(wait.min(RATE_CHECK_INTERVAL))?;
            wait = wait.saturating_sub(RATE_CHECK_INTERVAL);
            if wait.is_zero() || self.rate() != rate {
                return Ok(());
            }
        }
    }

    fn delay(&self, bytes: usize, now: Instant) -> Duration {
        let mut state = self.state.lock().expect("lock poisoned");
        let rate = state.bytes_per_second;
        if rate < 0.0 || rate.is_nan() || bytes == 0 {
            return Duration::ZERO;
        }
        state.limiter.acquire(bytes as f64, rate, now).min(FOREVER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_kept_without_bursts_after_idle_time() {
        let throttle = CompactionThrottler::new(1000.0);
        let now = Instant::now();
        let ms = Duration::from_millis;
        assert_eq!(throttle.delay(500, now), ms(500));
        assert_eq!(throttle.delay(500, now), ms(1000));
        assert_eq!(throttle.delay(500, now + ms(400)), ms(1100));
        assert_eq!(throttle.delay(100, now + ms(9000)), ms(100));
        throttle.set_rate(100.0);
        assert_eq!(throttle.delay(100, now + ms(9000)), ms(1000));
    }

    #[test]
    fn extreme_rates_stop_compaction_or_do_not_limit_it() {
        let now = Instant::now();
        for (rate, delay) in [
            (f64::MAX, Duration::ZERO),
            (-1.0, Duration::ZERO),
            (0.0, FOREVER),
            (f64::MIN_POSITIVE, FOREVER),
        ] {
            let throttle = CompactionThrottler::new(rate);
            assert_eq!(throttle.delay(1 << 30, now), delay, "{rate}");
            assert!(throttle.delay(1 << 30, now) >= delay, "{rate}");
        }
    }

    #[test]
    fn a_new_rate_ends_a_wait() {
        let stop_signal = CompactionStopSignal::default();
        let throttle = CompactionThrottler::new(0.0);
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| throttle.take(1, &stop_signal));
            throttle.set_rate(f64::MAX);
            assert!(waiting.join().unwrap().is_ok());
        });
    }

    #[test]
    fn stopping_ends_a_wait() {
        let stop_signal = CompactionStopSignal::default();
        let throttle = CompactionThrottler::new(1e-3);
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| throttle.take(1_000_000, &stop_signal));
            stop_signal.stop();
            assert!(waiting.join().unwrap().is_err());
        });
    }
}
