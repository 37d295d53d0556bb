//! Fits a table to the width of a terminal: long names are cut, and then the last columns are left out.

use std::ops::Range;

use client::terminal;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

const GAP: &str = "  ";
/// Names are cut to no less than this before a column is left out.
const NAME_WIDTH_MIN: usize = 16;

/// Columns of equal length, the most important first.
#[derive(Default)]
pub struct Table(Vec<Column>);

struct Column {
    /// The first is the heading. None has a control character.
    cells: Vec<String>,
    /// Names are aligned to the left, and figures to the right.
    is_name: bool,
}

impl Table {
    /// Adds a column of names, which may have any characters.
    #[must_use]
    pub fn names(self, heading: &str, cells: impl Iterator<Item = String>) -> Table {
        let cells = cells.map(|it| terminal::single_line(&it).into_owned());
        self.with(heading, cells, true)
    }

    #[must_use]
    pub fn figures(self, heading: &str, cells: impl Iterator<Item = String>) -> Table {
        self.with(heading, cells, false)
    }

    fn with(mut self, heading: &str, cells: impl Iterator<Item = String>, is_name: bool) -> Table {
        let cells = [heading.to_owned()].into_iter().chain(cells).collect();
        self.0.push(Column { cells, is_name });
        self
    }

    /// Moves the column with this heading, if there is one.
    #[must_use]
    pub fn with_second(mut self, heading: &str) -> Table {
        if let Some(at) = self.0.iter().position(|it| it.cells[0] == heading) {
            self.0[1..=at].rotate_right(1);
        }
        self
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.0.first().map_or(0, |it| it.cells.len() - 1)
    }

    /// The heading, and those of these rows that exist.
    pub fn lines(&self, rows: Range<usize>, width: usize) -> Vec<String> {
        let shown = || {
            [0].into_iter()
                .chain(rows.start + 1..=rows.end.min(self.len()))
        };
        let widest = |it: &Column| shown().map(|at| it.cells[at].width()).max().unwrap_or(0);
        let widths = self.fit(self.0.iter().map(widest).collect(), width);
        let line = |at: usize| {
            let cells = self.0.iter().zip(&widths).map(|(column, width)| {
                let cell = cut(&column.cells[at], *width);
                let padding = " ".repeat(width.saturating_sub(cell.width()));
                if column.is_name {
                    cell + &padding
                } else {
                    padding + &cell
                }
            });
            cut(Vec::from_iter(cells).join(GAP).trim_end(), width)
        };
        shown().map(line).collect()
    }

    /// The widths of the columns that are shown.
    fn fit(&self, mut widths: Vec<usize>, width: usize) -> Vec<usize> {
        let limited = |widths: &[usize], name_max: usize| -> Vec<usize> {
            let columns = self.0.iter().zip(widths);
            (columns.map(|(it, width)| {
                if it.is_name {
                    name_max.min(*width)
                } else {
                    *width
                }
            }))
            .collect()
        };
        let fits = |widths: Vec<usize>| {
            widths.iter().map(|it| it + GAP.len()).sum::<usize>() - GAP.len() <= width
        };
        while widths.len() > 2 && !fits(limited(&widths, NAME_WIDTH_MIN)) {
            widths.pop();
        }
        let mut names_max = (NAME_WIDTH_MIN..=widths.iter().copied().max().unwrap_or(0)).rev();
        let name_max = names_max.find(|it| fits(limited(&widths, *it)));
        limited(&widths, name_max.unwrap_or(NAME_WIDTH_MIN))
    }
}

/// Replaces the middle of a text that is too wide, since names often differ only at their ends.
fn cut(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    let end: Vec<char> = within(text.chars().rev(), width / 3).collect();
    let start = within(text.chars(), width.saturating_sub(width / 3 + 1));
    start.chain(['…']).chain(end.into_iter().rev()).collect()
}

/// The first characters that fit.
pub fn within(characters: impl Iterator<Item = char>, width: usize) -> impl Iterator<Item = char> {
    characters.scan(width, |left, it| {
        *left = left.checked_sub(it.width().unwrap_or(0))?;
        Some(it)
    })
}

/// Three digits and the prefix of a power of 1,000, as in `12.3k`.
pub fn short(value: f64) -> String {
    let prefixes = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")];
    let found = prefixes.into_iter().find(|it| value >= it.0 * 0.9995);
    let (unit, prefix) = found.unwrap_or((1.0, ""));
    match value / unit {
        0.0 => "0".to_owned(),
        scaled @ ..9.995 if !prefix.is_empty() => format!("{scaled:.2}{prefix}"),
        scaled @ ..99.95 => format!("{scaled:.1}{prefix}"),
        scaled => format!("{scaled:.0}{prefix}"),
    }
}

/// The two largest units, as in `3m20s`.
pub fn duration(seconds: f64) -> String {
    match seconds.round() as u64 {
        all @ ..60 => format!("{all}s"),
        all @ ..3600 => format!("{}m{:02}s", all / 60, all % 60),
        all @ ..86_400 => format!("{}h{:02}m", all / 3600, all % 3600 / 60),
        all => format!("{}d{:02}h", all / 86_400, all % 86_400 / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        let names = [
            "a-very-long-client-id-of-a-stream-thread-7",
            "日本語のクライアント名",
            "\x1b[2J",
        ];
        let figures = || [1.0, 22e3, 333e6].into_iter().map(short);
        let table = Table::default().names("CLIENT", names.into_iter().map(String::from));
        let table = table.figures("IN", figures()).figures("OUT", figures());
        for width in 1..70 {
            assert!(
                table
                    .lines(0..9, width)
                    .iter()
                    .all(|it| it.width() <= width),
                "{width}"
            );
        }
        assert_eq!(table.lines(0..1, 24)[1], "a-very-long-…read-7  1.0");
        assert_eq!(table.lines(2..3, 80)[1], "\\u001b[2J  333M  333M");
    }

    #[test]
    fn figures_have_three_digits() {
        let values = [0.0, 0.2, 99.96, 999.6, 12_345.0, 3e6];
        assert_eq!(
            values.map(short),
            ["0", "0.2", "100", "1.00k", "12.3k", "3.00M"]
        );
        assert_eq!(
            [59.4, 200.0, 7260.0, 9e4].map(duration),
            ["59s", "3m20s", "2h01m", "1d01h"]
        );
    }
}
