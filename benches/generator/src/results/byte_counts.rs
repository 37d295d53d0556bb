//! What a run's records amount to after compression, on the wire and on disk.

use serde::{Deserialize, Serialize};

use crate::results::BenchRunMeasurements;

/// The batches and requests of the measured phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BenchTransferredBytes {
    /// The number of acknowledged batches.
    pub batches: u64,
    /// Their size after compression, with the headers of batches and records.
    pub batch_bytes: u64,
    /// The requests that produce and fetch, without TLS and TCP.
    pub sent_bytes: u64,
    /// Their responses.
    pub received_bytes: u64,
}

/// The run's topics at its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BenchDiskUsage {
    /// The size of the segments of all replicas.
    pub bytes: u64,
    /// Whether the logs begin with the run's first records.
    pub has_all_records: bool,
}

impl BenchTransferredBytes {
    /// The sum of both.
    pub fn plus(self, other: Self) -> Self {
        Self {
            batches: self.batches.saturating_add(other.batches),
            batch_bytes: self.batch_bytes.saturating_add(other.batch_bytes),
            sent_bytes: self.sent_bytes.saturating_add(other.sent_bytes),
            received_bytes: self.received_bytes.saturating_add(other.received_bytes),
        }
    }
}

impl BenchRunMeasurements {
    /// An amount of the measured phase for each produced record, or for each record of the backlog if producers are
    /// idle; `None` without records.
    pub fn per_record(&self, amount: f64) -> Option<f64> {
        let records = match self.produced.records {
            0 => self.catch_up?.read.records,
            produced => produced,
        };
        (records > 0).then(|| amount / records as f64)
    }

    /// Like [`Self::per_record`], and `None` for bytes that were not counted.
    pub fn bytes_per_record(&self, bytes: u64) -> Option<f64> {
        self.per_record(bytes as f64).filter(|_| bytes > 0)
    }

    /// What a record takes on the disks of all its replicas. The logs have the records of all phases.
    pub fn disk_bytes_per_record(&self) -> Option<f64> {
        let disk = self.disk.filter(|it| it.has_all_records)?;
        let records = (self.accounting.acknowledged).saturating_add(self.accounting.aborted);
        (records > 0).then(|| disk.bytes as f64 / records as f64)
    }
}
