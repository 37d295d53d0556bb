//! Assigns an id to a topic that had none, after the controller was upgraded to a version with topic
//! ids (KIP-516). Partitions are known by the id, so each gets a new owner, and its log moves to that shard.

use std::rc::Rc;
use std::sync::Arc;

use broker::partition::OpenPartitionArgs;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use engine::TopicPartition;
use engine::log::Log;
use node::TopicIdPartition;
use node::state::metadata_mode::unassigned_partition;
use node::state::shard_placement::ReplicasToPlaceOnShards;
use protocol::ids::{Offset, Uuid};

use super::ControlRequestQueue;
use crate::live_image::LiveMetadataImage;

impl ControlRequestQueue {
    /// The partitions begin again without a role: the request that names the id assigns them one.
    pub(super) async fn assign_topic_id(
        &self,
        shard: &Rc<Shard>,
        topic: &Arc<str>,
        topic_id: Uuid,
    ) {
        let (image, former_keys) = (self.image.newest(), self.topics.partitions(topic));
        let mut replicas = ReplicasToPlaceOnShards::in_cluster_of(&image);
        for before in &former_keys {
            let key = TopicIdPartition::new(topic_id, before.partition);
            let state = image
                .topic(topic)
                .and_then(|it| it.partition(key.partition));
            replicas.add(key, state.map_or(&[], |state| &state.replicas[..]));
            self.topics.remove(topic, before.partition);
        }
        shard.place_replicas(replicas).await;
        // One log at a time: while no shard has it, it is in no checkpoint, and a stop would not close it.
        for before in &former_keys {
            let take = TakeLogShardRequest(*before);
            let taken = shard.send_request(shard.owner(before), take).await;
            let key = TopicIdPartition::new(topic_id, before.partition);
            if let Some((log, high_watermark)) = taken {
                let opened = ReopenWithTopicIdShardRequest {
                    topic: topic.clone(),
                    key,
                    log,
                    high_watermark,
                    image: self.image.clone(),
                };
                shard.send_request(shard.owner(&key), opened).await;
            }
            self.topics.add(topic, key);
        }
        let replaced = former_keys.into_iter().filter(|it| it.topic_id != topic_id);
        shard.release_replicas(replaced.collect()).await;
        tracing::info!(%topic, %topic_id, "the controller gave an id to a topic");
    }
}

/// Requests from a shard the log of a partition, and its high watermark.
struct TakeLogShardRequest(TopicIdPartition);

impl ShardRequest for TakeLogShardRequest {
    type Response = Option<(Log, Offset)>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let _lock = shard.log_creation.lock().await;
            shard.node.offline.remove(&self.0);
            done.put(shard.close_partition(&self.0).await);
        });
    }
}

/// Opens a log under its new id.
struct ReopenWithTopicIdShardRequest {
    topic: Arc<str>,
    key: TopicIdPartition,
    log: Log,
    high_watermark: Offset,
    /// Has the settings of the topic before the shard's own image does.
    image: Arc<LiveMetadataImage>,
}

impl ShardRequest for ReopenWithTopicIdShardRequest {
    type Response = ();

    fn serve(self, shard: &Rc<Shard>, done: Responder<()>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let (mut log, topic_id) = (self.log, self.key.topic_id);
            let (mut log, written) = ring::offload(move || {
                let written = log.restore_topic_id(topic_id);
                (log, written)
            })
            .await;
            if let Err(error) = written {
                tracing::error!(
                    partition = %TopicPartition::new(&self.topic, self.key.partition),
                    %error,
                    "could not write the topic id of a log; retrying at the next start"
                );
            }
            let settings = shard.node.topic_settings(&self.image.newest(), &self.topic);
            // Changes of settings have not reached the log without its id, and retention applies from now on.
            log.set_config(settings.log.clone());
            let opening = OpenPartitionArgs {
                topic: self.topic,
                key: self.key,
                log,
                high_watermark: Some(self.high_watermark),
                settings: &settings,
            };
            shard.open_partition(opening, &unassigned_partition());
            done.put(());
        });
    }
}
