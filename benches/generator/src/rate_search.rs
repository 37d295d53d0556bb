//! Decides the steps of a search for the highest rate within a limit on the 99th percentile of latency.
//!
//! A run without a fixed rate gives the first rate to try. The search moves up or down from there until one rate
//! has passed and one has failed, and then bisects. A rate fails only if it does so twice: one pause of a machine
//! would otherwise end the search far too low.
//!
//! Those steps crowd around the result. So a few lower rates follow, which complete the curve of latency by rate.

use crate::driver::RECORDS_PER_SECOND_MAX;
use crate::results::{
    BenchRateSearch, BenchRateSearchStep, BenchRunMeasurements, RateSearchLatencyKind,
};

/// The maximum number of runs.
pub const STEPS_MAX: usize = 30;
/// The search ends when a failed rate is within this factor of one that passed.
const PRECISION: f64 = 1.05;
const STEP_UP: f64 = 1.5;
const STEP_DOWN: f64 = 4.0;
/// The search gives up below the first rate divided by this.
const DESCENT_MAX: f64 = 1000.0;
const ACKNOWLEDGED_SHARE_MIN: f64 = 0.97;
/// The shares of the highest rate at which the curve needs a point.
const CURVE_SHARES: [f64; 3] = [0.75, 0.5, 0.25];
/// A step that is within this share of the highest rate from such a point stands for it.
const CURVE_TOLERANCE: f64 = 0.1;

impl BenchRateSearch {
    /// Judges a completed run, adds it as a step, and returns whether it is the best so far.
    pub fn add_step(&mut self, run: &BenchRunMeasurements, kind: RateSearchLatencyKind) -> bool {
        let latencies = match kind {
            RateSearchLatencyKind::Publish => &run.publish_latency,
            RateSearchLatencyKind::EndToEnd => &run.end_to_end_latency,
        };
        let (intended, p99_ms) = (
            run.intended_records_per_second,
            latencies.at_quantile(0.99).millis(),
        );
        let records_per_second = run.produced_records_per_second();
        let failure = match intended {
            None => Some("gives the first rate to try"),
            Some(_) if latencies.is_empty() => Some("no record was measured"),
            Some(_) if p99_ms > self.p99_ms_max => Some("p99 above the limit"),
            Some(rate)
                if run.accounting.unsent > 0
                    || records_per_second < rate * ACKNOWLEDGED_SHARE_MIN =>
            {
                Some("the rate was not reached")
            }
            Some(_) if run.accounting.unread > 0 => Some("consumers fell behind"),
            Some(_) => None,
        };
        self.steps.push(BenchRateSearchStep {
            intended_records_per_second: intended,
            records_per_second,
            p50_ms: Some(latencies.at_quantile(0.5).millis()),
            p99_ms,
            p999_ms: Some(latencies.at_quantile(0.999).millis()),
            failure: failure.map(|cause| match run.generator_limit() {
                Some(_) => format!("{cause}; the load generator was the limit"),
                None => cause.to_owned(),
            }),
        });
        let is_best = failure.is_none() && intended > self.highest_records_per_second;
        if is_best {
            self.highest_records_per_second = intended;
        }
        is_best
    }

    /// The fixed rate of the next step; `None` if the search has ended. The first step has no fixed rate.
    pub fn next_rate(&self) -> Option<u64> {
        if self.steps.len() >= STEPS_MAX {
            return None;
        }
        self.next_candidate().or_else(|| self.next_curve_rate())
    }

    fn next_candidate(&self) -> Option<u64> {
        let first_rate = self.steps.first()?.records_per_second;
        let passed = self.highest_records_per_second;
        let failures = self.steps.iter().filter(|step| step.failure.is_some());
        let failures = failures.map(|step| step.intended_records_per_second);
        let failures: Vec<f64> = failures.filter(|rate| *rate > passed).flatten().collect();
        let failed = failures.iter().copied().min_by(f64::total_cmp);
        let has_failed_once = |rate| failures.iter().filter(|it| **it == rate).count() == 1;
        let next = match (passed, failed) {
            (_, Some(failed)) if has_failed_once(failed) => return Some(failed as u64),
            (None, None) => first_rate,
            (Some(passed), None) => (passed * STEP_UP).ceil(),
            (None, Some(failed)) if failed / STEP_DOWN < first_rate / DESCENT_MAX => return None,
            (None, Some(failed)) => failed / STEP_DOWN,
            (Some(passed), Some(failed)) if failed <= passed * PRECISION => return None,
            (Some(passed), Some(failed)) => (passed * failed).sqrt(),
        };
        let next = with_three_digits(next).min(RECORDS_PER_SECOND_MAX);
        let is_new = next as f64 > passed.unwrap_or(0.0) && Some(next as f64) != failed;
        is_new.then_some(next)
    }

    fn next_curve_rate(&self) -> Option<u64> {
        let highest = self.highest_records_per_second?;
        let tried = || (self.steps.iter()).filter_map(|it| it.intended_records_per_second);
        let rates = CURVE_SHARES.map(|share| with_three_digits(highest * share).max(1));
        let is_missing =
            |rate: &u64| tried().all(|it| (it - *rate as f64).abs() > highest * CURVE_TOLERANCE);
        rates.into_iter().find(is_missing)
    }
}

fn with_three_digits(rate: f64) -> u64 {
    let rate = rate.round() as u64;
    let unit = 10_u64.pow(rate.checked_ilog10().unwrap_or(0).saturating_sub(2));
    rate / unit * unit
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Nanos;
    use crate::results::RecordedLatencies;

    /// Searches with a limit of 10 ms. `p99_ms` gets the number of the step and its rate.
    fn search(first_rate: u64, p99_ms: impl Fn(usize, u64) -> f64) -> BenchRateSearch {
        let mut search = BenchRateSearch {
            p99_ms_max: 10.0,
            ..Default::default()
        };
        let mut rate = None;
        loop {
            let p99_ms = rate.map_or(1.0, |rate| p99_ms(search.steps.len(), rate));
            search.add_step(
                &run(rate, first_rate, p99_ms),
                RateSearchLatencyKind::Publish,
            );
            rate = search.next_rate();
            if rate.is_none() {
                return search;
            }
        }
    }

    fn run(rate: Option<u64>, first_rate: u64, p99_ms: f64) -> BenchRunMeasurements {
        let mut run = BenchRunMeasurements {
            seconds: 1.0,
            intended_records_per_second: rate.map(|rate| rate as f64),
            publish_latency: RecordedLatencies::of(&[Nanos::from_millis(p99_ms)]),
            ..Default::default()
        };
        run.produced.records = rate.unwrap_or(first_rate);
        run
    }

    #[test]
    fn the_limit_is_found_within_five_percent_from_above_and_below() {
        for (first_rate, limit) in [
            (1_000_000, 777_777),
            (1_000_000, 5_000),
            (100_000, 345_678),
            (20, 3),
            (1, 2),
        ] {
            let found = search(first_rate, |_, rate| if rate > limit { 50.0 } else { 2.0 });
            let highest = found.highest_records_per_second.unwrap();
            let expected = limit as f64 / PRECISION..=limit as f64;
            assert!(expected.contains(&highest), "{found:?}");
            assert!(found.steps.len() < STEPS_MAX, "{found:?}");
        }
    }

    #[test]
    fn lower_rates_complete_the_curve_and_cannot_change_the_result() {
        let found = search(1000, |_, rate| if rate == 1000 { 2.0 } else { 50.0 });
        let last = found.steps.iter().rev().take(3);
        let rates = Vec::from_iter(last.filter_map(|it| it.intended_records_per_second));
        assert_eq!(rates, [250.0, 500.0, 750.0]);
        assert_eq!(found.highest_records_per_second, Some(1000.0));
    }

    #[test]
    fn one_pause_does_not_change_the_result() {
        let p99_ms = |rate| if rate > 600_000 { 50.0 } else { 2.0 };
        let quiet = search(1_000_000, |_, rate| p99_ms(rate));
        for paused in 1..quiet.steps.len() {
            let found = search(1_000_000, |step, rate| match step == paused {
                true => 900.0,
                false => p99_ms(rate),
            });
            assert_eq!(
                found.highest_records_per_second,
                quiet.highest_records_per_second
            );
        }
    }

    #[test]
    fn the_search_ends_if_no_rate_passes_or_all_do() {
        for first_rate in [0, 1, 1_000_000] {
            let found = search(first_rate, |_, _| 50.0);
            assert_eq!(found.highest_records_per_second, None);
            assert!(found.steps.len() <= 11, "{found:?}");
        }
        assert_eq!(search(1, |_, _| 1.0).steps.len(), STEPS_MAX);
    }

    #[test]
    fn a_low_latency_does_not_pass_without_the_records() {
        let failure = |change: fn(&mut BenchRunMeasurements), kind| {
            let (mut search, mut run) = (search(0, |_, _| 0.0), run(Some(100), 0, 1.0));
            change(&mut run);
            assert!(!search.add_step(&run, kind));
            search.steps.pop().unwrap().failure.unwrap()
        };
        let publish = RateSearchLatencyKind::Publish;
        let slow = failure(|it| it.produced.records = 90, publish);
        assert_eq!(slow, "the rate was not reached");
        let behind = failure(|it| it.accounting.unread = 1, publish);
        assert_eq!(behind, "consumers fell behind");
        let unread = failure(|_| {}, RateSearchLatencyKind::EndToEnd);
        assert_eq!(unread, "no record was measured");
    }
}
