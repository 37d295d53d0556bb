//! `bench-compare`: compares chiplog, Apache Kafka and the bare broker on one machine.
//!
//! All brokers start with new data directories on the same file system. Every scenario runs several times, and the
//! sides take turns, so that disturbances affect all of them. The program only stops processes and deletes data of
//! its own.

mod binary_cache;
mod broker;
mod child_process;
mod cluster;
mod disturbances;
mod document;
mod fail_over;
mod floor_process;
mod go_client;
mod jvm_warm_up;
mod kafka_process;
mod loads;
mod machine;
mod new_broker;
mod options;
mod page_cache;
mod results;
mod runner;
mod scenario;
mod servers;
mod side;
mod slow_node;
mod steady_consumer;
mod steady_producer;
mod table;
mod thread_cpu;
mod topic;

use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use generator::{BenchError, Result};

use options::{Options, RunOptions};
use runner::Comparison;
use scenario::Scenario;

/// Measures chiplog, Apache Kafka and the bare broker side by side.
#[derive(Parser)]
enum Command {
    /// Measure some scenarios, and print all their values.
    Run(RunOptions),
    /// Measure all published figures, and write them to docs/benchmarks.md, docs/sizing.md and README.md.
    Document(Options),
    /// Run the bare broker: check batches, assign offsets, write, serve consumers.
    FloorBroker(floor_process::Arguments),
}

fn main() -> ExitCode {
    let outcome = match Command::parse() {
        Command::Run(options) => run(&options),
        Command::Document(options) => document::write(&options),
        Command::FloorBroker(arguments) => arguments.serve(),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-compare: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &RunOptions) -> Result<()> {
    if options.common.disturb && !options.scenarios.iter().all(|it| it.is_replicated()) {
        let said = "--disturb needs --scenario steady-replicated or keyed-replicated, and no other";
        return Err(BenchError::Unusable(said.to_owned()));
    }
    let sides = options.sides()?;
    let sides = Vec::from_iter(&sides);
    let plan = Scenario::value_variants().iter().copied();
    let plan = plan.filter(|it| options.scenarios.contains(it));
    let plan = Vec::from_iter(plan.map(|it| Comparison::new(it, &sides)));
    let results = runner::measure(&options.common, &plan)?;
    print!("{}", table::markdown(&results.rows(), &sides));
    Ok(())
}
