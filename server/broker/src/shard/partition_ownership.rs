//! Finds the shard that owns a partition, and brings new placements (`node/state/shard_placement`) to all shards.
//!
//! Invariant: all shards know the owner of a partition before its log is opened, and until it is closed and not
//! offline. So where a shard knows no owner, no shard has a log.
//!
//! The metadata shard places and releases replicas, one change at a time: while it publishes an image, or in ZooKeeper
//! mode while it serves a controller's request.

use std::rc::Rc;

use node::TopicIdPartition;
use node::state::partition_owners::PartitionOwnerTable;
use node::state::shard_placement::{ReplicasToPlaceOnShards, ShardPlacementPlanner};

use super::messaging::{Responder, ShardRequest};
use super::{METADATA_SHARD, STEPS_MAX, Shard, ShardId};

impl Shard {
    /// Gives owners to the replicas that have none. When it returns, their logs may be opened.
    pub async fn place_replicas(self: &Rc<Self>, replicas: ReplicasToPlaceOnShards) {
        let steps = replicas.replica_count();
        self.change_placement(steps, move |planner| planner.place(replicas))
            .await;
    }

    /// Takes the owners from replicas that are neither open nor offline.
    pub async fn release_replicas(self: &Rc<Self>, keys: Vec<TopicIdPartition>) {
        self.change_placement(keys.len(), move |planner| planner.release(&keys))
            .await;
    }

    /// The shard that serves requests for a partition. Without a replica on the node that is this shard, which
    /// rejects them at once: so a later request cannot overtake them on its way to a new owner.
    pub fn owner(&self, key: &TopicIdPartition) -> ShardId {
        self.owner_if_placed(key).unwrap_or(self.id)
    }

    /// `None` if the node has no replica of the partition.
    pub fn owner_if_placed(&self, key: &TopicIdPartition) -> Option<ShardId> {
        self.owners.borrow().shard_of(key).map(ShardId)
    }

    /// Whether the node's replica of a partition belongs to this shard, whether its log is open or not.
    pub fn owns(&self, key: &TopicIdPartition) -> bool {
        self.owner_if_placed(key) == Some(self.id)
    }

    async fn change_placement(
        self: &Rc<Self>,
        steps: usize,
        change: impl FnOnce(&mut ShardPlacementPlanner) + Send + 'static,
    ) {
        assert_eq!(self.id, METADATA_SHARD, "one shard changes the placement");
        if steps == 0 {
            return;
        }
        let node = self.node.clone();
        let plan = move || node.change_placement(change);
        let owners = match steps <= STEPS_MAX {
            true => plan(),
            false => ring::compute(plan).await,
        };
        if !owners.is_same(&self.owners.borrow()) {
            self.broadcast(|| InstallPartitionOwnersShardRequest(owners.clone()))
                .await;
        }
    }

    /// For tests: places a replica on a node with one shard.
    pub fn place_on_only_shard(&self, key: TopicIdPartition) {
        let mut replicas = ReplicasToPlaceOnShards::default();
        replicas.add(key, &[]);
        self.owners.replace(
            self.node
                .change_placement(|planner| planner.place(replicas)),
        );
        self.forget_routes();
    }
}

/// Replaces a shard's table of owners.
struct InstallPartitionOwnersShardRequest(PartitionOwnerTable);

impl ShardRequest for InstallPartitionOwnersShardRequest {
    type Response = ();

    fn serve(self, shard: &Rc<Shard>, done: Responder<()>) {
        shard.owners.replace(self.0);
        shard.forget_routes();
        done.put(());
    }
}
