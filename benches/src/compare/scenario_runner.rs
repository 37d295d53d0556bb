//! Runs the scenarios, alternating between the participants.

mod acls;
mod alternating_slices;
mod clusters;
mod monitoring;
mod security;

use std::fs;
use std::path::PathBuf;

use benches::clock::Nanos;
use benches::process_cost::ProcessResourceUsage;
use benches::{BenchError, IoErrorContextExt, Result};
use serde::Serialize;

use crate::broker::{BenchBroker, BenchBrokerBinaryAndSettings};
use crate::compared_server::BenchServerUnderTest;
use crate::jvm_warm_up::JvmWarmUp;
use crate::kernel_events::KernelEventCounter;
use crate::machine::MachineDescription;
use crate::options::BenchScenario::{
    Cleaning, Consume, Counting, FailOver, GroupCommit, LargeCluster, OpenLoop, ProduceMax, Scrape,
    Small, SmallPaced, Startup, SystemCalls,
};
use crate::options::{
    BenchScenario, BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant,
};
use crate::summary::{AllBenchRunMetrics, BenchSummaryTableRow};
use crate::workloads::{self, GroupCommitBenchWorkload, NamedMetrics};
use crate::{binary_cache, child_process, cleaner_impact, markdown, memory_warm_up};

/// The time between the start of a broker and the measurement of its idle memory.
const IDLE: Nanos = Nanos(3_000_000_000);
/// The maximum duration of a warm-up at the maximum rate, which fills the disk.
const WARM_MAX_SECONDS: f64 = 15.0;

/// The maximum write rate of group-commit loads, to estimate their memory use.
const FLUSH_LOAD_BYTES_PER_S: f64 = 1.5e9;

/// Runs the comparison and prints its tables.
pub fn run(options: &BrokerComparisonBenchOptions) -> Result<()> {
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
    let mut contest = BenchScenarioRunner {
        options,
        dir: dir.clone(),
        samples: AllBenchRunMetrics::default(),
    };
    let outcome = contest.run();
    let removed = fs::remove_dir_all(&dir).context("removing the data");
    outcome?;
    removed?;
    print(options, &machine, &contest.samples)
}

/// The results in JSON.
#[derive(Serialize)]
struct BrokerComparisonBenchReport<'a> {
    command: &'a str,
    machine: &'a MachineDescription,
    lines: &'a [BenchSummaryTableRow],
    samples: &'a AllBenchRunMetrics,
}

fn print(
    options: &BrokerComparisonBenchOptions,
    machine: &MachineDescription,
    samples: &AllBenchRunMetrics,
) -> Result<()> {
    let lines = samples.lines();
    let arguments = std::env::args().skip(1).collect::<Vec<_>>().join(" ");
    let command =
        format!("cargo run --profile dist -p chiplog-benches --bin bench-compare -- {arguments}");
    println!("{}", markdown::text(&lines));
    if let Some(path) = &options.markdown {
        let tables = markdown::markdown(&lines, machine, &command, options.runs);
        markdown::write(path, &tables)?;
    }
    if let Some(path) = &options.json {
        let outcome = BrokerComparisonBenchReport {
            command: &command,
            machine,
            lines: &lines,
            samples,
        };
        let json = serde_json::to_string_pretty(&outcome)
            .map_err(|error| BenchError::Unusable(error.to_string()))?;
        fs::write(path, json).context(format!("writing {}", path.display()))?;
    }
    Ok(())
}

struct BenchScenarioRunner<'a> {
    options: &'a BrokerComparisonBenchOptions,
    dir: PathBuf,
    samples: AllBenchRunMetrics,
}

impl BenchScenarioRunner<'_> {
    fn run(&mut self) -> Result<()> {
        binary_cache::reload(self.options, &self.dir)?;
        if self.options.wants(Startup) {
            self.startup()?;
        }
        self.replicated()?;
        self.fail_over()?;
        self.security()?;
        self.monitoring()?;
        let measured = [Startup, FailOver, LargeCluster, Counting, Scrape];
        let starts_brokers = |it: BenchScenario| {
            !measured.contains(&it) && !it.is_replicated() && !it.is_of_security()
        };
        if !self.options.wants_any(starts_brokers) {
            return Ok(());
        }
        let start = |side| BenchServerUnderTest::start(side, self.options, &self.dir);
        let contestants = self
            .options
            .sides()
            .map(start)
            .collect::<Result<Vec<_>>>()?;
        self.warm_up(&contestants)?;
        if self.options.wants(ProduceMax) || self.options.wants(Consume) {
            self.prepare_sendfile()?;
            self.take_turns(&contestants, Self::produce_and_consume)?;
        }
        for scenario in [Small, SmallPaced, OpenLoop] {
            if self.options.wants(scenario) {
                self.take_turns(&contestants, |contest, contestant, run| {
                    contest.produce(scenario, contestant, run)
                })?;
            }
        }
        if self.options.wants(GroupCommit) {
            self.take_turns(&contestants, Self::group_commit)?;
        }
        if self.options.wants(SystemCalls) {
            self.take_turns(&contestants, Self::count_system_calls)?;
        }
        if self.options.wants(Cleaning) {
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

    /// Runs each load for some seconds without measuring it, because a JVM compiles code that runs
    /// often.
    fn warm_up(&mut self, contestants: &[BenchServerUnderTest]) -> Result<()> {
        let seconds = self.options.warmup;
        if seconds <= 0.0 {
            return Ok(());
        }
        for contestant in contestants.iter().filter(|it| it.pid().is_some()) {
            eprintln!("warming up {}", contestant.side.name());
            for scenario in [ProduceMax, Small, SmallPaced, OpenLoop] {
                let mut load = workloads::load(scenario, self.options, seconds);
                if scenario == ProduceMax {
                    load.duration = Some(seconds.min(WARM_MAX_SECONDS));
                }
                let topic = format!("warm-{}", scenario.name());
                contestant.produce(&topic, load)?;
                contestant.consume(&topic)?;
                contestant.delete(&topic)?;
            }
            if contestant.side == BrokerComparisonBenchParticipant::Kafka {
                self.warm_up_kafka(contestant)?;
            }
        }
        Ok(())
    }

    /// Repeats the selected ones of these loads until their costs are steady.
    fn warm_up_kafka(&self, kafka: &BenchServerUnderTest) -> Result<()> {
        let options = self.options;
        for scenario in [ProduceMax, Consume, Small, SmallPaced, OpenLoop] {
            if !options.wants(scenario) {
                continue;
            }
            self.until_steady(scenario, kafka.pid().as_slice())
                .run(|name| {
                    self.settle((options.produce_gb * 1.5e9) as u64);
                    let topic = format!("{}-{name}", scenario.name());
                    let load = workloads::load(scenario, options, options.seconds);
                    let produced = kafka.produce(&topic, load)?;
                    let figures = match scenario {
                        Consume => workloads::consume_figures(&kafka.consume(&topic)?),
                        _ => workloads::produce_figures(scenario, &produced),
                    };
                    kafka.delete(&topic).map(|()| figures)
                })?;
        }
        Ok(())
    }

    /// Repeats a load for the time of the warm-up, and at Kafka until its cost is steady. It gets a new name each time.
    fn warm_up_by(
        &self,
        scenario: BenchScenario,
        server: &BenchServerUnderTest,
        round: impl Fn(&str) -> Result<NamedMetrics>,
    ) -> Result<()> {
        let (seconds_min, pid, begun) = (self.options.warmup, server.pid(), Nanos::now());
        if server.side == BrokerComparisonBenchParticipant::Kafka && seconds_min > 0.0 {
            let steady = self.until_steady(scenario, pid.as_slice());
            return JvmWarmUp {
                seconds_min,
                ..steady
            }
            .run(round);
        }
        for number in (0..).take_while(|_| begun.elapsed().seconds() < seconds_min) {
            let name = format!("warm-{number}");
            let text = workloads::text(&round(&name)?);
            eprintln!("{} {} {name}: {text}", scenario.name(), server.side.name());
        }
        Ok(())
    }

    fn until_steady<'a>(&self, scenario: BenchScenario, pids: &'a [u32]) -> JvmWarmUp<'a> {
        JvmWarmUp {
            scenario: scenario.name(),
            pids,
            seconds_min: 0.0,
            seconds_max: self.options.warmup_max,
        }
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
        let produced = who.produce(&topic, load)?;
        let figures = workloads::produce_figures(ProduceMax, &produced);
        self.keep(ProduceMax, who.side, run, figures);
        if self.options.wants(Consume) {
            let consumed = who.consume(&topic)?;
            let figures = workloads::consume_figures(&consumed);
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
        let produced = who.produce(&topic, load)?;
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
                let consumed = who.consume(&topic)?;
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
