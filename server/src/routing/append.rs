//! Appends batches on the shard that owns the partitions.

use std::rc::Rc;
use std::time::Instant;

use bytes::Bytes;
use engine::append::Origin;
use protocol::error::ErrorCode;

use crate::partition::gather::Gather;
use crate::partition::{Acks, AppendOutcome, AppendWait, Partition, PartitionKey};
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};

/// One partition's part of a produce request.
pub struct AppendPart {
    /// The partition.
    pub key: PartitionKey,
    /// The record set as received; formats 0 and 1 only below Produce version 3.
    pub batches: Bytes,
    /// Determines which batches are allowed.
    pub origin: Origin,
}

/// One produce request's parts for one shard. Answered with an outcome for each, in order.
pub struct AppendQuestion {
    /// When an append is answered.
    pub acks: Acks,
    /// The deadline for replication with acks=all.
    pub deadline: Instant,
    /// The partitions and their batches.
    pub parts: Vec<AppendPart>,
}

impl Question for AppendQuestion {
    type Answer = Vec<AppendOutcome>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Vec<AppendOutcome>>) {
        let gather = Gather::new(self.parts.len(), |outcomes| done.put(outcomes));
        self.append(shard, &gather);
    }
}

impl AppendQuestion {
    /// Appends each part; its outcome goes into the slot of the same index.
    pub fn append(self, shard: &Rc<Shard>, gather: &Rc<Gather<AppendOutcome>>) {
        for (slot, part) in self.parts.into_iter().enumerate() {
            match accepting(shard, &part, self.acks) {
                Err(error) => gather.put(slot, AppendOutcome::refused(error)),
                Ok(partition) => {
                    let wait = AppendWait {
                        acks: self.acks,
                        deadline: self.deadline,
                        gather: gather.clone(),
                        slot,
                    };
                    partition.append(part.batches, part.origin, wait);
                }
            }
        }
    }
}

fn accepting(shard: &Shard, part: &AppendPart, acks: Acks) -> Result<Rc<Partition>, ErrorCode> {
    let partition = shard.hosted(&part.key).map_err(|error| {
        match shard.image().topic_by_id(part.key.topic_id) {
            Some(_) => error,
            // The sender had an image from before the deletion.
            None => ErrorCode::UnknownTopicOrPartition,
        }
    })?;
    if acks == Acks::All {
        partition.require_committable(&part.batches)?;
    }
    Ok(partition)
}
