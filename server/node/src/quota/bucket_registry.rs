//! Finds the bucket of the clients that share a quota. All shards use one registry; its lock is taken when a connection
//! looks up its quotas, not when it counts a request.
//!
//! Clients choose their ids, so the number of buckets is limited. A bucket that no connection uses and that has no
//! debt is removed. Beyond the limit, clients share a fixed number of buckets: they are never without a quota.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use logging::rate_limit::LineLimit;

use super::bucket::{QuotaBucket, QuotaBucketWithLimit, QuotaRateAndBurst};

/// The number of buckets, of about 80 bytes each.
const BUCKETS_MAX: usize = 100_000;
/// The number of buckets for clients beyond the limit.
const OVERFLOW_BUCKETS: u64 = 1024;
/// The shortest time between two searches for unused buckets, which only a new bucket causes.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The buckets of a node.
pub struct QuotaBucketRegistry {
    /// Has a random key, so that no client can choose an id with the hash of another.
    hasher: RandomState,
    buckets_max: usize,
    state: Mutex<QuotaBucketRegistryState>,
}

#[derive(Default)]
struct QuotaBucketRegistryState {
    /// By the hash of its owner, since an id may have 32 KiB.
    own: HashMap<u64, Arc<QuotaBucket>>,
    overflow: HashMap<u64, Arc<QuotaBucket>>,
    swept_at: Option<Instant>,
}

impl Default for QuotaBucketRegistry {
    fn default() -> Self {
        QuotaBucketRegistry {
            hasher: RandomState::new(),
            buckets_max: BUCKETS_MAX,
            state: Mutex::default(),
        }
    }
}

impl QuotaBucketRegistry {
    /// The quota of the clients that `owner` identifies. Without room for its bucket, it shares one with the
    /// others of its `group` that have the same rate.
    pub(super) fn quota(
        &self,
        owner: impl Hash,
        group: impl Hash,
        limit: QuotaRateAndBurst,
        now: Instant,
    ) -> QuotaBucketWithLimit {
        let key = self.hasher.hash_one(owner);
        let own = self.own_bucket(key, limit, now);
        let bucket = own.unwrap_or_else(|| {
            let group = self.hasher.hash_one((group, limit.per_second.to_bits()));
            self.overflow_bucket(group % OVERFLOW_BUCKETS, limit, now)
        });
        QuotaBucketWithLimit::new(bucket, limit, now)
    }

    fn own_bucket(
        &self,
        key: u64,
        limit: QuotaRateAndBurst,
        now: Instant,
    ) -> Option<Arc<QuotaBucket>> {
        let mut state = self.state.lock().expect("lock poisoned");
        if let Some(bucket) = state.own.get(&key) {
            return Some(bucket.clone());
        }
        if state.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            state.swept_at = Some(now);
            let is_used =
                |it: &Arc<QuotaBucket>| Arc::strong_count(it) > 1 || !it.debt(now).is_zero();
            state.own.retain(|_, bucket| is_used(bucket));
        }
        if state.own.len() >= self.buckets_max {
            return None;
        }
        let bucket = Arc::new(QuotaBucket::new(limit, now));
        state.own.insert(key, bucket.clone());
        Some(bucket)
    }

    fn overflow_bucket(
        &self,
        number: u64,
        limit: QuotaRateAndBurst,
        now: Instant,
    ) -> Arc<QuotaBucket> {
        static LINES: LineLimit = LineLimit::few();
        if let Some(more) = LINES.due(()) {
            tracing::warn!(
                max = self.buckets_max,
                "too many clients or addresses have quotas of their own; further ones share theirs{more}"
            );
        }
        let mut state = self.state.lock().expect("lock poisoned");
        let new = || Arc::new(QuotaBucket::new(limit, now));
        state.overflow.entry(number).or_insert_with(new).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const LIMIT: QuotaRateAndBurst = QuotaRateAndBurst {
        per_second: 1.0,
        burst: Duration::ZERO,
        excess_max: Duration::MAX,
    };

    #[test]
    fn buckets_are_limited_and_no_debt_is_lost() {
        let registry = QuotaBucketRegistry {
            buckets_max: 3,
            ..Default::default()
        };
        let begin = Instant::now();
        let quota = |id: &str, now| registry.quota(id, "ann", LIMIT, now);
        let in_use = quota("in use", begin);
        quota("in debt", begin).record(100.0, begin);
        quota("repaid", begin).record(1.0, begin);
        assert_eq!(quota("fourth", begin).record(50.0, begin), 50 * SECOND);
        assert_eq!(quota("fifth", begin).excess(begin), 50 * SECOND, "shared");

        let later = begin + SWEEP_INTERVAL;
        assert_eq!(quota("fifth", later).excess(later), Duration::ZERO);
        assert_eq!(quota("in debt", later).excess(later), 90 * SECOND);
        in_use.record(7.0, later);
        assert_eq!(quota("in use", later).excess(later), 7 * SECOND);
        assert_eq!(registry.state.lock().unwrap().own.len(), 3);
    }
}
