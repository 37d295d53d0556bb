//! The plots of a comparison, as SVG.

use std::fs;
use std::path::Path;

use generator::output::svg::{
    SvgBar, SvgBarPanel, SvgBarPlot, SvgLinePlot, SvgPlotLine, SvgPlotScale,
};
use generator::{IoErrorContextExt, Result};

use crate::options::BrokerComparisonBenchOptions;
use crate::scenario::BenchScenario::{
    self, FailOver, OpenLoop, ProduceMax, ReplicatedMax, ReplicatedPaced, Small,
};
use crate::scenario_runner::BrokerComparisonResults;
use crate::summary::BenchSummaryTableRow;

/// A scenario, one of its values, and a title for it that needs no knowledge of the scenarios.
type PlottedRow = (BenchScenario, &'static str, &'static str);

/// The rows of `bench-compare headline`.
pub const HEADLINE_ROWS: [PlottedRow; 4] = [
    (
        ProduceMax,
        "broker CPU-s/GB",
        "Batches of 128 KiB: CPU-seconds per GB",
    ),
    (
        Small,
        "broker CPU-us/record",
        "64 clients, one record each: CPU-µs per record",
    ),
    (
        OpenLoop,
        "broker CPU-s/GB",
        "At a fixed rate: CPU-seconds per GB",
    ),
    (Small, "p99, ms", "64 clients, one record each: p99 in ms"),
];
const REPLICATED_ROWS: [PlottedRow; 3] = [
    (
        ReplicatedMax,
        "broker CPU-s/GB",
        "At the highest rate: CPU-seconds per GB",
    ),
    (
        ReplicatedPaced,
        "broker CPU-us/record",
        "At 10 MB/s: CPU-µs per record",
    ),
    (
        ReplicatedPaced,
        "p99 from intended send, ms",
        "At 10 MB/s: p99 in ms",
    ),
];
/// The ends of the names of the plotted values of fail-over, which has them for each number of partitions.
const FAIL_OVER_VALUES: [&str; 2] = ["kill -9 to writes in all, ms", "longest gap, ms"];

/// A plot that was written.
pub struct WrittenComparisonPlot {
    pub file_name: &'static str,
    pub title: String,
}

/// Writes the plots for which there are results to `dir`.
pub fn write(
    dir: &Path,
    options: &BrokerComparisonBenchOptions,
    results: &BrokerComparisonResults,
) -> Result<Vec<WrittenComparisonPlot>> {
    let lines = results.lines();
    let panels = |rows: &[PlottedRow]| {
        let panel = |(scenario, metric, title): &PlottedRow| {
            let line = lines.iter().find(|it| it.is(*scenario, metric))?;
            Some(panel(title, line, options))
        };
        rows.iter().filter_map(panel).collect::<Vec<_>>()
    };
    let fail_over = lines.iter().filter(|it| {
        it.scenario == FailOver.name()
            && FAIL_OVER_VALUES.iter().any(|end| it.metric.ends_with(end))
    });
    let fail_over = fail_over.map(|it| panel(it.metric, it, options)).collect();
    let mut plots = Vec::new();
    for (file_name, subject, panels) in [
        ("node.svg", "One node", panels(&HEADLINE_ROWS)),
        (
            "replicas.svg",
            "Three replicas, all brokers",
            panels(&REPLICATED_ROWS),
        ),
        ("fail-over.svg", "Fail-over", fail_over),
    ] {
        if !panels.is_empty() {
            let title = format!("{subject} (less is better)");
            let plot = SvgBarPlot { title, panels };
            plots.push((file_name, plot.to_svg(), plot.title));
        }
    }
    if !results.pauses.is_empty() {
        let plot = pauses(options, results);
        plots.push(("sustained.svg", plot.to_svg(), plot.title));
    }
    let write = |(file_name, svg, title): (&'static str, String, String)| {
        let path = dir.join(file_name);
        let written = fs::create_dir_all(dir).and_then(|()| fs::write(&path, svg));
        written.context(format!("writing {}", path.display()))?;
        Ok(WrittenComparisonPlot { file_name, title })
    };
    plots.into_iter().map(write).collect()
}

fn panel(
    title: &str,
    line: &BenchSummaryTableRow,
    options: &BrokerComparisonBenchOptions,
) -> SvgBarPanel {
    let bar = |side| {
        line.of(side).map(|spread| SvgBar {
            label: options.label(side),
            value: spread.median,
            range: Some((spread.min, spread.max)),
        })
    };
    let title = match line.not_warm.is_empty() {
        true => title.to_owned(),
        false => format!("{title} (a JVM was not warm)"),
    };
    SvgBarPanel {
        title,
        bars: options.sides().filter_map(bar).collect(),
    }
}

fn pauses(
    options: &BrokerComparisonBenchOptions,
    results: &BrokerComparisonResults,
) -> SvgLinePlot {
    let lines = results.pauses.iter().map(|(side, longest)| SvgPlotLine {
        label: options.label(*side),
        // A second without an acknowledgement has no latency.
        points: longest
            .iter()
            .copied()
            .filter(|(_, ms)| *ms > 0.0)
            .collect(),
    });
    SvgLinePlot {
        title: "The longest latency of each second, while retention deletes segments".to_owned(),
        x_label: "seconds".to_owned(),
        y_label: "ms".to_owned(),
        x_axis: SvgPlotScale::Linear,
        y_axis: SvgPlotScale::Logarithmic,
        lines: lines.collect(),
    }
}
