//! Limits the bytes a second of uploads or of downloads, at a rate that can change at any time.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use ring::rate_limiter::RateLimiter;
use tokio::sync::{Mutex, Notify};

/// How far transfers may be ahead of the rate, and how soon a waiting one notices a new rate.
const BURST: Duration = Duration::from_millis(100);

pub(crate) struct Throttle {
    bytes_per_second: AtomicU64,
    /// From [`Self::count`], until `limiter` is next locked.
    unrecorded_bytes: AtomicI64,
    recounted: Notify,
    /// Held while waiting, so that transfers pass in order.
    limiter: Mutex<RateLimiter>,
}

impl Throttle {
    pub fn new(bytes_per_second: u64) -> Throttle {
        Throttle {
            bytes_per_second: AtomicU64::new(bytes_per_second),
            unrecorded_bytes: AtomicI64::new(0),
            recounted: Notify::new(),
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
            let _ = tokio::time::timeout(delay.min(BURST), self.recounted.notified()).await;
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

    /// Counts bytes that do not wait. A negative number takes back some that have passed.
    pub fn count(&self, bytes: i64) {
        self.unrecorded_bytes.fetch_add(bytes, Relaxed);
        self.recounted.notify_one();
    }

    fn delay(&self, limiter: &mut RateLimiter) -> Option<Duration> {
        limiter.record(self.unrecorded_bytes.swap(0, Relaxed) as f64);
        let rate = self.rate() as f64;
        limiter.delay(rate, Instant::now()).checked_sub(BURST)
    }
}

/// Bytes that have passed a throttle and are not used yet. They are returned when this is dropped, since
/// a transfer can fail, or shrink by compression.
pub(crate) struct Credit<'a> {
    throttle: &'a Throttle,
    /// Negative if more was used than had passed.
    bytes: i64,
}

impl<'a> Credit<'a> {
    pub fn new(throttle: &'a Throttle) -> Self {
        Credit { throttle, bytes: 0 }
    }

    /// Waits for the throttle unless it has `bytes` already.
    pub async fn raise_to(&mut self, bytes: usize) {
        let lacking = bytes as i64 - self.bytes;
        if lacking > 0 {
            self.throttle.pass(lacking as usize).await;
            self.bytes += lacking;
        }
    }

    pub fn spend(&mut self, bytes: usize) {
        self.bytes -= bytes as i64;
    }
}

impl Drop for Credit<'_> {
    fn drop(&mut self) {
        self.throttle.count(-self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::block_on;

    #[test]
    fn only_spent_credit_delays_later_transfers() {
        const BYTES: usize = 1 << 20;
        for (raised, spent) in [(BYTES, 0), (BYTES, BYTES / 2), (0, BYTES)] {
            let throttle = Throttle::new(1);
            let mut credit = Credit::new(&throttle);
            block_on(credit.raise_to(raised));
            assert_eq!(throttle.try_pass(0).is_some(), raised == 0);
            credit.spend(spent);
            drop(credit);
            assert_eq!(throttle.try_pass(0).is_some(), spent == 0);
        }
    }
}
