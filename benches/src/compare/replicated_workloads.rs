//! Loads for clusters of three brokers in which each has a replica of every partition.

use generator::clock::Nanos;
use generator::process_cost::ProcessResourceUsage;
use generator::produce::{self, ProduceBenchOptions};
use generator::{IoErrorContextExt, Result};

use crate::cluster::{BROKERS, BenchPartitionLeaderPlacement, ThreeBrokerBenchCluster};
use crate::load_client::{ComparedLoadClient, ComparedProduceResult};
use crate::workloads::{NamedMetrics, PARTITIONS};

/// The partitions of the topic that the many-partitions scenario writes to.
const FEW_PARTITIONS: u32 = 10;
/// The time in which a new topic's replicas settle.
const SETTLE: Nanos = Nanos(5_000_000_000);
/// The time for which idle brokers are measured.
const IDLE: Nanos = Nanos(5_000_000_000);
/// Records per second while latencies are measured.
const CALM_RATE: u64 = 200;

impl ThreeBrokerBenchCluster {
    /// Produces to a new topic, and deletes it.
    pub fn produce(
        &self,
        client: &ComparedLoadClient,
        topic: &str,
        load: ProduceBenchOptions,
    ) -> Result<ComparedProduceResult> {
        self.create(topic, PARTITIONS, BenchPartitionLeaderPlacement::InTurn)?;
        let report = client.produce(self.load_to(topic, load))?;
        self.delete(topic)?;
        Ok(report)
    }

    /// Measures idle brokers and the latency of single records, `runs` times with few partitions and as
    /// often with `partitions`, all led by one broker.
    pub fn many_partitions(
        &self,
        partitions: u32,
        runs: usize,
        load: &ProduceBenchOptions,
    ) -> Result<Vec<NamedMetrics>> {
        let leaders = BenchPartitionLeaderPlacement::Only(BROKERS[0]);
        let calm = ProduceBenchOptions {
            one_record_in_flight: true,
            rate: Some(CALM_RATE),
            ..load.clone()
        };
        self.create("few", FEW_PARTITIONS, leaders)?;
        SETTLE.pause();
        let few = [
            "few partitions: leader's idle CPU, %",
            "few partitions: followers' idle CPU, %",
            "few partitions: p50, ms",
            "few partitions: p99, ms",
        ];
        let mut all = Vec::new();
        for _ in 0..runs {
            all.push(self.calm_figures(few, &calm)?);
        }
        self.create("many", partitions - FEW_PARTITIONS, leaders)?;
        SETTLE.pause();
        let many = [
            "many partitions: leader's idle CPU, %",
            "many partitions: followers' idle CPU, %",
            "many partitions: p50, ms",
            "many partitions: p99, ms",
        ];
        for figures in &mut all {
            figures.extend(self.calm_figures(many, &calm)?);
        }
        self.delete("few")?;
        self.delete("many")?;
        Ok(all)
    }

    fn calm_figures(
        &self,
        names: [&'static str; 4],
        load: &ProduceBenchOptions,
    ) -> Result<NamedMetrics> {
        let costs = || {
            let costs = self
                .brokers
                .iter()
                .map(|it| ProcessResourceUsage::of(it.pid()));
            let costs: Result<Vec<_>, _> = costs.collect();
            costs.context("reading a broker's cost")
        };
        let before = costs()?;
        IDLE.pause();
        let after = costs()?;
        let percent = before.iter().zip(&after).map(|(before, after)| {
            (after.cpu_seconds - before.cpu_seconds) / IDLE.seconds() * 100.0
        });
        let percent: Vec<f64> = percent.collect();
        let latency = produce::run(self.load_to("few", load.clone()))?.latency_from_sent;
        let figures = [
            percent[0],
            percent[1..].iter().sum(),
            latency.p50_ns.millis(),
            latency.p99_ns.millis(),
        ];
        Ok(names.into_iter().zip(figures).collect())
    }

    /// Directs a load to a topic that exists.
    pub fn load_to(&self, topic: &str, load: ProduceBenchOptions) -> ProduceBenchOptions {
        ProduceBenchOptions {
            bootstrap_server: self.brokers[0].address.to_string(),
            broker_pid: self.pids(),
            topic: topic.to_owned(),
            verify_offsets: true,
            ..load
        }
    }
}
