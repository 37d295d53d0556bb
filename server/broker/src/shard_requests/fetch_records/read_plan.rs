//! The part of a partition's read that needs its files.

use std::io;

use engine::{LogRead, PlannedTxnIndexLookup};

use super::LogReadResult;
use crate::partition::kafka_error;
use crate::shard_requests::record_slice::RecordSlice;
use crate::shard_requests::remote_reads::add_aborted;

pub struct ColdRead {
    /// `None` if the result has them already.
    pub(super) records: Option<LogRead>,
    pub(super) aborted: Option<PlannedTxnIndexLookup>,
}

impl ColdRead {
    /// Completes `result`.
    pub async fn run(self, result: &mut LogReadResult) {
        if let Err(error) = self.try_run(result).await {
            *result = LogReadResult::failed(kafka_error::of_io(&error));
        }
    }

    async fn try_run(mut self, result: &mut LogReadResult) -> io::Result<()> {
        if let Some(records) = self.records {
            let slice = records.run().await?;
            // If a segment was compacted, the records may come from a later one.
            self.aborted = self.aborted.map(|it| it.below(slice.segment_end));
            result.set_records(RecordSlice::File(slice));
        }
        if let Some(look_up) = self.aborted {
            add_aborted(result.aborted.get_or_insert_default(), look_up.run().await?);
        }
        Ok(())
    }
}
