//! The scenarios with clusters of three brokers: replication and fail-over.

use generator::Result;
use generator::clock::Nanos;

use super::BenchScenarioRunner;
use crate::cluster::ThreeBrokerBenchCluster;
use crate::compared_server::BenchServerUnderTest;
use crate::load_client::ComparedLoadClient;
use crate::options::BrokerComparisonBenchParticipant;
use crate::scenario::BenchScenario::{
    self, FailOver, LargeCluster, ManyPartitions, Quorum, ReplicatedMax, ReplicatedPaced,
    SmallPaced,
};
use crate::{fail_over, quorum_fail_over, workloads};

impl BenchScenarioRunner<'_> {
    /// Compares clusters of three brokers.
    pub(super) fn replicated(&mut self) -> Result<()> {
        if !self.options.wants_any(BenchScenario::is_replicated) {
            return Ok(());
        }
        let options = self.options;
        let start = |side| {
            Ok((
                side,
                ThreeBrokerBenchCluster::start(side, options, &self.dir, "")?,
            ))
        };
        let clusters: Vec<_> = options.broker_sides().map(start).collect::<Result<_>>()?;
        let load = |scenario, seconds| workloads::load(scenario, options, seconds);
        if options.wants(ManyPartitions) {
            for (side, cluster) in &clusters {
                self.warm_up_cluster(ManyPartitions, SmallPaced, *side, cluster)?;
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
                    cluster.produce(&self.client, "warm", load(scenario, options.warmup))?;
                }
                self.warm_up_cluster(scenario, scenario, *side, cluster)?;
            }
            for run in 0..options.runs {
                for (side, cluster) in &clusters {
                    self.settle((options.produce_gb * 4e9) as u64);
                    let load = load(scenario, options.seconds);
                    let report = cluster.produce(&self.client, "load", load)?;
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
            let mut clusters = Vec::new();
            for side in options.broker_sides() {
                let cluster = fail_over::start(side, options, &dir)?;
                self.warm_up_cluster(FailOver, ReplicatedPaced, side, &cluster)?;
                clusters.push((side, cluster));
            }
            fail_over::of_leaders(options, clusters, |side, run, figures| {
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

    /// Compares clusters of three combined nodes.
    pub(super) fn quorum(&mut self) -> Result<()> {
        let (options, dir) = (self.options, self.dir.clone());
        if !options.wants(Quorum) {
            return Ok(());
        }
        for run in 0..options.runs {
            for side in options.broker_sides() {
                rustix::fs::sync();
                let figures = quorum_fail_over::of_start(side, options, &dir)?;
                self.keep(Quorum, side, run, figures);
            }
        }
        for &partitions in &options.led_partitions {
            for run in 0..options.runs {
                for side in options.broker_sides() {
                    rustix::fs::sync();
                    let figures = quorum_fail_over::of_kills(side, options, &dir, partitions)?;
                    self.keep(Quorum, side, run, figures);
                }
            }
        }
        Ok(())
    }

    /// Warms up the JVMs for `scenario` with the load of the scenario `kind`.
    fn warm_up_cluster(
        &self,
        scenario: BenchScenario,
        kind: BenchScenario,
        side: BrokerComparisonBenchParticipant,
        cluster: &ThreeBrokerBenchCluster,
    ) -> Result<()> {
        let generator = ComparedLoadClient::Generator;
        let client = if scenario.has_java_load() {
            &self.client
        } else {
            &generator
        };
        self.warm_up_jvms(scenario, side, &cluster.pids(), |_| {
            self.settle((self.options.produce_gb * 4e9) as u64);
            let load = workloads::load(kind, self.options, self.options.seconds);
            let result = cluster.produce(client, "warm", load)?;
            Ok(workloads::produce_figures(kind, &result))
        })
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
        let received = floor.produce_with(&self.client, "load", load)?;
        let (name, sent) = floor.consume_with(&self.client, "load")?[0];
        let figures = vec![(name, 3.0 * received.broker.cpu_seconds_per_gb + 2.0 * sent)];
        self.keep(
            ReplicatedMax,
            BrokerComparisonBenchParticipant::Floor,
            run,
            figures,
        );
        Ok(())
    }
}
