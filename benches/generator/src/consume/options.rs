//! The options of `bench consume`.

use std::path::PathBuf;

use clap::Args;

use crate::clock::Nanos;
use crate::driver::{BenchGroupPlan, BenchGroupRead, BenchRunPlan, StrictPlan};
use crate::workload::units::parse_seconds;
use crate::{BenchError, Result};

/// Consumes the records that a topic contains at the start of the run, as fast as possible.
///
/// GB (10^9 bytes) and MB (10^6 bytes) are the sizes of complete record batches, since only their
/// headers are read. This is about 1% more than the size of values of 1,000 bytes.
#[derive(Args, Clone, Debug)]
pub struct ConsumeBenchOptions {
    /// Brokers to connect to first, as host:port,host:port.
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub bootstrap_server: String,
    /// File with Kafka's client properties for TLS and SASL: security.protocol, ssl.* and sasl.*.
    #[arg(long, visible_alias = "consumer.config", value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// Topic to consume.
    #[arg(long, default_value = "bench")]
    pub topic: String,
    /// Number of consumers, which share the partitions. Each has a connection to every leader.
    #[arg(long, default_value_t = 1)]
    pub connections: usize,
    /// Number of threads, which share the consumers.
    #[arg(long, default_value_t = 1)]
    pub threads: usize,
    /// Maximum size of a response in bytes.
    #[arg(long, default_value_t = 52_428_800)]
    pub max_bytes: i32,
    /// Maximum size of a partition in a response in bytes.
    #[arg(long, default_value_t = 1_048_576)]
    pub partition_max_bytes: i32,
    /// Number of bytes for which the broker may wait.
    #[arg(long, default_value_t = 1)]
    pub min_bytes: i32,
    /// Milliseconds for which the broker may wait.
    #[arg(long, default_value_t = 500)]
    pub max_wait_ms: i32,
    /// Stop after this many records.
    #[arg(long)]
    pub records: Option<u64>,
    /// Number of times to read all records.
    #[arg(long, default_value_t = 1)]
    pub passes: u32,
    /// Check the CRC of every batch.
    #[arg(long)]
    pub check_crc: bool,
    /// Use fetch sessions (KIP-227).
    #[arg(long)]
    pub fetch_session: bool,
    /// Process id of a broker on this machine, to measure its CPU time and memory; can be repeated.
    #[arg(long)]
    pub broker_pid: Vec<u32>,
    /// Timeout of a response, in seconds or with a unit.
    #[arg(long, default_value_t = 30.0, value_name = "TIME", value_parser = parse_seconds)]
    pub timeout: f64,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

impl ConsumeBenchOptions {
    /// Checks that the options are consistent.
    pub fn check(&self) -> Result<()> {
        if self.connections == 0 || self.threads == 0 || self.passes == 0 {
            let said = "--connections, --threads and --passes must be at least 1";
            return Err(BenchError::Unusable(said.to_owned()));
        }
        Ok(())
    }

    pub(super) fn plan(&self) -> BenchRunPlan {
        let mut plan = BenchRunPlan {
            topics: vec![self.topic.clone()],
            groups: vec![BenchGroupPlan {
                members: self.connections,
                read: BenchGroupRead::CatchUp,
                fetch_min_bytes: self.min_bytes,
                fetch_max_bytes: self.max_bytes,
                partition_max_bytes: self.partition_max_bytes,
                fetch_max_wait: Nanos::from_millis(self.max_wait_ms.into()),
                checks_crcs: self.check_crc,
                ..BenchGroupPlan::default()
            }],
            request_timeout: Nanos::from_seconds(self.timeout),
            threads: self.threads,
            strict: Some(StrictPlan {
                has_sessions: self.fetch_session,
                fetched_max: self.records,
                ..StrictPlan::default()
            }),
            ..BenchRunPlan::default()
        };
        plan.producers.per_topic = 0;
        plan
    }
}
