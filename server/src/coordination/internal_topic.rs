//! Finds the leaders of the internal topics, which are created on first use.

use std::rc::Rc;

use broker::shard::{METADATA_SHARD, Shard};
use cluster::inter_broker::forwarding::auto_topic_creation;
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::topics::CommitOrValidate;
use controller::topics::internal::new_topic;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};

/// Returns the broker that leads a partition of any topic. A standalone node leads all.
pub fn leader_of(
    shard: &Shard,
    topic: &str,
    partition: PartitionIndex,
) -> Result<BrokerId, ErrorCode> {
    let image = shard.image();
    let topic = image.topic(topic);
    let partition = topic.and_then(|topic| topic.partition(partition));
    let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    match shard.node.metadata_mode.has_other_brokers() {
        false => Ok(shard.node.broker_id),
        true => partition.leader.ok_or(ErrorCode::LeaderNotAvailable),
    }
}

/// Returns all partitions of `topic`; none if it does not exist.
pub fn partitions(shard: &Shard, topic: &str) -> Vec<TopicIdPartition> {
    let image = shard.image();
    let topics = image.topic(topic).into_iter();
    let keys = topics.flat_map(|topic| {
        let indexes = topic.partitions.keys().copied();
        indexes.map(|partition| TopicIdPartition {
            topic_id: topic.id,
            partition,
        })
    });
    keys.collect()
}

/// Creates the topic if it does not exist.
pub async fn ensure(shard: &Rc<Shard>, topic: &str) -> Result<(), ErrorCode> {
    if shard.image().topic(topic).is_some() {
        return Ok(());
    }
    if let Some(status) = shard.node.kraft_control() {
        auto_topic_creation::create(shard, status, vec![topic.to_owned()], None).await;
        let exists = shard.image().topic(topic).is_some();
        return exists
            .then_some(())
            .ok_or(ErrorCode::CoordinatorNotAvailable);
    }
    let new = new_topic(topic, &shard.node.internal_topics(&shard.image()));
    let change =
        MetadataChangeShardRequest::new_topics(&shard.node, vec![new], CommitOrValidate::Commit);
    let created = shard.send_request(METADATA_SHARD, change).await;
    let rejection = match created {
        Err(rejection) => Some(rejection),
        Ok(results) => results.into_iter().find_map(|(_, result)| result.err()),
    };
    // The topic may have been created concurrently.
    let Some(rejection) = rejection.filter(|it| it.code != ErrorCode::TopicAlreadyExists) else {
        return Ok(());
    };
    let affected = auto_topic_creation::without_internal_topic(topic);
    tracing::error!(
        topic,
        error = rejection.code.name(),
        reason = rejection.message.unwrap_or_default(),
        "could not create an internal topic, so {affected}; retrying at the next request"
    );
    Err(ErrorCode::CoordinatorNotAvailable)
}
