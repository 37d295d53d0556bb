//! Plans the read of a partition whose fetch offset is below its local start.

use std::rc::Rc;

use engine::LogReadRange;
use protocol::error::ErrorCode;

use super::{FetchIsolation, LogReadResult, PartitionReadPlan, ShardFetchReader};
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard_requests::record_slice::RecordSlice;
use crate::shard_requests::remote_reads::{RemoteRead, RemoteReads, StoreWait};

/// What a download usually returns.
const DOWNLOAD_BYTES: usize = 1 << 20;

/// A response holds its memory in the cache until the client has taken it. This number of full ones fit.
const RESPONSES_IN_CACHE: usize = 16;

/// The remote bytes that a read has, or waits for. Downloads for more than one response would be evicted before they are read.
pub(super) fn bytes_of(read: &LogReadResult) -> usize {
    match (&read.slice, read.store_wait) {
        (Some(RecordSlice::Remote(bytes)), _) => bytes.len(),
        (_, Some(StoreWait::Downloading | StoreWait::DownloadingAgain(_))) => DOWNLOAD_BYTES,
        _ => 0,
    }
}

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
        let cache_bytes = shard
            .config
            .tiering
            .as_ref()
            .map_or(0, |it| it.store.cache_bytes_max);
        let share = cache_bytes / RESPONSES_IN_CACHE / shard.count();
        // Earlier partitions fill the response.
        if self.remote_bytes >= self.request.max_bytes.min(share).max(1) {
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
                if let StoreWait::Failed(error) = wait {
                    result = LogReadResult::failed(error);
                }
                result.store_wait = Some(wait);
                Ok(PartitionReadPlan::warm(result))
            }
        }
    }
}
