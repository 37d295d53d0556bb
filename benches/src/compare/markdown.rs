//! Formats the tables as text for the terminal, and as Markdown for docs/benchmarks.md.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use generator::{IoErrorContextExt, Result};

use crate::java_client;
use crate::kafka_process::KafkaMajorVersion;
use crate::machine::MachineDescription;
use crate::options::BrokerComparisonBenchOptions;
use crate::options::BrokerComparisonBenchParticipant::{
    self, Baseline, Chiplog, ChiplogEpoll, ChiplogKraft, Floor, Kafka, Kafka4,
};
use crate::scenario::BenchScenario;
use crate::summary::{BenchSummaryTableRow, short};

/// In the lines between which a file's table is replaced.
pub const MARKER: &str = "bench-compare";
/// Follows the figures of a Kafka, or the name of a scenario with Java's client, that was not warm.
const NOT_WARM: &str = "†";

/// A table with one line per metric.
pub struct BenchComparisonTable {
    /// Each begins with its head.
    columns: Vec<Vec<String>>,
}

impl BenchComparisonTable {
    /// The columns of a baseline, of chiplog with KRaft and of Kafka 4 are left out if these did not take part.
    pub fn new(lines: &[BenchSummaryTableRow], options: &BrokerComparisonBenchOptions) -> Self {
        let column =
            |head: &str, jvm: &str, cell: &dyn Fn(&BenchSummaryTableRow) -> Option<String>| {
                let marked = |line: &BenchSummaryTableRow| match cell(line) {
                    Some(text) if line.not_warm.contains(&jvm) => format!("{text} {NOT_WARM}"),
                    other => other.unwrap_or_default(),
                };
                let cells = lines.iter().map(marked);
                [head.to_owned()]
                    .into_iter()
                    .chain(cells)
                    .collect::<Vec<_>>()
            };
        let spread = |head: &str, side: BrokerComparisonBenchParticipant| {
            column(head, side.name(), &|line| {
                line.of(side).map(|it| it.to_string())
            })
        };
        // A ratio stays a plain number, for scripts.
        let ratio = |head: &str, of: fn(&BenchSummaryTableRow) -> Option<f64>| {
            column(head, "", &|line| of(line).map(short))
        };
        let [kafka, kafka_4] = [Kafka, Kafka4].map(|side| options.label(side));
        let if_measured = |side, column| {
            lines
                .iter()
                .any(|it| it.of(side).is_some())
                .then_some(column)
        };
        let columns = [
            Some(column("scenario", java_client::NAME, &|it| {
                Some(it.scenario.to_owned())
            })),
            Some(column("measured", "", &|it| Some(it.metric.to_owned()))),
            Some(spread("chiplog", Chiplog)),
            Some(spread(&kafka, Kafka)),
            if_measured(Kafka4, spread(&kafka_4, Kafka4)),
            Some(spread("bare loop", Floor)),
            Some(ratio(&format!("{kafka} ÷ chiplog"), |it| {
                it.kafka_over_chiplog
            })),
            if_measured(
                Kafka4,
                ratio(&format!("{kafka_4} ÷ chiplog"), |it| {
                    it.kafka_4_over_chiplog
                }),
            ),
            Some(ratio("chiplog ÷ bare", |it| it.chiplog_over_floor)),
            Some(spread("chiplog on epoll", ChiplogEpoll)),
            Some(ratio("epoll ÷ io_uring", |it| it.epoll_over_chiplog)),
            if_measured(ChiplogKraft, spread("chiplog with KRaft", ChiplogKraft)),
            if_measured(
                ChiplogKraft,
                ratio("KRaft ÷ ZooKeeper", |it| it.kraft_over_chiplog),
            ),
            if_measured(Baseline, spread("baseline", Baseline)),
            if_measured(
                Baseline,
                ratio("chiplog ÷ baseline", |it| it.chiplog_over_baseline),
            ),
        ];
        Self {
            columns: columns.into_iter().flatten().collect(),
        }
    }

    /// Leaves out the columns without a value.
    pub fn without_empty_columns(mut self) -> Self {
        self.columns
            .retain(|column| column[1..].iter().any(|cell| !cell.is_empty()));
        self
    }

    /// The table for a terminal.
    pub fn text(&self) -> String {
        let width = |column: &Vec<String>| column.iter().map(|it| it.chars().count()).max();
        let widths: Vec<usize> = self.columns.iter().filter_map(width).collect();
        let mut out = String::new();
        for row in self.rows() {
            for (cell, width) in row.iter().zip(&widths) {
                let _ = write!(out, "{cell:width$}  ");
            }
            out.truncate(out.trim_end().len());
            out.push('\n');
        }
        out + &self.footnote()
    }

    /// The table as Markdown.
    pub fn markdown(&self) -> String {
        let mut out = String::new();
        for (number, row) in self.rows().enumerate() {
            let _ = writeln!(out, "| {} |", row.join(" | "));
            if number == 0 {
                let _ = writeln!(out, "|{}", "---|".repeat(row.len()));
            }
        }
        out + &self.footnote()
    }

    fn rows(&self) -> impl Iterator<Item = Vec<&str>> {
        let rows = 0..self.columns.first().map_or(0, Vec::len);
        rows.map(|row| self.columns.iter().map(|it| it[row].as_str()).collect())
    }

    fn footnote(&self) -> String {
        if !self
            .columns
            .iter()
            .flatten()
            .any(|it| it.ends_with(NOT_WARM))
        {
            return String::new();
        }
        format!(
            "\n{NOT_WARM} Not warm: this JVM, or beside a scenario that of Java's client, had no three steady rounds \
             before the runs. Its figures may be too poor.\n"
        )
    }
}

/// The text before a Markdown table: the command, the machine and the client.
pub fn preface(
    machine: &MachineDescription,
    command: &str,
    options: &BrokerComparisonBenchOptions,
) -> String {
    let MachineDescription {
        processor,
        cores,
        memory_gib,
        kernel,
        file_system,
        date,
        ..
    } = machine;
    let mut out = format!(
        "Measured {date} with\n\n    {command}\n\n\
         on {cores} cores of {processor}, {memory_gib} GiB, Linux {kernel}, {file_system}, \
         loopback. Medians of {} interleaved runs, spreads in brackets.",
        options.runs
    );
    if options.wants(BenchScenario::Sustained) {
        let _ = write!(
            out,
            " Sustained is one run of {} minutes.",
            options.sustained_minutes
        );
    }
    if options.wants_java_client()
        && let Ok(jars) = options.kafka_jars(KafkaMajorVersion::Four)
    {
        let _ = write!(out, " The client is Kafka's Java client {}.", jars.version);
    }
    out + "\n\n"
}

/// Replaces the text between the marker lines of a file, or the whole file if it has none.
pub fn write(path: &Path, tables: &str) -> Result<()> {
    let doing = || format!("writing {}", path.display());
    let old = fs::read_to_string(path).unwrap_or_default();
    let new = between_markers(&old, MARKER, tables).unwrap_or_else(|| tables.to_owned());
    fs::write(path, new).context(doing())
}

/// Replaces the text between the lines with `marker`. A file without them gets them at its end, under `heading`.
pub fn write_section(path: &Path, marker: &str, heading: &str, text: &str) -> Result<()> {
    let old = fs::read_to_string(path).context(format!("reading {}", path.display()))?;
    let [begin, end] = marker_lines(marker);
    let appended = || format!("{old}\n## {heading}\n\n{begin}\n{text}{end}\n");
    let new = between_markers(&old, marker, text).unwrap_or_else(appended);
    fs::write(path, new).context(format!("writing {}", path.display()))
}

fn between_markers(old: &str, marker: &str, tables: &str) -> Option<String> {
    let [begin, end] = marker_lines(marker);
    let (before, rest) = old.split_once(&begin)?;
    let (_, after) = rest.split_once(&end)?;
    Some(format!("{before}{begin}\n{tables}{end}{after}"))
}

fn marker_lines(marker: &str) -> [String; 2] {
    ["begin", "end"].map(|side| format!("<!-- {marker}: {side} -->"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_between_markers_is_replaced() {
        let file = |table: &str| {
            format!(
                "head\n<!-- bench-compare: begin -->\n{table}<!-- bench-compare: end -->\ntail\n"
            )
        };
        let new = between_markers(&file("old\n"), MARKER, "new\n");
        assert_eq!(new, Some(file("new\n")));
        assert_eq!(between_markers("no markers", MARKER, "new"), None);
    }
}
