//! Measures the time for which the requests of a connection occupy shards, for `request_percentage` (KIP-124).
//!
//! It includes the handler and what other shards do at once for its messages. It does not include waiting,
//! receiving and sending, nor the tasks that serve several requests together, such as the writes of a log.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use super::bucket::QuotaBucketWithLimit;
use crate::metrics::quota_usage::QuotaUsageRecorder;

/// The time that is not counted for a quota yet. Any shard may add to it.
#[derive(Clone, Default)]
pub struct RequestTimeNotYetCharged(Arc<AtomicU64>);

impl RequestTimeNotYetCharged {
    /// Runs `work` and adds its time.
    pub fn measure(&self, work: impl FnOnce()) {
        let began = Instant::now();
        work();
        self.add(began.elapsed());
    }

    pub(super) fn add(&self, time: Duration) {
        self.0.fetch_add(time.as_nanos() as u64, Relaxed);
    }
}

/// A client's quota of request time, in seconds a second, on the shard of its connection.
pub(super) struct RequestTimeQuota {
    pub quota: QuotaBucketWithLimit,
    pub usage: QuotaUsageRecorder,
    pub uncounted: RequestTimeNotYetCharged,
    /// Set while a handler runs.
    running_since: Cell<Option<Instant>>,
}

impl RequestTimeQuota {
    pub fn new(quota: QuotaBucketWithLimit, usage: QuotaUsageRecorder) -> RequestTimeQuota {
        RequestTimeQuota {
            quota,
            usage,
            uncounted: RequestTimeNotYetCharged::default(),
            running_since: Cell::new(None),
        }
    }

    /// Runs a handler until it waits. It may call [`Self::count`] meanwhile, and this function too.
    pub fn run<T>(&self, step: impl FnOnce() -> T) -> T {
        if self.running_since.get().is_some() {
            return step();
        }
        self.running_since.set(Some(Instant::now()));
        let result = step();
        if let Some(since) = self.running_since.take() {
            self.uncounted.add(since.elapsed());
        }
        result
    }

    /// Counts the time so far, and returns the time to wait.
    pub fn count(&self, now: Instant) -> Duration {
        let time = self.take();
        self.usage.on_used(time.as_nanos() as u64);
        self.quota.record(time.as_secs_f64(), now)
    }

    /// Discards the time so far, after a request that is exempt.
    pub fn discard(&self) {
        self.take();
    }

    fn take(&self) -> Duration {
        let running = self.running_since.take();
        let running = running.map_or(Duration::ZERO, |since| since.elapsed());
        running + Duration::from_nanos(self.uncounted.0.swap(0, Relaxed))
    }
}

/// Requests without a response count too: invalid ones, and those of a connection that was closed.
impl Drop for RequestTimeQuota {
    fn drop(&mut self) {
        self.count(ring::timer::now());
    }
}
