//! The counters that the console plots.

use std::collections::BTreeMap;
use std::time::Duration;

use metrics::DurationHistogramSnapshot;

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
