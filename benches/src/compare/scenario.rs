//! The scenarios of a comparison.

use clap::ValueEnum;

/// The scenarios, in the order of the tables. Those up to `OpenLoop` run by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, ValueEnum)]
pub enum BenchScenario {
    /// Time to the first response, and memory and CPU time of an idle broker.
    Startup,
    /// Records of 1,000 bytes in batches of up to 128 KiB, as fast as possible, with acks=all.
    ProduceMax,
    /// Reads the records of produce-max, which it includes.
    Consume,
    /// 64 connections with one 100-byte record in flight each.
    Small,
    /// Like small, but at a fixed rate that does not saturate the machine.
    SmallPaced,
    /// Records of 1,000 bytes at a fixed rate, with acks=all.
    OpenLoop,
    /// Minutes at half of the highest rate while retention deletes segments, once; not run by default.
    Sustained,
    /// 64 producers to topics with and without flush.messages=1; not run by default.
    GroupCommit,
    /// Counts the system calls of the other loads; requires perf and is not run by default.
    SystemCalls,
    /// The open-loop scenario with and without compaction of another topic; not run by default.
    Cleaning,
    /// Like produce-max, in a cluster of three brokers with three replicas; not run by default.
    ReplicatedMax,
    /// 10 MB/s in small batches in such a cluster; not run by default.
    ReplicatedPaced,
    /// Such a cluster with few and with many partitions; not run by default.
    ManyPartitions,
    /// CPU time and partitions of each shard in such a cluster of chiplog; not run by default.
    Shards,
    /// The time without writes when a leader in such a cluster is killed or stopped; not run by default.
    FailOver,
    /// A restart of such a cluster with very many partitions, and with ZooKeeper kill -9 of its controller; not run by default.
    LargeCluster,
    /// Three combined KRaft nodes: their start, and kill -9 of a leader and of the active controller; not run by default.
    Quorum,
    /// Like produce-max and consume, over TLS; needs openssl and is not run by default.
    Tls,
    /// Like small, without an authorizer and with 10,000 ACLs; not run by default.
    Acls,
    /// Three clients of a user with a quota of 10 MB/s, beside another user; needs openssl and is not run by default.
    Quota,
    /// Many clients that connect at once over TLS and SCRAM, beside another client; needs openssl and is not run by default.
    LoginBurst,
    /// Like small, at chiplog with its HTTP port and at --baseline, or else at chiplog without it; not run by default.
    Counting,
    /// Scrapes of chiplog's metrics with many replicas, beside small-paced; not run by default.
    Scrape,
    /// One more member joins a large group of the consumer protocol; not run by default.
    LargeGroup,
    /// Transactions of version 2 with one record each, at a fixed rate; not run by default.
    Transactions,
    /// Share consumers of Java's client accept records that arrive at a fixed rate; not run by default.
    Queue,
    /// A consumer of chiplog catches up from S3, directly and behind a proxy that adds a delay; not run by default.
    TieredS3,
    /// Many such consumers at different offsets, and the node's memory; not run by default.
    TieredConsumers,
    /// A consumer catches up from a store in a directory; not run by default.
    TieredDirectory,
    /// open-loop at chiplog without tiering, while segments are copied, and while the store stalls; not run by default.
    TieredProduce,
    /// With franz-go: 200 MB/s for a minute, while segments of 256 MiB roll and retention deletes.
    Steady,
    /// With franz-go: 20,000 keyed records/s over 48 partitions, with a consumer at the tail.
    Keyed,
    /// With franz-go: keyed over 1,000 partitions.
    #[value(name = "keyed-1000")]
    Keyed1000,
    /// With franz-go: keyed with flush.messages=1, while segments of 32 MiB roll and retention deletes.
    KeyedDurable,
    /// With franz-go: keyed over TLS; needs openssl.
    KeyedTls,
    /// With franz-go: keyed, compressed with lz4.
    KeyedLz4,
    /// With franz-go: keyed, compressed with zstd.
    KeyedZstd,
    /// With franz-go: a consumer of records that are not in the page cache.
    ColdRead,
    /// With franz-go: 64 clients with one record in flight each.
    OneInFlight,
    /// With franz-go: one-in-flight on 48 partitions, with the topic of keyed-durable.
    OneInFlightDurable,
    /// With franz-go: --rate records/s with a linger of 1 ms.
    Paced,
    /// With franz-go: large batches at the highest rate.
    Bulk,
    /// With franz-go: steady beside a consumer of old records and a topic that is compacted.
    SteadyMixed,
    /// With franz-go: steady at a quarter of its rate, on three combined nodes.
    SteadyReplicated,
    /// With franz-go: keyed at a quarter of its rate, on three combined nodes.
    KeyedReplicated,
}

impl BenchScenario {
    /// The loads that franz-go sends to one node. Steady is last, since the disk is busy with its deletions for a while.
    pub const OF_PRODUCTION: &[Self] = &[
        Self::Keyed,
        Self::Keyed1000,
        Self::KeyedDurable,
        Self::KeyedTls,
        Self::KeyedLz4,
        Self::KeyedZstd,
        Self::OneInFlight,
        Self::OneInFlightDurable,
        Self::Paced,
        Self::Bulk,
        Self::ColdRead,
        Self::Steady,
        Self::SteadyMixed,
    ];
    /// Those that it sends to three.
    pub const OF_REPLICATED_PRODUCTION: &[Self] = &[Self::KeyedReplicated, Self::SteadyReplicated];

    /// Those of the table of small batches.
    pub const OF_SMALL_BATCHES: &[Self] =
        &[Self::Keyed, Self::Keyed1000, Self::OneInFlight, Self::Paced];

    /// Those whose topic has `flush.messages=1`.
    pub const DURABLE: [Self; 2] = [Self::KeyedDurable, Self::OneInFlightDurable];

    /// Those that last `--steady-seconds`, while retention deletes.
    pub const STEADY: [Self; 3] = [Self::Steady, Self::SteadyMixed, Self::SteadyReplicated];

    /// Whether franz-go sends its load.
    pub fn is_of_production(self) -> bool {
        Self::OF_PRODUCTION.contains(&self) || Self::OF_REPLICATED_PRODUCTION.contains(&self)
    }

    /// Whether it is a load for a cluster of several brokers.
    pub fn is_replicated(self) -> bool {
        matches!(
            self,
            Self::ReplicatedMax | Self::ReplicatedPaced | Self::ManyPartitions
        )
    }

    /// Whether it needs brokers with TLS, SASL or an authorizer.
    pub fn is_of_security(self) -> bool {
        matches!(
            self,
            Self::Tls | Self::Acls | Self::Quota | Self::LoginBurst
        )
    }

    /// Whether it needs a protocol that Kafka 3 does not have.
    pub fn needs_kafka_4(self) -> bool {
        matches!(self, Self::LargeGroup | Self::Transactions | Self::Queue)
    }

    /// Whether it needs an S3 server. Only chiplog takes part.
    pub fn needs_s3(self) -> bool {
        matches!(
            self,
            Self::TieredS3 | Self::TieredConsumers | Self::TieredProduce
        )
    }

    /// Whether it runs clusters of three brokers.
    pub fn has_clusters(self) -> bool {
        self.is_replicated()
            || matches!(
                self,
                Self::Shards | Self::FailOver | Self::LargeCluster | Self::Quorum
            )
    }

    /// Whether Java's client can send its load instead of the generator.
    pub fn has_java_load(self) -> bool {
        (Self::ProduceMax..=Self::Sustained).contains(&self)
            || matches!(
                self,
                Self::ReplicatedMax | Self::ReplicatedPaced | Self::Shards
            )
    }

    /// Whether it measures times of brokers that start or end, and no client's load.
    pub fn has_no_load(self) -> bool {
        matches!(
            self,
            Self::Startup | Self::FailOver | Self::LargeCluster | Self::Quorum
        )
    }

    /// The scenario whose warm-up makes a JVM ready for this one; `None` if it measures JVMs that have just started.
    pub fn warmed_up_by(self) -> Option<Self> {
        match self {
            Self::Startup | Self::LargeCluster | Self::Quorum => None,
            Self::Consume => Some(Self::ProduceMax),
            other => Some(other),
        }
    }

    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Startup => "startup",
            Self::ProduceMax => "produce-max",
            Self::Consume => "consume",
            Self::Small => "small",
            Self::SmallPaced => "small-paced",
            Self::OpenLoop => "open-loop",
            Self::Sustained => "sustained",
            Self::GroupCommit => "group commit",
            Self::SystemCalls => "system calls",
            Self::Cleaning => "cleaning",
            Self::ReplicatedMax => "replicated-max",
            Self::ReplicatedPaced => "replicated-paced",
            Self::ManyPartitions => "many-partitions",
            Self::Shards => "shards",
            Self::FailOver => "fail-over",
            Self::LargeCluster => "large-cluster",
            Self::Quorum => "quorum",
            Self::Tls => "tls",
            Self::Acls => "acls",
            Self::Quota => "quota",
            Self::LoginBurst => "login-burst",
            Self::Counting => "counting",
            Self::Scrape => "scrape",
            Self::LargeGroup => "large-group",
            Self::Transactions => "transactions",
            Self::Queue => "queue",
            Self::TieredS3 => "tiered-s3",
            Self::TieredConsumers => "tiered-consumers",
            Self::TieredDirectory => "tiered-directory",
            Self::TieredProduce => "tiered-produce",
            Self::Steady => "steady",
            Self::SteadyMixed => "steady-mixed",
            Self::Keyed => "keyed",
            Self::Keyed1000 => "keyed-1000",
            Self::KeyedDurable => "keyed-durable",
            Self::KeyedTls => "keyed-tls",
            Self::KeyedLz4 => "keyed-lz4",
            Self::KeyedZstd => "keyed-zstd",
            Self::ColdRead => "cold-read",
            Self::OneInFlight => "one-in-flight",
            Self::OneInFlightDurable => "one-in-flight-durable",
            Self::Paced => "paced",
            Self::Bulk => "bulk",
            Self::SteadyReplicated => "steady-replicated",
            Self::KeyedReplicated => "keyed-replicated",
        }
    }
}
