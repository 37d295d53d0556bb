//! The conclusions from several runs: a comparison of targets, and a search for the highest rate.

use serde::{Deserialize, Serialize};

/// How targets compare over interleaved rounds. The first target is the baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchComparison {
    /// The name of the workload.
    pub workload: String,
    /// The number of measured rounds that all targets completed.
    pub rounds: u32,
    /// The targets, in the order of the command line.
    pub targets: Vec<BenchComparedTarget>,
    /// The rows of the comparison.
    pub metrics: Vec<BenchComparedMetric>,
    /// Sentences on the method, and on what limits the conclusions.
    pub notes: Vec<String>,
}

/// A cluster in a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BenchComparedTarget {
    /// The name that the user gave it.
    pub name: String,
    /// The number of rounds before the measured ones.
    pub warm_up_rounds: u32,
    /// Whether its figures were steady after these.
    pub is_steady: bool,
}

impl BenchComparedTarget {
    /// A sentence for the report, unless the target was steady.
    pub fn warning(&self) -> Option<String> {
        let rounds = self.warm_up_rounds;
        (!self.is_steady)
            .then(|| format!("The figures were not steady after the warm-up (rounds: {rounds})."))
    }
}

/// One figure of all targets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchComparedMetric {
    /// Such as "publish latency p99".
    pub name: String,
    /// Such as "ms".
    pub unit: String,
    /// The figure over the rounds, for each target.
    pub values: Vec<BenchMedianAndRange>,
    /// For each target after the first; `None` if there is no ratio, as to a baseline of 0.
    pub ratios: Vec<Option<BenchRatioToBaseline>>,
}

/// A figure and its spread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchMedianAndRange {
    /// The median.
    pub median: f64,
    /// The lower end of the spread.
    pub low: f64,
    /// The upper end of the spread.
    pub high: f64,
}

/// A target's figure divided by the baseline's.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct BenchRatioToBaseline {
    /// The ratio over the rounds.
    pub ratio: BenchMedianAndRange,
    /// What follows from it.
    pub verdict: BenchComparisonVerdict,
}

/// What a ratio says about a target beside the baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BenchComparisonVerdict {
    /// The target is better.
    Better,
    /// The target is worse.
    Worse,
    /// The rounds scatter too much to show a difference.
    Noise,
    /// The figure is the load generator's, not the cluster's.
    GeneratorLimited,
    /// There are too few rounds for a verdict.
    TooFewRounds,
}

/// A search for the highest rate within a limit on the 99th percentile of latency.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchRateSearch {
    /// The name of the target.
    pub target: String,
    /// The name of the workload. Files of earlier releases lack it, and `latency`.
    pub workload: Option<String>,
    /// The latency of the limit and of the steps.
    pub latency: Option<RateSearchLatencyKind>,
    /// The limit.
    pub p99_ms_max: f64,
    /// The rates that were tried, in order.
    pub steps: Vec<BenchRateSearchStep>,
    /// The highest rate that passed; `None` if none did.
    pub highest_records_per_second: Option<f64>,
}

/// The latency that the limit of a search applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RateSearchLatencyKind {
    /// Until the acknowledgement.
    Publish,
    /// Until a consumer at the tail has the record.
    EndToEnd,
}

impl RateSearchLatencyKind {
    /// Its name within a sentence.
    pub fn name(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::EndToEnd => "end-to-end",
        }
    }
}

/// One rate that a search tried.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchRateSearchStep {
    /// The fixed rate; `None` for a run at the highest rate.
    pub intended_records_per_second: Option<f64>,
    /// The rate of acknowledged records.
    pub records_per_second: f64,
    /// The median latency. Files of earlier releases lack it, and `p999_ms`.
    pub p50_ms: Option<f64>,
    /// The 99th percentile that the limit applies to.
    pub p99_ms: f64,
    /// The 99.9th percentile.
    pub p999_ms: Option<f64>,
    /// Why the step did not pass, such as "p99 above the limit"; `None` if it passed.
    pub failure: Option<String>,
}
