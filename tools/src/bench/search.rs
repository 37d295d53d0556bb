//! `--p99-limit`: searches for the highest rate of each target. The targets take turns, step by step.

use generator::clock::Nanos;
use generator::driver::{BenchGroupRead, BenchProducerRate};
use generator::results::{BenchRateSearch, BenchResults, BenchRunReport, RateSearchLatencyKind};
use generator::target_comparison::order_of_round;
use generator::workload::BenchWorkload;

use super::target::BenchTarget;
use super::workload_runner::{BenchWorkloadRunner, is_complete};

/// The run without a fixed rate, one rate that passes, and one that fails twice.
pub const RUNS_MIN: u32 = 4;

/// The search of one target.
struct BenchTargetSearch<'a> {
    target: &'a BenchTarget,
    search: BenchRateSearch,
    /// The best run, or the last one if none has passed.
    shown: Option<BenchRunReport>,
}

/// Checks that a workload allows a search.
pub fn check(workload: &BenchWorkload, limit: Nanos) -> Result<(), String> {
    let cause = if limit == Nanos(0) {
        "must be above 0"
    } else if workload.plan.producers.rate == BenchProducerRate::Idle {
        "needs producers that are not idle"
    } else if workload.plan.duration.is_none() {
        "needs the time for which each rate is tried; add --duration"
    } else {
        return Ok(());
    };
    Err(format!("--p99-limit {cause}"))
}

/// Leaves in `results` the searches, one run for each, and a run that ended them early; also after an error.
pub fn run<'a>(
    runner: &mut BenchWorkloadRunner<'a>,
    targets: &'a [BenchTarget],
    limit: Nanos,
    results: &mut BenchResults,
) -> Result<(), String> {
    let kind = latency_kind(targets);
    let mut searches = Vec::from_iter(targets.iter().map(|target| BenchTargetSearch {
        target,
        search: BenchRateSearch {
            target: target.cluster.name.clone(),
            workload: Some(target.workload.name.clone()),
            latency: Some(kind),
            p99_ms_max: limit.millis(),
            ..Default::default()
        },
        shown: None,
    }));
    let outcome = take_turns(runner, &mut searches, kind);
    for BenchTargetSearch { search, shown, .. } in searches {
        results.rate_searches.push(search);
        results.runs.extend(shown);
    }
    outcome.map(|incomplete| results.runs.extend(incomplete))
}

/// All targets get the same one, so that their curves can be compared.
fn latency_kind(targets: &[BenchTarget]) -> RateSearchLatencyKind {
    let mut plans = targets.iter().map(|it| &it.workload.plan);
    let has_end_to_end = plans.all(|plan| {
        plan.producers.acks != 0 && plan.groups.iter().any(|it| it.read == BenchGroupRead::Tail)
    });
    match has_end_to_end {
        true => RateSearchLatencyKind::EndToEnd,
        false => RateSearchLatencyKind::Publish,
    }
}

/// Returns the run that did not complete, if one ends the searches.
fn take_turns<'a>(
    runner: &mut BenchWorkloadRunner<'a>,
    searches: &mut [BenchTargetSearch<'a>],
    kind: RateSearchLatencyKind,
) -> Result<Option<BenchRunReport>, String> {
    let (count, mut round) = (searches.len(), 0);
    while round == 0 || searches.iter().any(|it| it.search.next_rate().is_some()) {
        for index in order_of_round(round, count) {
            let own = &mut searches[index];
            let rate = own.search.next_rate();
            if round > 0 && rate.is_none() {
                continue;
            }
            let (cluster, workload) = (&own.target.cluster, own.target.workload.at_rate(rate));
            let step = rate.map_or("highest rate".into(), |rate| format!("{rate} records/s"));
            let label = match count {
                1 => step.clone(),
                _ => format!("{} {step}", cluster.name),
            };
            let mut run = runner.run(cluster, &workload, &label)?;
            if !is_complete(&run) {
                let note = format!("The search ended early, in the run at {step}.");
                run.notes.push(note);
                return Ok(Some(run));
            }
            let is_best = own.search.add_step(&run.measurements, kind);
            if is_best || own.search.highest_records_per_second.is_none() {
                run.notes.push(format!(
                    "The search chose the rate, and its limit applies to the {} latency.",
                    kind.name()
                ));
                own.shown = Some(run);
            }
        }
        round += 1;
    }
    Ok(None)
}
