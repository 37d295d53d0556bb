//! Copies the counters of a shard, for a scrape on another thread.

use metrics::DurationHistogramSnapshot;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use ring::RuntimeBusyTime;

use super::connections::{ClientSoftwareCountersSnapshot, ListenerCountersSnapshot};
use super::quota_usage::{QuotaMetricsKey, QuotaUsageSnapshot};
use super::requests::{RequestTypeMetricLabel, RequestTypeMetricsSnapshot};
use super::scalars::{self, COUNTER_KINDS, GAUGE_KINDS};
use super::topics::{TopicCounterValues, TopicCountersSnapshot};
use super::turn_budget::ShardTaskYieldBudget;
use super::windows::WindowedHistogramSnapshot;
use super::with_counters;

/// The number of topics that are copied between two looks at the clock.
const TOPICS_PER_STEP: usize = 64;

/// The counters of one shard at one time.
#[derive(Clone, Debug)]
pub struct ShardCountersSnapshot {
    pub(super) counts: [u64; COUNTER_KINDS],
    pub(super) gauges: [u64; GAUGE_KINDS],
    pub(super) requests: Vec<(RequestTypeMetricLabel, RequestTypeMetricsSnapshot)>,
    pub(super) errors: Vec<(ApiKey, ErrorCode, u64)>,
    pub(super) topics: Vec<TopicCountersSnapshot>,
    /// Includes deleted topics, and partitions that the node does not have.
    pub(super) all_topics: TopicCounterValues,
    /// By the listener's number.
    pub(super) listeners: Vec<ListenerCountersSnapshot>,
    pub(super) client_software: Vec<ClientSoftwareCountersSnapshot>,
    pub(super) quota_usage: Vec<(QuotaMetricsKey, QuotaUsageSnapshot)>,
    pub(super) flushes: WindowedHistogramSnapshot,
    pub(super) turns: DurationHistogramSnapshot,
    pub(super) busy_since_start: RuntimeBusyTime,
    pub(super) busy_recently: RuntimeBusyTime,
    /// The node's, which is exact when all shards have made their copies.
    pub(super) request_memory: ring::buffer::BufferPoolCounters,
}

impl ShardCountersSnapshot {
    /// Copies the counters of the shard that calls it.
    pub async fn take(budget: &mut ShardTaskYieldBudget) -> ShardCountersSnapshot {
        // Growing would copy all earlier topics in one step.
        let mut topics = Vec::with_capacity(with_counters(|it| it.topics.count()));
        while with_counters(|it| it.topics.copy_next(&mut topics, TOPICS_PER_STEP)) > 0 {
            budget.yield_if_used_up().await;
        }
        let requests = with_counters(|it| it.requests.snapshot());
        budget.yield_if_used_up().await;
        ring::buffer::report_use();
        let (now, busy) = (ring::timer::now(), ring::busy_time());
        with_counters(|counters| ShardCountersSnapshot {
            counts: scalars::counts(),
            gauges: scalars::gauges(),
            requests,
            errors: counters.requests.error_counts(),
            topics,
            all_topics: counters.topics.broker_values(),
            listeners: counters.connections.listener_snapshots(now),
            client_software: counters.connections.software_snapshots(now),
            quota_usage: counters.quota_usage.snapshot(now),
            flushes: counters.flushes.snapshot(),
            turns: counters.turns.snapshot(),
            busy_since_start: busy,
            busy_recently: counters.busy.with_first(|first| RuntimeBusyTime {
                busy: busy.busy.saturating_sub(first.busy),
                elapsed: busy.elapsed.saturating_sub(first.elapsed),
            }),
            request_memory: ring::buffer::pool(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol::ids::Uuid;

    use super::*;
    use crate::metrics::record_turn;
    use crate::metrics::topics::TopicCounters;

    #[test]
    fn many_topics_are_copied_in_several_turns() {
        const TOPICS: usize = 30_000;
        for number in 0..TOPICS {
            TopicCounters::of(Uuid((number as u128).to_be_bytes()));
        }
        let options = ring::RuntimeOptions {
            turn_time_max: Duration::from_secs(3600),
            on_turn: Some(record_turn),
            ..ring::RuntimeOptions::default()
        };
        let snapshot = ring::Runtime::new(options).unwrap().block_on(async {
            let (done, copied) = ring::event::oneshot();
            ring::spawn(async move {
                let snapshot =
                    ShardCountersSnapshot::take(&mut ShardTaskYieldBudget::begin()).await;
                done.send(snapshot);
            });
            copied.await.expect("the task sends it")
        });
        assert_eq!(snapshot.topics.len(), TOPICS);
        assert!(snapshot.turns.count() > 0);
    }
}
