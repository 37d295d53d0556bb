//! The plots of a report: figures over time, latency by percentile, and the bars of a comparison.

use crate::output::BenchResultsView;
use crate::output::columns::distinct;
use crate::output::svg::{
    SvgBar, SvgBarPanel, SvgBarPlot, SvgLinePlot, SvgLineStyle, SvgPlotLine, SvgPlotScale,
};
use crate::output::tables::{BenchLatencyKind, LATENCY_KINDS, verdict_words, with_unit};
use crate::output::time_windows::windows;
use crate::results::BenchComparisonVerdict::{Better, Worse};
use crate::results::{
    BenchComparison, BenchIntervalSample, BenchRunMeasurements, BenchRunPhase, RecordedLatencies,
};

/// About one for each pixel. The intervals of a longer run are joined.
const POINTS_OVER_TIME: f64 = 600.0;
/// The percentiles end at 99.9999%.
const NINES_MAX: f64 = 6.0;
const POINTS_PER_NINE: f64 = 20.0;

/// A figure over time.
struct BenchTimePlotDefinition {
    file_stem: &'static str,
    title: &'static str,
    unit: &'static str,
    scale: SvgPlotScale,
    value: fn(&BenchIntervalSample) -> f64,
}

const TIME_PLOTS: [BenchTimePlotDefinition; 8] = [
    BenchTimePlotDefinition {
        file_stem: "produced",
        title: "Produced",
        unit: "records/s",
        scale: SvgPlotScale::Linear,
        value: |it| it.produced.records_per_second(it.seconds),
    },
    BenchTimePlotDefinition {
        file_stem: "consumed",
        title: "Consumed",
        unit: "records/s",
        scale: SvgPlotScale::Linear,
        value: |it| it.consumed.records_per_second(it.seconds),
    },
    BenchTimePlotDefinition {
        file_stem: "publish-p99",
        title: "Publish latency p99",
        unit: "ms",
        scale: SvgPlotScale::Logarithmic,
        value: |it| it.publish_latency.at_quantile(0.99).millis(),
    },
    BenchTimePlotDefinition {
        file_stem: "end-to-end-p99",
        title: "End-to-end latency p99",
        unit: "ms",
        scale: SvgPlotScale::Logarithmic,
        value: |it| it.end_to_end_latency.at_quantile(0.99).millis(),
    },
    BenchTimePlotDefinition {
        file_stem: "publish-max",
        title: "Longest publish latency",
        unit: "ms",
        scale: SvgPlotScale::Logarithmic,
        value: |it| it.publish_latency.max().millis(),
    },
    BenchTimePlotDefinition {
        file_stem: "lag",
        title: "Consumer lag",
        unit: "records",
        scale: SvgPlotScale::Linear,
        value: |it| it.lag_records as f64,
    },
    BenchTimePlotDefinition {
        file_stem: "catch-up",
        title: "Catch-up read",
        unit: "MB/s",
        scale: SvgPlotScale::Linear,
        value: |it| it.caught_up.mb_per_second(it.seconds),
    },
    BenchTimePlotDefinition {
        file_stem: "errors",
        title: "Errors",
        unit: "errors/s",
        scale: SvgPlotScale::Linear,
        value: |it| it.errors as f64 / it.seconds,
    },
];

impl BenchResultsView<'_> {
    /// The name and the content of a file for each plot.
    pub fn to_svg_files(&self) -> Vec<(String, String)> {
        let mut files = Vec::new();
        for (comparison, number) in self.results.comparisons.iter().zip(1..) {
            let name = match number {
                1 => "comparison.svg".to_owned(),
                number => format!("comparison-{number}.svg"),
            };
            files.push((name, comparison_plot(comparison).to_svg()));
        }
        let plots = [
            self.rate_plots(),
            self.percentile_plots(),
            self.time_plots(),
        ];
        for (stem, mut plot) in plots.into_iter().flatten() {
            plot.title = format!("{}: {}", plot.title, self.title());
            files.push((format!("{stem}.svg"), plot.to_svg()));
        }
        files
    }

    /// The plots of the latencies that were measured, each with the stem of its file.
    pub(super) fn percentile_plots(&self) -> Vec<(String, SvgLinePlot)> {
        let plot = |(kind, of): BenchLatencyKind| {
            let points = self.columns.iter();
            let plot = SvgLinePlot {
                title: format!("{kind} latency by percentile"),
                x_label: "percentile".to_owned(),
                y_label: "ms".to_owned(),
                x_axis: SvgPlotScale::Percentile,
                y_axis: SvgPlotScale::Logarithmic,
                style: SvgLineStyle::Plain,
                y_limit: None,
                lines: self.lines(points.map(|it| percentile_points(of(&it.measured))))?,
            };
            Some((format!("{}-percentiles", kind.to_lowercase()), plot))
        };
        LATENCY_KINDS.into_iter().filter_map(plot).collect()
    }

    /// The plots of the figures that are not always 0, each with the stem of its file.
    pub(super) fn time_plots(&self) -> Vec<(String, SvgLinePlot)> {
        let timelines = Vec::from_iter(self.columns.iter().map(|it| timeline(&it.measured)));
        let plot = |definition: &BenchTimePlotDefinition| {
            let point = |it: &BenchIntervalSample| {
                (it.start_seconds + it.seconds / 2.0, (definition.value)(it))
            };
            let points = timelines.iter().map(|it| it.iter().map(point).collect());
            let plot = SvgLinePlot {
                title: definition.title.to_owned(),
                x_label: "seconds".to_owned(),
                y_label: definition.unit.to_owned(),
                x_axis: SvgPlotScale::Linear,
                y_axis: definition.scale,
                style: SvgLineStyle::Plain,
                y_limit: None,
                lines: self.lines(points)?,
            };
            Some((definition.file_stem.to_owned(), plot))
        };
        TIME_PLOTS.iter().filter_map(plot).collect()
    }

    /// A line for each column; `None` if they have nothing to show.
    fn lines(&self, points: impl Iterator<Item = Vec<(f64, f64)>>) -> Option<Vec<SvgPlotLine>> {
        let lines = self.columns.iter().zip(points);
        let lines = Vec::from_iter(lines.map(|(column, points)| SvgPlotLine {
            label: column.label.clone(),
            points,
        }));
        let has_values = lines.iter().flat_map(|it| &it.points).any(|it| it.1 > 0.0);
        has_values.then_some(lines)
    }
}

/// The warm-up and the measured phase, which begins at 0.
fn timeline(run: &BenchRunMeasurements) -> Vec<BenchIntervalSample> {
    let is_shown = |it: &BenchIntervalSample| {
        matches!(it.phase, BenchRunPhase::WarmUp | BenchRunPhase::Measured)
    };
    let shown = run.intervals.iter().filter(|it| is_shown(it));
    let mut durations = Vec::from_iter(shown.map(|it| it.seconds));
    durations.sort_by(f64::total_cmp);
    let usual_seconds = durations.get(durations.len() / 2).copied().unwrap_or(0.0);
    let seconds = (durations.iter().sum::<f64>() / POINTS_OVER_TIME).max(usual_seconds * 0.6);
    let mut timeline = windows(&run.intervals, seconds);
    timeline.retain(is_shown);
    let warm_up = (timeline.iter()).filter(|it| it.phase == BenchRunPhase::WarmUp);
    let mut start_seconds = -warm_up.map(|it| it.seconds).sum::<f64>();
    for window in &mut timeline {
        window.start_seconds = start_seconds;
        start_seconds += window.seconds;
    }
    timeline
}

/// From 11%, since the shortest latency would stretch the axis, until the longest is reached.
fn percentile_points(latencies: &RecordedLatencies) -> Vec<(f64, f64)> {
    if latencies.is_empty() {
        return Vec::new();
    }
    let nines = (2.0 * latencies.count() as f64).log10().min(NINES_MAX);
    let steps = 1..=(nines * POINTS_PER_NINE) as u32;
    let quantiles = steps.map(|step| 1.0 - 10f64.powf(-f64::from(step) / POINTS_PER_NINE));
    Vec::from_iter(quantiles.map(|it| (it, latencies.at_quantile(it).millis())))
}

fn comparison_plot(comparison: &BenchComparison) -> SvgBarPlot {
    let panels = comparison.metrics.iter().map(|metric| {
        let values = comparison.targets.iter().zip(&metric.values);
        let bars = values.map(|(target, value)| SvgBar {
            label: target.name.clone(),
            value: value.median,
            range: Some((value.low, value.high)),
        });
        // A reader of the plot alone must not take such bars for a difference.
        let verdicts = metric.ratios.iter().flatten().map(|it| it.verdict);
        let doubts = verdicts.filter(|it| ![Better, Worse].contains(it));
        let doubts = distinct(doubts.map(|it| verdict_words(it).0));
        let title = with_unit(&metric.name, &metric.unit);
        SvgBarPanel {
            title: match doubts.is_empty() {
                true => title,
                false => format!("{title} ({})", doubts.join(", ")),
            },
            bars: bars.collect(),
        }
    });
    let (workload, rounds) = (&comparison.workload, comparison.rounds);
    SvgBarPlot {
        title: format!("{workload}: medians and spreads of {rounds} rounds"),
        panels: panels.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Nanos;
    use crate::results::examples;

    #[test]
    fn the_percentiles_reach_a_single_outlier() {
        let mut latencies = vec![Nanos(1000); 4999];
        latencies.push(Nanos(1_000_000_000));
        let points = percentile_points(&RecordedLatencies::of(&latencies));
        assert_eq!(points[0].1, 0.001);
        assert_eq!(points.last().unwrap().1.round(), 1000.0);
    }

    #[test]
    fn a_long_run_has_fewer_points_and_keeps_its_longest_latency() {
        let mut run = examples::run("a", 0).measurements;
        let usual = RecordedLatencies::of(&[Nanos(10)]);
        run.intervals
            .extend((1..=3000).map(|second| BenchIntervalSample {
                start_seconds: f64::from(second),
                seconds: 1.0,
                publish_latency: usual.clone(),
                ..Default::default()
            }));
        run.intervals[1234].publish_latency = RecordedLatencies::of(&[Nanos(2000)]);
        let timeline = timeline(&run);
        assert_eq!(timeline.len(), 601);
        assert_eq!([0, 1].map(|it| timeline[it].start_seconds), [-1.0, 0.0]);
        let longest = timeline[1..].iter().map(|it| it.publish_latency.max());
        assert_eq!(longest.max(), Some(Nanos(2000)));
    }
}
