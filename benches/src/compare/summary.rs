//! Medians and ranges of several runs, by scenario, metric and participant.

use std::fmt;

use clap::ValueEnum;
use generator::median::median;
use serde::Serialize;

use crate::java_client;
use crate::jvm_warm_up::JvmWarmUpOutcome;
use crate::options::BrokerComparisonBenchParticipant;
use crate::scenario::BenchScenario;
use crate::workloads::CLIENT_COST;

/// The results of one run.
#[derive(Clone, Debug, Serialize)]
pub struct BenchRunMetrics {
    pub scenario: &'static str,
    pub side: &'static str,
    /// The index of the run, from 0.
    pub run: usize,
    pub figures: Vec<(&'static str, f64)>,
}

/// The results of all runs, for every scenario and participant.
#[derive(Clone, Debug, Default, Serialize)]
pub struct AllBenchRunMetrics(Vec<BenchRunMetrics>);

/// The median and range of a metric for one participant.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct BenchMetricMedianAndRange {
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

/// A line of the tables.
#[derive(Clone, Debug, Serialize)]
pub struct BenchSummaryTableRow {
    pub scenario: &'static str,
    /// The name of the metric, including its unit.
    pub metric: &'static str,
    pub chiplog: Option<BenchMetricMedianAndRange>,
    pub kafka: Option<BenchMetricMedianAndRange>,
    pub floor: Option<BenchMetricMedianAndRange>,
    /// Kafka's median divided by chiplog's.
    pub kafka_over_chiplog: Option<f64>,
    /// chiplog's median divided by the bare loop's.
    pub chiplog_over_floor: Option<f64>,
    /// The result of chiplog without io_uring.
    pub epoll: Option<BenchMetricMedianAndRange>,
    /// The median without io_uring divided by chiplog's.
    pub epoll_over_chiplog: Option<f64>,
    /// The result of chiplog under a KRaft controller.
    pub kraft: Option<BenchMetricMedianAndRange>,
    /// That median divided by chiplog's with ZooKeeper.
    pub kraft_over_chiplog: Option<f64>,
    /// The result of another build of chiplog.
    pub baseline: Option<BenchMetricMedianAndRange>,
    /// chiplog's median divided by that build's.
    pub chiplog_over_baseline: Option<f64>,
    pub kafka_4: Option<BenchMetricMedianAndRange>,
    /// Kafka 4's median divided by chiplog's.
    pub kafka_4_over_chiplog: Option<f64>,
    /// The JVMs of the scenario, sides or Java's client, that were not warmed up until they were steady.
    pub not_warm: Vec<&'static str>,
}

impl BenchSummaryTableRow {
    /// Whether it is the line of this metric.
    pub fn is(&self, scenario: BenchScenario, metric: &str) -> bool {
        self.scenario == scenario.name() && self.metric == metric
    }

    /// The result of a participant.
    pub fn of(&self, side: BrokerComparisonBenchParticipant) -> Option<BenchMetricMedianAndRange> {
        match side {
            BrokerComparisonBenchParticipant::Chiplog => self.chiplog,
            BrokerComparisonBenchParticipant::ChiplogEpoll => self.epoll,
            BrokerComparisonBenchParticipant::ChiplogKraft => self.kraft,
            BrokerComparisonBenchParticipant::Baseline => self.baseline,
            BrokerComparisonBenchParticipant::Kafka => self.kafka,
            BrokerComparisonBenchParticipant::Kafka4 => self.kafka_4,
            BrokerComparisonBenchParticipant::Floor => self.floor,
        }
    }
}

impl AllBenchRunMetrics {
    pub fn add(
        &mut self,
        scenario: BenchScenario,
        side: BrokerComparisonBenchParticipant,
        run: usize,
        figures: Vec<(&'static str, f64)>,
    ) {
        let (scenario, side) = (scenario.name(), side.name());
        self.0.push(BenchRunMetrics {
            scenario,
            side,
            run,
            figures,
        });
    }

    /// Adds the results of other scenarios.
    pub fn append(&mut self, later: Self) {
        self.0.extend(later.0);
    }

    /// One line for each scenario and metric, in the order of their first results.
    pub fn lines(&self, warm_ups: &[JvmWarmUpOutcome]) -> Vec<BenchSummaryTableRow> {
        let mut names: Vec<(&'static str, &'static str)> = Vec::new();
        for sample in &self.0 {
            for (metric, _) in &sample.figures {
                if !names.contains(&(sample.scenario, metric)) {
                    names.push((sample.scenario, metric));
                }
            }
        }
        let all = BenchScenario::value_variants();
        names.sort_by_key(|(scenario, _)| all.iter().position(|it| it.name() == *scenario));
        names
            .into_iter()
            .map(|(scenario, metric)| BenchSummaryTableRow {
                not_warm: self.not_warm(scenario, warm_ups),
                ..self.line(scenario, metric)
            })
            .collect()
    }

    /// The JVMs that took part in a scenario without a warm-up for it, or with one that did not end steady.
    fn not_warm(&self, scenario: &str, warm_ups: &[JvmWarmUpOutcome]) -> Vec<&'static str> {
        let known = BenchScenario::value_variants()
            .iter()
            .find(|it| it.name() == scenario);
        let Some(warmed_up_by) = known.and_then(|it| it.warmed_up_by()) else {
            return Vec::new();
        };
        let samples = || self.0.iter().filter(|it| it.scenario == scenario);
        let sides = BrokerComparisonBenchParticipant::value_variants().iter();
        let kafkas = sides.filter(|it| it.is_kafka()).map(|it| it.name());
        let mut jvms: Vec<_> = kafkas
            .filter(|name| samples().any(|it| it.side == *name))
            .collect();
        if samples()
            .flat_map(|it| &it.figures)
            .any(|(name, _)| name.contains(CLIENT_COST))
        {
            jvms.push(java_client::NAME);
        }
        jvms.retain(|jvm| {
            let is_own =
                |it: &&JvmWarmUpOutcome| (it.scenario, it.jvm) == (warmed_up_by.name(), *jvm);
            let own: Vec<_> = warm_ups.iter().filter(is_own).collect();
            own.is_empty() || own.iter().any(|it| it.steady_group_size.is_none())
        });
        jvms
    }

    fn line(&self, scenario: &'static str, metric: &'static str) -> BenchSummaryTableRow {
        let spread = |side: BrokerComparisonBenchParticipant| {
            let samples = self.0.iter();
            let samples =
                samples.filter(|sample| sample.scenario == scenario && sample.side == side.name());
            let figures = samples.flat_map(|sample| &sample.figures);
            let values = figures
                .filter(|(name, _)| *name == metric)
                .map(|(_, value)| *value);
            BenchMetricMedianAndRange::of(values.collect())
        };
        let chiplog = spread(BrokerComparisonBenchParticipant::Chiplog);
        let kafka = spread(BrokerComparisonBenchParticipant::Kafka);
        let kafka_4 = spread(BrokerComparisonBenchParticipant::Kafka4);
        let floor = spread(BrokerComparisonBenchParticipant::Floor);
        let epoll = spread(BrokerComparisonBenchParticipant::ChiplogEpoll);
        let kraft = spread(BrokerComparisonBenchParticipant::ChiplogKraft);
        let ratio = |above: Option<BenchMetricMedianAndRange>,
                     below: Option<BenchMetricMedianAndRange>| {
            Some(above?.median / below?.median).filter(|ratio| ratio.is_finite())
        };
        BenchSummaryTableRow {
            scenario,
            metric,
            chiplog,
            kafka,
            floor,
            kafka_over_chiplog: ratio(kafka, chiplog),
            chiplog_over_floor: ratio(chiplog, floor),
            epoll,
            epoll_over_chiplog: ratio(epoll, chiplog),
            kraft,
            kraft_over_chiplog: ratio(kraft, chiplog),
            baseline: spread(BrokerComparisonBenchParticipant::Baseline),
            chiplog_over_baseline: ratio(
                chiplog,
                spread(BrokerComparisonBenchParticipant::Baseline),
            ),
            kafka_4,
            kafka_4_over_chiplog: ratio(kafka_4, chiplog),
            not_warm: Vec::new(),
        }
    }
}

impl BenchMetricMedianAndRange {
    /// The median and range of the values; `None` if there are none.
    pub fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        let (min, max) = (*values.first()?, *values.last()?);
        let median = median(&values);
        Some(Self { median, min, max })
    }
}

impl fmt::Display for BenchMetricMedianAndRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [median, min, max] = [self.median, self.min, self.max].map(short);
        write!(f, "{median} ({min} to {max})")
    }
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

    #[test]
    fn medians_and_ratios() {
        let mut samples = AllBenchRunMetrics::default();
        for (run, value) in [4.0, 1.0, 2.0].into_iter().enumerate() {
            samples.add(
                BenchScenario::Small,
                BrokerComparisonBenchParticipant::Chiplog,
                run,
                vec![("x", value)],
            );
            samples.add(
                BenchScenario::Small,
                BrokerComparisonBenchParticipant::Kafka,
                run,
                vec![("x", value * 10.0)],
            );
        }
        let lines = samples.lines(&[]);
        assert_eq!(
            lines[0].chiplog,
            Some(BenchMetricMedianAndRange {
                median: 2.0,
                min: 1.0,
                max: 4.0
            })
        );
        assert_eq!(
            (lines[0].kafka_over_chiplog, lines[0].floor),
            (Some(10.0), None)
        );
        assert_eq!(
            BenchMetricMedianAndRange::of(vec![1.0, 2.0]).map(|spread| spread.median),
            Some(1.5)
        );
    }

    #[test]
    fn numbers_are_short() {
        let all = [0.0, 0.1234, 1.2345, 45.67, 123.4, 1234567.0].map(short);
        assert_eq!(all, ["0", "0.123", "1.23", "45.7", "123", "1,234,567"]);
    }
}
