//! The statistics of `chiplog bench compare`: when a target is warm, the order of a round, ratios and verdicts.
//!
//! A ratio is formed within each round, so that what changes slowly on the machines affects both of its sides.
//! Its spread is the sign test's confidence interval of the median. That assumes no distribution, which suits
//! percentiles with outliers: with six rounds it is the range of all six, and it narrows with more.

use crate::median::median;
use crate::results::{
    BenchComparedMetric, BenchComparedTarget, BenchComparison, BenchComparisonVerdict,
    BenchMedianAndRange, BenchRatioToBaseline, BenchRunMeasurements, RecordedLatencies,
};
use crate::steadiness::steady_group_size;

/// With fewer rounds, chance alone puts all ratios on one side of 1 in more than 5% of comparisons.
pub const ROUNDS_FOR_VERDICT: u32 = 6;
/// The maximum number of measured rounds, and of warm-up rounds.
pub const ROUNDS_MAX: u32 = 100;
const ERROR_PROBABILITY_MAX: f64 = 0.05;
/// A smaller factor between two targets is not reported as a difference, however regular it is.
const DIFFERENCE_MIN: f64 = 1.02;

/// A row of the comparison.
struct ComparedMetricDefinition {
    name: &'static str,
    unit: &'static str,
    kind: ComparedMetricKind,
    /// Whether the warm-up waits for it. The tail of latencies scatters too much for that.
    must_be_steady: bool,
    of: fn(&BenchRunMeasurements) -> Option<f64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ComparedMetricKind {
    /// More is better.
    Throughput,
    Latency,
    /// It is the brokers' own, even if the generator was the limit.
    BrokerCost,
}

const METRICS: &[ComparedMetricDefinition] = {
    use ComparedMetricKind::{BrokerCost, Latency, Throughput};
    const fn row(
        (name, unit): (&'static str, &'static str),
        kind: ComparedMetricKind,
        of: fn(&BenchRunMeasurements) -> Option<f64>,
    ) -> ComparedMetricDefinition {
        ComparedMetricDefinition {
            name,
            unit,
            kind,
            must_be_steady: false,
            of,
        }
    }
    const fn steady(mut row: ComparedMetricDefinition) -> ComparedMetricDefinition {
        row.must_be_steady = true;
        row
    }
    &[
        steady(row(("produced", "records/s"), Throughput, |it| {
            (it.produced.records > 0).then(|| it.produced_records_per_second())
        })),
        row(("consumed", "records/s"), Throughput, |it| {
            (it.consumed.records > 0).then(|| it.consumed.records_per_second(it.seconds))
        }),
        steady(row(("catch-up read", "MB/s"), Throughput, |it| {
            it.catch_up.map(|it| it.read.mb_per_second(it.seconds))
        })),
        steady(row(("publish latency p50", "ms"), Latency, |it| {
            millis(&it.publish_latency, 0.5)
        })),
        row(("publish latency p99", "ms"), Latency, |it| {
            millis(&it.publish_latency, 0.99)
        }),
        row(("publish latency p99.9", "ms"), Latency, |it| {
            millis(&it.publish_latency, 0.999)
        }),
        row(("end-to-end latency p50", "ms"), Latency, |it| {
            millis(&it.end_to_end_latency, 0.5)
        }),
        row(("end-to-end latency p99", "ms"), Latency, |it| {
            millis(&it.end_to_end_latency, 0.99)
        }),
        row(("end-to-end latency p99.9", "ms"), Latency, |it| {
            millis(&it.end_to_end_latency, 0.999)
        }),
        steady(row(("broker CPU", "µs/record"), BrokerCost, |it| {
            it.per_record(it.brokers?.cpu_seconds * 1e6)
        })),
        row(("broker memory", "MiB"), BrokerCost, |it| {
            it.brokers.map(|it| it.rss_peak_mib).filter(|it| *it > 0.0)
        }),
        row(("after compression", "bytes/record"), BrokerCost, |it| {
            it.bytes_per_record(it.transferred.batch_bytes)
        }),
        row(("sent on the wire", "bytes/record"), BrokerCost, |it| {
            it.bytes_per_record(it.transferred.sent_bytes)
        }),
        row(("received on the wire", "bytes/record"), BrokerCost, |it| {
            it.bytes_per_record(it.transferred.received_bytes)
        }),
        row(("on disk", "bytes/record"), BrokerCost, |it| {
            it.disk_bytes_per_record()
        }),
    ]
};

/// Whether the figures of a target's warm-up rounds have stopped changing.
pub fn is_steady(rounds: &[BenchRunMeasurements]) -> bool {
    let metrics = METRICS.iter().filter(|it| it.must_be_steady);
    let mut series = metrics.map(|it| rounds.iter().filter_map(it.of).collect::<Vec<f64>>());
    let has_figures = series.clone().any(|values| !values.is_empty());
    has_figures && series.all(|values| values.is_empty() || steady_group_size(&values).is_some())
}

/// The indexes of the targets in the order of a round. Each is first equally often.
pub fn order_of_round(round: u32, targets: usize) -> impl Iterator<Item = usize> {
    (0..targets).map(move |place| (place + round as usize) % targets)
}

/// Compares the targets with the first. `rounds[target]` are a target's completed rounds, of which those count
/// that all targets have.
pub fn compare(
    workload: &str,
    targets: Vec<BenchComparedTarget>,
    rounds: &[Vec<&BenchRunMeasurements>],
) -> BenchComparison {
    let count = rounds.iter().map(Vec::len).min().unwrap_or(0);
    let rounds: Vec<&[&BenchRunMeasurements]> = rounds.iter().map(|it| &it[..count]).collect();
    let mut notes = Vec::new();
    let mut is_limited = Vec::new();
    for (target, rounds) in targets.iter().zip(&rounds) {
        let reasons = rounds.iter().filter_map(|it| it.generator_limit());
        let limited = reasons.count();
        is_limited.push(limited > 0 && 2 * limited >= count);
        if is_limited.last() == Some(&true) {
            notes.push(format!(
                "The load generator was the limit for {} in {limited} of {count} rounds, so that cluster \
                 may be faster than shown. Add --threads, or run the generator on a machine of its own.",
                target.name
            ));
        }
    }
    notes.push(match count < ROUNDS_FOR_VERDICT as usize {
        true => format!("A verdict needs {ROUNDS_FOR_VERDICT} rounds; spreads are ranges."),
        false => "A ratio is the median of the ratios within each round, with its 95% confidence \
                  interval. It is noise if that includes 1, or if the difference is below 2%."
            .to_owned(),
    });
    let metrics = METRICS.iter();
    let metrics = metrics.filter_map(|metric| metric.compare(&rounds, &is_limited));
    BenchComparison {
        workload: workload.to_owned(),
        rounds: count as u32,
        targets,
        metrics: metrics.collect(),
        notes,
    }
}

impl ComparedMetricDefinition {
    /// `None` unless all rounds of all targets have the figure.
    fn compare(
        &self,
        rounds: &[&[&BenchRunMeasurements]],
        is_limited: &[bool],
    ) -> Option<BenchComparedMetric> {
        let of_target = |rounds: &&[&BenchRunMeasurements]| -> Option<Vec<f64>> {
            rounds.iter().map(|round| (self.of)(round)).collect()
        };
        let values: Vec<Vec<f64>> = rounds.iter().map(of_target).collect::<Option<_>>()?;
        let (baseline, others) = values.split_first()?;
        let ratios = others.iter().zip(&is_limited[1..]).map(|(other, limited)| {
            let ratios: Vec<f64> = other.iter().zip(baseline).map(|(a, b)| a / b).collect();
            let excluded = excluded_at_each_end(ratios.len());
            let ratio = median_and_spread(&ratios, excluded.unwrap_or(0))?;
            let verdict = match excluded {
                None => BenchComparisonVerdict::TooFewRounds,
                Some(_) => self.kind.verdict(ratio, [is_limited[0], *limited]),
            };
            Some(BenchRatioToBaseline { ratio, verdict })
        });
        let spreads = values.iter().map(|values| median_and_spread(values, 0));
        Some(BenchComparedMetric {
            name: self.name.to_owned(),
            unit: self.unit.to_owned(),
            values: spreads.collect::<Option<_>>()?,
            ratios: ratios.collect(),
        })
    }
}

impl ComparedMetricKind {
    /// A target that wins although the generator limited it has still won. One that loses so has not lost.
    fn verdict(self, ratio: BenchMedianAndRange, is_limited: [bool; 2]) -> BenchComparisonVerdict {
        use BenchComparisonVerdict::{Better, GeneratorLimited, Noise, Worse};
        let [is_baseline_limited, is_target_limited] =
            is_limited.map(|it| it && self != Self::BrokerCost);
        let is_higher = ratio.low > 1.0 && ratio.median >= DIFFERENCE_MIN;
        let is_lower = ratio.high < 1.0 && ratio.median <= 1.0 / DIFFERENCE_MIN;
        let is_better = is_higher == (self == Self::Throughput);
        match (is_higher || is_lower, is_better) {
            (true, true) if !is_baseline_limited => Better,
            (true, false) if !is_target_limited => Worse,
            _ if is_baseline_limited || is_target_limited => GeneratorLimited,
            _ => Noise,
        }
    }
}

/// How many of the lowest and of the highest of `count` values lie outside the confidence interval of their
/// median; `None` if even their range is not such an interval.
fn excluded_at_each_end(count: usize) -> Option<usize> {
    // The interval misses the median if up to `excluded` values fall on one side of it, each with probability 1/2.
    let mut probability = 0.5_f64.powi(count as i32);
    let mut missed = 0.0;
    let is_confident = |&excluded: &usize| {
        missed += 2.0 * probability;
        probability *= (count - excluded) as f64 / (excluded + 1) as f64;
        missed <= ERROR_PROBABILITY_MAX
    };
    (0..count / 2).take_while(is_confident).last()
}

/// The median, and the range without `excluded` values at each end; `None` unless all values are finite.
fn median_and_spread(values: &[f64], excluded: usize) -> Option<BenchMedianAndRange> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let last = sorted.len().checked_sub(1)?;
    let spread = BenchMedianAndRange {
        median: median(values),
        low: sorted[excluded],
        high: sorted[last - excluded],
    };
    sorted.iter().all(|it| it.is_finite()).then_some(spread)
}

fn millis(latencies: &RecordedLatencies, quantile: f64) -> Option<f64> {
    (!latencies.is_empty()).then(|| latencies.at_quantile(quantile).millis())
}

#[cfg(test)]
mod tests {
    use BenchComparisonVerdict::{Better, GeneratorLimited, Noise, TooFewRounds, Worse};

    use super::*;
    use crate::clock::Nanos;
    use crate::results::BenchBrokerUsage;

    /// A round with this rate. Latency and cost rise with the rate.
    fn round(rate: u64) -> BenchRunMeasurements {
        let mut run = BenchRunMeasurements {
            seconds: 1.0,
            publish_latency: RecordedLatencies::of(&[Nanos(rate * 1000)]),
            brokers: Some(BenchBrokerUsage {
                cpu_seconds: (rate * rate) as f64,
                rss_peak_mib: 0.0,
            }),
            ..Default::default()
        };
        run.produced.records = rate;
        run
    }

    fn comparison(rates: [&[u64]; 2], shares: [f64; 2]) -> BenchComparison {
        let rounds = [0, 1].map(|target| {
            let mut rounds: Vec<_> = rates[target].iter().copied().map(round).collect();
            for round in &mut rounds {
                round.generator.busiest_thread_share = shares[target];
            }
            rounds
        });
        let rounds = rounds.each_ref().map(|it| it.iter().collect());
        compare("w", vec![BenchComparedTarget::default(); 2], &rounds)
    }

    /// The verdicts on throughput, latency and cost.
    fn verdicts(rates: [&[u64]; 2], shares: [f64; 2]) -> [BenchComparisonVerdict; 3] {
        let metrics = comparison(rates, shares).metrics;
        ["produced", "publish latency p50", "broker CPU"].map(|name| {
            let metric = metrics.iter().find(|it| it.name == name).unwrap();
            metric.ratios[0].unwrap().verdict
        })
    }

    #[test]
    fn the_interval_is_that_of_the_sign_tests_tables() {
        let excluded = [0, 5, 6, 8, 9, 12, 20, 100].map(excluded_at_each_end);
        assert_eq!(excluded[..2], [None, None]);
        assert_eq!(excluded[2..], [0, 0, 1, 2, 5, 39].map(Some));
    }

    #[test]
    fn a_difference_in_every_round_shows_through_a_drift() {
        let (baseline, faster) = (
            [100, 200, 300, 400, 500, 600],
            [110, 220, 360, 440, 550, 660],
        );
        let rates = [&baseline[..], &faster];
        assert_eq!(verdicts(rates, [0.0; 2]), [Better, Worse, Worse]);
        let produced = &comparison(rates, [0.0; 2]).metrics[0];
        let BenchMedianAndRange { median, low, high } = produced.ratios[0].unwrap().ratio;
        assert_eq!([median, low, high], [1.1, 1.1, 1.2]);
        assert_eq!(produced.values[0].median, 350.0);
        assert_eq!(
            verdicts([&baseline, &faster[..5]], [0.0; 2])[0],
            TooFewRounds
        );
    }

    #[test]
    fn scatter_and_tiny_differences_are_noise() {
        let scattered = [150, 140, 90, 130, 120, 160];
        assert_eq!(verdicts([&[100; 6], &scattered], [0.0; 2]), [Noise; 3]);
        assert_eq!(verdicts([&[1000; 6], &[1010; 6]], [0.0; 2]), [Noise; 3]);
        let more_rounds = [&scattered[..], &[130; 3]].concat();
        assert_eq!(verdicts([&[100; 9], &more_rounds], [0.0; 2])[0], Better);
    }

    #[test]
    fn equal_targets_differ_in_at_most_one_of_twenty_comparisons() {
        let outcomes = 0..1_u32 << 9;
        let differs = |signs: &u32| {
            let ratios = Vec::from_iter((0..9).map(|it| [0.8, 1.25][((signs >> it) & 1) as usize]));
            let ratio = median_and_spread(&ratios, excluded_at_each_end(9).unwrap()).unwrap();
            ComparedMetricKind::Latency.verdict(ratio, [false; 2]) != Noise
        };
        assert_eq!(outcomes.filter(differs).count(), 20);
    }

    #[test]
    fn a_target_that_the_generator_limited_cannot_lose() {
        let rates: [&[u64]; 2] = [&[100; 6], &[200; 6]];
        let limited = GeneratorLimited;
        assert_eq!(verdicts(rates, [0.5, 1.0]), [Better, limited, Worse]);
        assert_eq!(verdicts(rates, [1.0, 0.5]), [limited, Worse, Worse]);
        let equal = verdicts([rates[0]; 2], [1.0; 2]);
        assert_eq!(equal, [limited, limited, Noise]);
        assert!(comparison(rates, [0.5, 1.0]).notes[0].contains("in 6 of 6 rounds"));
    }

    #[test]
    fn missing_figures_give_no_row_and_zero_gives_no_ratio() {
        let metrics = comparison([&[100], &[200]], [0.0; 2]).metrics;
        assert!(metrics.iter().all(|it| !it.name.starts_with("end-to-end")));
        assert_eq!(metrics.last().unwrap().name, "broker CPU");
        let (mut idle, busy) = (round(100), round(100));
        idle.brokers = Some(BenchBrokerUsage::default());
        let targets = vec![BenchComparedTarget::default(); 2];
        let metrics = compare("w", targets, &[vec![&idle], vec![&busy]]).metrics;
        assert_eq!(metrics.last().unwrap().ratios, [None]);
        assert_eq!(comparison([&[100], &[]], [0.0; 2]).metrics, []);
    }

    #[test]
    fn a_falling_cost_at_a_fixed_rate_is_not_steady() {
        let with_costs = |costs: &[f64]| {
            let with_cost = |cost: &f64| {
                let mut run = round(100);
                run.brokers.as_mut().unwrap().cpu_seconds = *cost;
                run
            };
            is_steady(&costs.iter().map(with_cost).collect::<Vec<_>>())
        };
        assert!(!with_costs(&[]) && !with_costs(&[33.0, 17.0, 10.0]));
        assert!(with_costs(&[33.0, 17.0, 10.0, 10.4, 9.9]));
    }

    #[test]
    fn targets_take_turns_at_being_first() {
        let orders = [0, 1, 2].map(|round| Vec::from_iter(order_of_round(round, 3)));
        assert_eq!(orders, [[0, 1, 2], [1, 2, 0], [2, 0, 1]]);
    }
}
