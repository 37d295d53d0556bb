//! Lays a report out as one HTML page, which loads nothing. Its script only shows the values under
//! the pointer.

use data_encoding::BASE64;
use sha2::{Digest, Sha256};

use crate::output::columns::{BenchResultsColumn, BenchResultsView};
use crate::output::markup::escaped;
use crate::output::numbers::figure;
use crate::output::svg::{PLOT_STYLE, SvgLinePlot, series_classes};
use crate::output::tables::{
    BenchReportCell, BenchReportTable, BenchTableContent, BenchVerdictKind, LATENCY_KINDS, positive,
};

const PAGE_STYLE: &str = include_str!("../../../assets/page.css");
const SCRIPT: &str = include_str!("../../../assets/page.js");
const ICON: &str = include_str!("../../../../server/console/assets/icon.svg");
const PLOT_WIDTH: f64 = 560.0;
const PLOT_HEIGHT: f64 = 270.0;

impl BenchResultsView<'_> {
    /// The report for a browser.
    pub fn to_html(&self) -> String {
        let (title, style) = (escaped(&self.title()), [PAGE_STYLE, PLOT_STYLE].concat());
        let hash = |text: &str| BASE64.encode(&Sha256::digest(text));
        let (style_hash, script_hash) = (hash(&style), hash(SCRIPT));
        let (icon, body) = (BASE64.encode(ICON.as_bytes()), self.page_body());
        format!(
            r#"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; img-src data:; style-src 'sha256-{style_hash}'; script-src 'sha256-{script_hash}'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title} · chiplog bench</title>
<link rel="icon" href="data:image/svg+xml;base64,{icon}">
<style>{style}</style>
</head>
<body>
<main>
<p class="product">{ICON}chiplog bench</p>
<h1>{title}</h1>
{body}</main>
<script type="module">{SCRIPT}</script>
</body>
</html>
"#
        )
    }

    fn page_body(&self) -> String {
        let plots = |plots: Vec<(String, SvgLinePlot)>| all(&plots, |(_, plot)| plot_card(plot));
        let tables = |tables: Vec<BenchReportTable>| all(&tables, table_card);
        let summaries = self.columns.iter().enumerate().map(summary_card);
        let has_rounds = self.columns.iter().any(|it| it.runs.len() > 1);
        let (over_time, figures) = match has_rounds {
            true => (
                "Over time, round after round",
                "Figures of all rounds together",
            ),
            false => ("Over time", "Figures"),
        };
        let grid = if self.columns.len() > 3 {
            "stack"
        } else {
            "pairs"
        };
        [
            paragraphs("muted", &self.descriptions()),
            paragraphs("notice warning", &self.warnings()),
            paragraphs("notice", &self.notes()),
            section("", "summaries", summaries.collect()),
            section("Latency by rate", "pairs", plots(self.rate_plots())),
            section("", "stack", tables(self.conclusion_tables())),
            section("Latency", "pairs", plots(self.percentile_plots())),
            section(over_time, "pairs", plots(self.time_plots())),
            section(figures, grid, tables(self.figure_tables())),
            section("Setup", grid, tables(self.setting_tables())),
        ]
        .concat()
    }
}

fn all<T>(items: &[T], markup: impl Fn(&T) -> String) -> String {
    items.iter().map(markup).collect()
}

fn paragraphs(classes: &str, texts: &[String]) -> String {
    all(texts, |it| {
        format!("<p class=\"{classes}\">{}</p>\n", escaped(it))
    })
}

fn section(title: &str, layout: &str, cards: String) -> String {
    let heading = match title {
        _ if cards.is_empty() => return String::new(),
        "" => String::new(),
        title => format!("<h2>{title}</h2>\n"),
    };
    format!("<section>\n{heading}<div class=\"{layout}\">\n{cards}</div>\n</section>\n")
}

fn swatch(index: usize) -> String {
    format!("<span class=\"swatch {}\"></span>", series_classes(index))
}

fn summary_card((index, column): (usize, &BenchResultsColumn)) -> String {
    let run = &column.measured;
    let mut figures = Vec::new();
    let (name, amount, seconds) = match run.catch_up {
        Some(it) if run.produced.records == 0 => ("Catch-up read", it.read, it.seconds),
        _ => ("Produced", run.produced, run.seconds),
    };
    let rate = amount.records_per_second(seconds);
    figures.push((name.to_owned(), rate, "records/s"));
    figures.push((
        "Throughput".to_owned(),
        amount.mb_per_second(seconds),
        "MB/s",
    ));
    for (kind, of) in LATENCY_KINDS {
        let p99 = positive(of(run).at_quantile(0.99).millis());
        figures.extend(p99.map(|it| (format!("{kind} p99"), it, "ms")));
    }
    let figures = all(&figures, |(name, value, unit)| {
        let value = figure(*value);
        format!("<div><dt>{name}</dt><dd>{value} <small>{unit}</small></dd></div>")
    });
    let (swatch, label) = (swatch(index), escaped(&column.label));
    let rounds = match column.runs.len() {
        1 => String::new(),
        count => format!(" <small>{count} rounds together</small>"),
    };
    format!(
        "<div class=\"card summary\"><h2>{swatch}{label}{rounds}</h2><dl>{figures}</dl></div>\n"
    )
}

fn plot_card(plot: &SvgLinePlot) -> String {
    let drawing = plot.drawing(PLOT_WIDTH, PLOT_HEIGHT);
    let legend = plot.drawn_lines().zip(&drawing.points);
    let legend = String::from_iter(legend.map(|((index, line), points)| {
        let points = serde_json::to_string(points).expect("numbers and strings are JSON");
        // Apostrophes, which the points do not have, spare the escapes of JSON's quotes.
        let points = escaped(&points).replace("&quot;", "\"");
        let (swatch, label) = (swatch(index), escaped(&line.label));
        format!("<li data-points='{points}'>{swatch}<span>{label}</span><b></b></li>\n")
    }));
    let (title, markup) = (escaped(&plot.title), drawing.markup);
    format!(
        "<figure class=\"card\">\n<figcaption><h3>{title}</h3><output></output></figcaption>\n\
         <svg class=\"plot\" role=\"img\" aria-label=\"{title}\" tabindex=\"0\" \
         viewBox=\"0 0 {PLOT_WIDTH} {PLOT_HEIGHT}\">\n{markup}</svg>\n\
         <ul class=\"legend\">\n{legend}</ul>\n</figure>\n"
    )
}

fn table_card(table: &BenchReportTable) -> String {
    let header = match table.header.iter().all(String::is_empty) {
        true => String::new(),
        false => {
            let title = |it: &String| format!("<th scope=\"col\">{}</th>", escaped(it));
            let titles = all(&table.header, title);
            format!("<thead><tr><td></td>{titles}</tr></thead>\n")
        }
    };
    let rows = all(&table.rows, |row| {
        let (name, cells) = (escaped(&row.name), all(&row.cells, cell));
        format!("<tr><th scope=\"row\">{name}</th>{cells}</tr>\n")
    });
    let content = match table.content {
        BenchTableContent::Numbers => "numbers",
        BenchTableContent::Words => "words",
    };
    let (title, notes) = (escaped(&table.title), paragraphs("note", &table.notes));
    format!(
        "<div class=\"card\">\n<h3>{title}</h3>\n<div class=\"scrolling\">\
         <table class=\"{content}\" aria-label=\"{title}\">\n{header}<tbody>\n{rows}</tbody>\
         </table></div>\n{notes}</div>\n"
    )
}

fn cell(cell: &BenchReportCell) -> String {
    let verdict = all(cell.verdict.as_slice(), |(words, kind)| {
        let class = match kind {
            BenchVerdictKind::Good => "good",
            BenchVerdictKind::Bad => "bad",
            BenchVerdictKind::Doubtful => "doubtful",
            BenchVerdictKind::Neutral => "neutral",
        };
        format!("<span class=\"verdict {class}\">{}</span> ", escaped(words))
    });
    let spread = all(cell.spread.as_slice(), |it| {
        format!(" <small>{}</small>", escaped(it))
    });
    format!("<td>{verdict}{}{spread}</td>", escaped(&cell.value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::{BenchResults, BenchRunReport, examples};

    fn all_outputs(results: &BenchResults) -> String {
        let view = BenchResultsView::new(results);
        let plots = String::from_iter(view.to_svg_files().into_iter().map(|it| it.1));
        let lines = String::from_iter(view.to_producer_perf_lines().into_iter().map(|it| it.1));
        view.to_html() + &view.to_text() + &view.to_interval_log() + &plots + &lines
    }

    #[test]
    fn a_run_that_measured_nothing_has_no_undefined_figure() {
        let results = BenchResults {
            runs: vec![BenchRunReport::default()],
            ..Default::default()
        };
        for results in [results, BenchResults::default()] {
            let outputs = all_outputs(&results).replace(SCRIPT, "");
            assert!(!outputs.contains("NaN") && !outputs.contains("inf"));
            assert!(!outputs.contains("<figure"));
        }
    }

    #[test]
    fn extreme_numbers_of_a_file_give_valid_plots() {
        let mut results = examples::comparison();
        let extremes = [f64::MAX, -1.0, 0.0, 1e-300];
        for (run, extreme) in results.runs.iter_mut().zip(extremes) {
            let run = &mut run.measurements;
            (run.seconds, run.started_unix_ms) = (extreme, u64::MAX);
            (run.produced.records, run.accounting.lost) = (u64::MAX, u64::MAX);
            for interval in &mut run.intervals {
                (interval.seconds, interval.errors) = (extreme, u64::MAX);
            }
        }
        let outputs = all_outputs(&results);
        let mut paths = outputs.lines().filter(|it| it.starts_with("<path"));
        assert!(paths.clone().count() > 0);
        assert_eq!(
            paths.find(|it| it.contains("NaN") || it.contains("inf")),
            None
        );
    }
}
