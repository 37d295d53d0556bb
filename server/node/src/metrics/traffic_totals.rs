//! Adds the shards' counters that the console plots.

use std::collections::BTreeMap;
use std::time::Duration;

use metrics::DurationHistogramSnapshot;
use protocol::api::ApiKey;

use super::ShardCountersSnapshot;
use super::requests::RequestTypeMetricLabel;
use super::topics::{TopicCounterKind, TopicCounterValues, sum_by_topic};

/// What a node has done since its start.
#[derive(Clone, Debug, Default)]
pub struct NodeTrafficTotals {
    /// Of the whole node.
    pub all_topics: TopicTrafficTotals,
    /// Of the topics that have had traffic.
    pub topics: BTreeMap<Box<str>, TopicTrafficTotals>,
    /// The total times of produce requests.
    pub produce_times: DurationHistogramSnapshot,
    /// The local times of consumers' fetches, which do not include the wait for new records.
    pub fetch_times: DurationHistogramSnapshot,
    /// By shard.
    pub shard_busy_times: Vec<Duration>,
    /// The connections that are open now.
    pub connections: u64,
}

/// The traffic of clients, without that of followers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicTrafficTotals {
    /// Kafka's `BytesInPerSec`.
    pub bytes_in: u64,
    /// Kafka's `BytesOutPerSec`.
    pub bytes_out: u64,
    /// Kafka's `MessagesInPerSec`.
    pub records_in: u64,
}

impl NodeTrafficTotals {
    pub fn of(shards: &[ShardCountersSnapshot]) -> NodeTrafficTotals {
        let mut totals = NodeTrafficTotals::default();
        for shard in shards {
            totals.all_topics.add(&shard.all_topics);
            for (kind, requests) in &shard.requests {
                let [_, local, _, _, _, total] = &requests.times;
                match kind {
                    RequestTypeMetricLabel::Api(ApiKey::Produce) => {
                        totals.produce_times.add(&total.since_start);
                    }
                    RequestTypeMetricLabel::FetchConsumer => {
                        totals.fetch_times.add(&local.since_start)
                    }
                    _ => {}
                }
            }
            totals.shard_busy_times.push(shard.busy_since_start.busy);
            let by_software = shard.client_software.iter().map(|it| it.connections);
            totals.connections += by_software.sum::<u64>();
        }
        for (name, values) in sum_by_topic(shards.iter().flat_map(|shard| &shard.topics)) {
            let mut of_topic = TopicTrafficTotals::default();
            of_topic.add(&values);
            if of_topic != TopicTrafficTotals::default() {
                totals.topics.insert(name.into(), of_topic);
            }
        }
        totals
    }
}

impl TopicTrafficTotals {
    fn add(&mut self, values: &TopicCounterValues) {
        self.bytes_in += values[TopicCounterKind::BytesIn as usize];
        self.bytes_out += values[TopicCounterKind::BytesOut as usize];
        self.records_in += values[TopicCounterKind::MessagesIn as usize];
    }
}
