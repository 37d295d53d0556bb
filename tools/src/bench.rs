//! `chiplog bench`: the load harness of benches/, against any Kafka broker.

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use benches::progress::BenchProgressObserver;
use clap::Subcommand;

use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use client::note;

/// What to measure.
#[derive(Subcommand)]
pub enum BenchSubcommand {
    /// Produce, as fast as possible or on schedule, and report rates, latencies and CPU time.
    Produce(Box<benches::produce::ProduceBenchOptions>),
    /// Consume a topic from its beginning and report rates and CPU time.
    Consume(Box<benches::consume::ConsumeBenchOptions>),
}

/// Measures and prints the report.
pub fn run(bench: BenchSubcommand) -> ExitCode {
    match bench {
        BenchSubcommand::Produce(options) => print(with_bar("Producing", |it| {
            benches::produce::run_observed(*options, it)
        })),
        BenchSubcommand::Consume(options) => print(with_bar("Consuming", |it| {
            benches::consume::run_observed(*options, it)
        })),
    }
}

fn with_bar<T>(label: &'static str, run: impl FnOnce(BenchProgressObserver<'_>) -> T) -> T {
    const STEPS: u32 = 1_000_000;
    let bar = ToolProgressBar::new(label, ProgressBarUnit::Percent, STEPS.into());
    let observer = |share: f64| bar.set_position((share * f64::from(STEPS)) as u64);
    match bar.is_hidden() {
        true => run(None),
        false => run(Some(&observer)),
    }
}

fn print<R: Display>(report: Result<R, benches::BenchError>) -> ExitCode {
    let report = report.map_err(|error| error.to_string());
    let print = |report| writeln!(io::stdout(), "{report}").map_err(|error| error.to_string());
    match report.and_then(print) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            note!("chiplog bench: {error}");
            ExitCode::FAILURE
        }
    }
}
