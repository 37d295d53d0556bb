//! Runs a load with our generator or with Java's client, and returns results of the same kind.

use std::cell::RefCell;
use std::path::Path;

use generator::admin_client::{
    BenchAdminClient, BenchOffsetSpec, BenchTopicSpec, BenchTopicWithLeaders,
};
use generator::consume::{self, ConsumeBenchOptions};
use generator::process_cost::BenchCpuAndMemoryCost;
use generator::produce::{self, ProduceBenchOptions, ProduceBenchReport};
use generator::{BenchError, Result, client_properties};

use crate::java_client::{self, JavaBenchClientProcess};
use crate::kafka_process::KafkaMajorVersion;
use crate::options::BrokerComparisonBenchOptions;
use crate::workloads::{self, NamedMetrics};

/// The client that sends the loads of a comparison.
pub enum ComparedLoadClient {
    Generator,
    Java(RefCell<JavaBenchClientProcess>),
}

/// The results of a produce load, without its warm-up.
pub struct ComparedProduceResult {
    pub broker: BenchCpuAndMemoryCost,
    /// The cost of Java's client. The generator's is small, and not shown.
    pub java: Option<BenchCpuAndMemoryCost>,
    pub records_per_second: f64,
    pub mb_per_second: f64,
    /// p50, p99, p99.9 and the maximum; from the intended send time if the load has a rate.
    pub latencies_ms: [f64; 4],
    /// For each interval, its start in seconds and the longest latency that ended in it; empty if not measured.
    pub longest_ms_over_time: Vec<(f64, f64)>,
}

impl ComparedLoadClient {
    /// Starts the selected client, with its files in `dir`.
    pub fn start(options: &BrokerComparisonBenchOptions, dir: &Path) -> Result<Self> {
        if !options.wants_java_client() {
            return Ok(Self::Generator);
        }
        let jars = options.kafka_jars(KafkaMajorVersion::Four)?;
        let process = JavaBenchClientProcess::start(
            java_client::BENCH_CLIENT,
            &jars,
            &dir.join("java-client"),
        )?;
        Ok(Self::Java(RefCell::new(process)))
    }

    /// The process id of Java's client; `None` for the generator.
    pub fn jvm_pid(&self) -> Option<u32> {
        match self {
            Self::Generator => None,
            Self::Java(process) => Some(process.borrow().pid()),
        }
    }

    /// Produces to a plain listener.
    pub fn produce(&self, load: ProduceBenchOptions) -> Result<ComparedProduceResult> {
        let Self::Java(process) = self else {
            return Ok((&produce::run(load)?).into());
        };
        let topic = prepare_topic(&load)?;
        let before = offset_sum(&topic, BenchOffsetSpec::Latest)?;
        let (result, usage) = process.borrow_mut().produce(&load)?;
        let grown = offset_sum(&topic, BenchOffsetSpec::Latest)? - before;
        if grown != result.records_ever as i64 {
            return Err(BenchError::Broken(format!(
                "{} records were acknowledged, and the logs grew by {grown}",
                result.records_ever
            )));
        }
        if result.retries > 0 {
            let (name, retries) = (java_client::NAME, result.retries);
            eprintln!("{name} sent {retries} records again after an error");
        }
        let bytes = result.records * load.record_size as u64;
        let [broker, java] = usage.costs(result.seconds, result.records, bytes);
        let starts = (0..).map(f64::from);
        Ok(ComparedProduceResult {
            broker,
            java: Some(java),
            records_per_second: result.records as f64 / result.seconds,
            mb_per_second: bytes as f64 / 1e6 / result.seconds,
            latencies_ms: result.latencies_ms,
            longest_ms_over_time: starts.zip(result.longest_ms_by_second).collect(),
        })
    }

    /// Consumes from a plain listener, and returns the values of the scenario consume.
    pub fn consume(&self, load: ConsumeBenchOptions) -> Result<NamedMetrics> {
        let Self::Java(process) = self else {
            let report = consume::run(load)?;
            let broker = workloads::cost(&report.broker);
            return Ok(workloads::consume_figures(
                broker,
                None,
                report.mb_per_second,
            ));
        };
        let (result, usage) = process.borrow_mut().consume(&load)?;
        let [broker, java] = usage.costs(result.seconds, result.records, result.value_bytes);
        let mb_per_second = result.value_bytes as f64 / 1e6 / result.seconds;
        Ok(workloads::consume_figures(
            &broker,
            Some(java),
            mb_per_second,
        ))
    }
}

impl From<&ProduceBenchReport> for ComparedProduceResult {
    fn from(report: &ProduceBenchReport) -> Self {
        let from_intended = report.latency_from_intended.as_ref();
        let all = from_intended.unwrap_or(&report.latency_from_sent);
        Self {
            broker: *workloads::cost(&report.broker),
            java: None,
            records_per_second: report.records_per_second,
            mb_per_second: report.mb_per_second,
            latencies_ms: [all.p50_ns, all.p99_ns, all.p99_9_ns, all.max_ns].map(|it| it.millis()),
            longest_ms_over_time: Vec::new(),
        }
    }
}

/// Creates the topic of a load if it asks for that, and waits until its partitions have leaders.
pub fn prepare_topic(load: &ProduceBenchOptions) -> Result<BenchTopicWithLeaders> {
    let connector = client_properties::connector(None)?;
    let mut admin = BenchAdminClient::connect(&load.bootstrap_server, &connector)?;
    if load.create_topic {
        admin.create_topic(&BenchTopicSpec {
            name: load.topic.clone(),
            partitions: load.partitions,
            replication_factor: load.replication_factor,
            replicas: Vec::new(),
            settings: load.settings()?,
        })?;
    }
    admin.topic(&load.topic)
}

/// The sum of an offset over all partitions.
pub fn offset_sum(topic: &BenchTopicWithLeaders, end: BenchOffsetSpec) -> Result<i64> {
    Ok(BenchAdminClient::offsets(topic, end)?.iter().sum())
}
