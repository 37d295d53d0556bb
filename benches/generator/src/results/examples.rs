//! Results with known figures, for the tests of files and outputs.

use crate::clock::Nanos;
use crate::results::*;

/// After a second of warm-up, `seconds` with 1,000 records of 1 KiB each. Their publish latencies
/// are even from 0.1 to 100 ms, and end to end twice that.
pub(crate) fn run(target: &str, seconds: u64) -> BenchRunReport {
    let latencies = |step_ns: u64| {
        let latencies: Vec<_> = (1..=1000).map(|it| Nanos(it * step_ns)).collect();
        RecordedLatencies::of(&latencies)
    };
    let (publish, end_to_end) = (latencies(100_000), latencies(200_000));
    let amount = |seconds: u64| BenchRecordsAndBytes {
        records: seconds * 1000,
        bytes: seconds * 1000 * 1024,
    };
    let interval = |second: u64| BenchIntervalSample {
        phase: match second {
            0 => BenchRunPhase::WarmUp,
            _ => BenchRunPhase::Measured,
        },
        start_seconds: second as f64,
        seconds: 1.0,
        produced: amount(1),
        consumed: amount(1),
        publish_latency: publish.clone(),
        end_to_end_latency: end_to_end.clone(),
        ..Default::default()
    };
    let all = amount(seconds + 1).records;
    let measurements = BenchRunMeasurements {
        started_unix_ms: 1_704_067_200_000,
        seconds: seconds as f64,
        produced: amount(seconds),
        consumed: amount(seconds),
        publish_latency: RecordedLatencies::merged((0..seconds).map(|_| &publish)),
        end_to_end_latency: RecordedLatencies::merged((0..seconds).map(|_| &end_to_end)),
        accounting: BenchRecordAccounting {
            sent: all,
            acknowledged: all,
            consumed: all,
            ..Default::default()
        },
        generator: BenchGeneratorLoad {
            threads: 1,
            cpu_seconds: seconds as f64 / 4.0,
            busiest_thread_share: 0.25,
            ..Default::default()
        },
        intervals: (0..=seconds).map(interval).collect(),
        ..Default::default()
    };
    BenchRunReport {
        target: target.to_owned(),
        bootstrap_servers: format!("{target}:9092"),
        workload: "example".to_owned(),
        measurements,
        ..Default::default()
    }
}

/// Two rounds of the targets "old" and "new".
pub(crate) fn comparison() -> BenchResults {
    let range = |median, low, high| BenchMedianAndRange { median, low, high };
    let target = |name: &str, is_steady| BenchComparedTarget {
        name: name.to_owned(),
        warm_up_rounds: 3,
        is_steady,
    };
    let metric = BenchComparedMetric {
        name: "publish latency p99".to_owned(),
        unit: "ms".to_owned(),
        values: vec![range(8.0, 7.5, 8.5), range(4.0, 3.0, 5.0)],
        ratios: vec![Some(BenchRatioToBaseline {
            ratio: range(0.5, 0.25, 0.75),
            verdict: BenchComparisonVerdict::Better,
        })],
    };
    let rounds = [("old", 1), ("new", 1), ("new", 2), ("old", 2)];
    let runs = rounds.map(|(target, round)| BenchRunReport {
        round: Some(round),
        ..run(target, 2)
    });
    BenchResults {
        comparisons: vec![BenchComparison {
            workload: "example".to_owned(),
            rounds: 2,
            targets: vec![target("old", false), target("new", true)],
            metrics: vec![metric],
            notes: Vec::new(),
        }],
        rate_searches: Vec::new(),
        runs: runs.into(),
    }
}
