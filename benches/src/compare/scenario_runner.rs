//! Runs the scenarios, alternating between the participants.

mod acls;
mod alternating_slices;
mod clusters;
mod coordinators;
mod monitoring;
mod probes;
mod production;
mod queue;
mod security;
mod shards;
mod sustained;
mod tiered;
mod warm_up;

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;

use generator::clock::Nanos;
use generator::process_cost::ProcessResourceUsage;
use generator::{IoErrorContextExt, Result};

use crate::broker::{BenchBroker, BenchBrokerBinaryAndSettings};
use crate::compared_server::BenchServerUnderTest;
use crate::jvm_warm_up::JvmWarmUpOutcome;
use crate::kernel_events::KernelEventCounter;
use crate::load_client::ComparedLoadClient;
use crate::machine::MachineDescription;
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::scenario::BenchScenario::{
    self, Cleaning, Consume, Counting, GroupCommit, OpenLoop, ProduceMax, Queue, Scrape, Shards,
    Small, SmallPaced, Startup, Sustained, SystemCalls, TieredDirectory,
};
use crate::summary::{AllBenchRunMetrics, BenchSummaryTableRow};
use crate::workloads::{self, GroupCommitBenchWorkload, NamedMetrics};
use crate::{binary_cache, child_process, cleaner_impact, memory_warm_up};

/// The time between the start of a broker and the measurement of its idle memory.
pub const IDLE: Nanos = Nanos(3_000_000_000);
/// The maximum write rate of group-commit loads, to estimate their memory use.
const FLUSH_LOAD_BYTES_PER_S: f64 = 1.5e9;

/// A side of the scenario sustained, with pairs of a second and its longest latency in ms.
type SustainedRunPauses = (BrokerComparisonBenchParticipant, Vec<(f64, f64)>);

/// All that a comparison measured.
pub struct BrokerComparisonResults {
    pub machine: MachineDescription,
    pub samples: AllBenchRunMetrics,
    pub warm_ups: Vec<JvmWarmUpOutcome>,
    pub pauses: Vec<SustainedRunPauses>,
}

/// Runs the selected scenarios.
pub fn measure(options: &BrokerComparisonBenchOptions) -> Result<BrokerComparisonResults> {
    options.check()?;
    let dir = options
        .data_dir
        .join(format!("bench-compare-{}", std::process::id()));
    fs::create_dir_all(&dir).context(format!("creating {}", dir.display()))?;
    let dir = dir
        .canonicalize()
        .context("looking for the data directory")?;
    if !options.skip_memory_touch {
        memory_warm_up::touch_free();
    }
    child_process::set_affinity(options.load_placement())?;
    let machine = MachineDescription::describe(&dir);
    let outcome = ComparedLoadClient::start(options, &dir).and_then(|client| {
        let mut runner = BenchScenarioRunner {
            options,
            dir: dir.clone(),
            client,
            samples: AllBenchRunMetrics::default(),
            warm_ups: RefCell::default(),
            pauses: Vec::new(),
        };
        runner.run()?;
        Ok(BrokerComparisonResults {
            machine,
            samples: runner.samples,
            warm_ups: runner.warm_ups.into_inner(),
            pauses: runner.pauses,
        })
    });
    let removed = fs::remove_dir_all(&dir).context("removing the data");
    outcome.and_then(|results| removed.map(|()| results))
}

impl BrokerComparisonResults {
    /// The lines of the table.
    pub fn lines(&self) -> Vec<BenchSummaryTableRow> {
        self.samples.lines(&self.warm_ups)
    }

    /// These results and those of other scenarios.
    pub fn followed_by(mut self, later: Self) -> Self {
        self.samples.append(later.samples);
        self.warm_ups.extend(later.warm_ups);
        self.pauses.extend(later.pauses);
        self
    }
}

struct BenchScenarioRunner<'a> {
    options: &'a BrokerComparisonBenchOptions,
    dir: PathBuf,
    client: ComparedLoadClient,
    samples: AllBenchRunMetrics,
    /// In a cell, because the rounds of a warm-up borrow the runner.
    warm_ups: RefCell<Vec<JvmWarmUpOutcome>>,
    pauses: Vec<SustainedRunPauses>,
}

impl BenchScenarioRunner<'_> {
    fn run(&mut self) -> Result<()> {
        binary_cache::reload(self.options, &self.dir)?;
        if self.options.wants(Startup) {
            self.startup()?;
        }
        self.replicated()?;
        if self.options.wants(Shards) {
            self.shards()?;
        }
        self.fail_over()?;
        self.quorum()?;
        self.security()?;
        self.monitoring()?;
        self.coordinators()?;
        if self.options.wants(Queue) {
            self.queue()?;
        }
        self.single_nodes()?;
        self.production()?;
        self.tiered()?;
        // Last, because the disk may be busy with its deletions for a while.
        if self.options.wants(Sustained) {
            self.sustained()?;
        }
        Ok(())
    }

    /// Runs the scenarios that share one broker for each side.
    fn single_nodes(&mut self) -> Result<()> {
        let with_own_brokers = [Startup, Sustained, Counting, Scrape, TieredDirectory];
        let shares_brokers = |it: BenchScenario| {
            !with_own_brokers.contains(&it)
                && !it.has_clusters()
                && !it.is_of_security()
                && !it.needs_kafka_4()
                && !it.needs_s3()
                && !it.is_of_production()
        };
        if !self.options.wants_any(shares_brokers) {
            return Ok(());
        }
        let start = |side| BenchServerUnderTest::start(side, self.options, &self.dir);
        let contestants = self
            .options
            .sides()
            .map(start)
            .collect::<Result<Vec<_>>>()?;
        self.warm_up_all_loads(&contestants)?;
        if self.options.wants(ProduceMax) || self.options.wants(Consume) {
            self.prepare_sendfile()?;
            self.warm_up_nodes(ProduceMax, &[ProduceMax], &contestants)?;
            self.take_turns(&contestants, Self::produce_and_consume)?;
        }
        for scenario in [Small, SmallPaced, OpenLoop] {
            if self.options.wants(scenario) {
                self.warm_up_nodes(scenario, &[scenario], &contestants)?;
                self.take_turns(&contestants, |contest, contestant, run| {
                    contest.produce(scenario, contestant, run)
                })?;
            }
        }
        if self.options.wants(GroupCommit) {
            for contestant in &contestants {
                self.warm_up_group_commit(contestant)?;
            }
            self.take_turns(&contestants, Self::group_commit)?;
        }
        if self.options.wants(SystemCalls) {
            self.warm_up_nodes(SystemCalls, &[ProduceMax, Small, OpenLoop], &contestants)?;
            self.take_turns(&contestants, Self::count_system_calls)?;
        }
        if self.options.wants(Cleaning) {
            self.warm_up_nodes(Cleaning, &[OpenLoop], &contestants)?;
            self.take_turns(&contestants, |contest, contestant, run| {
                let figures = cleaner_impact::measure(contest.options, contestant, run)?;
                if let Some(figures) = figures {
                    contest.keep(Cleaning, contestant.side, run, figures);
                }
                Ok(())
            })?;
        }
        contestants
            .into_iter()
            .try_for_each(BenchServerUnderTest::remove)
    }

    /// Measures the start of each broker several times, with empty directories.
    fn startup(&mut self) -> Result<()> {
        for run in 0..self.options.runs {
            for side in self.options.sides() {
                if let Some(make) = self.options.make(side)? {
                    let figures = self.start_and_idle(&make, run)?;
                    self.keep(Startup, side, run, figures);
                }
            }
        }
        Ok(())
    }

    fn start_and_idle(
        &self,
        make: &BenchBrokerBinaryAndSettings,
        run: usize,
    ) -> Result<NamedMetrics> {
        let dir = self.dir.join(format!("startup-{}-{run}", make.name()));
        let broker = BenchBroker::start(make, &dir, self.options.server_placement())?;
        let cost = || ProcessResourceUsage::of(broker.pid()).context("reading a broker's cost");
        let started = cost()?;
        IDLE.pause();
        let idle = cost()?;
        let cpu_percent = (idle.cpu_seconds - started.cpu_seconds) / IDLE.seconds() * 100.0;
        let start_ms = broker.started_within.seconds() * 1e3;
        let figures = vec![
            ("start to first answer, ms", start_ms),
            ("CPU time until then, s", started.cpu_seconds),
            ("resident when idle, MiB", idle.rss_kib as f64 / 1024.0),
            ("CPU in the first idle seconds, %", cpu_percent),
        ];
        broker.remove()?;
        Ok(figures)
    }

    fn prepare_sendfile(&self) -> Result<()> {
        let dir = self.dir.join("floor-sendfile");
        fs::create_dir_all(&dir).context(format!("creating {}", dir.display()))?;
        match self.options.wants_floor() {
            true => workloads::prepare_sendfile(&dir, self.options),
            false => Ok(()),
        }
    }

    fn take_turns(
        &mut self,
        contestants: &[BenchServerUnderTest],
        mut turn: impl FnMut(&mut Self, &BenchServerUnderTest, usize) -> Result<()>,
    ) -> Result<()> {
        for run in 0..self.options.runs {
            for contestant in contestants {
                self.settle((self.options.produce_gb * 1.5e9) as u64);
                turn(self, contestant, run)?;
            }
        }
        Ok(())
    }

    /// Writes dirty pages to disk, so that they do not affect the next measurement, and touches the
    /// memory that it will use.
    fn settle(&self, memory_bytes: u64) {
        rustix::fs::sync();
        if !self.options.skip_memory_touch {
            memory_warm_up::touch_again(memory_bytes);
        }
    }

    fn produce_and_consume(&mut self, who: &BenchServerUnderTest, run: usize) -> Result<()> {
        let topic = format!("max-{run}");
        let load = workloads::load(ProduceMax, self.options, 0.0);
        let produced = who.produce_with(&self.client, &topic, load)?;
        let figures = workloads::produce_figures(ProduceMax, &produced);
        self.keep(ProduceMax, who.side, run, figures);
        if self.options.wants(Consume) {
            let figures = who.consume_with(&self.client, &topic)?;
            self.keep(Consume, who.side, run, figures);
        }
        who.delete(&topic)
    }

    fn produce(
        &mut self,
        scenario: BenchScenario,
        who: &BenchServerUnderTest,
        run: usize,
    ) -> Result<()> {
        let topic = format!("{}-{run}", scenario.name());
        let load = workloads::load(scenario, self.options, self.options.seconds);
        let produced = who.produce_with(&self.client, &topic, load)?;
        who.delete(&topic)?;
        let figures = workloads::produce_figures(scenario, &produced);
        self.keep(scenario, who.side, run, figures);
        Ok(())
    }

    /// Measures the cost of flushing each append. The bare loops do not flush and are skipped.
    fn group_commit(&mut self, who: &BenchServerUnderTest, run: usize) -> Result<()> {
        if who.pid().is_none() {
            return Ok(());
        }
        let mut figures = Vec::new();
        for (number, kind) in GroupCommitBenchWorkload::all(self.options)
            .iter()
            .enumerate()
        {
            let mut pair = [(kind.flushed, true), (kind.unflushed, false)];
            // The order alternates.
            if run % 2 == 1 {
                pair.reverse();
            }
            for (name, flush) in pair {
                self.settle((self.options.seconds * FLUSH_LOAD_BYTES_PER_S) as u64);
                let topic = format!("flush-{number}-{flush}-{run}");
                let produced = who.produce(&topic, kind.load(flush))?;
                figures.push((name, produced.records_per_second));
                who.delete(&topic)?;
            }
        }
        self.keep(GroupCommit, who.side, run, figures);
        Ok(())
    }

    /// Runs the loads again and counts system calls. Their times are not recorded.
    fn count_system_calls(&mut self, who: &BenchServerUnderTest, run: usize) -> Result<()> {
        let Some(pid) = who.pid() else {
            return Ok(());
        };
        let mut all = Vec::new();
        for scenario in [ProduceMax, Small, OpenLoop] {
            let topic = format!("calls-{}-{run}", scenario.name());
            let mut load = workloads::load(scenario, self.options, self.options.seconds);
            let counter = KernelEventCounter::start(pid, &self.dir)?;
            // The counts include the warm-up, so the report must include it too.
            load.warmup = 0.0;
            let produced = who.produce(&topic, load)?;
            let counts = counter.stop()?;
            all.extend(workloads::kernel_figures(scenario, &produced, counts).unwrap_or_default());
            if scenario == ProduceMax {
                let counter = KernelEventCounter::start(pid, &self.dir)?;
                let consumed = who.consume_by(&who.plain(), &topic)?;
                let counts = counter.stop()?;
                all.extend(workloads::kernel_consume_figures(&consumed, counts));
            }
            who.delete(&topic)?;
        }
        self.keep(SystemCalls, who.side, run, all);
        Ok(())
    }

    fn keep(
        &mut self,
        scenario: BenchScenario,
        side: BrokerComparisonBenchParticipant,
        run: usize,
        figures: NamedMetrics,
    ) {
        let text = workloads::text(&figures);
        eprintln!("{} {} {run}: {text}", scenario.name(), side.name());
        self.samples.add(scenario, side, run, figures);
    }
}
