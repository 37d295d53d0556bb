//! `chiplog bench run`: one workload against one cluster, once or in a search for the highest rate.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use generator::results::BenchResults;
use generator::workload::BenchWorkload;

use super::search;
use super::target::{BenchBrokerSources, BenchTarget, BenchTargetCluster};
use super::workload_runner::{BenchWorkloadOptions, BenchWorkloadRunner};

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
    /// Prometheus endpoints of the brokers, as host:port,host:port or as URLs, to measure their CPU time and memory.
    #[arg(long, value_name = "ENDPOINTS", conflicts_with = "broker_pid")]
    broker_metrics: Vec<String>,
    #[command(flatten)]
    workload: BenchWorkloadOptions,
}

pub fn run(options: &BenchRunOptions) -> Result<ExitCode, String> {
    let shared = &options.workload;
    let workload = BenchWorkload::load(&shared.workload, &shared.adjustments)?;
    if let Some(limit) = shared.p99_limit {
        search::check(&workload, limit)?;
    }
    let cluster = BenchTargetCluster::new(
        options.name.as_ref().unwrap_or(&options.bootstrap_server),
        &options.bootstrap_server,
        options.command_config.as_deref(),
        BenchBrokerSources {
            pids: options.broker_pid.clone(),
            metrics: options.broker_metrics.iter().map(String::as_str).collect(),
        },
    )?;
    let targets = [BenchTarget { cluster, workload }];
    let mut runner = BenchWorkloadRunner::new(shared, &targets)?;
    let [BenchTarget { cluster, workload }] = &targets;
    let mut results = BenchResults::default();
    let outcome = match shared.p99_limit {
        None => {
            let run = runner.run(cluster, workload, &workload.name);
            run.map(|run| results.runs.push(run))
        }
        Some(limit) => {
            runner.note_duration([&workload.at_rate(None)].into_iter(), search::RUNS_MIN);
            search::run(&mut runner, &targets, limit, &mut results)
        }
    };
    Ok(runner.finish(&results, outcome))
}
