//! Finds what puts the figures of a run in doubt.

use crate::clock::Nanos;
use crate::results::{BenchRunEnd, BenchRunMeasurements};

/// A thread that is busier delays what it sends and receives.
const THREAD_SHARE_MAX: f64 = 0.9;
/// Timers alone cause lateness up to this.
const LATENESS_HARMLESS: Nanos = Nanos(1_000_000);
const INTENDED_RATE_SHARE_MIN: f64 = 0.95;

impl BenchRunMeasurements {
    /// Whether an error ended the run, or records failed or were lost.
    pub fn has_failed(&self) -> bool {
        matches!(self.end, BenchRunEnd::Failed(_))
            || self.accounting.failed > 0
            || self.accounting.lost > 0
    }

    /// The reason, if the figures are those of the load generator and not of the cluster.
    pub fn generator_limit(&self) -> Option<String> {
        let has_latencies = !self.publish_latency.is_empty();
        // With idle producers the rate of the catch-up read is the only figure.
        let has_read = self.catch_up.is_some_and(|it| it.read.records > 0);
        if !has_latencies && !has_read {
            return None;
        }
        let share = self.generator.busiest_thread_share;
        if share >= THREAD_SHARE_MAX {
            let percent = share * 100.0;
            return Some(format!(
                "one of its threads was busy {percent:.0}% of the time"
            ));
        }
        let lateness = self.generator.lateness.at_quantile(0.99);
        let latency = self.publish_latency.at_quantile(0.99);
        (has_latencies && lateness > LATENESS_HARMLESS && lateness.0 >= latency.0 / 2).then(|| {
            let (lateness, latency) = (lateness.millis(), latency.millis());
            format!("at p99 it sent {lateness:.1} ms late, and the latency is {latency:.1} ms")
        })
    }

    /// Sentences that a reader of the figures must see, the most serious first.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        match &self.end {
            BenchRunEnd::Completed => {}
            BenchRunEnd::Failed(error) => warnings.push(format!("The run failed: {error}")),
            BenchRunEnd::Interrupted => warnings.push(match self.seconds {
                seconds if seconds > 0.0 => {
                    format!("The run was interrupted after {seconds:.1} s of measurement.")
                }
                _ => "The run was interrupted before the measurement began.".to_owned(),
            }),
        }
        let records = self.accounting;
        let is_completed = self.end == BenchRunEnd::Completed;
        let unread = if is_completed { records.unread } else { 0 };
        let unconfirmed = if is_completed { records.unconfirmed } else { 0 };
        let unasked = records.redelivered.saturating_sub(records.released);
        for (count, what) in [
            (records.lost, "Acknowledged records that were lost"),
            (records.failed, "Records that could not be written"),
            (records.unsent, "Unsent records that no latency includes"),
            (records.duplicated, "Records that a group received again"),
            (unread, "Records that consumers had not read at the end"),
            (
                unconfirmed,
                "Records whose acceptance or rejection was not confirmed",
            ),
            (unasked, "Records that were redelivered without a release"),
        ] {
            if count > 0 {
                warnings.push(format!("{what}: {count}."));
            }
        }
        let most_frequent = self.errors.iter().max_by_key(|it| it.count);
        if let Some(error) = most_frequent.filter(|_| records.failed > 0) {
            warnings.push(format!("The most frequent error was {}", error.message));
        }
        if self.catch_up.is_some_and(|it| !it.is_complete) {
            warnings.push("The catch-up read did not reach the tail.".to_owned());
        }
        let rate = self.produced_records_per_second();
        if let Some(intended) = self.intended_records_per_second
            && is_completed
            && rate < intended * INTENDED_RATE_SHARE_MIN
        {
            warnings.push(format!(
                "The rate was {rate:.0} records/s instead of {intended:.0}: acknowledgements fell behind the schedule."
            ));
        }
        if let Some(reason) = self.generator_limit() {
            warnings.push(format!("The load generator was the limit: {reason}."));
        }
        warnings.extend_from_slice(&self.measuring_problems);
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::{RecordedLatencies, examples};

    fn warnings_after(change: impl FnOnce(&mut BenchRunMeasurements)) -> (String, bool) {
        let mut run = examples::run("a", 2).measurements;
        change(&mut run);
        (run.warnings().join("\n"), run.has_failed())
    }

    #[test]
    fn losses_fail_a_run_and_an_interruption_does_not() {
        assert_eq!(warnings_after(|_| {}), (String::new(), false));
        let lost = "Acknowledged records that were lost: 3.".to_owned();
        assert_eq!(warnings_after(|it| it.accounting.lost = 3), (lost, true));
        let interrupted = warnings_after(|it| {
            it.end = BenchRunEnd::Interrupted;
            it.accounting.unread = 5;
        });
        let expected = "The run was interrupted after 2.0 s of measurement.";
        assert_eq!(interrupted, (expected.to_owned(), false));
    }

    #[test]
    fn only_redeliveries_without_a_release_are_reported() {
        let (warning, has_failed) = warnings_after(|it| {
            (it.accounting.released, it.accounting.redelivered) = (5, 7);
        });
        assert!(warning.ends_with("without a release: 2.") && !has_failed);
    }

    #[test]
    fn a_missed_rate_is_reported() {
        let (warning, _) = warnings_after(|it| it.intended_records_per_second = Some(1100.0));
        assert!(warning.starts_with("The rate was 1000 records/s instead of 1100: "));
    }

    #[test]
    fn the_generator_is_the_limit_if_it_is_busy_or_causes_most_of_the_latency() {
        let (busy, _) = warnings_after(|it| it.generator.busiest_thread_share = 0.97);
        assert!(
            busy.ends_with("threads was busy 97% of the time."),
            "{busy}"
        );
        let is_limit = |lateness_us: u64, latency_us: u64| {
            let (warning, _) = warnings_after(|it| {
                it.generator.lateness = RecordedLatencies::of(&[Nanos(lateness_us * 1000)]);
                it.publish_latency = RecordedLatencies::of(&[Nanos(latency_us * 1000)]);
            });
            warning.contains("was the limit")
        };
        assert!(is_limit(8000, 10_000));
        assert!(!is_limit(8000, 100_000) && !is_limit(200, 300));
    }

    #[test]
    fn the_generator_is_not_the_limit_of_a_run_without_latencies() {
        let mut run = BenchRunMeasurements::default();
        run.generator.busiest_thread_share = 1.0;
        run.generator.lateness = RecordedLatencies::of(&[Nanos(8_000_000)]);
        assert_eq!(run.generator_limit(), None);
    }
}
