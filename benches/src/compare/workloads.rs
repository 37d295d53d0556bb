//! The load of each scenario, and the values that its results contain.

use std::path::Path;

use benches::floor::sendfile;
use generator::Result;
use generator::batch_template::{BenchBatchTemplateOptions, BenchRecordBatchTemplate};
use generator::consume::ConsumeBenchReport;
use generator::process_cost::BenchCpuAndMemoryCost;
use generator::produce::{ProduceBenchOptions, ProduceBenchReport};
use protocol::batch::Compression;

use crate::kernel_events::KernelEventCounts;
use crate::load_client::ComparedProduceResult;
use crate::options::BrokerComparisonBenchOptions;
use crate::scenario::BenchScenario;

/// The number of partitions of every topic.
pub const PARTITIONS: u32 = 6;
/// The number of times a consume run reads the data. Its CPU time is too short to be measured in
/// one pass.
pub const CONSUME_PASSES: u32 = 3;
/// The maximum batch size in scenarios with full batches.
const BATCH_BYTES: usize = 131_072;
/// The maximum size of a batch with one record of [`RECORD_BYTES`].
const ONE_RECORD_BATCH_BYTES: usize = 1_100;
/// The size of values in all but the small scenarios.
pub const RECORD_BYTES: usize = 1000;
/// The size of values in the small scenarios.
const SMALL_RECORD_BYTES: usize = 100;
/// Records per second in replicated-paced runs: 10 MB/s.
const REPLICATED_RATE: u64 = 10_000;
/// The number of connections in the small scenarios.
const SMALL_CONNECTIONS: usize = 64;
/// The seconds at the start of a run that are not measured.
const SETTLE_SECONDS: f64 = 1.0;

/// In the names of the values that are the cost of brokers.
pub const BROKER_COST: &str = "broker CPU";
/// The brokers' CPU time for a record of franz-go, and its two parts.
pub const CPU_PER_RECORD: [&str; 3] = [
    "broker CPU-us/record",
    "of that in user mode",
    "of that in the kernel",
];
/// In the name of the value that is the cost of Java's client.
pub const CLIENT_COST: &str = "client CPU";

/// Values with their names, which include the unit.
pub type NamedMetrics = Vec<(&'static str, f64)>;

/// The 99th percentile of a paced load's latencies from the intended send time.
pub fn p99_ms(report: &ProduceBenchReport) -> f64 {
    let latencies = report.latency_from_intended.as_ref();
    latencies.expect("the load has a rate").p99_ns.millis()
}

/// The load of a scenario for a number of seconds, or for a number of bytes at the maximum rate.
pub fn load(
    scenario: BenchScenario,
    options: &BrokerComparisonBenchOptions,
    seconds: f64,
) -> ProduceBenchOptions {
    let timed = ProduceBenchOptions {
        warmup: SETTLE_SECONDS,
        duration: Some(seconds),
        ..ProduceBenchOptions::default()
    };
    let small = ProduceBenchOptions {
        record_size: SMALL_RECORD_BYTES,
        connections: SMALL_CONNECTIONS,
        one_record_in_flight: true,
        ..timed.clone()
    };
    match scenario {
        BenchScenario::Small => small,
        BenchScenario::SmallPaced => ProduceBenchOptions {
            rate: Some(options.small_rate),
            ..small
        },
        BenchScenario::OpenLoop => ProduceBenchOptions {
            record_size: RECORD_BYTES,
            batch_bytes: BATCH_BYTES,
            rate: Some(options.rate),
            linger_ms: options.linger_ms,
            ..timed
        },
        BenchScenario::ReplicatedPaced => ProduceBenchOptions {
            record_size: RECORD_BYTES,
            batch_bytes: BATCH_BYTES,
            rate: Some(REPLICATED_RATE),
            ..timed
        },
        BenchScenario::ManyPartitions => ProduceBenchOptions {
            record_size: SMALL_RECORD_BYTES,
            ..timed
        },
        _ => ProduceBenchOptions {
            record_size: RECORD_BYTES,
            batch_bytes: BATCH_BYTES,
            connections: options.producers,
            records: Some((options.produce_gb * 1e9 / RECORD_BYTES as f64) as u64),
            ..ProduceBenchOptions::default()
        },
    }
}

/// The loads of the group-commit scenario. Each is a line of the table, with and without flushes.
pub struct GroupCommitBenchWorkload {
    /// The name of the line with a flush before each acknowledgement.
    pub flushed: &'static str,
    /// The name of the line without flushes.
    pub unflushed: &'static str,
    load: ProduceBenchOptions,
}

impl GroupCommitBenchWorkload {
    /// All loads: few records per flush, many records per flush, and the maximum number of bytes.
    pub fn all(options: &BrokerComparisonBenchOptions) -> [Self; 3] {
        let timed = ProduceBenchOptions {
            record_size: RECORD_BYTES,
            connections: options.waiting_producers,
            warmup: SETTLE_SECONDS,
            duration: Some(options.seconds),
            ..ProduceBenchOptions::default()
        };
        [
            Self {
                flushed: "one record in flight each, flushed: records/s",
                unflushed: "one record in flight each: records/s",
                load: ProduceBenchOptions {
                    one_record_in_flight: true,
                    ..timed.clone()
                },
            },
            Self {
                flushed: "batches of one record, flushed: records/s",
                unflushed: "batches of one record: records/s",
                load: ProduceBenchOptions {
                    batch_bytes: ONE_RECORD_BATCH_BYTES,
                    ..timed.clone()
                },
            },
            Self {
                flushed: "batches of 128 KiB, flushed: records/s",
                unflushed: "batches of 128 KiB: records/s",
                load: ProduceBenchOptions {
                    batch_bytes: BATCH_BYTES,
                    ..timed
                },
            },
        ]
    }

    /// The load for a topic with or without a flush for each append.
    pub fn load(&self, flush: bool) -> ProduceBenchOptions {
        let mut load = self.load.clone();
        if flush {
            load.topic_config.push("flush.messages=1".to_owned());
        }
        load
    }
}

/// Writes the files for the sendfile loop, with as many batches as a produce-max run sends.
pub fn prepare_sendfile(dir: &Path, options: &BrokerComparisonBenchOptions) -> Result<()> {
    let template = BenchRecordBatchTemplate::new(BenchBatchTemplateOptions {
        record_bytes: RECORD_BYTES,
        random_ratio: 1.0,
        seed: 1,
        batch_bytes_max: BATCH_BYTES,
        batch_records_max: usize::MAX,
        compression: Compression::None,
        keys: 0,
    });
    let batch_payload = template.records_max() as usize * RECORD_BYTES;
    let batches = options.produce_gb * 1e9 / batch_payload as f64;
    let batches_each = (batches / f64::from(PARTITIONS)).ceil().max(1.0) as u64;
    sendfile::prepare(dir, PARTITIONS as usize, batches_each, &template)
}

/// The values of a produce run.
pub fn produce_figures(scenario: BenchScenario, result: &ComparedProduceResult) -> NamedMetrics {
    let per_gb = ("broker CPU-s/GB", result.broker.cpu_seconds_per_gb);
    let per_record = ("broker CPU-us/record", result.broker.cpu_us_per_record);
    let records = ("records/s", result.records_per_second);
    let [p50, p99, p99_9, max] = result.latencies_ms;
    let from_intended = [
        ("p50 from intended send, ms", p50),
        ("p99 from intended send, ms", p99),
        ("p99.9 from intended send, ms", p99_9),
        ("max from intended send, ms", max),
    ];
    let mut figures = match scenario {
        BenchScenario::Small => vec![per_record, records, ("p50, ms", p50), ("p99, ms", p99)],
        BenchScenario::SmallPaced => [&[per_record][..], &from_intended].concat(),
        BenchScenario::OpenLoop | BenchScenario::ReplicatedPaced => {
            [&[per_gb, per_record][..], &from_intended, &[records]].concat()
        }
        _ => {
            let resident = ("resident at most, MiB", result.broker.rss_peak_mib);
            vec![per_gb, ("MB/s", result.mb_per_second), resident]
        }
    };
    figures.extend(result.java.map(client_figure));
    figures
}

/// The values of a consume run.
pub fn consume_figures(
    broker: &BenchCpuAndMemoryCost,
    java: Option<BenchCpuAndMemoryCost>,
    mb_per_second: f64,
) -> NamedMetrics {
    let per_gb = ("broker CPU-s/GB", broker.cpu_seconds_per_gb);
    let mut figures = vec![per_gb, ("MB/s", mb_per_second)];
    figures.extend(java.map(client_figure));
    figures
}

/// The value that is the cost of Java's client.
pub fn client_figure(java: BenchCpuAndMemoryCost) -> (&'static str, f64) {
    ("client CPU-us/record", java.cpu_us_per_record)
}

/// The values of a run with counted system calls, per produced batch.
pub fn kernel_figures(
    scenario: BenchScenario,
    report: &ProduceBenchReport,
    counts: KernelEventCounts,
) -> Option<NamedMetrics> {
    let names = match scenario {
        BenchScenario::ProduceMax => ["produce-max: calls/batch", "produce-max: to workers/batch"],
        BenchScenario::Small => ["small: calls/batch", "small: to workers/batch"],
        BenchScenario::OpenLoop => ["open-loop: calls/batch", "open-loop: to workers/batch"],
        _ => return None,
    };
    let by_batch = |count: u64| count as f64 / report.batches as f64;
    let figures = [
        by_batch(counts.system_calls),
        by_batch(counts.worker_operations),
    ];
    Some(names.into_iter().zip(figures).collect())
}

/// The values of a consume run with counted system calls, per fetched MiB.
pub fn kernel_consume_figures(
    report: &ConsumeBenchReport,
    counts: KernelEventCounts,
) -> NamedMetrics {
    let by_mib = |count: u64| count as f64 / (report.bytes as f64 / 1024.0 / 1024.0);
    vec![
        ("consume: calls/MiB", by_mib(counts.system_calls)),
        ("consume: to workers/MiB", by_mib(counts.worker_operations)),
    ]
}

/// The values in one line.
pub fn text(figures: &NamedMetrics) -> String {
    let each = figures
        .iter()
        .map(|(name, value)| format!("{name} {value:.3}"));
    each.collect::<Vec<_>>().join("; ")
}

/// The broker's cost in a report.
pub fn cost(cost: &Option<BenchCpuAndMemoryCost>) -> &BenchCpuAndMemoryCost {
    cost.as_ref().expect("the process id was given")
}
