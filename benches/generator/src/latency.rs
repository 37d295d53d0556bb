//! Latency histograms and their percentiles.
//!
//! Latencies are in nanoseconds with three significant digits. Values above `LATENCY_NS_MAX` are
//! recorded as `LATENCY_NS_MAX`.

use std::fmt;

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::clock::Nanos;

/// Ten minutes, which is more than any timeout.
pub(crate) const LATENCY_NS_MAX: u64 = 600_000_000_000;

/// Latencies with three significant digits.
#[derive(Clone)]
pub struct LatencyHistogram(Histogram<u64>);

impl Default for LatencyHistogram {
    fn default() -> Self {
        let histogram = Histogram::new_with_bounds(1, LATENCY_NS_MAX, 3);
        Self(histogram.expect("the bounds are valid"))
    }
}

impl LatencyHistogram {
    /// Counts one latency.
    pub fn record(&mut self, latency: Nanos) {
        self.0.saturating_record(latency.0);
    }

    /// Counts a latency `count` times.
    pub fn record_many(&mut self, latency: Nanos, count: u64) {
        self.0.saturating_record_n(latency.0, count);
    }

    /// Adds the histogram of another thread.
    pub fn merge(&mut self, other: &Self) {
        self.0
            .add(&other.0)
            .expect("all histograms have the same bounds");
    }

    /// The highest latency and the count of each bucket that is not empty, in ascending order.
    pub fn recorded(&self) -> impl Iterator<Item = (Nanos, u64)> {
        let buckets = self.0.iter_recorded();
        buckets.map(|it| (Nanos(it.value_iterated_to()), it.count_at_value()))
    }

    /// The count, the mean and the percentiles.
    pub fn summary(&self) -> LatencyPercentiles {
        let at = |quantile: f64| Nanos(self.0.value_at_quantile(quantile));
        LatencyPercentiles {
            count: self.0.len(),
            mean_ns: self.0.mean().round() as u64,
            min_ns: Nanos(self.0.min()),
            p50_ns: at(0.5),
            p90_ns: at(0.9),
            p95_ns: at(0.95),
            p99_ns: at(0.99),
            p99_9_ns: at(0.999),
            p99_99_ns: at(0.9999),
            max_ns: Nanos(self.0.max()),
        }
    }
}

/// Percentiles of a histogram, in nanoseconds.
#[derive(Clone, Debug, Serialize)]
pub struct LatencyPercentiles {
    /// The number of values.
    pub count: u64,
    /// Arithmetic mean.
    pub mean_ns: u64,
    /// Smallest value.
    pub min_ns: Nanos,
    /// Median.
    pub p50_ns: Nanos,
    /// 90th percentile.
    pub p90_ns: Nanos,
    /// 95th percentile.
    pub p95_ns: Nanos,
    /// 99th percentile.
    pub p99_ns: Nanos,
    /// 99.9th percentile.
    pub p99_9_ns: Nanos,
    /// 99.99th percentile.
    pub p99_99_ns: Nanos,
    /// Largest value.
    pub max_ns: Nanos,
}

impl fmt::Display for LatencyPercentiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "p50 {:.3}  p90 {:.3}  p95 {:.3}  p99 {:.3}  p99.9 {:.3}  p99.99 {:.3}  max {:.3} ms",
            self.p50_ns.millis(),
            self.p90_ns.millis(),
            self.p95_ns.millis(),
            self.p99_ns.millis(),
            self.p99_9_ns.millis(),
            self.p99_99_ns.millis(),
            self.max_ns.millis()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_a_known_series() {
        let mut latencies = LatencyHistogram::default();
        (1..=1000u64).for_each(|us| latencies.record(Nanos(us * 1000)));
        let mut twice = latencies.clone();
        twice.merge(&latencies);
        let summary = twice.summary();
        assert_eq!(summary.count, 2000);
        let within = |value: Nanos, expected: f64| (value.0 as f64 / expected - 1.0).abs() < 2e-3;
        assert!(within(summary.p50_ns, 500_000.0), "{summary}");
        assert!(within(summary.p99_ns, 990_000.0), "{summary}");
        assert!(within(summary.max_ns, 1_000_000.0), "{summary}");
    }
}
