//! The part of a partition's read that may need its files.

use std::io;

use engine::{PlannedTxnIndexLookup, ReadyOrPendingLogRead};

use super::LogReadResult;
use crate::shard_requests::remote_reads::add_aborted;

/// The read of a partition: what is known from memory, and the lookups that need file access.
pub(super) struct PartitionReadPlan {
    pub(super) result: LogReadResult,
    pub(super) records: Option<ReadyOrPendingLogRead>,
    pub(super) aborted: Option<PlannedTxnIndexLookup>,
}

impl PartitionReadPlan {
    pub(super) fn warm(result: LogReadResult) -> PartitionReadPlan {
        PartitionReadPlan {
            result,
            records: None,
            aborted: None,
        }
    }

    pub(super) fn is_warm(&self) -> bool {
        self.records.is_none() && self.aborted.is_none()
    }

    /// Skips the lookup of aborted transactions if there are none in this range, as in most logs.
    pub(super) fn skip_empty_lookup(mut self) -> PartitionReadPlan {
        if self.aborted.take_if(|look_up| look_up.is_empty()).is_some() {
            self.result.aborted = Some(Vec::new());
        }
        self
    }

    /// Completes the result if the records are found and no transactions have to be looked up.
    pub(super) fn use_ready_records(self) -> PartitionReadPlan {
        match (self.records, &self.aborted) {
            (Some(ReadyOrPendingLogRead::Ready(slice)), None) => {
                PartitionReadPlan::warm(self.result.with(slice))
            }
            (records, _) => PartitionReadPlan { records, ..self },
        }
    }

    pub(super) async fn run(self) -> io::Result<LogReadResult> {
        let mut result = self.result;
        let Some(records) = self.records else {
            // The records are from the store.
            if let Some(look_up) = self.aborted {
                add_aborted(result.aborted.get_or_insert_default(), look_up.run().await?);
            }
            return Ok(result);
        };
        let slice = records.run().await?;
        if let Some(look_up) = self.aborted {
            // If a segment was compacted, the records may come from a later one.
            result.aborted = Some(look_up.below(slice.segment_end).run().await?);
        }
        Ok(result.with(slice))
    }
}
