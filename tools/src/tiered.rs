//! `chiplog tiered`: restores topics from the bucket of tiered storage, lists it, and compares it with a cluster.
//! Kafka has no such tool.

pub mod bucket;
mod check;
mod compare;
pub mod completeness;
mod list;
mod metadata_topic;
mod observe;
mod rebuild_metadata;
mod restore;
mod restore_plan;
mod switches;

use std::process::ExitCode;

use clap::Subcommand;
use client::{note, terminal};

use crate::tool_error::{exit_code, run_tool};

#[derive(Subcommand)]
pub enum Command {
    /// Print the topics in the bucket, or the segments of one. Needs no cluster.
    List(list::Options),
    /// Print how topics would be restored from the bucket alone, and with --execute restore them.
    Restore(restore::Options),
    /// Compare the bucket with a cluster's metadata, and list orphans. Exits with 2 if records are missing.
    Check(check::Options),
}

pub fn run(command: &Command) -> ExitCode {
    match command {
        Command::List(options) => run_tool(list::run, options),
        Command::Restore(options) => run_tool(restore::run, options),
        Command::Check(options) => match check::run(options, &mut terminal::stdout()) {
            Ok(code) => code,
            Err(error) => exit_code(Err(error), |error| note!("{error}")),
        },
    }
}
