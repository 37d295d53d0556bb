//! The scenarios with clusters of three brokers: replication and fail-over.

use benches::Result;
use benches::clock::Nanos;
use benches::process_cost::BenchCpuAndMemoryCost;

use super::BenchScenarioRunner;
use crate::broker::BenchBroker;
use crate::compared_server::BenchServerUnderTest;
use crate::options::BenchScenario::{
    FailOver, LargeCluster, ManyPartitions, ReplicatedMax, ReplicatedPaced,
};
use crate::options::{BenchScenario, BrokerComparisonBenchParticipant};
use crate::zk_cluster::ZkBenchCluster;
use crate::{fail_over, workloads};

impl BenchScenarioRunner<'_> {
    /// Compares clusters of three brokers.
    pub(super) fn replicated(&mut self) -> Result<()> {
        if !self.options.wants_any(BenchScenario::is_replicated) {
            return Ok(());
        }
        let options = self.options;
        let start = |side| Ok((side, ZkBenchCluster::start(side, options, &self.dir, "")?));
        let clusters: Vec<_> = options.broker_sides().map(start).collect::<Result<_>>()?;
        let load = |scenario, seconds| workloads::load(scenario, options, seconds);
        if options.wants(ManyPartitions) {
            for (side, cluster) in &clusters {
                let load = load(ManyPartitions, options.seconds);
                let all = cluster.many_partitions(options.many_partitions, options.runs, &load)?;
                for (run, figures) in all.into_iter().enumerate() {
                    self.keep(ManyPartitions, *side, run, figures);
                }
            }
        }
        for scenario in [ReplicatedMax, ReplicatedPaced] {
            if !options.wants(scenario) {
                continue;
            }
            for (side, cluster) in &clusters {
                // The maximum rate ends after its GB, long before a JVM is warm.
                let begin = Nanos::now();
                while begin.elapsed().seconds() < options.warmup {
                    cluster.produce("warm", load(scenario, options.warmup))?;
                }
                if *side == BrokerComparisonBenchParticipant::Kafka && options.warmup > 0.0 {
                    let pids: Vec<u32> = cluster.brokers.iter().map(BenchBroker::pid).collect();
                    self.until_steady(scenario, &pids).run(|_| {
                        let report = cluster.produce("warm", load(scenario, options.seconds))?;
                        Ok(workloads::produce_figures(scenario, &report))
                    })?;
                }
            }
            for run in 0..options.runs {
                for (side, cluster) in &clusters {
                    self.settle((options.produce_gb * 4e9) as u64);
                    let report = cluster.produce("load", load(scenario, options.seconds))?;
                    let figures = workloads::produce_figures(scenario, &report);
                    self.keep(scenario, *side, run, figures);
                }
                if scenario == ReplicatedMax && options.wants_floor() {
                    self.replicated_floor(run)?;
                }
            }
        }
        let mut clusters = clusters.into_iter();
        clusters.try_for_each(|(_, cluster)| cluster.remove())
    }

    /// Compares clusters whose brokers end.
    pub(super) fn fail_over(&mut self) -> Result<()> {
        let (options, dir) = (self.options, self.dir.clone());
        if options.wants(FailOver) {
            fail_over::of_leaders(options, &dir, |side, run, figures| {
                self.keep(FailOver, side, run, figures);
            })?;
        }
        if options.wants(LargeCluster) {
            for run in 0..options.runs {
                for side in options.broker_sides() {
                    rustix::fs::sync();
                    let figures = fail_over::of_large_cluster(side, options, &dir)?;
                    self.keep(LargeCluster, side, run, figures);
                }
            }
        }
        Ok(())
    }

    /// The sum of the bare loops for three replicas: each is received and written, and two are sent.
    fn replicated_floor(&mut self, run: usize) -> Result<()> {
        if run == 0 {
            self.prepare_sendfile()?;
        }
        self.settle((self.options.produce_gb * 1.5e9) as u64);
        let floor = BenchServerUnderTest::start(
            BrokerComparisonBenchParticipant::Floor,
            self.options,
            &self.dir,
        )?;
        let load = workloads::load(ReplicatedMax, self.options, 0.0);
        let per_gb =
            |cost: Option<BenchCpuAndMemoryCost>| cost.map_or(0.0, |cost| cost.cpu_seconds_per_gb);
        let received = per_gb(floor.produce("load", load)?.broker);
        let sent = per_gb(floor.consume("load")?.broker);
        let figures = vec![("broker CPU-s/GB", 3.0 * received + 2.0 * sent)];
        self.keep(
            ReplicatedMax,
            BrokerComparisonBenchParticipant::Floor,
            run,
            figures,
        );
        Ok(())
    }
}
