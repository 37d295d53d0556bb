//! Warms up the brokers and Java's client, because a JVM compiles code that runs often.
//!
//! A JVM is warmed up for a scenario just before its runs, since another load makes it discard compiled code. The
//! tables mark each JVM for which no warm-up of the scenario ended steady.

use generator::Result;
use generator::clock::Nanos;
use generator::produce::ProduceBenchOptions;

use super::BenchScenarioRunner;
use crate::compared_server::BenchServerUnderTest;
use crate::java_client;
use crate::jvm_warm_up::JvmWarmUp;
use crate::options::BrokerComparisonBenchParticipant;
use crate::scenario::BenchScenario::{
    self, Consume, GroupCommit, OpenLoop, ProduceMax, Small, SmallPaced, SystemCalls,
};
use crate::workloads::{self, BROKER_COST, CLIENT_COST, GroupCommitBenchWorkload, NamedMetrics};

/// The maximum duration of a warm-up at the maximum rate, which fills the disk.
const WARM_MAX_SECONDS: f64 = 15.0;

impl BenchScenarioRunner<'_> {
    /// Runs each load for some seconds at each broker, without measuring it.
    pub(super) fn warm_up_all_loads(&self, servers: &[BenchServerUnderTest]) -> Result<()> {
        let seconds = self.options.warmup;
        if seconds <= 0.0 {
            return Ok(());
        }
        for server in servers.iter().filter(|it| it.pid().is_some()) {
            eprintln!("warming up {}", server.side.name());
            for scenario in [ProduceMax, Small, SmallPaced, OpenLoop] {
                let mut load = workloads::load(scenario, self.options, seconds);
                if scenario == ProduceMax {
                    load.duration = Some(seconds.min(WARM_MAX_SECONDS));
                }
                let topic = format!("warm-{}", scenario.name());
                server.produce_with(&self.client, &topic, load)?;
                if self.options.wants(Consume) || self.options.wants(SystemCalls) {
                    server.consume_with(&self.client, &topic)?;
                }
                server.delete(&topic)?;
            }
        }
        Ok(())
    }

    /// Warms up the JVMs for a scenario that consists of `loads`.
    pub(super) fn warm_up_nodes(
        &self,
        scenario: BenchScenario,
        loads: &[BenchScenario],
        servers: &[BenchServerUnderTest],
    ) -> Result<()> {
        let options = self.options;
        let consumes = options.wants(Consume) || scenario == SystemCalls;
        for server in servers {
            self.warm_up_jvms(scenario, server.side, server.pid().as_slice(), |name| {
                let mut figures = Vec::new();
                for &kind in loads {
                    self.settle((options.produce_gb * 1.5e9) as u64);
                    let topic = format!("{}-{name}", kind.name());
                    let load = workloads::load(kind, options, options.seconds);
                    let produced = server.produce_with(&self.client, &topic, load)?;
                    figures.extend(workloads::produce_figures(kind, &produced));
                    if kind == ProduceMax && consumes {
                        figures.extend(server.consume_with(&self.client, &topic)?);
                    }
                    server.delete(&topic)?;
                }
                Ok(figures)
            })?;
        }
        Ok(())
    }

    /// A round has all loads of the scenario, with and without flushes, and lasts as long as one of them.
    pub(super) fn warm_up_group_commit(&self, server: &BenchServerUnderTest) -> Result<()> {
        let kinds = GroupCommitBenchWorkload::all(self.options);
        let loads = kinds.map(|it| [it.load(true), it.load(false)]).concat();
        self.warm_up_jvms(GroupCommit, server.side, server.pid().as_slice(), |name| {
            let mut cpu_us = 0.0;
            for (number, load) in loads.iter().enumerate() {
                let topic = format!("flush-{number}-{name}");
                let short = ProduceBenchOptions {
                    warmup: 0.0,
                    duration: Some(self.options.seconds / loads.len() as f64),
                    ..load.clone()
                };
                let produced = server.produce_with(&self.client, &topic, short)?;
                cpu_us += produced.broker.cpu_us_per_record;
                server.delete(&topic)?;
            }
            Ok(vec![("broker CPU-us for a record of each load", cpu_us)])
        })
    }

    /// Repeats a load for the time of the warm-up, and at Kafka until its cost is steady. It gets a new name each time.
    pub(super) fn warm_up_by(
        &self,
        scenario: BenchScenario,
        server: &BenchServerUnderTest,
        round: impl Fn(&str) -> Result<NamedMetrics>,
    ) -> Result<()> {
        let (seconds_min, pid, begun) = (self.options.warmup, server.pid(), Nanos::now());
        if server.side.is_kafka() && seconds_min > 0.0 {
            let warm_up = JvmWarmUp {
                seconds_min,
                ..self.until_steady(scenario, server.side.name(), pid.as_slice())
            };
            return self.run_and_record(&warm_up, round);
        }
        for number in (0..).take_while(|_| begun.elapsed().seconds() < seconds_min) {
            let name = format!("warm-{number}");
            let text = workloads::text(&round(&name)?);
            eprintln!("{} {} {name}: {text}", scenario.name(), server.side.name());
        }
        Ok(())
    }

    /// Repeats a load at a side until the JVMs that take part are steady: Java's client, at the first side of a
    /// scenario, and Kafka's brokers.
    pub(super) fn warm_up_jvms(
        &self,
        scenario: BenchScenario,
        side: BrokerComparisonBenchParticipant,
        broker_pids: &[u32],
        round: impl Fn(&str) -> Result<NamedMetrics>,
    ) -> Result<()> {
        let client_pid = self.client.jvm_pid().filter(|_| scenario.has_java_load());
        self.warm_up_with_client(scenario, client_pid, side, broker_pids, round)
    }

    /// Like `warm_up_jvms`, with the JVM that sends the load, if one does.
    pub(super) fn warm_up_with_client(
        &self,
        scenario: BenchScenario,
        client_pid: Option<u32>,
        side: BrokerComparisonBenchParticipant,
        broker_pids: &[u32],
        round: impl Fn(&str) -> Result<NamedMetrics>,
    ) -> Result<()> {
        if self.options.warmup <= 0.0 {
            return Ok(());
        }
        if let Some(pid) = client_pid {
            let (pids, key) = ([pid], (scenario.name(), java_client::NAME));
            let is_done = (self.warm_ups.borrow().iter()).any(|it| (it.scenario, it.jvm) == key);
            if is_done {
                // Another server has other versions of the requests.
                round("warm-client")?;
            } else {
                let warm_up = JvmWarmUp {
                    cost: CLIENT_COST,
                    ..self.until_steady(scenario, java_client::NAME, &pids)
                };
                self.run_and_record(&warm_up, |name| round(&format!("client-{name}")))?;
            }
        }
        if side.is_kafka() {
            let warm_up = self.until_steady(scenario, side.name(), broker_pids);
            self.run_and_record(&warm_up, round)?;
        }
        Ok(())
    }

    fn until_steady<'a>(
        &self,
        scenario: BenchScenario,
        jvm: &'static str,
        pids: &'a [u32],
    ) -> JvmWarmUp<'a> {
        JvmWarmUp {
            scenario: scenario.name(),
            jvm,
            pids,
            cost: BROKER_COST,
            seconds_min: 0.0,
            seconds_max: self.options.warmup_seconds_max(),
        }
    }

    fn run_and_record(
        &self,
        warm_up: &JvmWarmUp<'_>,
        round: impl FnMut(&str) -> Result<NamedMetrics>,
    ) -> Result<()> {
        let outcome = warm_up.run(round)?;
        self.warm_ups.borrow_mut().push(outcome);
        Ok(())
    }
}
