//! Plots as SVG, for Markdown documents and inside the page of a report.
//!
//! A file has its own background, and follows the reader's light or dark theme.

mod axis;
mod bars;
mod lines;

pub use axis::SvgPlotScale;
pub use bars::{SvgBar, SvgBarPanel, SvgBarPlot};
pub use lines::{SvgLinePlot, SvgLineStyle, SvgPlotLine};

use crate::output::markup::escaped;

pub(super) const PLOT_STYLE: &str = include_str!("../../../assets/plot.css");
const FILE_WIDTH: f64 = 840.0;
const FILE_MARGIN: f64 = 24.0;
/// The y below the title of a file.
const FILE_CONTENT_TOP: f64 = 48.0;
/// An estimate for the layout, since the font is the reader's.
const CHARACTER_WIDTH: f64 = 7.0;

/// The classes that give the series with this index its colour, and from the ninth on dashes.
pub(super) fn series_classes(index: usize) -> String {
    const COLOURS: usize = 8;
    let dashes = if index < COLOURS { "" } else { " dashed" };
    format!("series-{}{dashes}", index % COLOURS)
}

fn file(title: &str, height: f64, content: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"plot\" role=\"img\" \
         width=\"{FILE_WIDTH}\" height=\"{height}\" viewBox=\"0 0 {FILE_WIDTH} {height}\">\n\
         <title>{}</title>\n<style>\n{PLOT_STYLE}</style>\n\
         <rect class=\"background\" x=\"0.5\" y=\"0.5\" width=\"{}\" height=\"{}\" rx=\"10\"/>\n\
         {}{content}</svg>\n",
        escaped(title),
        FILE_WIDTH - 1.0,
        height - 1.0,
        text("title", (FILE_MARGIN, 32.0), &shortened(title, 100)),
    )
}

fn text(classes: &str, (x, y): (f64, f64), text: &str) -> String {
    let text = escaped(text);
    format!("<text class=\"{classes}\" x=\"{x:.1}\" y=\"{y:.1}\">{text}</text>\n")
}

fn path(classes: &str, steps: &str) -> String {
    format!("<path class=\"{classes}\" d=\"{steps}\"/>\n")
}

fn text_width(text: &str) -> f64 {
    text.chars().count() as f64 * CHARACTER_WIDTH
}

fn shortened(text: &str, characters_max: usize) -> String {
    match text.chars().count() > characters_max {
        true => text.chars().take(characters_max - 1).chain(['…']).collect(),
        false => text.to_owned(),
    }
}
