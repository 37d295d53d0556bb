//! Shows how a workload runs, on standard error: a bar on a terminal, and lines elsewhere.

use std::sync::{Mutex, PoisonError};

use client::{note, terminal};
use generator::output::{BenchProgressLines, progress_label};
use generator::results::{BenchIntervalSample, BenchRunPhase};

use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};

/// More would leave no room for the bar in 80 columns.
const BAR_LABEL_CHARACTERS_MAX: usize = 16;

/// The progress of one run. It ends when it is dropped.
pub enum BenchRunProgress {
    Hidden,
    /// Its positions are milliseconds.
    Bar {
        label: String,
        bar: ToolProgressBar,
    },
    Lines {
        label: String,
        lines: Mutex<BenchProgressLines>,
    },
}

impl BenchRunProgress {
    /// A run of unknown length gets lines on a terminal too.
    pub fn new(label: &str, expected_seconds: Option<f64>) -> Self {
        let label = terminal::single_line(label).into_owned();
        let bar =
            |seconds: f64| ToolProgressBar::new("", ProgressBarUnit::Percent, millis(seconds));
        match expected_seconds.map(bar).filter(|it| !it.is_hidden()) {
            Some(bar) => {
                let is_short = label.chars().count() <= BAR_LABEL_CHARACTERS_MAX;
                if !is_short {
                    note!("{label}");
                }
                let label = if is_short {
                    label + ": "
                } else {
                    String::new()
                };
                Self::Bar { label, bar }
            }
            None => Self::Lines {
                label,
                lines: Mutex::default(),
            },
        }
    }

    pub fn observe(&self, interval: &BenchIntervalSample) {
        match self {
            Self::Hidden => {}
            Self::Bar { label, bar } => {
                bar.set_label(format!("{label}{}", progress_label(interval)));
                bar.advance(match interval.phase {
                    BenchRunPhase::WarmUp | BenchRunPhase::Measured => millis(interval.seconds),
                    BenchRunPhase::Backlog | BenchRunPhase::Drain => 0,
                });
            }
            Self::Lines { label, lines } => {
                let mut lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
                for line in lines.push(interval) {
                    note!("{label}: {line}");
                }
            }
        }
    }
}

impl Drop for BenchRunProgress {
    fn drop(&mut self) {
        if let Self::Lines { label, lines } = self
            && let Some(line) = lines.get_mut().ok().and_then(BenchProgressLines::flush)
        {
            note!("{label}: {line}");
        }
    }
}

fn millis(seconds: f64) -> u64 {
    (seconds * 1e3) as u64
}
