//! What is shown while a run goes on: the label of a progress bar, or a line every five seconds.

use crate::output::numbers::{figure, grouped};
use crate::output::time_windows::{fills, joined};
use crate::results::{BenchIntervalSample, BenchRunPhase};

const LINE_SECONDS: f64 = 5.0;
/// The rates of a shorter time say little.
const LAST_LINE_SECONDS_MIN: f64 = 0.5;

/// Collects the intervals of a run until a line is due.
#[derive(Default)]
pub struct BenchProgressLines {
    pending: Vec<BenchIntervalSample>,
}

impl BenchProgressLines {
    /// Returns the lines that are due after this interval: for five seconds, or the rest of a phase.
    pub fn push(&mut self, interval: &BenchIntervalSample) -> Vec<String> {
        let mut lines = Vec::new();
        if (self.pending.last()).is_some_and(|last| last.phase != interval.phase) {
            lines.extend(self.flush());
        }
        self.pending.push(interval.clone());
        if fills(&self.pending, LINE_SECONDS) {
            lines.extend(self.flush());
        }
        lines
    }

    /// Returns the line for the intervals that no line has covered yet.
    pub fn flush(&mut self) -> Option<String> {
        let window = joined(&std::mem::take(&mut self.pending));
        (window.seconds >= LAST_LINE_SECONDS_MIN || window.errors > 0).then(|| line(&window))
    }
}

/// The state after an interval, short enough to stand beside a bar.
pub fn progress_label(interval: &BenchIntervalSample) -> String {
    let amounts = [interval.produced, interval.caught_up, interval.consumed];
    let amount = amounts.into_iter().find(|it| it.records > 0);
    let rate = amount
        .unwrap_or_default()
        .records_per_second(interval.seconds);
    let mut label = format!("{} {}/s", phase_name(interval.phase), figure(rate));
    if interval.errors > 0 {
        label += &format!(", errors {}", grouped(interval.errors));
    } else if !interval.publish_latency.is_empty() {
        let p99 = interval.publish_latency.at_quantile(0.99);
        label += &format!(", p99 {} ms", figure(p99.millis()));
    }
    label
}

fn line(window: &BenchIntervalSample) -> String {
    let mut parts = Vec::new();
    for (name, amount, latencies) in [
        ("produced", window.produced, Some(&window.publish_latency)),
        (
            "consumed",
            window.consumed,
            Some(&window.end_to_end_latency),
        ),
        ("caught up", window.caught_up, None),
    ] {
        if amount.records == 0 {
            continue;
        }
        let records = figure(amount.records_per_second(window.seconds));
        let mb = figure(amount.mb_per_second(window.seconds));
        let p99 = latencies.filter(|it| !it.is_empty());
        let p99 = p99.map(|it| format!(", p99 {} ms", figure(it.at_quantile(0.99).millis())));
        let p99 = p99.unwrap_or_default();
        parts.push(format!("{name} {records}/s, {mb} MB/s{p99}"));
    }
    if parts.is_empty() {
        parts.push("no records".to_owned());
    }
    for (name, count) in [("lag", window.lag_records), ("errors", window.errors)] {
        if count > 0 {
            parts.push(format!("{name} {}", grouped(count)));
        }
    }
    if let Some(error) = &window.last_error {
        parts.push(format!("the last error: {error}"));
    }
    let (end, phase) = (window.start_seconds + window.seconds, window.phase);
    format!("{end:.0} s, {}: {}", phase_name(phase), parts.join("; "))
}

fn phase_name(phase: BenchRunPhase) -> &'static str {
    match phase {
        BenchRunPhase::Backlog => "backlog",
        BenchRunPhase::WarmUp => "warm-up",
        BenchRunPhase::Measured => "measuring",
        BenchRunPhase::Drain => "draining",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::examples;

    #[test]
    fn a_line_is_due_after_five_seconds_and_at_the_end_of_a_phase() {
        let mut progress = BenchProgressLines::default();
        let intervals = examples::run("a", 7).measurements.intervals;
        let mut lines = Vec::from_iter(intervals.iter().flat_map(|it| progress.push(it)));
        lines.extend(progress.flush());
        let figures = "produced 1,000/s, 1.02 MB/s, p99 99.0 ms; \
                       consumed 1,000/s, 1.02 MB/s, p99 198 ms";
        let expected = ["1 s, warm-up", "6 s, measuring", "8 s, measuring"];
        assert_eq!(lines, expected.map(|it| format!("{it}: {figures}")));
        assert_eq!(progress.flush(), None);
    }

    #[test]
    fn a_stalled_cluster_is_reported() {
        let stalled = BenchIntervalSample {
            seconds: 5.0,
            errors: 2,
            ..Default::default()
        };
        let lines = BenchProgressLines::default().push(&stalled);
        assert_eq!(lines, ["5 s, measuring: no records; errors 2"]);
        assert_eq!(progress_label(&stalled), "measuring 0/s, errors 2");
    }

    #[test]
    fn a_line_names_the_last_error() {
        let mut progress = BenchProgressLines::default();
        for error in [Some("first"), Some("second"), None] {
            progress.push(&BenchIntervalSample {
                seconds: 1.0,
                errors: u64::from(error.is_some()),
                last_error: error.map(str::to_owned),
                ..Default::default()
            });
        }
        let line = progress.flush().unwrap();
        assert!(line.ends_with("errors 2; the last error: second"), "{line}");
    }
}
