//! Lays a report out as plain text. The conclusions and warnings come last, where a terminal shows them.

use client::terminal::single_line;

use crate::output::BenchResultsView;
use crate::output::tables::{BenchReportCell, BenchReportTable, BenchTableContent};

/// A longer text moves the rest of its own row, and not the whole column.
const ALIGNED_WIDTH_MAX: usize = 60;

impl BenchResultsView<'_> {
    /// The report for a terminal or a file.
    pub fn to_text(&self) -> String {
        let mut heading = vec![match &self.columns[..] {
            [only] => format!("{} on {}", self.title(), only.label),
            _ => self.title(),
        }];
        heading.extend(self.descriptions());
        let mut paragraphs = vec![heading];
        paragraphs.extend(self.setting_tables().iter().map(|it| lines(it, 0)));
        let figures = self.figure_tables();
        let name_width = figures.iter().map(name_width).max().unwrap_or(0);
        paragraphs.extend(figures.iter().map(|it| lines(it, name_width)));
        paragraphs.extend(self.conclusion_tables().iter().map(|it| lines(it, 0)));
        let notes = self.notes().into_iter().map(|it| format!("Note: {it}"));
        let warnings = self.warnings().into_iter();
        paragraphs.push(Vec::from_iter(
            notes.chain(warnings.map(|it| format!("Warning: {it}"))),
        ));
        let paragraphs = paragraphs
            .iter()
            .filter(|it| !it.is_empty())
            .map(|lines| String::from_iter(lines.iter().map(|line| single_line(line) + "\n")));
        Vec::from_iter(paragraphs).join("\n")
    }
}

/// The title stands above the names of the rows, which are indented.
fn lines(table: &BenchReportTable, name_width_min: usize) -> Vec<String> {
    let name_width = name_width(table).max(name_width_min);
    let names = table.rows.iter().map(|row| format!("  {}", row.name));
    let names = [table.title.clone()].into_iter().chain(names);
    let mut lines = Vec::from_iter(names.map(|it| left_aligned(&it, name_width)));
    for (index, title) in table.header.iter().enumerate() {
        let absent = BenchReportCell::default();
        let cells = table.rows.iter();
        let cells = Vec::from_iter(cells.map(|row| row.cells.get(index).unwrap_or(&absent)));
        for (line, text) in lines.iter_mut().zip(column(title, &cells, table.content)) {
            *line += &format!("  {text}");
        }
    }
    let lines = lines.iter().map(|line| line.trim_end().to_owned());
    let notes = table.notes.iter().map(|note| format!("  {note}"));
    lines.chain(notes).collect()
}

/// The title and the cells, in equal widths. Values, spreads and verdicts are each aligned.
fn column(title: &str, cells: &[&BenchReportCell], content: BenchTableContent) -> Vec<String> {
    const NUMBER_WIDTH_MIN: usize = 10;
    let spread = |cell: &BenchReportCell| cell.spread.as_ref().map(|it| format!(" ({it})"));
    let spreads = Vec::from_iter(cells.iter().map(|it| spread(it).unwrap_or_default()));
    let spread_width = widest(&spreads);
    let value_width = widest(cells.iter().map(|it| &it.value));
    let value_width = match spread_width {
        0 => value_width.max(widest([title])).max(NUMBER_WIDTH_MIN),
        _ => value_width,
    };
    let value = |text: &str| match content {
        BenchTableContent::Numbers => format!("{:>value_width$}", single_line(text)),
        BenchTableContent::Words => left_aligned(text, value_width),
    };
    let mut texts = vec![value(title)];
    for (cell, spread) in cells.iter().zip(&spreads) {
        let verdict = cell.verdict.as_ref().map(|(words, _)| format!("  {words}"));
        let spread = left_aligned(spread, spread_width);
        texts.push(value(&cell.value) + &spread + &verdict.unwrap_or_default());
    }
    let width = widest(&texts);
    texts.iter().map(|it| left_aligned(it, width)).collect()
}

fn name_width(table: &BenchReportTable) -> usize {
    (widest(table.rows.iter().map(|it| &it.name)) + 2).max(widest([&table.title]))
}

fn widest(texts: impl IntoIterator<Item = impl AsRef<str>>) -> usize {
    let texts = texts.into_iter();
    let widths = texts.map(|it| single_line(it.as_ref()).chars().count());
    let widths = widths.filter(|width| *width <= ALIGNED_WIDTH_MAX);
    widths.max().unwrap_or(0)
}

fn left_aligned(text: &str, width: usize) -> String {
    format!("{:width$}", single_line(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::{BenchRateSearch, BenchRateSearchStep, BenchResults, examples};

    #[test]
    fn a_comparison_has_spreads_and_verdicts() {
        let text = BenchResultsView::new(&examples::comparison()).to_text();
        let expected = "\
Comparison                  old                  new                 new ÷ old
  publish latency p99, ms  8.00 (7.50 to 8.50)  4.00 (3.00 to 5.00)  0.500 (0.250 to 0.750)  better
";
        assert!(text.contains(expected), "{text}");
        let rows = Vec::from_iter(text.lines().map(|it| Vec::from_iter(it.split_whitespace())));
        assert!(rows.contains(&vec!["produced,", "MB/s", "1.02", "1.02"]));
        assert!(rows.contains(&vec!["p99", "198", "198"]), "{text}");
    }

    #[test]
    fn a_search_names_its_result() {
        let step = |rate, failure: Option<&str>| BenchRateSearchStep {
            intended_records_per_second: Some(rate),
            records_per_second: rate,
            p99_ms: rate / 1000.0,
            failure: failure.map(str::to_owned),
            ..Default::default()
        };
        let search = BenchRateSearch {
            target: "a".to_owned(),
            p99_ms_max: 10.0,
            steps: vec![step(16_000.0, Some("too slow")), step(8000.0, None)],
            highest_records_per_second: Some(8000.0),
            ..Default::default()
        };
        let results = BenchResults {
            rate_searches: vec![search],
            ..Default::default()
        };
        let expected = "\
Rate search on a     records/s     p99, ms
  16,000 records/s      16,000        16.0  too slow
  8,000 records/s        8,000        8.00  passed
  The highest rate with p99 within 10 ms: 8,000 records/s.
";
        let text = BenchResultsView::new(&results).to_text();
        assert!(text.ends_with(expected), "{text}");
    }

    #[test]
    fn names_cannot_add_lines_or_control_a_terminal() {
        let text = |name: &str| {
            let mut results = examples::comparison();
            results.runs[0].target = name.to_owned();
            results.runs[0].notes = vec![name.to_owned()];
            BenchResultsView::new(&results).to_text()
        };
        let hostile = text(&"a\n\u{1b}[2J".repeat(10_000));
        assert_eq!(hostile.lines().count(), text("a").lines().count());
        assert!(!hostile.contains('\u{1b}'));
    }
}
