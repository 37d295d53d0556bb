//! Draws lines over two axes.

use crate::output::numbers::{figure, percentile};
use crate::output::svg::axis::{SvgPlotAxis, SvgPlotScale};
use crate::output::svg::{
    FILE_CONTENT_TOP, FILE_MARGIN, FILE_WIDTH, file, path, series_classes, shortened, text,
    text_width,
};

/// A plot of lines.
#[derive(Clone, Debug)]
pub struct SvgLinePlot {
    /// What it shows.
    pub title: String,
    /// The name or unit of x.
    pub x_label: String,
    /// The name or unit of y.
    pub y_label: String,
    /// The scale of x. On a linear one, the part below 0 is marked as the warm-up.
    pub x_axis: SvgPlotScale,
    /// The scale of y.
    pub y_axis: SvgPlotScale,
    /// How the lines are drawn.
    pub style: SvgLineStyle,
    /// A value of y that is marked as a limit.
    pub y_limit: Option<f64>,
    /// The lines. Their colours follow from their order, and one without points is not listed.
    pub lines: Vec<SvgPlotLine>,
}

/// How the lines of a plot are drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SvgLineStyle {
    /// For many points.
    Plain,
    /// Each point is marked, since nothing was measured between them.
    WithMarkers,
}

/// One line of a plot.
#[derive(Clone, Debug, Default)]
pub struct SvgPlotLine {
    /// Its name in the legend.
    pub label: String,
    /// Its x and y, in order.
    pub points: Vec<(f64, f64)>,
}

/// A plot without title and legend.
pub(crate) struct SvgLineDrawing {
    pub markup: String,
    /// For each line its points: x and y in the drawing, and both values as text.
    pub points: Vec<Vec<(f64, f64, String, String)>>,
}

/// The rectangle between the axes.
struct SvgPlotArea {
    left: f64,
    right: f64,
    top: f64,
    bottom: f64,
}

impl SvgPlotArea {
    fn x(&self, share: f64) -> f64 {
        ((self.left + share * (self.right - self.left)) * 10.0).round() / 10.0
    }

    fn y(&self, share: f64) -> f64 {
        ((self.bottom - share * (self.bottom - self.top)) * 10.0).round() / 10.0
    }
}

impl SvgLinePlot {
    /// The plot as a file.
    pub fn to_svg(&self) -> String {
        const DRAWING_HEIGHT: f64 = 320.0;
        let (mut content, mut x, mut y) = (String::new(), FILE_MARGIN, FILE_CONTENT_TOP + 10.0);
        for (index, line) in self.drawn_lines() {
            let label = shortened(&line.label, 60);
            let width = text_width(&label) + 44.0;
            if x + width > FILE_WIDTH {
                (x, y) = (FILE_MARGIN, y + 20.0);
            }
            let classes = format!("line {}", series_classes(index));
            content += &path(&classes, &format!("M{x} {}h16", y - 4.0));
            content += &text("label", (x + 22.0, y), &label);
            x += width;
        }
        let drawing = self
            .drawing(FILE_WIDTH - FILE_MARGIN, DRAWING_HEIGHT)
            .markup;
        content += &format!(
            "<g transform=\"translate(12 {})\">\n{drawing}</g>\n",
            y + 10.0
        );
        file(&self.title, y + DRAWING_HEIGHT + 22.0, &content)
    }

    /// The lines that have points, each with its index.
    pub(crate) fn drawn_lines(&self) -> impl Iterator<Item = (usize, &SvgPlotLine)> {
        let lines = self.lines.iter().enumerate();
        lines.filter(|(_, line)| !line.points.is_empty())
    }

    pub(crate) fn drawing(&self, width: f64, height: f64) -> SvgLineDrawing {
        let area = SvgPlotArea {
            left: 52.0,
            right: width - 34.0,
            top: 30.0,
            bottom: height - 42.0,
        };
        let all = self.lines.iter().flat_map(|line| &line.points);
        let x_axis = SvgPlotAxis::exactly(self.x_axis, all.clone().map(|it| it.0));
        let y_axis = SvgPlotAxis::around(self.y_axis, all.map(|it| it.1).chain(self.y_limit));
        let mut markup = self.axes(&area, &x_axis, &y_axis);
        let mut points = Vec::new();
        for (index, line) in self.drawn_lines() {
            let (mut steps, mut placed, mut is_start) = (String::new(), Vec::new(), true);
            for &(x_value, y_value) in &line.points {
                let Some((x, y)) = x_axis.share(x_value).zip(y_axis.share(y_value)) else {
                    is_start = true;
                    continue;
                };
                let (x, y) = (area.x(x), area.y(y));
                steps += &match std::mem::take(&mut is_start) {
                    // The step of no length makes a lone point visible.
                    true => format!("M{x} {y}h0"),
                    false => format!("L{x} {y}"),
                };
                placed.push((x, y, self.x_text(x_value), self.y_text(y_value)));
            }
            let lone = if placed.len() == 1 { " lone" } else { "" };
            markup += &path(&format!("line {}{lone}", series_classes(index)), &steps);
            if self.style == SvgLineStyle::WithMarkers {
                let steps =
                    String::from_iter(placed.iter().map(|(x, y, ..)| format!("M{x} {y}h0")));
                markup += &path(&format!("markers {}", series_classes(index)), &steps);
            }
            points.push(placed);
        }
        SvgLineDrawing { markup, points }
    }

    fn axes(&self, area: &SvgPlotArea, x_axis: &SvgPlotAxis, y_axis: &SvgPlotAxis) -> String {
        let SvgPlotArea {
            left,
            right,
            top,
            bottom,
        } = *area;
        let mut markup = String::new();
        if let Some(zero) = x_axis.share(0.0).filter(|it| *it > 0.0) {
            let zero = area.x(zero);
            markup += &path("warm-up", &format!("M{left} {top}H{zero}V{bottom}H{left}z"));
            if zero - left > text_width("warm-up") {
                markup += &text("end", (zero, top - 3.0), "warm-up");
            }
        }
        let mut grid = String::new();
        for (y, label) in y_axis.ticks().map(|(share, label)| (area.y(share), label)) {
            grid += &format!("M{left} {y}H{right}");
            markup += &text("end", (left - 8.0, y + 4.0), &label);
        }
        for (x, label) in x_axis.ticks().map(|(share, label)| (area.x(share), label)) {
            grid += &format!("M{x} {top}V{}", bottom + 4.0);
            markup += &text("middle", (x, bottom + 18.0), &label);
        }
        markup += &path("grid", &grid);
        if let Some(limit) = self.y_limit
            && let Some(y) = y_axis.share(limit).map(|share| area.y(share))
        {
            markup += &path("limit", &format!("M{left} {y}H{right}"));
            let label = format!("limit {limit} {}", self.y_label);
            markup += &text("start", (left + 6.0, y - 5.0), &label);
        }
        markup += &text("start", (12.0, top - 16.0), &self.y_label);
        markup + &text("middle", (area.x(0.5), bottom + 36.0), &self.x_label)
    }

    fn x_text(&self, value: f64) -> String {
        match self.x_axis {
            SvgPlotScale::Percentile => percentile(value),
            _ => format!("{} {}", figure(value), self.x_label),
        }
    }

    fn y_text(&self, value: f64) -> String {
        format!("{} {}", figure(value), self.y_label)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_are_placed_by_their_scales_and_a_gap_interrupts_a_line() {
        let plot = SvgLinePlot {
            title: "<&>".to_owned(),
            x_label: "s".to_owned(),
            y_label: "ms".to_owned(),
            x_axis: SvgPlotScale::Linear,
            y_axis: SvgPlotScale::Logarithmic,
            style: SvgLineStyle::Plain,
            y_limit: None,
            lines: vec![SvgPlotLine {
                label: "a\u{0}\"".to_owned(),
                points: vec![(0.0, 1.0), (1.0, 10.0), (2.0, 0.0), (4.0, 100.0)],
            }],
        };
        // The area is 400 wide from x = 52, and 200 high from y = 30.
        let markup = plot.drawing(486.0, 272.0).markup;
        let expected = r#"d="M52 230h0L152 130M452 30h0""#;
        assert!(markup.contains(expected), "{markup}");
        let file = plot.to_svg();
        assert!(file.contains(">&lt;&amp;&gt;<") && file.contains(r">a\u0000&quot;<"));
    }
}
