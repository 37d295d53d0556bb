//! `chiplog bench compare`: one workload against several clusters, in turns.

use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use generator::results::{BenchComparedTarget, BenchResults, BenchRunMeasurements};
use generator::steadiness::AGREEING_GROUPS;
use generator::target_comparison::{self, ROUNDS_FOR_VERDICT, ROUNDS_MAX, order_of_round};
use generator::workload::BenchWorkload;

use super::target::BenchTargetCluster;
use super::workload_runner::{BenchWorkloadOptions, BenchWorkloadRunner, is_complete};

const TARGETS_MAX: usize = 8;

#[derive(Args)]
pub struct BenchCompareOptions {
    /// A cluster, as NAME=host:port,host:port. Give at least two; the others are compared with the first.
    #[arg(long, required = true, value_name = "NAME=SERVERS", value_parser = of_target)]
    target: Vec<(String, String)>,
    /// A target's file with Kafka's client properties for TLS and SASL.
    #[arg(long, value_name = "NAME=FILE", value_parser = of_target)]
    command_config: Vec<(String, String)>,
    /// Process id of a target's broker on this machine, to compare CPU time and memory; can be repeated.
    #[arg(long, value_name = "NAME=PID", value_parser = of_target)]
    broker_pid: Vec<(String, String)>,
    /// Number of measured rounds. A verdict needs at least 6.
    #[arg(long, default_value_t = ROUNDS_FOR_VERDICT, value_parser = clap::value_parser!(u32).range(1..=i64::from(ROUNDS_MAX)))]
    rounds: u32,
    /// Maximum number of rounds in which a target is warmed until its figures are steady.
    #[arg(long, value_name = "ROUNDS", default_value_t = 15, value_parser = clap::value_parser!(u32).range(0..=i64::from(ROUNDS_MAX)))]
    warmup_rounds: u32,
    #[command(flatten)]
    workload: BenchWorkloadOptions,
}

/// A comparison in progress.
struct BenchComparisonRounds<'a> {
    runner: BenchWorkloadRunner<'a>,
    workload: &'a BenchWorkload,
    targets: &'a [BenchTargetCluster],
    warm_ups: Vec<BenchComparedTarget>,
    results: BenchResults,
}

pub fn run(options: &BenchCompareOptions) -> Result<ExitCode, String> {
    let workload = options.workload.load()?;
    let targets = options.targets()?;
    let cold = |target: &BenchTargetCluster| BenchComparedTarget {
        name: target.name.clone(),
        ..Default::default()
    };
    let mut comparison = BenchComparisonRounds {
        runner: BenchWorkloadRunner::new(&options.workload, &workload, &targets)?,
        workload: &workload,
        targets: &targets,
        warm_ups: targets.iter().map(cold).collect(),
        results: BenchResults::default(),
    };
    let rounds_min = options.rounds + options.warmup_rounds.min(AGREEING_GROUPS as u32);
    let runs_min = rounds_min * targets.len() as u32;
    comparison.runner.note_duration(&workload, runs_min);
    let mut outcome = comparison.warm_up(options.warmup_rounds);
    // A warm-up leaves a result only if it ended early.
    if outcome.is_ok() && comparison.results.runs.is_empty() {
        outcome = comparison.measure(options.rounds);
        comparison.conclude();
    }
    Ok(comparison.runner.finish(&comparison.results, outcome))
}

impl BenchCompareOptions {
    fn targets(&self) -> Result<Vec<BenchTargetCluster>, String> {
        if !(2..=TARGETS_MAX).contains(&self.target.len()) {
            return Err(format!("--target must be given 2 to {TARGETS_MAX} times"));
        }
        for (name, _) in self.command_config.iter().chain(&self.broker_pid) {
            if values_of(&self.target, name).is_empty() {
                return Err(format!("no --target has the name {name}"));
            }
        }
        let target = |(name, servers): &(String, String)| {
            let files = values_of(&self.command_config, name);
            let pids = values_of(&self.broker_pid, name);
            if values_of(&self.target, name).len() > 1 || files.len() > 1 {
                return Err(format!(
                    "{name} has more than one --target or --command-config"
                ));
            }
            if pids.is_empty() && !self.broker_pid.is_empty() {
                return Err(format!(
                    "{name} has no --broker-pid; give it for all targets or none"
                ));
            }
            let pids = pids.iter().map(|pid| {
                let parsed = pid.parse::<u32>();
                parsed.map_err(|_| format!("--broker-pid {name}={pid}: not a process id"))
            });
            let pids = pids.collect::<Result<_, _>>()?;
            BenchTargetCluster::new(name, servers, files.first().map(Path::new), pids)
        };
        self.target.iter().map(target).collect()
    }
}

impl BenchComparisonRounds<'_> {
    fn warm_up(&mut self, rounds_max: u32) -> Result<(), String> {
        let mut figures = vec![Vec::new(); self.targets.len()];
        for round in 1..=rounds_max {
            for (index, target) in self.targets.iter().enumerate() {
                let (warm_up, name) = (&mut self.warm_ups[index], &target.name);
                if warm_up.is_steady {
                    continue;
                }
                let label = format!("{name} warm-up {round}");
                let mut run = self.runner.run(target, self.workload, &label)?;
                if !is_complete(&run) {
                    let note =
                        format!("The comparison ended in warm-up round {round}, shown here.");
                    run.notes.push(note);
                    self.results.runs.push(run);
                    return Ok(());
                }
                run.measurements.intervals = Vec::new();
                figures[index].push(run.measurements);
                warm_up.warm_up_rounds = round;
                warm_up.is_steady = target_comparison::is_steady(&figures[index]);
                if warm_up.is_steady {
                    let line = format!("{name} is steady after {round} rounds.");
                    self.runner.note(&line);
                }
            }
        }
        Ok(())
    }

    fn measure(&mut self, rounds: u32) -> Result<(), String> {
        for round in 1..=rounds {
            for index in order_of_round(round - 1, self.targets.len()) {
                let target = &self.targets[index];
                let label = format!("{} {round}/{rounds}", target.name);
                let mut run = self.runner.run(target, self.workload, &label)?;
                run.round = Some(round);
                let is_last = !is_complete(&run);
                self.results.runs.push(run);
                if is_last {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn conclude(&mut self) {
        let completed = |target: &BenchTargetCluster| -> Vec<&BenchRunMeasurements> {
            let runs = self.results.runs.iter();
            let runs = runs.filter(|run| run.target == target.name && is_complete(run));
            runs.map(|run| &run.measurements).collect()
        };
        let rounds: Vec<_> = self.targets.iter().map(completed).collect();
        let targets = self.warm_ups.clone();
        let comparison = target_comparison::compare(&self.workload.name, targets, &rounds);
        if comparison.rounds > 0 {
            self.results.comparisons.push(comparison);
        }
    }
}

fn of_target(argument: &str) -> Result<(String, String), &'static str> {
    let (name, value) = argument.split_once('=').unwrap_or_default();
    match (name.trim(), value.trim()) {
        ("", _) | (_, "") => Err("write the name of a target, =, and a value"),
        (name, value) => Ok((name.to_owned(), value.to_owned())),
    }
}

fn values_of<'a>(arguments: &'a [(String, String)], target: &str) -> Vec<&'a str> {
    let of_target = arguments.iter().filter(|(name, _)| name == target);
    of_target.map(|(_, value)| value.as_str()).collect()
}
