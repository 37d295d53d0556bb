//! `chiplog bench run`: one workload against one cluster, once or in a search for the highest rate.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use generator::clock::Nanos;
use generator::driver::{BenchGroupRead, BenchProducerRate};
use generator::rate_search::RateSearchLatencyKind;
use generator::results::{BenchRateSearch, BenchResults};
use generator::workload::BenchWorkload;
use generator::workload::units::parse_duration;

use super::target::BenchTargetCluster;
use super::workload_runner::{BenchWorkloadOptions, BenchWorkloadRunner, is_complete};

/// The run without a fixed rate, one rate that passes, and one that fails twice.
const SEARCH_RUNS_MIN: u32 = 4;

#[derive(Args)]
pub struct BenchRunOptions {
    /// Brokers to connect to first, as host:port,host:port.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: String,
    /// File with Kafka's client properties for TLS and SASL: security.protocol, ssl.* and sasl.*.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Name of the cluster in reports; its address by default.
    #[arg(long)]
    name: Option<String>,
    /// Process id of a broker on this machine, to measure its CPU time and memory; can be repeated.
    #[arg(long, value_name = "PID")]
    broker_pid: Vec<u32>,
    /// Search for the highest rate whose 99th percentile of latency is within this time, such as 10ms.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with = "rate")]
    p99_limit: Option<Nanos>,
    #[command(flatten)]
    workload: BenchWorkloadOptions,
}

pub fn run(options: &BenchRunOptions) -> Result<ExitCode, String> {
    let workload = options.workload.load()?;
    if let Some(limit) = options.p99_limit {
        check_search(&workload, limit)?;
    }
    let target = BenchTargetCluster::new(
        options.name.as_ref().unwrap_or(&options.bootstrap_server),
        &options.bootstrap_server,
        options.command_config.as_deref(),
        options.broker_pid.clone(),
    )?;
    let targets = std::slice::from_ref(&target);
    let mut runner = BenchWorkloadRunner::new(&options.workload, &workload, targets)?;
    let mut results = BenchResults::default();
    let outcome = match options.p99_limit {
        None => {
            let run = runner.run(&target, &workload, &workload.name);
            run.map(|run| results.runs.push(run))
        }
        Some(limit) => {
            let mut search = BenchRateSearch {
                target: target.name.clone(),
                p99_ms_max: limit.millis(),
                ..Default::default()
            };
            let outcome = search_rate(&mut runner, &target, &workload, &mut search, &mut results);
            results.rate_searches.push(search);
            outcome
        }
    };
    Ok(runner.finish(&results, outcome))
}

fn check_search(workload: &BenchWorkload, limit: Nanos) -> Result<(), String> {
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

/// Leaves the best run in `results`, or the last one if none has passed, and a run that ended the search early.
fn search_rate<'a>(
    runner: &mut BenchWorkloadRunner<'a>,
    target: &'a BenchTargetCluster,
    workload: &BenchWorkload,
    search: &mut BenchRateSearch,
    results: &mut BenchResults,
) -> Result<(), String> {
    let plan = &workload.plan;
    let has_tail = plan.groups.iter().any(|it| it.read == BenchGroupRead::Tail);
    let (kind, latency) = match has_tail && plan.producers.acks != 0 {
        true => (RateSearchLatencyKind::EndToEnd, "end-to-end"),
        false => (RateSearchLatencyKind::Publish, "publish"),
    };
    runner.note_duration(&workload.at_rate(None), SEARCH_RUNS_MIN);
    let mut rate = None;
    loop {
        let label = rate.map_or("highest rate".into(), |rate| format!("{rate} records/s"));
        let mut run = runner.run(target, &workload.at_rate(rate), &label)?;
        if !is_complete(&run) {
            let note = format!("The search ended early, in the run at {label}.");
            run.notes.push(note);
            results.runs.push(run);
            return Ok(());
        }
        let is_best = search.add_step(&run.measurements, kind);
        if is_best || search.highest_records_per_second.is_none() {
            run.notes.push(format!(
                "The search chose the rate, and its limit applies to the {latency} latency."
            ));
            results.runs = vec![run];
        }
        rate = search.next_rate();
        if rate.is_none() {
            return Ok(());
        }
    }
}
