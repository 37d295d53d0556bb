//! The results of workloads: what a run measured, and the file that holds several runs.
//!
//! These are plain data, which `output` turns into text, pages and logs. Bytes are those of keys and
//! values before compression, except in `byte_counts`. A change that an older reader would misread needs a new
//! `RESULTS_FORMAT_VERSION`.

mod byte_counts;
mod comparison;
#[cfg(test)]
pub(crate) mod examples;
mod file;
mod histogram_encoding;
mod measurements;
mod recorded_latencies;
mod warnings;

pub use byte_counts::{BenchDiskUsage, BenchTransferredBytes};
pub use comparison::{
    BenchComparedMetric, BenchComparedTarget, BenchComparison, BenchComparisonVerdict,
    BenchMedianAndRange, BenchRateSearch, BenchRateSearchStep, BenchRatioToBaseline,
    RateSearchLatencyKind,
};
pub use file::{BenchResults, BenchRunReport, BenchWorkloadSetting, RESULTS_FORMAT_VERSION};
pub use measurements::{
    BenchBrokerUsage, BenchCatchUpRead, BenchErrorCount, BenchGeneratorLoad, BenchIntervalSample,
    BenchRecordAccounting, BenchRecordsAndBytes, BenchRunEnd, BenchRunMeasurements, BenchRunPhase,
};
pub use recorded_latencies::RecordedLatencies;
