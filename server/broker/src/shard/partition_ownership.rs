//! Finds the shard that owns a partition, and brings new placements (`node/state/shard_placement`) to all shards.
//!
//! Invariant: all shards know the owner of a partition before its log is opened, and until it is closed and not
//! offline. So where a shard knows no owner, no shard has a log.
//!
//! The metadata shard places and releases replicas, one change at a time: while it publishes an image, or in ZooKeeper
//! mode while it serves a controller's request. An open partition never gets another owner.

use std::rc::Rc;

use node::TopicIdPartition;
use node::state::shard_placement::{ReplicasToPlaceOnShards, ShardPlacementPlanner};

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
        let (node, before) = (self.node.clone(), self.owners.borrow().clone());
        let plan = move || node.change_placement(change);
        let owners = match steps <= STEPS_MAX {
            true => plan(),
            false => ring::compute(plan).await,
        };
        if !owners.is_same(&before) {
            self.on_all(async |there| there.update_owners()).await;
        }
    }

    /// For tests: places a replica on a node with one shard.
    pub fn place_on_only_shard(&self, key: TopicIdPartition) {
        let mut replicas = ReplicasToPlaceOnShards::default();
        replicas.add(key, &[]);
        self.node.change_placement(|it| it.place(replicas));
        self.update_owners();
    }

    fn update_owners(&self) {
        self.owners.replace(self.node.partition_owners());
        self.forget_routes();
    }
}
