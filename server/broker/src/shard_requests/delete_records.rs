//! Deletes records below an offset (DeleteRecords) on the shard that owns the partitions.

use std::rc::Rc;
use std::time::Instant;

use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::Offset;

use crate::partition::delete_records::DelayedDeleteRecords;
use crate::partition::result_collector::ResultCollector;
use crate::shard::Shard;
use crate::shard::messaging::{Responder, ShardRequest};

/// One partition of a DeleteRecords request.
pub struct DeleteRecordsTarget {
    pub key: TopicIdPartition,
    /// The new log start offset; -1 is the high watermark.
    pub before: Offset,
}

/// One request's partitions on one shard. The response has their low watermarks.
pub struct DeleteRecordsShardRequest {
    /// The deadline for the deletion on other replicas.
    pub deadline: Instant,
    pub partitions: Vec<DeleteRecordsTarget>,
}

impl ShardRequest for DeleteRecordsShardRequest {
    type Response = Vec<Result<Offset, ErrorCode>>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let gather = ResultCollector::new(self.partitions.len(), |results| done.put(results));
        for (slot, requested) in self.partitions.iter().enumerate() {
            let Some(partition) = shard.partition(&requested.key) else {
                gather.put(slot, Err(ErrorCode::NotLeaderOrFollower));
                continue;
            };
            let wait = DelayedDeleteRecords {
                deadline: self.deadline,
                gather: gather.clone(),
                slot,
            };
            partition.delete_records(requested.before, wait);
        }
    }
}
