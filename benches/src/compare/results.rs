//! The values of all runs, and their medians and ranges by scenario, metric and side.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fmt, fs};

use generator::median::median;
use generator::{IoErrorContextExt, Result};
use serde::Serialize;

use crate::jvm_warm_up::WarmUp;
use crate::machine::MachineDescription;
use crate::scenario::Scenario;
use crate::side::Side;

/// The values of one run. Each name includes its unit.
pub type Figures = Vec<(&'static str, f64)>;

/// All that a comparison measured.
#[derive(Serialize)]
pub struct Results {
    pub machine: MachineDescription,
    pub samples: Vec<Sample>,
    pub warm_ups: Vec<WarmUp>,
}

/// One run of one side.
#[derive(Serialize)]
pub struct Sample {
    pub scenario: Scenario,
    pub side: &'static str,
    figures: Figures,
    /// For each second of a load, the longest latency of the records that were due in it.
    pub longest_ms_by_second: Vec<f64>,
}

/// A line of the tables.
#[derive(Serialize)]
pub struct Row {
    pub scenario: Scenario,
    pub metric: &'static str,
    #[serde(flatten)]
    by_side: BTreeMap<&'static str, Spread>,
}

/// The median and range of a metric for one side.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Spread {
    pub median: f64,
    pub min: f64,
    pub max: f64,
    /// Whether it is of a JVM whose warm-up did not end steady.
    pub is_not_warm: bool,
}

impl Results {
    pub fn new(machine: MachineDescription) -> Self {
        Self {
            machine,
            samples: Vec::new(),
            warm_ups: Vec::new(),
        }
    }

    /// Keeps the values of a run, and prints them.
    pub fn add(&mut self, scenario: Scenario, side: &Side, figures: Figures) -> &mut Sample {
        eprintln!("{} {}: {}", scenario.name(), side.name, text(&figures));
        self.samples.push(Sample {
            scenario,
            side: side.name,
            figures,
            longest_ms_by_second: Vec::new(),
        });
        self.samples.last_mut().expect("it was just added")
    }

    /// One row for each scenario and metric, in the order of their first results.
    pub fn rows(&self) -> Vec<Row> {
        let mut rows: Vec<Row> = Vec::new();
        for sample in &self.samples {
            for &(metric, _) in &sample.figures {
                let key = (sample.scenario, metric);
                if !rows.iter().any(|it| (it.scenario, it.metric) == key) {
                    rows.push(self.row(sample.scenario, metric));
                }
            }
        }
        rows
    }

    /// The results of all sides for one metric.
    pub fn row(&self, scenario: Scenario, metric: &'static str) -> Row {
        let mut values: BTreeMap<_, Vec<f64>> = BTreeMap::new();
        for sample in self.samples.iter().filter(|it| it.scenario == scenario) {
            for (_, value) in sample.figures.iter().filter(|it| it.0 == metric) {
                values.entry(sample.side).or_default().push(*value);
            }
        }
        let spread = |(side, mut values): (&'static str, Vec<f64>)| {
            values.sort_by(f64::total_cmp);
            let mut warm_ups = self.warm_ups.iter();
            let spread = Spread {
                median: median(&values),
                min: values[0],
                max: values[values.len() - 1],
                is_not_warm: warm_ups.any(|it| {
                    (it.scenario, it.side) == (scenario, side) && it.steady_group_size.is_none()
                }),
            };
            (side, spread)
        };
        Row {
            scenario,
            metric,
            by_side: values.into_iter().map(spread).collect(),
        }
    }

    /// Writes everything, and the rows as `lines`.
    pub fn write_json(&self, path: &Path) -> Result<()> {
        let mut json = serde_json::json!(self);
        json["lines"] = serde_json::json!(self.rows());
        fs::write(path, format!("{json:#}\n")).context(format!("writing {}", path.display()))
    }
}

impl Row {
    pub fn of(&self, side: &Side) -> Option<Spread> {
        self.by_side.get(side.name).copied()
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [median, min, max] = [self.median, self.min, self.max].map(short);
        write!(f, "{median} ({min} to {max})")
    }
}

/// The values of a run in one line.
pub fn text(figures: &Figures) -> String {
    let named = |(name, value): &(&str, f64)| format!("{name} {}", short(*value));
    Vec::from_iter(figures.iter().map(named)).join("; ")
}

/// Formats a number with three significant digits, or with all digits before the decimal point.
pub fn short(value: f64) -> String {
    let digits = match value.abs() {
        0.0 => 0,
        size if size < 0.01 => 5,
        size if size < 1.0 => 3,
        size if size < 10.0 => 2,
        size if size < 100.0 => 1,
        _ => 0,
    };
    let plain = format!("{value:.digits$}");
    if value.abs() < 1e4 {
        return plain;
    }
    let mut grouped = String::new();
    for (at, digit) in plain.chars().enumerate() {
        if at > 0 && (plain.len() - at).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::child_process::CpuAffinity;
    use crate::side::Program;
    use crate::table;

    #[test]
    fn a_table_has_medians_ranges_and_ratios_and_marks_a_cold_jvm() {
        let side = |name: &'static str| Side {
            name,
            label: name.to_owned(),
            program: Program::Floor,
            overrides: Vec::new(),
            affinity: CpuAffinity::Free,
        };
        let [one, cold, absent] = ["one", "cold", "absent"].map(side);
        let mut results = Results::new(MachineDescription::default());
        for value in [4.0, 1.0, 2.0] {
            results.add(Scenario::Keyed, &one, vec![("x", value)]);
            results.add(Scenario::Keyed, &cold, vec![("x", value * 10.0)]);
        }
        results.warm_ups.push(WarmUp {
            scenario: Scenario::Keyed,
            side: cold.name,
            rounds: 0,
            seconds: 0.0,
            steady_group_size: None,
        });
        let table = table::markdown(&results.rows(), &[&one, &cold, &absent]);
        let expected = "\
| scenario | measured | one                 | cold                  | one ÷ cold |
| -------- | -------- | ------------------- | --------------------- | ---------- |
| keyed    | x        | 2.00 (1.00 to 4.00) | 20.0 (10.0 to 40.0) † | 0.100      |

† This JVM was not warm";
        assert!(table.starts_with(expected), "{table}");
    }

    #[test]
    fn numbers_are_short() {
        let all = [0.0, 0.1234, 1.2345, 45.67, 123.4, 1234567.0].map(short);
        assert_eq!(all, ["0", "0.123", "1.23", "45.7", "123", "1,234,567"]);
    }
}
