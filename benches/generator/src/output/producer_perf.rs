//! The lines of `kafka-producer-perf-test`, for scripts that parse them. Its MB are 2^20 bytes.

use crate::output::BenchResultsView;
use crate::output::time_windows::windows;
use crate::results::{
    BenchIntervalSample, BenchRecordsAndBytes, BenchRunMeasurements, BenchRunPhase,
};

const WINDOW_SECONDS: f64 = 5.0;

impl BenchResultsView<'_> {
    /// For each run, or each target of a comparison, its label and its lines: one for every five
    /// seconds of the measured phase but the last, then the totals.
    pub fn to_producer_perf_lines(&self) -> Vec<(&str, String)> {
        let columns = self.columns.iter();
        Vec::from_iter(columns.map(|it| (it.label.as_str(), lines(&it.measured))))
    }
}

fn lines(run: &BenchRunMeasurements) -> String {
    let mut windows = windows(&run.intervals, WINDOW_SECONDS);
    windows.retain(|it| it.phase == BenchRunPhase::Measured);
    windows.pop();
    String::from_iter(windows.iter().map(window_line)) + &total_line(run)
}

fn window_line(window: &BenchIntervalSample) -> String {
    format!(
        "{} records sent, {:.1} records/sec ({:.2} MB/sec), {:.1} ms avg latency, \
         {:.1} ms max latency.\n",
        window.produced.records,
        window.produced.records_per_second(window.seconds),
        mib_per_second(window.produced, window.seconds),
        window.publish_latency.mean().millis(),
        window.publish_latency.max().millis(),
    )
}

fn total_line(run: &BenchRunMeasurements) -> String {
    let latency = run.publish_latency.percentiles();
    format!(
        "{} records sent, {:.6} records/sec ({:.2} MB/sec), {:.2} ms avg latency, \
         {:.2} ms max latency, {:.0} ms 50th, {:.0} ms 95th, {:.0} ms 99th, {:.0} ms 99.9th.\n",
        run.produced.records,
        run.produced_records_per_second(),
        mib_per_second(run.produced, run.seconds),
        run.publish_latency.mean().millis(),
        latency.max_ns.millis(),
        latency.p50_ns.millis(),
        latency.p95_ns.millis(),
        latency.p99_ns.millis(),
        latency.p99_9_ns.millis(),
    )
}

fn mib_per_second(amount: BenchRecordsAndBytes, seconds: f64) -> f64 {
    amount.mb_per_second(seconds) * 1e6 / f64::from(1 << 20)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::examples;

    #[test]
    fn lines_have_the_formats_of_kafkas_tool() {
        let expected = "\
5000 records sent, 1000.0 records/sec (0.98 MB/sec), 50.0 ms avg latency, 100.0 ms max latency.
10000 records sent, 1000.000000 records/sec (0.98 MB/sec), 50.05 ms avg latency, \
100.01 ms max latency, 50 ms 50th, 95 ms 95th, 99 ms 99th, 100 ms 99.9th.
";
        assert_eq!(lines(&examples::run("a", 10).measurements), expected);
    }
}
