//! Limits the bytes a second of uploads or of downloads, at a rate that can change at any time.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use ring::rate_limiter::RateLimiter;
use tokio::sync::Mutex;

/// How far transfers may be ahead of the rate, and how soon a waiting one notices a new rate.
const BURST: Duration = Duration::from_millis(100);

pub(crate) struct Throttle {
    bytes_per_second: AtomicU64,
    /// Held while waiting, so that transfers pass in order.
    limiter: Mutex<RateLimiter>,
}

impl Throttle {
    pub fn new(bytes_per_second: u64) -> Throttle {
        Throttle {
            bytes_per_second: AtomicU64::new(bytes_per_second),
            limiter: Mutex::default(),
        }
    }

    pub fn set_rate(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second, Relaxed);
    }

    pub fn rate(&self) -> u64 {
        self.bytes_per_second.load(Relaxed)
    }

    /// Waits until earlier transfers are within the rate, and counts this one.
    pub async fn pass(&self, bytes: usize) {
        let mut limiter = self.limiter.lock().await;
        while let Some(delay) = self.delay(&mut limiter) {
            tokio::time::sleep(delay.min(BURST)).await;
        }
        limiter.record(bytes as f64);
    }

    /// Counts a transfer if it need not wait.
    pub fn try_pass(&self, bytes: usize) -> Option<()> {
        let mut limiter = self.limiter.try_lock().ok()?;
        self.delay(&mut limiter)
            .is_none()
            .then(|| limiter.record(bytes as f64))
    }

    fn delay(&self, limiter: &mut RateLimiter) -> Option<Duration> {
        let rate = self.rate() as f64;
        limiter.delay(rate, Instant::now()).checked_sub(BURST)
    }
}
