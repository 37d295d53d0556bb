//! What one run does: its topics, records, producers, consumer groups and phases.
//!
//! Defaults are those of Kafka's Java clients.

use std::num::NonZeroU32;
use std::sync::Arc;

use protocol::batch::Compression;

use crate::broker_metrics::BrokerMetricsEndpoint;
use crate::clock::Nanos;
use crate::{BenchError, Result};

/// The maximum number of producers and group members of a run together.
pub const CLIENTS_MAX: usize = 4096;
/// The maximum number of threads that send and receive.
pub const THREADS_MAX: usize = 256;
/// The maximum size of a value, and of a batch.
pub const BATCH_BYTES_MAX: usize = 64 << 20;
/// The maximum fixed rate.
pub const RECORDS_PER_SECOND_MAX: u64 = 1_000_000_000;
/// Brokers remember this number of an idempotent producer's batches.
pub const IDEMPOTENT_IN_FLIGHT_MAX: usize = 5;

/// One run against one cluster.
#[derive(Clone, Debug)]
pub struct BenchRunPlan {
    /// Topics that exist, and to which nothing else writes during the run. Earlier records are ignored.
    pub topics: Vec<String>,
    /// The start of group ids and transactional ids, which must be unique to the run.
    pub id_prefix: String,
    /// The values of records.
    pub values: BenchRecordValues,
    /// The keys of records.
    pub keys: BenchRecordKeys,
    /// The producers of each topic.
    pub producers: BenchProducersPlan,
    /// Each topic gets a group of its own for each of these.
    pub groups: Vec<BenchGroupPlan>,
    /// The size of the keys and values that are first written at the highest rate; 0 for no backlog.
    pub backlog_bytes: u64,
    /// How long the load runs before it is measured.
    pub warm_up: Nanos,
    /// How long it is measured. Without it the run ends after [`BenchProducersPlan::records`], or with idle
    /// producers when the backlog is read.
    pub duration: Option<Nanos>,
    /// How long consumers may go on reading after the producers have finished.
    pub drain_timeout: Nanos,
    /// The length of an interval. It doubles after every 1,800 intervals.
    pub interval: Nanos,
    /// `request.timeout.ms` of all clients.
    pub request_timeout: Nanos,
    /// The number of threads, which share the producers and consumers.
    pub threads: usize,
    /// Brokers on this machine whose CPU time and memory are measured.
    pub broker_pids: Vec<u32>,
    /// The endpoints from which that is read instead, for brokers on any machine.
    pub broker_metrics: Vec<Arc<BrokerMetricsEndpoint>>,
    /// Set for `bench produce` and `bench consume`.
    pub strict: Option<StrictPlan>,
}

/// A strict run ends at its first error, leaves out no record, and counts requests and checksums. Its consumers join
/// no group; those that catch up read what the topic had before the run.
#[derive(Clone, Copy, Debug, Default)]
pub struct StrictPlan {
    /// The seed of random values.
    pub seed: u64,
    /// The number of different keys, which do not select the partition; 0 for none.
    pub keys: u64,
    /// What selects it instead.
    pub partitioner: Partitioner,
    /// Whether consumers have fetch sessions.
    pub has_sessions: bool,
    /// The number of records after which all consumers together stop.
    pub fetched_max: Option<u64>,
}

/// The distribution of records over partitions in a strict run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Partitioner {
    /// Each record goes to the next partition, as with keys.
    RoundRobin,
    /// All records of a batch go to one partition, and the next batch to the next partition.
    #[default]
    Sticky,
}

/// The values of records.
#[derive(Clone, Debug)]
pub enum BenchRecordValues {
    /// Pseudorandom bytes, the same in every run.
    Random {
        /// The size of a value.
        bytes: usize,
        /// The share of a value that is random, from 0 to 1. The rest is constant.
        random_ratio: f64,
    },
    /// These values, unchanged and in turn.
    Listed(Arc<[Vec<u8>]>),
}

/// The keys of records. A key has eight bytes, and its Murmur2 hash selects the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BenchRecordKeys {
    /// No keys: a producer moves to the next partition after a batch's worth of records.
    None,
    /// This number of different keys, in turn.
    RoundRobin(u64),
    /// A random one of this number of different keys.
    Random(u64),
}

/// When producers send after the backlog is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BenchProducerRate {
    /// This number of records per second from all producers together. Latencies start at the intended time.
    Fixed(u64),
    /// As fast as the brokers acknowledge. Latencies start when a batch is first sent.
    Highest,
    /// Each producer sends one record and waits for its acknowledgement.
    OneRecordInFlight,
    /// Producers write only the backlog. There is no warm-up.
    Idle,
}

/// The producers of a run.
#[derive(Clone, Debug)]
pub struct BenchProducersPlan {
    /// The number of producers for each topic. Each has its own connections.
    pub per_topic: usize,
    /// When they send.
    pub rate: BenchProducerRate,
    /// The number of records after which all producers together stop, with the warm-up and without the backlog.
    pub records: Option<u64>,
    /// `acks`: 0, 1 or -1. With 0 there are no offsets, so no end-to-end latencies and no check for losses.
    pub acks: i16,
    /// `batch.size`.
    pub batch_bytes: usize,
    /// `max.request.size`.
    pub request_bytes: usize,
    /// `buffer.memory`: the size of a producer's records that are not acknowledged.
    pub buffer_bytes: u64,
    /// `linger.ms`.
    pub linger: Nanos,
    /// `max.in.flight.requests.per.connection`.
    pub in_flight: usize,
    /// `compression.type`.
    pub compression: Compression,
    /// `enable.idempotence`.
    pub is_idempotent: bool,
    /// Whether, and how, records are written in transactions.
    pub transactions: Option<BenchTransactionsPlan>,
    /// `delivery.timeout.ms`: a batch that is not acknowledged within this time ends the run.
    pub delivery_timeout: Nanos,
}

/// The transactions of each producer.
#[derive(Clone, Copy, Debug)]
pub struct BenchTransactionsPlan {
    /// How long batches are added to a transaction before it ends.
    pub duration: Nanos,
    /// Each transaction whose number is a multiple of this is aborted; 0 for none.
    pub abort_every: u32,
}

/// Where a group reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BenchGroupRead {
    /// It reads all the time.
    Tail,
    /// It begins with the measurement, at the first record of the run.
    CatchUp,
}

/// How the members of a group divide its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupProtocol {
    /// One of them assigns the partitions.
    Classic,
    /// The coordinator assigns them (KIP-848).
    Consumer,
    /// They share partitions, and acknowledge single records (KIP-932).
    Share,
}

/// A consumer group or a share group.
#[derive(Clone, Debug)]
pub struct BenchGroupPlan {
    /// The number of members. Each has its own connections.
    pub members: usize,
    /// Where it reads.
    pub read: BenchGroupRead,
    /// Its kind.
    pub protocol: GroupProtocol,
    /// `isolation.level=read_committed`.
    pub is_read_committed: bool,
    /// `fetch.min.bytes`.
    pub fetch_min_bytes: i32,
    /// `fetch.max.bytes`.
    pub fetch_max_bytes: i32,
    /// `max.partition.fetch.bytes`.
    pub partition_max_bytes: i32,
    /// `fetch.max.wait.ms`.
    pub fetch_max_wait: Nanos,
    /// `auto.commit.interval.ms`.
    pub commit_interval: Nanos,
    /// `check.crcs`. It is off by default, and consumers read only the headers of batches.
    pub checks_crcs: bool,
    /// `max.poll.records` of a share group.
    pub fetch_max_records: i32,
    /// A share group releases one of this number of offsets, at its first delivery.
    pub release_every: Option<NonZeroU32>,
    /// It rejects one of this number, and accepts the others.
    pub reject_every: Option<NonZeroU32>,
}

impl Default for BenchRunPlan {
    fn default() -> Self {
        Self {
            topics: Vec::new(),
            id_prefix: "chiplog-bench".to_owned(),
            values: BenchRecordValues::Random {
                bytes: 1000,
                random_ratio: 1.0,
            },
            keys: BenchRecordKeys::None,
            producers: BenchProducersPlan::default(),
            groups: Vec::new(),
            backlog_bytes: 0,
            warm_up: Nanos(0),
            duration: Some(Nanos::from_seconds(10.0)),
            drain_timeout: Nanos::from_seconds(30.0),
            interval: Nanos::from_seconds(1.0),
            request_timeout: Nanos::from_seconds(30.0),
            threads: 1,
            broker_pids: Vec::new(),
            broker_metrics: Vec::new(),
            strict: None,
        }
    }
}

impl Default for BenchProducersPlan {
    fn default() -> Self {
        Self {
            per_topic: 1,
            rate: BenchProducerRate::Highest,
            records: None,
            acks: -1,
            batch_bytes: 16_384,
            request_bytes: 1 << 20,
            buffer_bytes: 32 << 20,
            linger: Nanos(0),
            in_flight: IDEMPOTENT_IN_FLIGHT_MAX,
            compression: Compression::None,
            is_idempotent: true,
            transactions: None,
            delivery_timeout: Nanos::from_seconds(120.0),
        }
    }
}

impl Default for BenchGroupPlan {
    fn default() -> Self {
        Self {
            members: 1,
            read: BenchGroupRead::Tail,
            protocol: GroupProtocol::Classic,
            is_read_committed: false,
            fetch_min_bytes: 1,
            fetch_max_bytes: 50 << 20,
            partition_max_bytes: 1 << 20,
            fetch_max_wait: Nanos::from_millis(500.0),
            commit_interval: Nanos::from_seconds(5.0),
            checks_crcs: false,
            fetch_max_records: 500,
            release_every: None,
            reject_every: None,
        }
    }
}

impl BenchRunPlan {
    /// The id of the group that `groups[group]` gets for `topics[topic]`.
    pub fn group_id(&self, topic: usize, group: usize) -> String {
        format!("{}-topic-{topic}-group-{group}", self.id_prefix)
    }

    /// The ids of all groups, which remain in the cluster after the run.
    pub fn group_ids(&self) -> Vec<String> {
        let of_topic = |topic| (0..self.groups.len()).map(move |it| self.group_id(topic, it));
        (0..self.topics.len()).flat_map(of_topic).collect()
    }

    /// The number of producers and group members.
    pub fn clients(&self) -> usize {
        let members = self.groups.iter().map(|group| group.members);
        let of_topic = members.fold(self.producers.per_topic, usize::saturating_add);
        of_topic.saturating_mul(self.topics.len())
    }

    /// The number of groups of each topic that catch up.
    pub fn catch_up_groups(&self) -> usize {
        let reads = self.groups.iter().map(|group| group.read);
        reads.filter(|it| *it == BenchGroupRead::CatchUp).count()
    }

    /// Checks that the plan can be run. The error names the first rule that it breaks.
    pub fn check(&self) -> Result<()> {
        self.check_phases()?;
        self.check_records()?;
        self.producers.check()?;
        require(!self.topics.is_empty(), "a run needs a topic")?;
        require(
            self.clients() <= CLIENTS_MAX,
            &format!("a run has at most {CLIENTS_MAX} producers and consumers"),
        )?;
        require(
            (1..=THREADS_MAX).contains(&self.threads),
            &format!("a run has 1 to {THREADS_MAX} threads"),
        )?;
        for group in &self.groups {
            require(group.members > 0, "a group needs a member")?;
            require(
                group.protocol != GroupProtocol::Share || !group.is_read_committed,
                "a share group reads uncommitted records",
            )?;
            require(
                group.fetch_max_wait < self.request_timeout,
                "the wait of a fetch must be shorter than the request timeout",
            )?;
        }
        Ok(())
    }

    fn check_phases(&self) -> Result<()> {
        require(
            self.interval >= Nanos::from_millis(10.0),
            "an interval lasts at least 10 ms",
        )?;
        if self.producers.rate != BenchProducerRate::Idle {
            return require(
                self.duration.is_some() || self.producers.records.is_some(),
                "a run needs a duration or a number of records",
            );
        }
        require(
            self.backlog_bytes > 0 && self.catch_up_groups() > 0,
            "idle producers need a backlog, and a group that catches up",
        )
    }

    fn check_records(&self) -> Result<()> {
        use BenchRecordKeys::{Random, RoundRobin};
        require(
            !matches!(self.keys, RoundRobin(0) | Random(0)),
            "the number of keys must be at least 1",
        )?;
        let largest = match &self.values {
            BenchRecordValues::Random { bytes, .. } => Some(*bytes),
            BenchRecordValues::Listed(values) => values.iter().map(Vec::len).max(),
        };
        require(largest.is_some(), "the list of values is empty")?;
        require(
            largest <= Some(BATCH_BYTES_MAX),
            &format!("a value has at most {BATCH_BYTES_MAX} bytes"),
        )?;
        require(
            self.backlog_bytes == 0 || largest > Some(0) || self.keys != BenchRecordKeys::None,
            "empty records cannot fill a backlog",
        )
    }
}

impl BenchProducersPlan {
    fn check(&self) -> Result<()> {
        require(self.per_topic > 0, "each topic needs a producer")?;
        require((-1..=1).contains(&self.acks), "acks is 0, 1 or all")?;
        require(self.in_flight > 0, "at least 1 request must be in flight")?;
        require(
            self.batch_bytes <= BATCH_BYTES_MAX && self.request_bytes <= BATCH_BYTES_MAX,
            &format!("a batch and a request have at most {BATCH_BYTES_MAX} bytes"),
        )?;
        if let BenchProducerRate::Fixed(rate) = self.rate {
            require(
                (1..=RECORDS_PER_SECOND_MAX).contains(&rate),
                &format!("a fixed rate is 1 to {RECORDS_PER_SECOND_MAX} records per second"),
            )?;
        }
        require(
            self.is_idempotent || self.transactions.is_none(),
            "transactions need idempotence",
        )?;
        require(
            !self.is_idempotent || (self.acks == -1 && self.in_flight <= IDEMPOTENT_IN_FLIGHT_MAX),
            &format!(
                "idempotence needs acks=all and at most {IDEMPOTENT_IN_FLIGHT_MAX} requests in flight"
            ),
        )
    }
}

fn require(holds: bool, rule: &str) -> Result<()> {
    match holds {
        true => Ok(()),
        false => Err(BenchError::Unusable(rule.to_owned())),
    }
}
