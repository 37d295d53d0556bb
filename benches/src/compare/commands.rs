//! The commands `run`, `headline`, `small-batches` and `document`: what each measures by default, and what it writes.

use std::fs;
use std::path::{Path, PathBuf};

use generator::{BenchError, IoErrorContextExt, Result};
use serde::Serialize;

use crate::jvm_warm_up::JvmWarmUpOutcome;
use crate::machine::MachineDescription;
use crate::markdown::{self, BenchComparisonTable};
use crate::options::BrokerComparisonBenchParticipant::{Chiplog, Floor, Kafka4};
use crate::options::{BrokerComparisonBenchOptions, ComparedLoadClientKind};
use crate::plots::{self, HEADLINE_ROWS};
use crate::scenario::BenchScenario::{
    self, Consume, FailOver, OneInFlight, OpenLoop, ProduceMax, ReplicatedMax, ReplicatedPaced,
    Small, SmallPaced, Startup,
};
use crate::scenario_runner::{self, BrokerComparisonResults};
use crate::summary::{AllBenchRunMetrics, BenchSummaryTableRow};
use crate::workloads::CPU_PER_RECORD;

const DOCUMENT_DEFAULT: &str = "docs/benchmarks.md";
/// The default of `--warmup-max` for figures that are published.
const PUBLISHED_WARMUP_SECONDS_MAX: f64 = 600.0;

/// A table of the document.
struct BenchmarkDocumentSection {
    /// In its marker lines.
    marker: &'static str,
    /// The heading under which it is appended to a document without these lines.
    heading: &'static str,
    scenarios: &'static [BenchScenario],
}

const SECTIONS: [BenchmarkDocumentSection; 5] = [
    BenchmarkDocumentSection {
        marker: "bench-compare production",
        heading: "Loads of production",
        scenarios: BenchScenario::OF_PRODUCTION,
    },
    BenchmarkDocumentSection {
        marker: "bench-compare replicated production",
        heading: "Loads of production with three replicas",
        scenarios: BenchScenario::OF_REPLICATED_PRODUCTION,
    },
    BenchmarkDocumentSection {
        marker: markdown::MARKER,
        heading: "One node",
        scenarios: &[Startup, ProduceMax, Consume, Small, SmallPaced, OpenLoop],
    },
    BenchmarkDocumentSection {
        marker: "bench-compare replicas",
        heading: "Three replicas",
        scenarios: &[ReplicatedMax, ReplicatedPaced],
    },
    BenchmarkDocumentSection {
        marker: "bench-compare fail-over",
        heading: "Fail-over",
        scenarios: &[FailOver],
    },
];

/// It has other values of runs that the first of `SECTIONS` includes.
const SMALL_BATCHES: BenchmarkDocumentSection = BenchmarkDocumentSection {
    marker: "bench-compare small batches",
    heading: "Small batches",
    scenarios: BenchScenario::OF_SMALL_BATCHES,
};

/// Parts of the names of the values that the document leaves out. The runs are too short for the far tail.
const NOT_IN_DOCUMENT: [&str; 7] = [
    "CPU time until then",
    "CPU in the first idle seconds",
    "p50",
    "p99.9",
    "max from",
    "session's end",
    "until the exit",
];

/// Whether the document has this line. A fixed rate is given, and with it one unit of CPU time follows from the other.
fn is_in_document(line: &BenchSummaryTableRow) -> bool {
    let repeated = [
        (OpenLoop, "records/s"),
        (OpenLoop, "broker CPU-us/record"),
        (ReplicatedPaced, "records/s"),
        (ReplicatedPaced, "broker CPU-s/GB"),
    ];
    let mut of_production = BenchScenario::OF_PRODUCTION
        .iter()
        .chain(BenchScenario::OF_REPLICATED_PRODUCTION);
    if CPU_PER_RECORD.contains(&line.metric) && of_production.any(|it| it.name() == line.scenario) {
        // The others have their CPU time per GB.
        return line.is(OneInFlight, CPU_PER_RECORD[0]);
    }
    let is_long = BenchScenario::STEADY
        .map(BenchScenario::name)
        .contains(&line.scenario);
    (is_long || !NOT_IN_DOCUMENT.iter().any(|it| line.metric.contains(it)))
        && !repeated.iter().any(|(of, metric)| line.is(*of, metric))
}

/// The results in JSON.
#[derive(Serialize)]
struct BrokerComparisonBenchReport<'a> {
    command: &'a str,
    machine: &'a MachineDescription,
    lines: &'a [BenchSummaryTableRow],
    samples: &'a AllBenchRunMetrics,
    warm_ups: &'a [JvmWarmUpOutcome],
    /// For each side of sustained, pairs of a second and its longest latency in ms.
    pauses: Vec<(&'a str, &'a [(f64, f64)])>,
}

/// Runs the selected scenarios, and prints all their values.
pub fn run(options: &BrokerComparisonBenchOptions) -> Result<()> {
    let results = scenario_runner::measure(options)?;
    let table = BenchComparisonTable::new(&results.lines(), options);
    let table = match options.sides.contains(&Kafka4) {
        true => table.without_empty_columns(),
        false => table,
    };
    write_outputs(options, &results, &table)
}

/// Measures the four values by which chiplog is compared with the current Kafka.
pub fn headline(mut options: BrokerComparisonBenchOptions) -> Result<()> {
    if !options.scenarios.is_empty() {
        let said = "headline has its own scenarios: leave out --scenario, or use the command run";
        return Err(BenchError::Unusable(said.to_owned()));
    }
    options.scenarios = HEADLINE_ROWS.map(|(scenario, ..)| scenario).to_vec();
    if options.sides.is_empty() {
        options.sides = vec![Chiplog, Kafka4, Floor];
    }
    options.client.get_or_insert(ComparedLoadClientKind::Java);
    options
        .warmup_max
        .get_or_insert(PUBLISHED_WARMUP_SECONDS_MAX);
    let results = scenario_runner::measure(&options)?;
    let all = results.lines();
    let rows = HEADLINE_ROWS.iter();
    let lines =
        rows.filter_map(|(scenario, metric, _)| all.iter().find(|it| it.is(*scenario, metric)));
    let lines: Vec<_> = lines.cloned().collect();
    let table = BenchComparisonTable::new(&lines, &options).without_empty_columns();
    write_outputs(&options, &results, &table)
}

/// Measures the CPU time for a record of franz-go's loads, in user mode and in the kernel.
pub fn small_batches(mut options: BrokerComparisonBenchOptions) -> Result<()> {
    if options.scenarios.is_empty() {
        options.scenarios = SMALL_BATCHES.scenarios.to_vec();
    }
    if let Some(other) = options.scenarios.iter().find(|it| !it.is_of_production()) {
        let said = format!(
            "franz-go does not send {}: use the command run",
            other.name()
        );
        return Err(BenchError::Unusable(said));
    }
    if options.plots.is_some() {
        let said = "small-batches has no plots: leave out --plots";
        return Err(BenchError::Unusable(said.to_owned()));
    }
    if options.sides.is_empty() {
        options.sides = vec![Chiplog, Kafka4, Floor];
    }
    options
        .warmup_max
        .get_or_insert(PUBLISHED_WARMUP_SECONDS_MAX);
    if let Some(path) = &options.markdown {
        fs::read_to_string(path).context(format!("reading {}", path.display()))?;
    }
    let results = scenario_runner::measure(&options)?;
    write_small_batches(&options.scenarios, &options, &results)?;
    write_json(&options, &results)
}

/// Measures the tables of the document, and writes each with its plots as soon as it is complete.
pub fn document(mut options: BrokerComparisonBenchOptions) -> Result<()> {
    let path = options
        .markdown
        .get_or_insert_with(|| PathBuf::from(DOCUMENT_DEFAULT))
        .clone();
    if options.sides.is_empty() {
        options.sides = vec![Chiplog, Kafka4, Floor];
    }
    options
        .warmup_max
        .get_or_insert(PUBLISHED_WARMUP_SECONDS_MAX);
    let in_tables = SECTIONS.iter().flat_map(|it| it.scenarios);
    if options.scenarios.is_empty() {
        options.scenarios = in_tables.clone().copied().collect();
    }
    let is_in_no_table = |it: &&BenchScenario| !in_tables.clone().any(|known| known == *it);
    if let Some(other) = options.scenarios.iter().find(is_in_no_table) {
        let said = format!(
            "no table of the document has {}: use the command run",
            other.name()
        );
        return Err(BenchError::Unusable(said));
    }
    if options.plots.is_some() {
        let said = "the document's plots go into a folder of its name: leave out --plots";
        return Err(BenchError::Unusable(said.to_owned()));
    }
    // What is missing must not show only after an hour.
    options.check()?;
    fs::read_to_string(&path).context(format!("reading {}", path.display()))?;
    let mut all: Option<BrokerComparisonResults> = None;
    for section in &SECTIONS {
        let mut selected = options.clone();
        selected
            .scenarios
            .retain(|it| section.scenarios.contains(it));
        if selected.scenarios.is_empty() {
            continue;
        }
        let results = scenario_runner::measure(&selected)?;
        write_section(&path, section, &selected, &results)?;
        write_small_batches(SMALL_BATCHES.scenarios, &selected, &results)?;
        let so_far = match all.take() {
            Some(earlier) => earlier.followed_by(results),
            None => results,
        };
        write_json(&options, all.insert(so_far))?;
    }
    Ok(())
}

fn write_section(
    path: &Path,
    section: &BenchmarkDocumentSection,
    options: &BrokerComparisonBenchOptions,
    results: &BrokerComparisonResults,
) -> Result<()> {
    let lines: Vec<_> = results.lines().into_iter().filter(is_in_document).collect();
    let table = BenchComparisonTable::new(&lines, options).without_empty_columns();
    println!("{}", table.text());
    let mut text = markdown::preface(&results.machine, &command(), options) + &table.markdown();
    let folder = format!("{}-plots", path.file_stem().unwrap_or_default().display());
    for plot in plots::write(&path.with_file_name(&folder), options, results)? {
        let folder = folder.replace(' ', "%20");
        text += &format!("\n![{}]({folder}/{})\n", plot.title, plot.file_name);
    }
    markdown::write_section(path, section.marker, section.heading, &text)
}

/// Prints the CPU time for a record of those `scenarios` that were measured, and writes it to the file of `--markdown`.
fn write_small_batches(
    scenarios: &[BenchScenario],
    options: &BrokerComparisonBenchOptions,
    results: &BrokerComparisonResults,
) -> Result<()> {
    let mut lines = results.lines();
    lines.retain(|line| {
        CPU_PER_RECORD.contains(&line.metric)
            && scenarios.iter().any(|it| it.name() == line.scenario)
    });
    if lines.is_empty() {
        return Ok(());
    }
    let table = BenchComparisonTable::new(&lines, options).without_empty_columns();
    println!("{}", table.text());
    let Some(path) = &options.markdown else {
        return Ok(());
    };
    let text = markdown::preface(&results.machine, &command(), options) + &table.markdown();
    markdown::write_section(path, SMALL_BATCHES.marker, SMALL_BATCHES.heading, &text)
}

fn write_outputs(
    options: &BrokerComparisonBenchOptions,
    results: &BrokerComparisonResults,
    table: &BenchComparisonTable,
) -> Result<()> {
    println!("{}", table.text());
    if let Some(path) = &options.markdown {
        let preface = markdown::preface(&results.machine, &command(), options);
        markdown::write(path, &(preface + &table.markdown()))?;
    }
    write_json(options, results)?;
    if let Some(dir) = &options.plots
        && plots::write(dir, options, results)?.is_empty()
    {
        eprintln!("no plot was written: the selected scenarios have none");
    }
    Ok(())
}

fn write_json(
    options: &BrokerComparisonBenchOptions,
    results: &BrokerComparisonResults,
) -> Result<()> {
    let Some(path) = &options.json else {
        return Ok(());
    };
    let pauses = results.pauses.iter();
    let report = BrokerComparisonBenchReport {
        command: &command(),
        machine: &results.machine,
        lines: &results.lines(),
        samples: &results.samples,
        warm_ups: &results.warm_ups,
        pauses: pauses
            .map(|(side, all)| (side.name(), all.as_slice()))
            .collect(),
    };
    let json = serde_json::to_string_pretty(&report)
        .map_err(|error| BenchError::Unusable(error.to_string()))?;
    fs::write(path, json).context(format!("writing {}", path.display()))
}

/// The command that repeats this one.
fn command() -> String {
    let arguments = std::env::args().skip(1).collect::<Vec<_>>().join(" ");
    let program = std::env::current_exe().unwrap_or_default();
    let profile = match program.ends_with("release/bench-compare") {
        true => "release",
        false => "dist",
    };
    format!("cargo run --profile {profile} -p chiplog-benches --bin bench-compare -- {arguments}")
}
