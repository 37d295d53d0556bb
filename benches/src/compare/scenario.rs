//! The scenarios of a comparison.

use clap::ValueEnum;
use serde::Serialize;

/// What is measured, in the order of the runs. The steady ones are the last on their brokers, since the disk is busy
/// with their deletions for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(into = "&str")]
pub enum Scenario {
    /// Time to the first response, and memory and CPU time of an idle broker.
    Startup,
    /// Keyed over TLS; needs openssl.
    KeyedTls,
    /// Keyed with flush.messages=1, while segments of 32 MiB roll and retention deletes.
    KeyedDurable,
    /// 20,000 keyed records/s over 48 partitions, with a consumer at the tail.
    Keyed,
    /// Keyed over 1,000 partitions.
    #[value(name = "keyed-1000")]
    Keyed1000,
    /// 64 clients with one record in flight each.
    OneInFlight,
    /// Large batches at the highest rate.
    Bulk,
    /// A consumer of records that are not in the page cache.
    ColdRead,
    /// 200 MB/s for a minute, while segments of 256 MiB roll and retention deletes.
    Steady,
    /// Steady at one and a half times its rate.
    SteadyFast,
    /// Steady with a consumer at the tail.
    SteadyConsumed,
    /// Steady at half its rate, with four consumers at the tail.
    SteadyFanOut,
    /// Bulk with chiplog's default settings, with which it syncs. So does the bare broker, and Kafka does not.
    BulkDurable,
    /// The same for steady-consumed.
    SteadyDurable,
    /// Keyed at a quarter of its rate, on three combined nodes.
    KeyedReplicated,
    /// Steady at a quarter of its rate, on three combined nodes.
    SteadyReplicated,
    /// Steady at a third of its rate, with a consumer, on three combined nodes.
    ConsumedReplicated,
    /// Bulk with a third of its records, on three combined nodes.
    BulkReplicated,
    /// The time to a consumer of 1,000 records/s without linger, on three combined nodes.
    #[value(name = "end-to-end-1000")]
    EndToEnd1000,
    /// The same for 5,000 records/s.
    #[value(name = "end-to-end-5000")]
    EndToEnd5000,
    /// Steady-replicated with a consumer, and TLS for the clients; needs openssl.
    TlsReplicated,
    /// The longest wait of a producer while one of three combined nodes is killed, frozen or stopped.
    FailOver,
    /// The p99 of a producer before and while one of three combined nodes runs for 20 of each 170 ms.
    SlowNode,
    /// The p99 of a producer before and while chiplog's balancer fills a fourth broker, and that broker's share; needs openssl.
    NewBroker,
}

impl Scenario {
    /// Whether franz-go sends its load to three nodes.
    pub fn is_replicated(self) -> bool {
        matches!(
            self,
            Self::KeyedReplicated
                | Self::SteadyReplicated
                | Self::ConsumedReplicated
                | Self::BulkReplicated
                | Self::EndToEnd1000
                | Self::EndToEnd5000
                | Self::TlsReplicated
        )
    }

    /// Whether it starts and ends its brokers itself, and needs no franz-go.
    pub fn has_own_brokers(self) -> bool {
        matches!(
            self,
            Self::Startup | Self::FailOver | Self::SlowNode | Self::NewBroker
        )
    }

    /// Whether chiplog keeps `chiplog.durable.acks`.
    pub fn has_durable_acks(self) -> bool {
        matches!(self, Self::BulkDurable | Self::SteadyDurable)
    }

    /// Whether the bare broker can take part. It has no TLS and no replication, and its start shows nothing.
    pub fn has_floor(self) -> bool {
        !self.is_replicated() && !self.has_own_brokers() && self != Self::KeyedTls
    }

    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Startup => "startup",
            Self::KeyedTls => "keyed-tls",
            Self::KeyedDurable => "keyed-durable",
            Self::Keyed => "keyed",
            Self::Keyed1000 => "keyed-1000",
            Self::OneInFlight => "one-in-flight",
            Self::Bulk => "bulk",
            Self::ColdRead => "cold-read",
            Self::Steady => "steady",
            Self::SteadyFast => "steady-fast",
            Self::SteadyConsumed => "steady-consumed",
            Self::SteadyFanOut => "steady-fan-out",
            Self::BulkDurable => "bulk-durable",
            Self::SteadyDurable => "steady-durable",
            Self::KeyedReplicated => "keyed-replicated",
            Self::SteadyReplicated => "steady-replicated",
            Self::ConsumedReplicated => "consumed-replicated",
            Self::BulkReplicated => "bulk-replicated",
            Self::EndToEnd1000 => "end-to-end-1000",
            Self::EndToEnd5000 => "end-to-end-5000",
            Self::TlsReplicated => "tls-replicated",
            Self::FailOver => "fail-over",
            Self::SlowNode => "slow-node",
            Self::NewBroker => "new-broker",
        }
    }
}

impl From<Scenario> for &str {
    fn from(scenario: Scenario) -> Self {
        scenario.name()
    }
}
