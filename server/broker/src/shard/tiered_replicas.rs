//! Keeps the replicas of tiered topics offline on a running broker without tiered storage, which goes on serving its
//! other topics. It could neither read their remote records, nor delete local ones.
//!
//! A new replica gets no log. An existing log stays open without a role or retention, so that it keeps its
//! checkpoints and can be deleted. The controller is notified as of any offline replica.

use std::collections::BTreeMap;
use std::rc::Rc;

use controller::{MetadataImage, tiered};
use logging::repeated;
use node::TopicIdPartition;
use node::state::metadata_mode::unassigned_partition;
use protocol::ids::{PartitionIndex, Uuid};

use super::Shard;
use crate::partition::OpenPartitionArgs;

/// What an operator can do about replicas of tiered topics.
pub const WAY_OUT: &str = "Set remote.log.storage.system.enable=true with the keys of the store, or reassign the \
    replicas to brokers that have it. Run Kafka on this node if it uses ZooKeeper. Otherwise you can also delete the \
    remote records: set remote.storage.enable=false and remote.log.delete.on.disable=true for the topic while such a \
    broker leads it. See docs/migrate-from-kafka.md";

/// Begins and ends the refusal of this shard's replicas among `changed`, before they take the roles of `image`.
/// Returns the newly refused ones, for [`end_roles`].
pub fn update(
    shard: &Shard,
    image: &MetadataImage,
    changed: &BTreeMap<Uuid, Vec<PartitionIndex>>,
) -> Vec<TopicIdPartition> {
    if shard.config.tiering.is_some() {
        return Vec::new();
    }
    let (offline, mut refused) = (&shard.node.offline, Vec::new());
    for (topic_id, indexes) in changed {
        let Some(topic) = image.topic_by_id(*topic_id) else {
            continue;
        };
        let is_tiered = tiered::is_tiered(image, &topic.name);
        let keys = indexes
            .iter()
            .map(|it| TopicIdPartition::new(*topic_id, *it));
        for key in keys.filter(|key| (is_tiered || offline.is_refused(key)) && shard.owns(key)) {
            let state = topic.partition(key.partition);
            if !state.is_some_and(|it| it.replicas.contains(&shard.node.broker_id)) {
                forget(shard, &key);
            } else if !is_tiered {
                offline.end_refusal(&key);
            } else if !offline.is_refused(&key) {
                refuse(shard, &topic.name, key);
                refused.push(key);
            }
        }
    }
    refused
}

/// Takes a replica of a tiered topic offline. It must have no role, or be passed to [`end_roles`].
pub fn refuse(shard: &Shard, topic: &str, key: TopicIdPartition) {
    shard.node.offline.refuse(key);
    if let Some(more) = repeated::due(format!("tiered {topic}")) {
        tracing::error!(
            topic,
            "tiered storage is off: this broker's replicas of a topic with remote.storage.enable=true are \
             offline, and it will not start again with them. {WAY_OUT}{more}"
        );
    }
}

/// Ends the offline state of a refused replica that is taken from this broker.
pub fn forget(shard: &Shard, key: &TopicIdPartition) {
    if shard.node.offline.is_refused(key) {
        shard.node.offline.end_refusal(key);
        shard.node.offline.remove(key);
    }
}

/// Ends the leading and following of refused replicas. The caller holds [`Shard::log_creation`].
pub async fn end_roles(shard: &Rc<Shard>, image: &MetadataImage, refused: Vec<TopicIdPartition>) {
    for key in refused {
        if let Some((log, high_watermark)) = shard.close_partition(&key).await {
            let topic = log.topic_partition().topic.clone();
            let opening = OpenPartitionArgs {
                settings: &shard.node.topic_settings(image, &topic),
                topic,
                key,
                log,
                high_watermark: Some(high_watermark),
            };
            shard.open_partition(opening, &unassigned_partition());
        }
    }
}
