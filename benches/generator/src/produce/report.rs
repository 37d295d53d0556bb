//! The report of `bench produce`.

use std::fmt;

use serde::Serialize;

use crate::driver::strict::BenchThreadSample;
use crate::latency::LatencyPercentiles;
use crate::measurement_window::BenchBrokerAndClientUsage;
use crate::process_cost::BenchCpuAndMemoryCost;
use crate::produce::ProduceBenchOptions;

/// The results of a run, without the warm-up.
#[derive(Clone, Debug, Serialize)]
pub struct ProduceBenchReport {
    /// The name of the topic that was written.
    pub topic: String,
    /// The number of partitions.
    pub partitions: usize,
    /// The number of producers.
    pub connections: usize,
    /// The size of a value in bytes.
    pub record_size: usize,
    /// The measured time.
    pub seconds: f64,
    /// The number of acknowledged records.
    pub records: u64,
    /// The size of their values in bytes.
    pub payload_bytes: u64,
    /// Records per second.
    pub records_per_second: f64,
    /// Values in 10^6 bytes per second.
    pub mb_per_second: f64,
    /// The number of acknowledged requests.
    pub requests: u64,
    /// The number of acknowledged batches.
    pub batches: u64,
    /// The size of these requests on the wire.
    pub wire_bytes: u64,
    /// Latencies from the intended send time; only with a rate.
    pub latency_from_intended: Option<LatencyPercentiles>,
    /// Latencies from sending the request.
    pub latency_from_sent: LatencyPercentiles,
    /// Latencies from the intended send time to receipt by a consumer.
    pub latency_end_to_end: Option<LatencyPercentiles>,
    /// The resource usage of the broker processes, if it was measured.
    pub broker: Option<BenchCpuAndMemoryCost>,
    /// The load generator's cost.
    pub generator: BenchCpuAndMemoryCost,
    /// A sum over all acknowledged batches, including the warm-up.
    pub checksum: String,
    #[serde(skip)]
    json: bool,
}

impl ProduceBenchReport {
    pub(super) fn new(
        options: &ProduceBenchOptions,
        partitions: usize,
        sample: &BenchThreadSample,
        costs: BenchBrokerAndClientUsage,
    ) -> Self {
        let tally = &sample.produces;
        let payload_bytes = tally.records * options.record_size as u64;
        Self {
            topic: options.topic.clone(),
            partitions,
            connections: options.connections,
            record_size: options.record_size,
            seconds: costs.seconds,
            records: tally.records,
            payload_bytes,
            records_per_second: tally.records as f64 / costs.seconds,
            mb_per_second: payload_bytes as f64 / 1e6 / costs.seconds,
            requests: tally.requests,
            batches: tally.batches,
            wire_bytes: tally.bytes,
            latency_from_intended: options.rate.map(|_| sample.publish_latency.summary()),
            latency_from_sent: tally.from_sent.summary(),
            latency_end_to_end: options
                .end_to_end
                .then(|| sample.end_to_end_latency.summary()),
            broker: costs.broker,
            generator: costs.generator,
            checksum: format!("{:016x}", tally.checksum),
            json: options.json,
        }
    }
}

impl fmt::Display for ProduceBenchReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.json {
            let json = serde_json::to_string_pretty(self).map_err(|_| fmt::Error)?;
            return f.write_str(&json);
        }
        writeln!(
            f,
            "{} records of {} bytes in {:.3} s: {:.0} records/s, {:.1} MB/s",
            self.records,
            self.record_size,
            self.seconds,
            self.records_per_second,
            self.mb_per_second
        )?;
        writeln!(
            f,
            "{} requests, {} batches, {} partitions, {} producers",
            self.requests, self.batches, self.partitions, self.connections
        )?;
        if let Some(latency) = &self.latency_from_intended {
            writeln!(f, "from intended send:  {latency}")?;
        }
        writeln!(f, "from request sent:   {}", self.latency_from_sent)?;
        if let Some(latency) = &self.latency_end_to_end {
            writeln!(f, "intended to receipt: {latency}")?;
        }
        if let Some(broker) = &self.broker {
            writeln!(f, "broker:    {broker}")?;
        }
        writeln!(f, "generator: {}", self.generator)?;
        write!(f, "checksum:  {}", self.checksum)
    }
}
