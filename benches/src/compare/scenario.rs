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
    /// The longest wait of a producer while one of three combined nodes is killed, frozen or stopped.
    FailOver,
}

impl Scenario {
    /// Whether franz-go sends its load to three nodes.
    pub fn is_replicated(self) -> bool {
        matches!(self, Self::KeyedReplicated | Self::SteadyReplicated)
    }

    /// Whether chiplog keeps `chiplog.durable.acks`.
    pub fn has_durable_acks(self) -> bool {
        matches!(self, Self::BulkDurable | Self::SteadyDurable)
    }

    /// Whether the bare broker can take part. It has no TLS and no replication, and its start shows nothing.
    pub fn has_floor(self) -> bool {
        !self.is_replicated() && !matches!(self, Self::Startup | Self::KeyedTls | Self::FailOver)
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
            Self::FailOver => "fail-over",
        }
    }
}

impl From<Scenario> for &str {
    fn from(scenario: Scenario) -> Self {
        scenario.name()
    }
}
