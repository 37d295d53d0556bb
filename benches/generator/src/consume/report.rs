//! The report of `bench consume`.

use std::fmt;

use serde::Serialize;

use crate::consume::ConsumeBenchOptions;
use crate::driver::request_totals::RequestTotals;
use crate::latency::LatencyPercentiles;
use crate::measurement_window::BenchBrokerAndClientUsage;
use crate::process_cost::BenchCpuAndMemoryCost;

/// The result of a run.
#[derive(Clone, Debug, Serialize)]
pub struct ConsumeBenchReport {
    /// The name of the topic that was read.
    pub topic: String,
    /// The number of partitions.
    pub partitions: usize,
    /// The number of consumers.
    pub connections: usize,
    /// The duration of the run.
    pub seconds: f64,
    /// The number of records, according to batch headers.
    pub records: u64,
    /// The size of all batches in bytes.
    pub bytes: u64,
    /// Records per second.
    pub records_per_second: f64,
    /// Batches in 10^6 bytes per second.
    pub mb_per_second: f64,
    /// The number of responses.
    pub fetches: u64,
    /// The number of batches.
    pub batches: u64,
    /// Latencies between request and response.
    pub latency_from_sent: LatencyPercentiles,
    /// The resource usage of the broker processes, if it was measured.
    pub broker: Option<BenchCpuAndMemoryCost>,
    /// The load generator's cost.
    pub generator: BenchCpuAndMemoryCost,
    /// A sum over the CRCs and positions of all batches.
    pub checksum: String,
    #[serde(skip)]
    json: bool,
}

impl ConsumeBenchReport {
    pub(super) fn new(
        options: &ConsumeBenchOptions,
        partitions: usize,
        fetched: &RequestTotals,
        costs: BenchBrokerAndClientUsage,
    ) -> Self {
        Self {
            topic: options.topic.clone(),
            partitions,
            connections: options.connections,
            seconds: costs.seconds,
            records: fetched.records,
            bytes: fetched.bytes,
            records_per_second: fetched.records as f64 / costs.seconds,
            mb_per_second: fetched.bytes as f64 / 1e6 / costs.seconds,
            fetches: fetched.requests,
            batches: fetched.batches,
            latency_from_sent: fetched.from_sent.summary(),
            broker: costs.broker,
            generator: costs.generator,
            checksum: format!("{:016x}", fetched.checksum),
            json: options.json,
        }
    }
}

impl fmt::Display for ConsumeBenchReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.json {
            let json = serde_json::to_string_pretty(self).map_err(|_| fmt::Error)?;
            return f.write_str(&json);
        }
        writeln!(
            f,
            "{} records, {} bytes in {:.3} s: {:.0} records/s, {:.1} MB/s",
            self.records, self.bytes, self.seconds, self.records_per_second, self.mb_per_second
        )?;
        writeln!(
            f,
            "{} fetches, {} batches, {} partitions, {} consumers",
            self.fetches, self.batches, self.partitions, self.connections
        )?;
        writeln!(f, "request to answer: {}", self.latency_from_sent)?;
        if let Some(broker) = &self.broker {
            writeln!(f, "broker:    {broker}")?;
        }
        writeln!(f, "generator: {}", self.generator)?;
        write!(f, "checksum:  {}", self.checksum)
    }
}
