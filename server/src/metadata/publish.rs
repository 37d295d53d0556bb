//! Publishes a new image to every shard of the node.
//!
//! The changes are found by comparing it with the image that the shards use, so they include those of other
//! brokers.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use controller::image::{MetadataImage, TopicImage};
use protocol::ids::{Offset, PartitionIndex, Uuid};

use crate::metadata::change::MetadataChangeQueue;
use crate::metadata::install_image::{
    InstallMetadataImageShardRequest, PrepareMetadataImageShardRequest,
};
use crate::metadata::{assign_directories, change_logging};
use crate::node::connection_limits;
use crate::node::shard_placement::ReplicasToPlaceOnShards;
use crate::partition::TopicIdAndPartitionIndex;
use crate::shard::Shard;

/// Publishes the newest image. Returns once all shards use it, or a newer one, and have its
/// partitions. It runs on the metadata shard.
pub async fn publish(shard: &Rc<Shard>) {
    let changes = shard.metadata_service::<Rc<MetadataChangeQueue>>();
    let _lock = changes.publishing.lock().await;
    let (before, image) = (shard.image(), changes.image());
    if Arc::ptr_eq(&before, &image) {
        return;
    }
    let differences = image.differences(&before);
    if shard.node.zk_broker().is_none() {
        change_logging::log_topics(&differences);
        shard.node.events.count_standalone_elections(&differences);
    }
    change_logging::log_settings(&differences, &image);
    change_logging::log_acls(before.acls(), image.acls());
    let live = match differences.broker_configs_changed() {
        true => {
            shard.config.decode_passwords(&image).await;
            shard.config.report_ignored(&image);
            // As in Kafka, settings that cannot be applied leave the last ones in effect.
            let live = shard.config.try_with_dynamic(&image);
            let live = live.map_or_else(|_| shard.live(), Arc::new);
            connection_limits::change(&shard.node.connection_limits, &live.connections);
            live
        }
        false => shard.live(),
    };
    shard.node.address_rates.set_image(&image);
    let partitions = Arc::new(differences.affected_partitions());
    let deleted: Arc<[_]> = differences.deleted_topics().cloned().collect();
    let end = changes.quorum_end();
    let offset = end.map_or(Offset::ZERO, |(_, end)| Offset(end.0 - 1));
    // In a cluster the controller's requests create and delete replicas, not the image.
    let is_standalone = shard.node.zk_broker().is_none();
    if is_standalone {
        let new = new_replicas(shard, &image, &partitions);
        shard.place_replicas(new).await;
    }
    let prepare = || PrepareMetadataImageShardRequest {
        image: image.clone(),
        partitions: partitions.clone(),
    };
    let assigned = shard.broadcast(prepare).await.into_iter().flatten();
    // Before a client can request to move one of the new logs.
    assign_directories::report_directories(shard, assigned.collect());
    let install = || InstallMetadataImageShardRequest {
        image: image.clone(),
        deleted: deleted.clone(),
        live: live.clone(),
        offset,
    };
    shard.broadcast(install).await;
    shard.node.published.replace(image, live);
    if is_standalone {
        shard.release_replicas(partitions_of(&deleted)).await;
    }
}

/// The replicas of a standalone node among `changed` that have no shard yet.
fn new_replicas(
    shard: &Shard,
    image: &MetadataImage,
    changed: &BTreeMap<Uuid, Vec<PartitionIndex>>,
) -> ReplicasToPlaceOnShards {
    let (mut new, me) = (ReplicasToPlaceOnShards::default(), shard.node.broker_id);
    for (topic_id, indexes) in changed {
        for index in indexes {
            let key = TopicIdAndPartitionIndex::new(*topic_id, *index);
            let state = || image.topic_by_id(*topic_id)?.partition(*index);
            if shard.owner_if_placed(&key).is_none()
                && state().is_some_and(|state| state.replicas.contains(&me))
            {
                new.add(key, &[me]);
            }
        }
    }
    new
}

fn partitions_of(topics: &[Arc<TopicImage>]) -> Vec<TopicIdAndPartitionIndex> {
    let keys = topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.keys();
        indexes.map(move |index| TopicIdAndPartitionIndex::new(topic.id, *index))
    });
    keys.collect()
}
