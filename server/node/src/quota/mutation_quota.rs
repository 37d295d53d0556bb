//! Counts the partitions that a request creates or deletes, for `controller_mutation_rate` (KIP-599).
//!
//! Recent versions of the requests are strict: a topic is accepted while the quota is not exceeded, and may exceed
//! it by any amount. Older versions and automatic creation are always accepted, and their connection is held.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};

use controller::quotas::mutations::{self, ThrottleableTopicAdminResult};
use controller::{MetadataImage, MetadataRecordsAndResponse};
use protocol::api::ApiKey;

use super::bucket::QuotaBucketWithLimit;

/// The quota of one request. The metadata shard counts, and the request's shard reads the delay.
#[derive(Clone)]
pub struct ControllerMutationQuota {
    quota: QuotaBucketWithLimit,
    is_strict: bool,
    /// Whether a topic was refused, or exceeded the quota of a request that is not strict.
    must_wait: Arc<AtomicBool>,
}

/// The quota of one change of the metadata, which may be decided several times.
pub struct ControllerMutationQuotaCharge {
    request: ControllerMutationQuota,
    /// The mutations of the last decision.
    counted: AtomicUsize,
}

impl ControllerMutationQuota {
    /// The quota of a request; `None` if it cannot change topics.
    pub(super) fn of(
        quota: &QuotaBucketWithLimit,
        api: ApiKey,
        version: i16,
    ) -> Option<ControllerMutationQuota> {
        let is_strict = match api {
            ApiKey::CreateTopics => version >= 6,
            ApiKey::CreatePartitions => version >= 3,
            ApiKey::DeleteTopics => version >= 5,
            ApiKey::Metadata => false,
            _ => return None,
        };
        Some(ControllerMutationQuota {
            quota: quota.clone(),
            is_strict,
            must_wait: Arc::default(),
        })
    }

    pub(super) fn counter(&self) -> ControllerMutationQuotaCharge {
        ControllerMutationQuotaCharge {
            request: self.clone(),
            counted: AtomicUsize::new(0),
        }
    }

    /// The request's throttle time.
    pub(super) fn delay(&self, now: Instant) -> Duration {
        match self.must_wait.load(Relaxed) {
            true => self.quota.excess(now),
            false => Duration::ZERO,
        }
    }

    /// Counts the mutations of a topic. Returns whether it is accepted.
    fn admit(&self, mutations: usize, now: Instant) -> bool {
        let (quota, units) = (&self.quota, mutations as f64);
        let must_wait = match self.is_strict {
            true => quota
                .record_unless_exceeded(units, Duration::ZERO, now)
                .is_err(),
            false => !quota.record(units, now).is_zero(),
        };
        self.must_wait.fetch_or(must_wait, Relaxed);
        !(self.is_strict && must_wait)
    }
}

impl ControllerMutationQuotaCharge {
    /// Counts a decision on `image` in place of the one before, and rejects its topics beyond the quota.
    pub fn limit<R: ThrottleableTopicAdminResult>(
        &self,
        image: &MetadataImage,
        decision: &mut MetadataRecordsAndResponse<Vec<R>>,
        now: Instant,
    ) {
        let outdated = self.counted.swap(0, Relaxed);
        self.request.quota.refund(outdated as f64, now);
        mutations::limit(image, decision, |mutations| {
            let is_accepted = self.request.admit(mutations, now);
            if is_accepted {
                self.counted.fetch_add(mutations, Relaxed);
            }
            is_accepted
        });
    }
}
