//! Converts the fields that several requests have in common.

use std::sync::Arc;

use controller::image::{ConfigResourceType, MetadataImage, TopicImage};
use controller::topics::CommitOrValidate;
use coordinator::state_machine::ProducerIdAndEpoch;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId};

use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};

/// Looks up a topic for a client that needs `operation` on it. Without that right the error is the same
/// whether the topic exists or not.
pub fn authorized_topic<'i>(
    authorizer: &RequestAuthorizer,
    operation: AclOperation,
    image: &'i MetadataImage,
    name: &str,
) -> Result<Option<&'i Arc<TopicImage>>, ErrorCode> {
    authorizer.check(operation, AclResource::Topic(name))?;
    Ok(image.topic(name))
}

/// The resource whose ACLs apply to the configuration with this type and name.
pub fn config_resource(resource_type: i8, name: &str) -> AclResource<'_> {
    match ConfigResourceType::from_wire(resource_type) {
        Some(ConfigResourceType::Topic) => AclResource::Topic(name),
        Some(ConfigResourceType::Group) => AclResource::Group(name),
        _ => AclResource::Cluster,
    }
}

/// The key of a partition, if it and its topic exist.
pub fn partition_key(
    topic: Option<&Arc<TopicImage>>,
    index: i32,
) -> Result<TopicIdPartition, ErrorCode> {
    let partition = PartitionIndex(index);
    let topic = topic.filter(|topic| topic.partition(partition).is_some());
    let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(TopicIdPartition::new(topic.id, partition))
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
