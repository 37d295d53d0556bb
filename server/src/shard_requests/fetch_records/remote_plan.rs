//! Plans the read of a partition whose fetch offset is below its local start.

use std::rc::Rc;

use engine::LogReadRange;
use protocol::error::ErrorCode;

use super::{FetchIsolation, LogReadResult, PartitionReadPlan, ShardFetchReader};
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard_requests::record_slice::RecordSlice;
use crate::shard_requests::remote_reads::{RemoteRead, RemoteReads, STORE_ERROR, StoreWait};

impl ShardFetchReader {
    /// `result` has the offsets of the partition.
    #[cold]
    pub(super) fn plan_remote_read(
        &self,
        shard: &Shard,
        partition: &Rc<Partition>,
        range: LogReadRange,
        mut result: LogReadResult,
    ) -> Result<PartitionReadPlan, ErrorCode> {
        let isolation = self.request.isolation;
        result.error = ErrorCode::None;
        result.aborted = (isolation == FetchIsolation::ReadCommitted).then(Vec::new);
        // Earlier partitions fill the response.
        if self.remote_bytes >= self.request.max_bytes.max(1) {
            return Ok(PartitionReadPlan::warm(result));
        }
        match RemoteReads::read(shard, partition, range, isolation, self.watch.as_ref())? {
            RemoteRead::Records(records) => {
                result.slice = Some(RecordSlice::Remote(records.bytes));
                result.aborted = result.aborted.and(Some(records.aborted));
                Ok(PartitionReadPlan {
                    result,
                    records: None,
                    aborted: records.aborted_locally,
                })
            }
            RemoteRead::Local => {
                partition.on_sent(range.upper_bound);
                let log = partition.log()?;
                let offset = log.local_start_offset();
                self.request
                    .plan_read(&log, LogReadRange { offset, ..range }, result)
            }
            RemoteRead::Wait(wait) => {
                if wait == StoreWait::Failed {
                    result = LogReadResult::failed(STORE_ERROR);
                }
                result.store_wait = Some(wait);
                Ok(PartitionReadPlan::warm(result))
            }
        }
    }
}
