//! Copies the counters of a shard that the console plots beside its traffic.

use std::time::Duration;

use metrics::DurationHistogramSnapshot;
use protocol::api::ApiKey;

use super::requests::RequestTypeMetricLabel;
use super::with_counters;

/// What a shard has done since its start, or in an interval.
#[derive(Clone, Debug, Default)]
pub struct ShardTotals {
    /// The total times of produce requests.
    pub produce_times: DurationHistogramSnapshot,
    /// The local times of consumers' fetches, which do not include the wait for new records.
    pub fetch_times: DurationHistogramSnapshot,
    pub busy: Duration,
    /// The connections that are open at the end.
    pub connections: u64,
}

impl ShardTotals {
    /// Of the shard that calls it.
    pub fn take() -> ShardTotals {
        let software = with_counters(|it| it.connections.software_snapshots(ring::timer::now()));
        let mut totals = ShardTotals {
            busy: ring::busy_time().busy,
            connections: software.iter().map(|it| it.connections).sum(),
            ..ShardTotals::default()
        };
        for (kind, requests) in with_counters(|it| it.requests.snapshot()) {
            let [_, local, _, _, _, total] = requests.times;
            match kind {
                RequestTypeMetricLabel::Api(ApiKey::Produce) => {
                    totals.produce_times = total.since_start;
                }
                RequestTypeMetricLabel::FetchConsumer => totals.fetch_times = local.since_start,
                _ => {}
            }
        }
        totals
    }

    #[must_use]
    pub fn since(&self, earlier: &ShardTotals) -> ShardTotals {
        ShardTotals {
            produce_times: self.produce_times.since(&earlier.produce_times),
            fetch_times: self.fetch_times.since(&earlier.fetch_times),
            busy: self.busy.saturating_sub(earlier.busy),
            connections: self.connections,
        }
    }
}
