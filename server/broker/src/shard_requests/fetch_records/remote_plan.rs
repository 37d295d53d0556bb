//! Plans the read of a partition whose fetch offset is below its local start.

use std::rc::Rc;

use engine::LogReadRange;
use protocol::error::ErrorCode;

use super::{ColdRead, FetchIsolation, LogReadResult, PartitionToFetch, ReadParams};
use crate::partition::Partition;
use crate::partition::changes::Changes;
use crate::partition::record_slice::RecordSlice;
use crate::shard::Shard;
use crate::shard_requests::remote_reads::{RemoteRead, RemoteReads, StoreWait};

/// What a download usually returns.
const DOWNLOAD_BYTES: usize = 1 << 20;

/// A response holds its memory in the cache until the client has taken it. This number of full ones fit.
const RESPONSES_IN_CACHE: usize = 16;

/// The reads from the store of one fetch on one shard.
pub struct RemoteBudget {
    /// The bytes that they have, or wait for. Downloads for more than one response would be evicted before they are read.
    bytes: usize,
    /// It is notified when a download ends.
    reader: Rc<Changes>,
}

impl RemoteBudget {
    pub fn new(reader: Rc<Changes>) -> RemoteBudget {
        RemoteBudget { bytes: 0, reader }
    }
}

impl ReadParams {
    /// Continues a consumer's read that has ended with OFFSET_MOVED_TO_TIERED_STORAGE.
    #[cold]
    pub fn read_remote(
        &self,
        shard: &Shard,
        partition: &Rc<Partition>,
        requested: &PartitionToFetch,
        budget: &mut RemoteBudget,
        result: &mut LogReadResult,
    ) -> Result<Option<Box<ColdRead>>, ErrorCode> {
        result.error = ErrorCode::None;
        let tiering = shard.config.tiering.as_ref();
        let share =
            tiering.map_or(0, |it| it.store.cache_bytes_max) / RESPONSES_IN_CACHE / shard.count();
        // Earlier partitions fill the response.
        if budget.bytes >= self.max_bytes.min(share).max(1) {
            return Ok(None);
        }
        let range = self.range(requested, result.upper_bound);
        match RemoteReads::read(shard, partition, range, self.isolation, &budget.reader)? {
            RemoteRead::Records(records) => {
                budget.bytes += records.bytes.len().min(requested.max_bytes);
                result.slice = Some(RecordSlice::Buffer(records.bytes));
                result.aborted =
                    (self.isolation == FetchIsolation::ReadCommitted).then_some(records.aborted);
                let (records, aborted) = (None, records.aborted_locally);
                Ok(aborted
                    .is_some()
                    .then(|| Box::new(ColdRead { records, aborted })))
            }
            RemoteRead::Local => {
                partition.on_sent(range.upper_bound);
                let log = partition.log()?;
                let offset = log.local_start_offset();
                self.find_records(&log, LogReadRange { offset, ..range }, result)
            }
            RemoteRead::Wait(wait) => {
                match wait {
                    StoreWait::Failed(error) => *result = LogReadResult::failed(error),
                    _ => budget.bytes += DOWNLOAD_BYTES.min(requested.max_bytes),
                }
                result.store_wait = Some(wait);
                Ok(None)
            }
        }
    }
}
