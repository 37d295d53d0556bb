//! Formats rows of results as a Markdown table, whose columns are aligned for a terminal.

use crate::results::{Row, short};
use crate::side::Side;

/// Follows the figures of a Kafka that was not warm.
pub const NOT_WARM: &str = "†";

/// A column for each side that has a value, and for the ratio of the first side to each other one.
pub fn markdown(rows: &[Row], sides: &[&Side]) -> String {
    let column = |head: &str, cell: &dyn Fn(&Row) -> Option<String>| {
        let cells = rows.iter().map(|row| cell(row).unwrap_or_default());
        Vec::from_iter([head.to_owned()].into_iter().chain(cells))
    };
    let mut columns = vec![
        column("scenario", &|row| Some(row.scenario.name().to_owned())),
        column("measured", &|row| Some(row.metric.to_owned())),
    ];
    for side in sides {
        columns.push(column(&side.label, &|row| {
            let spread = row.of(side)?;
            Some(match spread.is_not_warm {
                true => format!("{spread} {NOT_WARM}"),
                false => spread.to_string(),
            })
        }));
    }
    for other in &sides[1..] {
        let head = format!("{} ÷ {}", sides[0].label, other.label);
        columns.push(column(&head, &|row| {
            let ratio = row.of(sides[0])?.median / row.of(other)?.median;
            ratio.is_finite().then(|| short(ratio))
        }));
    }
    columns.retain(|column| column[1..].iter().any(|cell| !cell.is_empty()));
    let mut lines = vec![String::from("|"); rows.len() + 2];
    for column in &mut columns {
        let width = column.iter().map(|it| it.chars().count()).max();
        let width = width.unwrap_or_default();
        column.insert(1, "-".repeat(width));
        for (line, cell) in lines.iter_mut().zip(column) {
            *line += &format!(" {cell:width$} |");
        }
    }
    let mut table = lines.join("\n") + "\n";
    if table.contains(NOT_WARM) {
        table += &format!(
            "\n{NOT_WARM} This JVM was not warm: it had no three steady rounds before the runs. Its figures may be too poor.\n"
        );
    }
    table
}
