//! The tables and plots of searches for the highest rate.

use crate::output::columns::{BenchResultsColumn, BenchResultsView};
use crate::output::numbers::figure;
use crate::output::svg::{SvgLinePlot, SvgLineStyle, SvgPlotLine, SvgPlotScale};
use crate::output::tables::{
    ABSENT, BenchReportCell, BenchReportRow, BenchReportTable, BenchTableContent, BenchVerdictKind,
    positive,
};
use crate::results::{BenchRateSearch, BenchRateSearchStep, RateSearchLatencyKind};

/// The name of a percentile, and where steps have it.
type BenchStepPercentile = (&'static str, fn(&BenchRateSearchStep) -> Option<f64>);

const LIMITED_PERCENTILE: &str = "p99";
const PERCENTILES: [BenchStepPercentile; 3] = [
    ("p50", |it| it.p50_ms),
    (LIMITED_PERCENTILE, |it| Some(it.p99_ms)),
    ("p99.9", |it| it.p999_ms),
];

/// A search, as a series of the report.
struct BenchShownSearch<'a> {
    search: &'a BenchRateSearch,
    /// That of the column with its best run, so that both have the same colour.
    index: usize,
    label: &'a str,
}

impl BenchResultsView<'_> {
    /// The steps of each search, and the results of several side by side.
    pub(super) fn search_tables(&self) -> Vec<BenchReportTable> {
        let searches = self.shown_searches();
        let mut tables = Vec::from_iter(searches.iter().map(steps_table));
        if searches.len() > 1 {
            let row = |it: &BenchShownSearch<'_>| BenchReportRow {
                name: it.label.to_owned(),
                cells: vec![
                    cell(it.search.highest_records_per_second),
                    cell(Some(it.search.p99_ms_max)),
                ],
            };
            tables.push(BenchReportTable {
                title: "Highest rate".to_owned(),
                header: vec!["records/s".to_owned(), "limit of p99, ms".to_owned()],
                rows: searches.iter().map(row).collect(),
                content: BenchTableContent::Numbers,
                notes: Vec::new(),
            });
        }
        tables
    }

    /// A plot for each percentile with a curve for each search, and the stem of its file.
    pub(super) fn rate_plots(&self) -> Vec<(String, SvgLinePlot)> {
        let searches = self.shown_searches();
        let latency = common(searches.iter().map(|it| it.search.latency)).flatten();
        let limit = common(searches.iter().map(|it| it.search.p99_ms_max));
        let subject = match latency {
            Some(RateSearchLatencyKind::Publish) => "Publish latency",
            Some(RateSearchLatencyKind::EndToEnd) => "End-to-end latency",
            None => "Latency",
        };
        let plot = |(name, of): BenchStepPercentile| {
            let mut lines = Vec::<SvgPlotLine>::new();
            for shown in &searches {
                lines.resize_with(lines.len().max(shown.index + 1), Default::default);
                lines[shown.index] = SvgPlotLine {
                    label: match shown.search.latency.filter(|_| latency.is_none()) {
                        Some(own) => format!("{} ({})", shown.label, own.name()),
                        None => shown.label.to_owned(),
                    },
                    points: curve(shown.search, of),
                };
            }
            let plot = SvgLinePlot {
                title: format!("{subject} {name} by rate"),
                x_label: "records/s".to_owned(),
                y_label: "ms".to_owned(),
                x_axis: SvgPlotScale::Linear,
                y_axis: SvgPlotScale::Logarithmic,
                style: SvgLineStyle::WithMarkers,
                y_limit: limit.filter(|_| name == LIMITED_PERCENTILE),
                lines,
            };
            let has_points = plot.drawn_lines().next().is_some();
            has_points.then(|| (format!("rate-{}", name.replace('.', "")), plot))
        };
        PERCENTILES.into_iter().filter_map(plot).collect()
    }

    fn shown_searches(&self) -> Vec<BenchShownSearch<'_>> {
        let mut shown = Vec::<BenchShownSearch<'_>>::new();
        for search in &self.results.rate_searches {
            let is_its = |(index, column): &(usize, &BenchResultsColumn<'_>)| {
                let run = column.runs[0];
                (run.round.is_none() && run.target == search.target)
                    && (search.workload.as_ref()).is_none_or(|it| *it == run.workload)
                    && shown.iter().all(|it| it.index != *index)
            };
            let (index, label) = match self.columns.iter().enumerate().find(is_its) {
                Some((index, column)) => (index, &column.label),
                None => (self.columns.len() + shown.len(), &search.target),
            };
            shown.push(BenchShownSearch {
                search,
                index,
                label,
            });
        }
        shown
    }
}

/// The value that all have, if they agree.
fn common<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|it| it == first).then_some(first)
}

/// The latency at each fixed rate. Of two attempts the better one counts, as it does for the search.
fn curve(search: &BenchRateSearch, of: fn(&BenchRateSearchStep) -> Option<f64>) -> Vec<(f64, f64)> {
    let measured = search.steps.iter().filter(|it| it.p99_ms > 0.0);
    let mut steps =
        Vec::from_iter(measured.filter_map(|it| Some((it.intended_records_per_second?, it))));
    steps.sort_by(|(rate, step), (other_rate, other)| {
        (rate.total_cmp(other_rate))
            .then(step.failure.is_some().cmp(&other.failure.is_some()))
            .then(step.p99_ms.total_cmp(&other.p99_ms))
    });
    steps.dedup_by_key(|(rate, _)| *rate);
    let points = steps.into_iter();
    Vec::from_iter(points.filter_map(|(rate, step)| Some((rate, of(step)?))))
}

fn steps_table(&BenchShownSearch { search, label, .. }: &BenchShownSearch<'_>) -> BenchReportTable {
    let mut percentiles = PERCENTILES.to_vec();
    percentiles.retain(|(_, of)| search.steps.iter().any(|step| of(step).is_some()));
    let rows = search.steps.iter().map(|step| {
        let latencies = percentiles
            .iter()
            .map(|(_, of)| of(step).and_then(positive));
        let values = [Some(step.records_per_second)].into_iter().chain(latencies);
        let mut cells = Vec::from_iter(values.map(cell));
        cells[percentiles.len()].verdict = Some(match &step.failure {
            None => ("passed".to_owned(), BenchVerdictKind::Good),
            Some(failure) => (failure.clone(), BenchVerdictKind::Neutral),
        });
        BenchReportRow {
            name: match step.intended_records_per_second {
                Some(rate) => format!("{} records/s", figure(rate)),
                None => "without a fixed rate".to_owned(),
            },
            cells,
        }
    });
    let limit = search.p99_ms_max;
    let conclusion = match search.highest_records_per_second.map(figure) {
        Some(rate) => format!("The highest rate with p99 within {limit} ms: {rate} records/s."),
        None => format!("No rate that was tried passed with p99 within {limit} ms."),
    };
    let titles = percentiles.iter().map(|(name, _)| format!("{name}, ms"));
    BenchReportTable {
        title: format!("Rate search on {label}"),
        header: ["records/s".to_owned()].into_iter().chain(titles).collect(),
        rows: rows.collect(),
        content: BenchTableContent::Numbers,
        notes: vec![conclusion],
    }
}

fn cell(value: Option<f64>) -> BenchReportCell {
    value.map_or_else(|| ABSENT.to_owned(), figure).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::{BenchResults, examples};

    fn search(target: &str, latency: RateSearchLatencyKind) -> BenchRateSearch {
        let step = |rate: Option<f64>, p99_ms: f64| BenchRateSearchStep {
            intended_records_per_second: rate,
            records_per_second: 700.0,
            p50_ms: Some(p99_ms / 2.0),
            p99_ms,
            p999_ms: Some(p99_ms * 2.0),
            failure: (p99_ms > 10.0).then(|| "too slow".to_owned()),
        };
        BenchRateSearch {
            target: target.to_owned(),
            workload: Some("example".to_owned()),
            latency: Some(latency),
            p99_ms_max: 10.0,
            steps: vec![
                step(None, 90.0),
                step(Some(800.0), 60.0),
                step(Some(800.0), 40.0),
                step(Some(200.0), 4.0),
            ],
            highest_records_per_second: Some(200.0),
        }
    }

    fn plots(latencies: [RateSearchLatencyKind; 2]) -> Vec<(String, SvgLinePlot)> {
        let results = BenchResults {
            rate_searches: vec![search("a", latencies[0]), search("b", latencies[1])],
            runs: ["other", "a", "b"].map(|it| examples::run(it, 1)).into(),
            ..Default::default()
        };
        BenchResultsView::new(&results).rate_plots()
    }

    #[test]
    fn each_search_is_a_curve_of_its_better_attempts_in_the_colour_of_its_run() {
        let plots = plots([RateSearchLatencyKind::Publish; 2]);
        let limits = Vec::from_iter(plots.iter().map(|(stem, it)| (stem.as_str(), it.y_limit)));
        let expected = [
            ("rate-p50", None),
            ("rate-p99", Some(10.0)),
            ("rate-p999", None),
        ];
        assert_eq!(limits, expected);
        let plot = &plots[2].1;
        assert_eq!(plot.title, "Publish latency p99.9 by rate");
        let lines = plot.drawn_lines().map(|(at, it)| (at, it.label.as_str()));
        assert_eq!(Vec::from_iter(lines), [(1, "a"), (2, "b")]);
        assert_eq!(plot.lines[2].points, [(200.0, 8.0), (800.0, 80.0)]);
    }

    #[test]
    fn curves_of_different_latencies_name_them() {
        use RateSearchLatencyKind::{EndToEnd, Publish};
        let (_, plot) = plots([Publish, EndToEnd]).remove(0);
        assert_eq!(plot.title, "Latency p50 by rate");
        assert_eq!(plot.lines[2].label, "b (end-to-end)");
    }
}
