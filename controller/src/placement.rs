//! Assigns the replicas of new partitions to brokers.
//!
//! Replicas are spread over racks, and the first one is on an unfenced broker. The first partition
//! starts at a random broker and each next one at the following broker, so that leaders are spread
//! evenly. Clusters with ZooKeeper have their own pattern, in `zk_planner`.

mod zk_planner;

use std::collections::BTreeMap;

use protocol::ids::BrokerId;

use crate::decision::RandomSource;
use crate::image::{MetadataImage, RegisteredBroker};
pub use zk_planner::ZkReplicaPlanner;

/// A broker that may get replicas.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaPlacementBroker<'a> {
    /// `broker.id`.
    pub id: BrokerId,
    /// `broker.rack`, if set.
    pub rack: Option<&'a str>,
}

impl<'a> ReplicaPlacementBroker<'a> {
    fn of(broker: &'a RegisteredBroker) -> Self {
        Self {
            id: broker.id,
            rack: broker.rack.as_deref(),
        }
    }
}

/// Returns the replicas of each new partition, or Kafka's error message.
pub fn place(
    image: &MetadataImage,
    partitions: i32,
    replication_factor: i16,
    draw: &mut dyn RandomSource,
) -> Result<Vec<Vec<BrokerId>>, String> {
    if replication_factor <= 0 {
        return Err(format!(
            "Invalid replication factor {replication_factor}: the replication factor must be positive."
        ));
    }
    let brokers = by_turns(image.brokers().map(|it| ReplicaPlacementBroker::of(it)));
    let brokers: Vec<_> = brokers.iter().map(|it| it.id).collect();
    let is_unfenced = |id: &BrokerId| image.broker(*id).is_some_and(|broker| !broker.fenced);
    if !brokers.iter().any(is_unfenced) {
        return Err("All brokers are currently fenced.".into());
    }
    let count = usize::try_from(replication_factor).expect("positive");
    if count > brokers.len() {
        return Err(format!(
            "The target replication factor of {replication_factor} cannot be reached because only \
             {} broker(s) are registered.",
            brokers.len()
        ));
    }
    let start = (draw.draw() % brokers.len() as u64) as usize;
    let placed = (0..usize::try_from(partitions).unwrap_or(0)).map(|partition| {
        let turn = |step: usize| brokers[(start + partition + step) % brokers.len()];
        let order = || (0..brokers.len()).map(turn);
        let first = order().find(is_unfenced).expect("one is not fenced");
        let others = order().filter(|id| *id != first);
        let unfenced = others.clone().filter(is_unfenced);
        let fenced = others.filter(|id| !is_unfenced(id));
        let replicas = std::iter::once(first).chain(unfenced).chain(fenced);
        replicas.take(count).collect()
    });
    Ok(placed.collect())
}

/// The brokers, alternating between racks: a, b, c, a, b, a for racks of three, two and one.
fn by_turns<'a>(
    brokers: impl Iterator<Item = ReplicaPlacementBroker<'a>>,
) -> Vec<ReplicaPlacementBroker<'a>> {
    let mut racks: BTreeMap<Option<&str>, Vec<ReplicaPlacementBroker<'a>>> = BTreeMap::new();
    for broker in brokers {
        let rack = racks.entry(broker.rack).or_default();
        rack.push(broker);
    }
    let deepest = racks.values().map(Vec::len).max().unwrap_or(0);
    let of_turn = |turn: usize| racks.values().filter_map(move |rack| rack.get(turn));
    (0..deepest).flat_map(of_turn).copied().collect()
}
