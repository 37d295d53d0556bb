//! What one run of a workload measured against one cluster.

use serde::{Deserialize, Serialize};

use crate::results::{BenchDiskUsage, BenchTransferredBytes, RecordedLatencies};

/// The measurements of one run. Totals and latencies are those of the measured phase, unless they
/// say otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchRunMeasurements {
    /// The wall clock's time at the start of the first interval, in milliseconds since 1970.
    pub started_unix_ms: u64,
    /// Why the run ended.
    pub end: BenchRunEnd,
    /// The duration of the measured phase; 0 if the run ended before it.
    pub seconds: f64,
    /// The fixed rate of all producers together; `None` for the highest rate.
    pub intended_records_per_second: Option<f64>,
    /// The acknowledged records.
    pub produced: BenchRecordsAndBytes,
    /// The records that all groups at the tail received together.
    pub consumed: BenchRecordsAndBytes,
    /// The bytes after compression and on the wire; all 0 in files of earlier releases.
    #[serde(default)]
    pub transferred: BenchTransferredBytes,
    /// The size of the topics after all phases, if the run completed and the brokers reported it.
    pub disk: Option<BenchDiskUsage>,
    /// For each record, the time until its acknowledgement. With a fixed rate it starts at the
    /// intended send time.
    pub publish_latency: RecordedLatencies,
    /// For each record, the time from the same start until a consumer at the tail received it.
    pub end_to_end_latency: RecordedLatencies,
    /// The read of a backlog, if the workload has one.
    pub catch_up: Option<BenchCatchUpRead>,
    /// The records of all phases.
    pub accounting: BenchRecordAccounting,
    /// The errors of all phases, also those that a retry overcame.
    pub errors: Vec<BenchErrorCount>,
    /// How busy the load generator was.
    pub generator: BenchGeneratorLoad,
    /// What the brokers used, if their process ids or endpoints were given.
    pub brokers: Option<BenchBrokerUsage>,
    /// Sentences on why figures such as `disk` or `brokers` are missing or imprecise.
    #[serde(default)]
    pub measuring_problems: Vec<String>,
    /// The intervals of all phases, in order.
    pub intervals: Vec<BenchIntervalSample>,
}

impl BenchRunMeasurements {
    /// Acknowledged records per second.
    pub fn produced_records_per_second(&self) -> f64 {
        self.produced.records_per_second(self.seconds)
    }

    /// The brokers' CPU-seconds per 10^9 produced bytes.
    pub fn broker_cpu_seconds_per_gb(&self) -> Option<f64> {
        let brokers = self.brokers.filter(|_| self.produced.bytes > 0)?;
        Some(brokers.cpu_seconds / (self.produced.bytes as f64 / 1e9))
    }

    /// The brokers' CPU-microseconds per produced record.
    pub fn broker_cpu_us_per_record(&self) -> Option<f64> {
        let brokers = self.brokers.filter(|_| self.produced.records > 0)?;
        Some(brokers.cpu_seconds * 1e6 / self.produced.records as f64)
    }
}

/// Why a run ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BenchRunEnd {
    /// The workload ran to its end.
    #[default]
    Completed,
    /// It was stopped, as by Ctrl-C.
    Interrupted,
    /// An error with this message ended it.
    Failed(String),
}

/// The phases of a run, in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BenchRunPhase {
    /// Producers write the backlog for a catch-up read.
    Backlog,
    /// The load runs, and is not counted.
    WarmUp,
    /// The load runs, and is counted.
    #[default]
    Measured,
    /// Producers have stopped, and consumers read the rest.
    Drain,
}

/// An amount of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BenchRecordsAndBytes {
    /// The number of records.
    pub records: u64,
    /// The size of their keys and values.
    pub bytes: u64,
}

impl BenchRecordsAndBytes {
    /// The rate of records; 0 if no time has passed.
    pub fn records_per_second(self, seconds: f64) -> f64 {
        per_second(self.records, seconds)
    }

    /// The rate in 10^6 bytes per second; 0 if no time has passed.
    pub fn mb_per_second(self, seconds: f64) -> f64 {
        per_second(self.bytes, seconds) / 1e6
    }
}

fn per_second(amount: u64, seconds: f64) -> f64 {
    match seconds > 0.0 {
        true => amount as f64 / seconds,
        false => 0.0,
    }
}

/// What happened in one interval of a run. An interval belongs to one phase.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchIntervalSample {
    /// The phase of the run.
    pub phase: BenchRunPhase,
    /// The time from the start of the first interval to the start of this one.
    pub start_seconds: f64,
    /// The duration of the interval.
    pub seconds: f64,
    /// The records that were acknowledged in it.
    pub produced: BenchRecordsAndBytes,
    /// The records that groups at the tail received.
    pub consumed: BenchRecordsAndBytes,
    /// The records that groups received while they caught up.
    pub caught_up: BenchRecordsAndBytes,
    /// The acknowledged records that groups had yet to read at its end, summed over the groups.
    pub lag_records: u64,
    /// The number of errors.
    pub errors: u64,
    /// The message of the last of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// The publish latencies of `produced`.
    pub publish_latency: RecordedLatencies,
    /// The end-to-end latencies of `consumed`.
    pub end_to_end_latency: RecordedLatencies,
}

/// The read of a backlog beside the tail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchCatchUpRead {
    /// What was read until the tail was reached, or the measurement ended.
    pub read: BenchRecordsAndBytes,
    /// How long that took.
    pub seconds: f64,
    /// Whether the tail was reached.
    pub is_complete: bool,
}

/// What became of the records of a whole run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BenchRecordAccounting {
    /// Records that producers sent, each counted once.
    pub sent: u64,
    /// Sent records that were acknowledged, and in a transaction committed.
    pub acknowledged: u64,
    /// Sent records that ended with an error.
    pub failed: u64,
    /// Sent records in transactions that the workload aborted.
    pub aborted: u64,
    /// Records that were due at the fixed rate and never sent, because the producers' buffers were full or the run failed.
    pub unsent: u64,
    /// Records that consumers received, summed over the groups.
    pub consumed: u64,
    /// Acknowledged records that a group had not reached when the run ended, summed over the groups.
    pub unread: u64,
    /// Acknowledged records that a group did not find in the log, summed over the groups.
    pub lost: u64,
    /// Records that a group received more than once, summed over the groups. For a share group, only those that
    /// returned after their confirmation, and copies in the log.
    pub duplicated: u64,
    /// Records whose acceptance by a share group was confirmed. This and the following are summed over the groups.
    #[serde(default)]
    pub accepted: u64,
    /// Records whose rejection was confirmed.
    #[serde(default)]
    pub rejected: u64,
    /// Records that a share group received, and for which neither was confirmed.
    #[serde(default)]
    pub unconfirmed: u64,
    /// Deliveries that a share group released.
    #[serde(default)]
    pub released: u64,
    /// Further deliveries of records that were not yet confirmed. `consumed` has only the first.
    #[serde(default)]
    pub redelivered: u64,
}

/// An error, and how often it occurred.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BenchErrorCount {
    /// The operation and its error, such as "Produce: NOT_LEADER_OR_FOLLOWER".
    pub message: String,
    /// The number of occurrences.
    pub count: u64,
}

/// How busy the load generator was.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchGeneratorLoad {
    /// The number of threads that send and receive.
    pub threads: u32,
    /// The CPU time of these threads.
    pub cpu_seconds: f64,
    /// The share of the time that the busiest of them did not wait for events, from 0 to 1.
    pub busiest_thread_share: f64,
    /// With a fixed rate, how long after their intended time the generator got to records.
    pub lateness: RecordedLatencies,
}

/// What the brokers' processes used together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BenchBrokerUsage {
    /// User and system time.
    pub cpu_seconds: f64,
    /// The maximum resident memory in MiB; 0 if it is not known.
    pub rss_peak_mib: f64,
}
