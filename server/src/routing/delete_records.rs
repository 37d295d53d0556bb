//! Deletes records below an offset (DeleteRecords) on the shard that owns the partitions.

use std::rc::Rc;
use std::time::Instant;

use protocol::error::ErrorCode;
use protocol::ids::Offset;

use crate::partition::PartitionKey;
use crate::partition::delete_records::DeletionWait;
use crate::partition::gather::Gather;
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};

/// One partition of a DeleteRecords request.
pub struct DeletePart {
    pub key: PartitionKey,
    /// The new log start offset; -1 is the high watermark.
    pub before: Offset,
}

/// One request's partitions on one shard. The response has their low watermarks.
pub struct DeleteQuestion {
    /// The deadline for the deletion on other replicas.
    pub deadline: Instant,
    pub parts: Vec<DeletePart>,
}

impl Question for DeleteQuestion {
    type Answer = Vec<Result<Offset, ErrorCode>>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        let gather = Gather::new(self.parts.len(), |answers| done.put(answers));
        for (slot, part) in self.parts.iter().enumerate() {
            let Some(partition) = shard.partition(&part.key) else {
                gather.put(slot, Err(ErrorCode::NotLeaderOrFollower));
                continue;
            };
            let wait = DeletionWait {
                deadline: self.deadline,
                gather: gather.clone(),
                slot,
            };
            partition.delete_records(part.before, wait);
        }
    }
}
