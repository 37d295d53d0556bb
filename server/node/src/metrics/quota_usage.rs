//! Counts what clients use of their quotas, and their throttle times, by the user and client id that share a quota.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metrics::MetricLabelValue;

use super::scalars::{ShardGaugeGuard, ShardGaugeKind};
use super::windows::WindowedCounter;
use super::with_counters;

/// The number of quotas that have series on a shard.
const QUOTAS_MAX: usize = 1000;
/// Rates and means are those of the last 10 to 20 s; Kafka's window has 11 s.
const QUOTA_WINDOW_STEP: Duration = Duration::from_secs(10);
/// A quota without a connection loses its series after this time, as in Kafka. While more than half of
/// [`QUOTAS_MAX`] have series, it does as soon as its window is empty.
const UNUSED_TIME_MAX: Duration = Duration::from_secs(3600);

/// The quotas that have series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum QuotaMetricsKind {
    /// Counts bytes.
    Produce,
    /// Counts bytes.
    Fetch,
    /// Counts nanoseconds.
    Request,
}

/// The labels of a quota's series. A text is empty if all users, or all client ids, share the quota.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct QuotaMetricsKey {
    pub kind: QuotaMetricsKind,
    pub user: Arc<str>,
    pub client_id: Arc<str>,
}

/// Counts for the series of one quota, if the shard has room for them.
pub struct QuotaUsageRecorder(Result<Rc<QuotaUsageCounters>, ShardGaugeGuard>);

struct QuotaUsageCounters {
    used: WindowedCounter,
    throttles: WindowedCounter,
    throttle_time_us: WindowedCounter,
    last_in_use: Cell<Instant>,
}

impl QuotaUsageRecorder {
    /// Looks up the counters of a quota on this shard.
    pub fn of(kind: QuotaMetricsKind, user: &str, client_id: &str) -> QuotaUsageRecorder {
        // A client id may have 32 KiB.
        let [user, client_id] =
            [user, client_id].map(|text| MetricLabelValue::Text(text).shortened().into());
        let key = QuotaMetricsKey {
            kind,
            user,
            client_id,
        };
        QuotaUsageRecorder(with_counters(|counters| {
            let mut all = counters.quota_usage.0.borrow_mut();
            if all.len() >= QUOTAS_MAX && !all.contains_key(&key) {
                return Err(ShardGaugeGuard::new(ShardGaugeKind::QuotasWithoutSeries));
            }
            let new = || {
                Rc::new(QuotaUsageCounters {
                    used: WindowedCounter::new(QUOTA_WINDOW_STEP),
                    throttles: WindowedCounter::new(QUOTA_WINDOW_STEP),
                    throttle_time_us: WindowedCounter::new(QUOTA_WINDOW_STEP),
                    last_in_use: Cell::new(ring::timer::now()),
                })
            };
            Ok(all.entry(key).or_insert_with(new).clone())
        }))
    }

    /// Counts bytes or nanoseconds.
    pub fn on_used(&self, amount: u64) {
        if let Ok(counters) = &self.0 {
            counters.used.add(amount);
        }
    }

    /// A request was delayed by this quota.
    pub fn on_throttled(&self, time: Duration) {
        if let Ok(counters) = &self.0 {
            counters.throttles.add(1);
            counters.throttle_time_us.add(time.as_micros() as u64);
        }
    }
}

/// The quota counters of a shard.
#[derive(Default)]
pub(super) struct ShardQuotaUsageCounters(
    RefCell<HashMap<QuotaMetricsKey, Rc<QuotaUsageCounters>>>,
);

/// The recent use of a quota on one shard, or on several.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct QuotaUsageSnapshot {
    pub used_per_second: f64,
    pub throttles: u64,
    pub throttle_time_us: u64,
}

impl ShardQuotaUsageCounters {
    pub fn advance_windows(&self, now: Instant) {
        let mut all = self.0.borrow_mut();
        let has_room = all.len() <= QUOTAS_MAX / 2;
        all.retain(|_, counters| {
            counters.used.advance(now);
            counters.throttles.advance(now);
            counters.throttle_time_us.advance(now);
            if Rc::strong_count(counters) > 1 || counters.used.recent() > 0 {
                counters.last_in_use.set(now);
                return true;
            }
            has_room && now.saturating_duration_since(counters.last_in_use.get()) < UNUSED_TIME_MAX
        });
    }

    pub fn snapshot(&self, now: Instant) -> Vec<(QuotaMetricsKey, QuotaUsageSnapshot)> {
        let copy = |counters: &QuotaUsageCounters| QuotaUsageSnapshot {
            used_per_second: counters.used.per_second(now),
            throttles: counters.throttles.recent(),
            throttle_time_us: counters.throttle_time_us.recent(),
        };
        let all = self.0.borrow();
        all.iter()
            .map(|(key, it)| (key.clone(), copy(it)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::scalars::gauges;

    fn recorder(number: usize) -> QuotaUsageRecorder {
        QuotaUsageRecorder::of(QuotaMetricsKind::Produce, "", &format!("client-{number}"))
    }

    fn series_after(time: Duration) -> usize {
        let now = Instant::now() + time;
        with_counters(|counters| {
            counters.quota_usage.advance_windows(now);
            counters.quota_usage.snapshot(now).len()
        })
    }

    #[test]
    fn quotas_beyond_the_limit_have_no_series_until_others_are_unused() {
        let mut many: Vec<_> = (0..QUOTAS_MAX + 5).map(recorder).collect();
        assert_eq!(series_after(Duration::ZERO), QUOTAS_MAX);
        assert_eq!(gauges()[ShardGaugeKind::QuotasWithoutSeries as usize], 5);
        many.truncate(1);
        assert_eq!(series_after(Duration::ZERO), 1);
        assert!(recorder(QUOTAS_MAX).0.is_ok());
    }

    #[test]
    fn a_quota_without_a_connection_keeps_its_series_for_an_hour() {
        drop(recorder(0));
        assert_eq!(series_after(UNUSED_TIME_MAX / 2), 1);
        assert_eq!(series_after(UNUSED_TIME_MAX), 0);
    }
}
