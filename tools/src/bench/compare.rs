//! `chiplog bench compare`: one workload against several targets, in turns.

use std::process::ExitCode;

use clap::Args;
use generator::clock::Nanos;
use generator::results::{BenchComparedTarget, BenchResults, BenchRunMeasurements};
use generator::steadiness::AGREEING_GROUPS;
use generator::target_comparison::{self, ROUNDS_FOR_VERDICT, ROUNDS_MAX, order_of_round};

use super::compared_targets::BenchTargetOptions;
use super::search;
use super::target::BenchTarget;
use super::workload_runner::{BenchWorkloadOptions, BenchWorkloadRunner, is_complete};

#[derive(Args)]
pub struct BenchCompareOptions {
    #[command(flatten)]
    targets: BenchTargetOptions,
    /// Number of measured rounds. A verdict needs at least 6.
    #[arg(long, default_value_t = ROUNDS_FOR_VERDICT, conflicts_with = "p99_limit", value_parser = clap::value_parser!(u32).range(1..=i64::from(ROUNDS_MAX)))]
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
    targets: &'a [BenchTarget],
    warm_ups: Vec<BenchComparedTarget>,
    results: BenchResults,
}

pub fn run(options: &BenchCompareOptions) -> Result<ExitCode, String> {
    let targets = options.targets.load(&options.workload)?;
    let cold = |target: &BenchTarget| BenchComparedTarget {
        name: target.cluster.name.clone(),
        ..Default::default()
    };
    let mut comparison = BenchComparisonRounds {
        runner: BenchWorkloadRunner::new(&options.workload, &targets)?,
        targets: &targets,
        warm_ups: targets.iter().map(cold).collect(),
        results: BenchResults::default(),
    };
    let limit = options.workload.p99_limit;
    let measured_min = limit.map_or(options.rounds, |_| search::RUNS_MIN);
    let rounds_min = measured_min + options.warmup_rounds.min(AGREEING_GROUPS as u32);
    let workloads = targets.iter().map(|it| &it.workload);
    comparison.runner.note_duration(workloads, rounds_min);
    let mut outcome = comparison.warm_up(options.warmup_rounds);
    // A warm-up leaves a result only if it ended early.
    if outcome.is_ok() && comparison.results.runs.is_empty() {
        if let Some(limit) = limit {
            outcome = comparison.search(limit);
        } else {
            outcome = comparison.measure(options.rounds);
            comparison.conclude();
        }
    }
    Ok(comparison.runner.finish(&comparison.results, outcome))
}

impl BenchComparisonRounds<'_> {
    fn warm_up(&mut self, rounds_max: u32) -> Result<(), String> {
        let mut figures = vec![Vec::new(); self.targets.len()];
        for round in 1..=rounds_max {
            for (index, BenchTarget { cluster, workload }) in self.targets.iter().enumerate() {
                let (warm_up, name) = (&mut self.warm_ups[index], &cluster.name);
                if warm_up.is_steady {
                    continue;
                }
                let label = format!("{name} warm-up {round}");
                let mut run = self.runner.run(cluster, workload, &label)?;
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
                let BenchTarget { cluster, workload } = &self.targets[index];
                let label = format!("{} {round}/{rounds}", cluster.name);
                let mut run = self.runner.run(cluster, workload, &label)?;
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

    fn search(&mut self, limit: Nanos) -> Result<(), String> {
        let outcome = search::run(&mut self.runner, self.targets, limit, &mut self.results);
        for run in &mut self.results.runs {
            let warm_up = self.warm_ups.iter().find(|it| it.name == run.target);
            let problems = &mut run.measurements.measuring_problems;
            problems.extend(warm_up.and_then(BenchComparedTarget::warning));
        }
        outcome
    }

    fn conclude(&mut self) {
        let completed = |target: &BenchTarget| -> Vec<&BenchRunMeasurements> {
            let runs = self.results.runs.iter();
            let runs = runs.filter(|run| run.target == target.cluster.name && is_complete(run));
            runs.map(|run| &run.measurements).collect()
        };
        let rounds: Vec<_> = self.targets.iter().map(completed).collect();
        let targets = self.warm_ups.clone();
        let workload = &self.targets[0].workload.name;
        let comparison = target_comparison::compare(workload, targets, &rounds);
        if comparison.rounds > 0 {
            self.results.comparisons.push(comparison);
        }
    }
}
