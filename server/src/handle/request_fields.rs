//! Converts the fields that several requests have in common.

use std::sync::Arc;

use controller::image::TopicImage;
use controller::topics::CommitOrValidate;
use coordinator::state_machine::ProducerIdAndEpoch;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId};

use crate::partition::PartitionKey;

/// The key of a partition, if it and its topic exist.
pub fn partition_key(
    topic: Option<&Arc<TopicImage>>,
    index: i32,
) -> Result<PartitionKey, ErrorCode> {
    let partition = PartitionIndex(index);
    let topic = topic.filter(|topic| topic.partition(partition).is_some());
    Ok(PartitionKey {
        topic_id: topic.ok_or(ErrorCode::UnknownTopicOrPartition)?.id,
        partition,
    })
}

pub fn txn_producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

pub fn execution_mode(validate_only: bool) -> CommitOrValidate {
    match validate_only {
        true => CommitOrValidate::ValidateOnly,
        false => CommitOrValidate::Commit,
    }
}
