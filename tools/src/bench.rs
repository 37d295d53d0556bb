//! `chiplog bench`: the load harness of benches/, against any Kafka broker.

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Subcommand;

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
        BenchSubcommand::Produce(options) => print(benches::produce::run(*options)),
        BenchSubcommand::Consume(options) => print(benches::consume::run(*options)),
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
