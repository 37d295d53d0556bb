//! `chiplog bench workloads`: lists the built-in workloads, or prints one.

use std::io::Write;

use clap::Args;
use generator::workload::{BenchWorkload, BenchWorkloadAdjustments, built_in};

use crate::tool_error::{ToolError, ToolResult};

#[derive(Args)]
pub struct BenchWorkloadListOptions {
    /// Print this workload as TOML, to start a file from it.
    name: Option<String>,
}

pub fn run(options: &BenchWorkloadListOptions, out: &mut dyn Write) -> ToolResult {
    if let Some(name) = &options.name {
        let unknown = || ToolError::message(format!("{name}: {}", built_in::hint(name)));
        return Ok(out.write_all(built_in::toml(name).ok_or_else(unknown)?.as_bytes())?);
    }
    let width = built_in::names().map(str::len).max().unwrap_or(0);
    for name in built_in::names() {
        let workload = BenchWorkload::load(name, &BenchWorkloadAdjustments::default());
        let description = workload.map_err(ToolError::Message)?.description;
        writeln!(out, "{name:width$}  {description}")?;
    }
    Ok(())
}
