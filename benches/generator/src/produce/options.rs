//! The options of `bench produce`.

use std::path::PathBuf;

use clap::Args;
use protocol::batch::Compression;

use crate::clock::Nanos;
use crate::driver::{
    BenchGroupPlan, BenchProducerRate, BenchProducersPlan, BenchRecordValues, BenchRunPlan,
    Partitioner, StrictPlan,
};
use crate::workload::units::parse_seconds;
use crate::{BenchError, Result};

/// The default duration of a run in seconds.
const DURATION_SECONDS_DEFAULT: f64 = 10.0;

/// Produces to a topic at a given rate or as fast as possible.
///
/// Record sizes, GB (10^9 bytes) and MB (10^6 bytes) refer to values. Latencies end with the
/// acknowledgement, and start at the intended send time of a record (only with --rate) or when its
/// request was sent. The warm-up is not measured.
#[derive(Args, Clone, Debug)]
pub struct ProduceBenchOptions {
    /// Brokers to connect to first, as host:port,host:port.
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub bootstrap_server: String,
    /// File with Kafka's client properties for TLS and SASL: security.protocol, ssl.* and sasl.*.
    #[arg(long, visible_alias = "producer.config", value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// Topic to produce to.
    #[arg(long, default_value = "bench")]
    pub topic: String,
    /// Create the topic first.
    #[arg(long)]
    pub create_topic: bool,
    /// Number of partitions of a new topic.
    #[arg(long, default_value_t = 6)]
    pub partitions: u32,
    /// Replication factor of a new topic.
    #[arg(long, default_value_t = 1)]
    pub replication_factor: i16,
    /// Configuration of a new topic as key=value; can be repeated.
    #[arg(long = "topic-config", value_name = "KEY=VALUE")]
    pub topic_config: Vec<String>,
    /// Number of producers; each has a connection to every leader.
    #[arg(long, default_value_t = 1)]
    pub connections: usize,
    /// Number of threads, which share the producers.
    #[arg(long, default_value_t = 1)]
    pub threads: usize,
    /// Size of a value in bytes.
    #[arg(long, default_value_t = 1000)]
    pub record_size: usize,
    /// Fraction of a value that is random; the rest is constant.
    #[arg(long, default_value_t = 1.0)]
    pub random_ratio: f64,
    /// Number of different keys, of eight bytes; records have no keys by default.
    #[arg(long, default_value_t = 0)]
    pub keys: u64,
    /// Seed of the random bytes.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Maximum size of a batch in bytes, before compression.
    #[arg(long, default_value_t = 131_072)]
    pub batch_bytes: usize,
    /// Maximum size of all batches of a request in bytes.
    #[arg(long, default_value_t = 1_048_576)]
    pub request_bytes: usize,
    /// Milliseconds that a record may wait for its batch to fill; only with --rate.
    #[arg(long, default_value_t = 0.0)]
    pub linger_ms: f64,
    /// Maximum number of requests in flight on each connection.
    #[arg(long, default_value_t = 5)]
    pub in_flight: usize,
    /// Required acknowledgements: 0, 1 or all.
    #[arg(long, default_value = "all")]
    pub acks: String,
    /// Total records per second, sent on a fixed schedule; unlimited by default.
    #[arg(long)]
    pub rate: Option<u64>,
    /// Total number of records, including the warm-up.
    #[arg(long)]
    pub records: Option<u64>,
    /// Duration after the warm-up, in seconds or with a unit; 10 by default, unless --records is set.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    pub duration: Option<f64>,
    /// Duration of the warm-up, which is not measured, in seconds or with a unit.
    #[arg(long, default_value_t = 0.0, value_name = "TIME", value_parser = parse_seconds)]
    pub warmup: f64,
    /// Distribution of records over partitions; only with --rate.
    #[arg(long, value_enum, default_value = "round-robin")]
    pub partitioner: Partitioner,
    /// Use idempotent producers.
    #[arg(long)]
    pub idempotent: bool,
    /// Compression: none, gzip, snappy, lz4 or zstd. Batches are compressed before the run.
    #[arg(long, default_value = "none")]
    pub compression: String,
    /// Keep one record in flight on each connection, regardless of other options.
    #[arg(long)]
    pub one_record_in_flight: bool,
    /// Also consume the topic, and measure latencies from the intended send time to receipt.
    #[arg(long)]
    pub end_to_end: bool,
    /// Process id of a broker on this machine, to measure its CPU time and memory; can be repeated.
    #[arg(long)]
    pub broker_pid: Vec<u32>,
    /// Compare the end offsets after the run with the number of records.
    #[arg(long)]
    pub verify_offsets: bool,
    /// Timeout of a response, in seconds or with a unit.
    #[arg(long, default_value_t = 30.0, value_name = "TIME", value_parser = parse_seconds)]
    pub timeout: f64,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

impl ProduceBenchOptions {
    /// Checks that the options are consistent.
    pub fn check(&self) -> Result<()> {
        let unusable = |said: &str| Err(BenchError::Unusable(said.to_owned()));
        if self.connections == 0 || self.threads == 0 || self.in_flight == 0 {
            return unusable("--connections, --threads and --in-flight must be at least 1");
        }
        if self.rate == Some(0) {
            return unusable("--rate must be at least 1; leave it out for the maximum");
        }
        if self.end_to_end {
            if self.rate.is_none() {
                return unusable("--end-to-end needs --rate: without it no record has a time");
            }
            if self.record_size < 8 || self.compression()? != Compression::None {
                return unusable("--end-to-end needs 8 bytes of value and no compression");
            }
        }
        if self.keys > 0 && (self.end_to_end || self.compression()? != Compression::None) {
            return unusable("--keys goes with neither --end-to-end nor compression");
        }
        self.acks()?;
        self.compression()?;
        self.settings().map(drop)
    }

    /// The value of acks in requests.
    pub fn acks(&self) -> Result<i16> {
        match self.acks.as_str() {
            "all" | "-1" => Ok(-1),
            "0" => Ok(0),
            "1" => Ok(1),
            other => Err(BenchError::Unusable(format!(
                "--acks is 0, 1 or all, not {other}"
            ))),
        }
    }

    pub(super) fn plan(&self) -> Result<BenchRunPlan> {
        // A batch and a request always have room for one record.
        let limit = |limit| if self.one_record_in_flight { 1 } else { limit };
        let default = BenchProducersPlan::default();
        let groups = Vec::from_iter(self.end_to_end.then(BenchGroupPlan::default));
        Ok(BenchRunPlan {
            topics: vec![self.topic.clone()],
            values: BenchRecordValues::Random {
                bytes: self.record_size,
                random_ratio: self.random_ratio,
            },
            producers: BenchProducersPlan {
                per_topic: self.connections,
                rate: self
                    .rate
                    .map_or(BenchProducerRate::Highest, BenchProducerRate::Fixed),
                records: self.records,
                acks: self.acks()?,
                batch_bytes: limit(self.batch_bytes),
                request_bytes: limit(self.request_bytes),
                buffer_bytes: self.rate.map_or(0, |_| default.buffer_bytes),
                linger: Nanos::from_millis(self.linger_ms),
                in_flight: limit(self.in_flight),
                compression: self.compression()?,
                is_idempotent: self.idempotent,
                delivery_timeout: Nanos::NEVER,
                ..default
            },
            request_timeout: Nanos::from_seconds(self.timeout),
            threads: self.threads.min(self.connections) + groups.len(),
            groups,
            strict: Some(StrictPlan {
                seed: self.seed,
                keys: self.keys,
                partitioner: self.rate.map_or(Partitioner::Sticky, |_| self.partitioner),
                has_sessions: true,
                fetched_max: None,
            }),
            ..BenchRunPlan::default()
        })
    }

    /// The compression type.
    pub fn compression(&self) -> Result<Compression> {
        let known = Compression::ALL
            .into_iter()
            .find(|known| known.name() == self.compression);
        known.ok_or_else(|| BenchError::Unusable(format!("no compression {}", self.compression)))
    }

    /// The configuration of the topic as (key, value).
    pub fn settings(&self) -> Result<Vec<(String, String)>> {
        let split = |setting: &String| {
            let pair = setting
                .split_once('=')
                .map(|(k, v)| (k.to_owned(), v.to_owned()));
            pair.ok_or_else(|| {
                BenchError::Unusable(format!("--topic-config {setting} is not KEY=VALUE"))
            })
        };
        self.topic_config.iter().map(split).collect()
    }

    /// The duration of the warm-up, and the duration after it if it is limited.
    pub fn spans(&self) -> (Nanos, Option<Nanos>) {
        let default = self.records.is_none().then_some(DURATION_SECONDS_DEFAULT);
        let duration = self.duration.or(default).map(Nanos::from_seconds);
        (Nanos::from_seconds(self.warmup), duration)
    }
}
