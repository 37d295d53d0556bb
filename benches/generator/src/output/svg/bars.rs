//! Draws panels of horizontal bars.

use crate::output::columns::distinct;
use crate::output::numbers::figure;
use crate::output::svg::{
    FILE_CONTENT_TOP, FILE_MARGIN, FILE_WIDTH, file, path, series_classes, shortened, text,
    text_width,
};

const PANEL_WIDTH: f64 = (FILE_WIDTH - 3.0 * FILE_MARGIN) / 2.0;
const PANEL_TITLE_CHARACTERS_MAX: usize = 50;
const LABEL_CHARACTERS_MAX: usize = 22;
const TITLE_LINE_HEIGHT: f64 = 17.0;
const ROW_HEIGHT: f64 = 24.0;
const BAR_HEIGHT: f64 = 16.0;

/// Panels of bars, two side by side. Bars with the same label have the same colour.
#[derive(Clone, Debug)]
pub struct SvgBarPlot {
    /// What it shows.
    pub title: String,
    /// The panels, each with a scale of its own from 0.
    pub panels: Vec<SvgBarPanel>,
}

/// The bars of one figure.
#[derive(Clone, Debug)]
pub struct SvgBarPanel {
    /// The figure and its unit.
    pub title: String,
    /// The bars, from the top.
    pub bars: Vec<SvgBar>,
}

/// One bar.
#[derive(Clone, Debug)]
pub struct SvgBar {
    /// What was measured.
    pub label: String,
    /// Its length.
    pub value: f64,
    /// The ends of a whisker.
    pub range: Option<(f64, f64)>,
}

impl SvgBarPlot {
    /// The plot as a file.
    pub fn to_svg(&self) -> String {
        let bars = self.panels.iter().flat_map(|panel| &panel.bars);
        let labels = distinct(bars.map(|bar| &bar.label));
        let (mut content, mut top) = (String::new(), FILE_CONTENT_TOP);
        for pair in self.panels.chunks(2) {
            let title_lines = pair.iter().map(|it| wrapped(&it.title).len()).max();
            let bars_top = top + 10.0 + title_lines.unwrap_or(0) as f64 * TITLE_LINE_HEIGHT;
            for (panel, left) in pair.iter().zip([FILE_MARGIN, FILE_WIDTH / 2.0 + 12.0]) {
                for (line, number) in wrapped(&panel.title).iter().zip(1..) {
                    let y = top + f64::from(number) * TITLE_LINE_HEIGHT;
                    content += &text("heading", (left, y), line);
                }
                content += &panel.bars_markup((left, bars_top), &labels);
            }
            let rows = pair.iter().map(|it| it.bars.len()).max().unwrap_or(0);
            top = bars_top + rows as f64 * ROW_HEIGHT + 10.0;
        }
        file(&self.title, top + 8.0, &content)
    }
}

impl SvgBarPanel {
    fn bars_markup(&self, (left, top): (f64, f64), labels: &[String]) -> String {
        let shown = |label: &str| shortened(label, LABEL_CHARACTERS_MAX);
        let label_widths = labels.iter().map(|it| text_width(&shown(it)));
        let start = left + label_widths.fold(0.0, f64::max) + 10.0;
        let value_widths = self.bars.iter().map(|it| text_width(&figure(it.value)));
        let room = left + PANEL_WIDTH - start - value_widths.fold(0.0, f64::max) - 10.0;
        let ends = self.bars.iter().map(SvgBar::end);
        let largest = ends.filter(|it| it.is_finite()).fold(0.0, f64::max);
        let length = |value: f64| match value / largest {
            share if share.is_finite() => share.clamp(0.0, 1.0) * room.max(0.0),
            _ => 0.0,
        };
        let mut markup = String::new();
        for (row, bar) in self.bars.iter().enumerate() {
            let y = top + row as f64 * ROW_HEIGHT;
            let (middle, baseline) = (y + BAR_HEIGHT / 2.0, y + 12.0);
            let series = labels.iter().position(|it| *it == bar.label).unwrap_or(0);
            markup += &text("label", (left, baseline), &shown(&bar.label));
            markup += &format!(
                "<rect class=\"bar {}\" x=\"{start}\" y=\"{y}\" width=\"{:.1}\" \
                 height=\"{BAR_HEIGHT}\" rx=\"3\"/>\n",
                series_classes(series),
                length(bar.value),
            );
            if let Some((low, high)) = bar.range.filter(|(low, high)| low < high) {
                let (low, high, cap) = (start + length(low), start + length(high), middle - 4.0);
                let steps = format!("M{low:.1} {cap}v8m0 -4H{high:.1}m0 -4v8");
                markup += &path("whisker", &steps);
            }
            let end = start + length(bar.end());
            markup += &text("value", (end + 6.0, baseline), &figure(bar.value));
        }
        markup
    }
}

impl SvgBar {
    fn end(&self) -> f64 {
        let high = self.range.map(|(_, high)| high);
        high.map_or(self.value, |it| it.max(self.value))
    }
}

/// Breaks the title of a panel between words.
fn wrapped(title: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in title.split_whitespace() {
        let fits =
            |line: &str| line.chars().count() + word.chars().count() < PANEL_TITLE_CHARACTERS_MAX;
        match lines.last_mut().filter(|line| fits(line)) {
            Some(line) => *line += &format!(" {word}"),
            None => lines.push(shortened(word, PANEL_TITLE_CHARACTERS_MAX)),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_proportional_and_keep_their_colours() {
        let panel = |bars: [(&str, f64); 2]| SvgBarPanel {
            title: "CPU".to_owned(),
            bars: Vec::from(bars.map(|(label, value)| SvgBar {
                label: label.to_owned(),
                value,
                range: None,
            })),
        };
        let plot = SvgBarPlot {
            title: String::new(),
            panels: vec![
                panel([("a", 4.0), ("b", 1.0)]),
                panel([("b", 0.0), ("a", f64::NAN)]),
            ],
        };
        let svg = plot.to_svg();
        let bars = svg.lines().filter(|it| it.contains("class=\"bar "));
        let attributes = bars.map(|bar| Vec::from_iter(bar.split('"')));
        let found = Vec::from_iter(attributes.map(|it| (it[1], it[7].parse::<f64>().unwrap())));
        let (a, b, full) = ("bar series-0", "bar series-1", found[0].1);
        let quarter = (full * 2.5).round_ties_even() / 10.0;
        assert!(full > 0.0);
        assert_eq!(found, [(a, full), (b, quarter), (b, 0.0), (a, 0.0)]);
    }
}
