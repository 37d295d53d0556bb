//! `chiplog bench`: the load generator of benches/generator/, against any Kafka broker.

mod compare;
mod compared_targets;
mod output;
mod progress;
mod replace_file;
mod report;
mod run;
mod search;
mod signals;
mod target;
mod workload_runner;
mod workloads;

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Subcommand;
use generator::driver::ProgressObserver;

use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tool_error::run_tool;
use client::note;

/// What to measure.
#[derive(Subcommand)]
pub enum BenchSubcommand {
    /// Run a workload of producers and consumer groups, or search for its highest rate.
    Run(Box<run::BenchRunOptions>),
    /// Run a workload against several clusters or with several settings in turns, and report their ratios.
    Compare(Box<compare::BenchCompareOptions>),
    /// List the built-in workloads, or print one.
    Workloads(workloads::BenchWorkloadListOptions),
    /// Produce, as fast as possible or on schedule, and report rates, latencies and CPU time.
    Produce(Box<generator::produce::ProduceBenchOptions>),
    /// Consume a topic from its beginning and report rates and CPU time.
    Consume(Box<generator::consume::ConsumeBenchOptions>),
    /// Show saved results again, several side by side: as text, a page with plots, or for other tools.
    Report(Box<report::BenchReportOptions>),
}

impl BenchSubcommand {
    /// Whether it has topics to delete after a signal.
    pub fn catches_signals(&self) -> bool {
        matches!(self, Self::Run(_) | Self::Compare(_))
    }
}

/// Measures and prints the report.
pub fn run(bench: BenchSubcommand) -> ExitCode {
    match bench {
        BenchSubcommand::Run(options) => run::run(&options).unwrap_or_else(failure),
        BenchSubcommand::Compare(options) => compare::run(&options).unwrap_or_else(failure),
        BenchSubcommand::Workloads(options) => run_tool(workloads::run, &options),
        BenchSubcommand::Produce(options) => print(with_bar("Producing", |it| {
            generator::produce::run(*options, it)
        })),
        BenchSubcommand::Consume(options) => print(with_bar("Consuming", |it| {
            generator::consume::run(*options, it)
        })),
        BenchSubcommand::Report(options) => exit_code(report::run(*options)),
    }
}

fn with_bar<T>(label: &'static str, run: impl FnOnce(ProgressObserver<'_>) -> T) -> T {
    const STEPS: u32 = 1_000_000;
    let bar = ToolProgressBar::new(label, ProgressBarUnit::Percent, STEPS.into());
    let observer = |share: f64| bar.set_position((share * f64::from(STEPS)) as u64);
    match bar.is_hidden() {
        true => run(None),
        false => run(Some(&observer)),
    }
}

fn print<R: Display>(report: Result<R, generator::BenchError>) -> ExitCode {
    let report = report.map_err(|error| error.to_string());
    let print = |report| writeln!(io::stdout(), "{report}").map_err(|error| error.to_string());
    exit_code(report.and_then(print))
}

fn exit_code(result: Result<(), String>) -> ExitCode {
    result.map_or_else(failure, |()| ExitCode::SUCCESS)
}

fn failure(error: String) -> ExitCode {
    note!("chiplog bench: {error}");
    ExitCode::FAILURE
}
