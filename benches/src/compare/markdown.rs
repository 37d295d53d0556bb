//! Formats the tables as text for the terminal, and as Markdown for docs/benchmarks.md.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use benches::{IoErrorContextExt, Result};

use crate::machine::MachineDescription;
use crate::summary::{BenchMetricMedianAndRange, BenchSummaryTableRow, short};

/// The lines between which a file's tables are replaced.
const BEGIN: &str = "<!-- bench-compare: begin -->";
const END: &str = "<!-- bench-compare: end -->";

/// A table with one line per metric.
pub fn text(lines: &[BenchSummaryTableRow]) -> String {
    let rows: Vec<[String; HEADS.len()]> = lines.iter().map(cells).collect();
    let heads = HEADS.map(str::to_owned);
    let width = |column: usize| {
        let cells = rows.iter().chain([&heads]).map(|row| &row[column]);
        cells.map(|it| it.chars().count()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..columns(lines)).map(width).collect();
    let mut out = String::new();
    for row in [&heads].into_iter().chain(&rows) {
        for (cell, width) in row.iter().zip(&widths) {
            let _ = write!(out, "{cell:width$}  ");
        }
        out.truncate(out.trim_end().len());
        out.push('\n');
    }
    out
}

/// A Markdown table, preceded by a description of the machine and the command.
pub fn markdown(
    lines: &[BenchSummaryTableRow],
    machine: &MachineDescription,
    command: &str,
    runs: usize,
) -> String {
    let mut out = String::new();
    let MachineDescription {
        processor,
        cores,
        memory_gib,
        kernel,
        file_system,
        date,
        ..
    } = machine;
    let _ = writeln!(out, "Measured {date} with\n\n    {command}\n");
    let _ = writeln!(
        out,
        "on {cores} cores of {processor}, {memory_gib} GiB, Linux {kernel}, {file_system}, \
         loopback. Medians of {runs} interleaved runs, spreads in brackets.\n"
    );
    let columns = columns(lines);
    let _ = writeln!(out, "| {} |", HEADS[..columns].join(" | "));
    let _ = writeln!(out, "|{}", "---|".repeat(columns));
    for line in lines {
        let _ = writeln!(out, "| {} |", cells(line)[..columns].join(" | "));
    }
    out
}

/// Replaces the text between the marker lines of a file, or the whole file if it has none.
pub fn write(path: &Path, tables: &str) -> Result<()> {
    let doing = || format!("writing {}", path.display());
    let old = fs::read_to_string(path).unwrap_or_default();
    let new = between_markers(&old, tables).unwrap_or_else(|| tables.to_owned());
    fs::write(path, new).context(doing())
}

fn between_markers(old: &str, tables: &str) -> Option<String> {
    let (before, rest) = old.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}\n{tables}{END}{after}"))
}

const HEADS: [&str; 11] = [
    "scenario",
    "measured",
    "chiplog",
    "Kafka",
    "bare loop",
    "Kafka ÷ chiplog",
    "chiplog ÷ bare",
    "chiplog on epoll",
    "epoll ÷ io_uring",
    "baseline",
    "chiplog ÷ baseline",
];

/// The number of columns: the last two are left out without a baseline.
fn columns(lines: &[BenchSummaryTableRow]) -> usize {
    match lines.iter().any(|line| line.baseline.is_some()) {
        true => HEADS.len(),
        false => HEADS.len() - 2,
    }
}

fn cells(line: &BenchSummaryTableRow) -> [String; HEADS.len()] {
    let spread = |spread: Option<BenchMetricMedianAndRange>| {
        spread.map_or_else(String::new, |it| it.to_string())
    };
    let ratio = |ratio: Option<f64>| ratio.map_or_else(String::new, short);
    [
        line.scenario.to_owned(),
        line.metric.to_owned(),
        spread(line.chiplog),
        spread(line.kafka),
        spread(line.floor),
        ratio(line.kafka_over_chiplog),
        ratio(line.chiplog_over_floor),
        spread(line.epoll),
        ratio(line.epoll_over_chiplog),
        spread(line.baseline),
        ratio(line.chiplog_over_baseline),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_between_markers_is_replaced() {
        let old = format!("head\n{BEGIN}\nold\n{END}\ntail\n");
        let new = between_markers(&old, "new\n").expect("markers");
        assert_eq!(new, format!("head\n{BEGIN}\nnew\n{END}\ntail\n"));
        assert_eq!(between_markers("no markers", "new"), None);
    }
}
