//! The settings that decide which series a scrape has.

use std::time::Duration;

/// What a node with an HTTP port collects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricsCollectionSettings {
    /// `chiplog.metrics.detail`.
    pub detail: MetricsDetailLevel,
    /// `chiplog.metrics.consumer.lag`.
    pub consumer_lag: ConsumerLagDetailLevel,
    /// `chiplog.metrics.kafka.exporter.names`: also serves the series of kafka_exporter.
    pub kafka_exporter_names: bool,
    /// `chiplog.metrics.consumer.lag.interval.ms`: how often other leaders are asked for their high watermarks.
    pub lag_refresh_interval: Duration,
}

/// The smallest unit that has series of its own. A partition that is under-replicated, or below its
/// minimum of in-sync replicas, has that flag at every level, because alerts add up the flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricsDetailLevel {
    /// Each replica, as in Kafka.
    Partition,
    /// Each topic.
    Topic,
    /// Only the broker.
    Broker,
}

/// The smallest unit for which the lag of a consumer group is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsumerLagDetailLevel {
    /// Each partition with a committed offset, and each topic.
    Partition,
    /// The sum and the maximum of each topic.
    Topic,
    /// No lag is reported.
    None,
}
