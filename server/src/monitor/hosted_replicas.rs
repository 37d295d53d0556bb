//! Lists this node's replicas from the image, and joins them with what their shards have copied.
//!
//! The list is made on the scraping thread: a shard cannot walk its map of partitions over several turns. It also
//! sorts the samples, and leaves out the logs of topics that no longer exist.

use broker::partition::replica_metrics::ReplicaMetricsSnapshot;
use controller::MetadataImage;
use controller::image::{PartitionImage, TopicImage};
use node::{SharedNodeState, TopicIdPartition};
use protocol::ids::PartitionIndex;

use super::shard_snapshot::ShardStateMetricsSnapshot;

/// A replica that the image assigns to this node.
pub(super) struct HostedReplicaForMetrics<'a> {
    pub topic: &'a TopicImage,
    pub index: PartitionIndex,
    pub metadata: &'a PartitionImage,
    /// `None` if the replica is offline, or its log is not created yet.
    pub snapshot: Option<ReplicaMetricsSnapshot>,
    pub is_offline: bool,
    /// Whether the image names this node as the leader.
    pub is_assigned_leader: bool,
    shard: usize,
}

/// Sorted by topic name and partition.
pub(super) struct HostedReplicasForMetrics<'a>(pub Vec<HostedReplicaForMetrics<'a>>);

impl HostedReplicaForMetrics<'_> {
    fn key(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.topic.id, self.index)
    }
}

impl<'a> HostedReplicasForMetrics<'a> {
    pub fn list(node: &SharedNodeState, image: &'a MetadataImage) -> HostedReplicasForMetrics<'a> {
        let (mut replicas, owners) = (Vec::new(), node.partition_owners());
        for topic in image.topics() {
            for (index, metadata) in &topic.partitions {
                if metadata.replicas.contains(&node.broker_id) {
                    let key = TopicIdPartition::new(topic.id, *index);
                    replicas.push(HostedReplicaForMetrics {
                        topic,
                        index: *index,
                        metadata,
                        snapshot: None,
                        is_offline: false,
                        is_assigned_leader: metadata.leader == Some(node.broker_id),
                        // Without an owner, any shard reports that it has no log.
                        shard: owners.shard_of(&key).unwrap_or(0),
                    });
                }
            }
        }
        HostedReplicasForMetrics(replicas)
    }

    /// The replicas of each shard.
    pub fn keys_by_shard(&self, shards: usize) -> Vec<Vec<TopicIdPartition>> {
        let mut keys = vec![Vec::new(); shards];
        for replica in &self.0 {
            keys[replica.shard].push(replica.key());
        }
        keys
    }

    /// `shards` were taken with [`HostedReplicasForMetrics::keys_by_shard`].
    pub fn join(&mut self, node: &SharedNodeState, shards: &[ShardStateMetricsSnapshot]) {
        let mut copied: Vec<_> = shards.iter().map(|shard| shard.replicas.iter()).collect();
        for replica in &mut self.0 {
            replica.snapshot = copied[replica.shard].next().copied().flatten();
            replica.is_offline =
                replica.snapshot.is_none() && node.offline.contains(&replica.key());
        }
    }

    /// The replicas of each topic.
    pub fn by_topic(&self) -> impl Iterator<Item = &[HostedReplicaForMetrics<'a>]> {
        self.0.chunk_by(|a, b| a.topic.id == b.topic.id)
    }

    pub fn of_topic(&self, name: &str) -> &[HostedReplicaForMetrics<'a>] {
        let first = self.0.partition_point(|it| &*it.topic.name < name);
        let rest = &self.0[first..];
        &rest[..rest.partition_point(|it| &*it.topic.name == name)]
    }
}
