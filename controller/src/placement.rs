//! Assigns the replicas of new partitions to brokers.
//!
//! The first replica is on an active broker: a random one for the first partition and the following
//! one for each next, so that leaders are spread evenly. The others are spread over racks and then
//! prefer active brokers, as in Kafka. Clusters with ZooKeeper have their own pattern, in `zk_planner`.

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
    let usable = || image.brokers().filter(|it| !it.is_cordoned());
    let brokers = by_turns(usable().map(|it| ReplicaPlacementBroker::of(it)));
    let or_cordoned = |text| match brokers.len() < image.brokers().len() {
        true => text,
        false => "",
    };
    if usable().all(|broker| broker.fenced) {
        let cordoned = or_cordoned(", or have all their log directories cordoned");
        return Err(format!("All brokers are currently fenced{cordoned}."));
    }
    let count = usize::try_from(replication_factor).expect("positive");
    if count > brokers.len() {
        return Err(format!(
            "The target replication factor of {replication_factor} cannot be reached because only \
             {} broker(s) are registered{}.",
            brokers.len(),
            or_cordoned(" or some brokers have all their log directories cordoned")
        ));
    }
    let is_active = |at: &usize| image.is_active(brokers[*at].id);
    let leaders: Vec<_> = (0..brokers.len()).filter(is_active).collect();
    if leaders.is_empty() {
        return Err("All brokers are currently fenced or in controlled shutdown.".into());
    }
    let start = (draw.draw() % leaders.len() as u64) as usize;
    let placed = (0..usize::try_from(partitions).unwrap_or(0)).map(|partition| {
        let mut others = brokers.clone();
        others.rotate_left(leaders[(start + partition) % leaders.len()]);
        let first = others.remove(0);
        // The partitions of one leader get different followers, which share its load when it fails.
        let round = (partition / leaders.len()) % others.len().max(1);
        others.rotate_left(round);
        with_followers(image, first, others, count)
    });
    Ok(placed.collect())
}

/// `count` replicas. Each follower is the first of `others` in the racks that have the fewest so far.
fn with_followers<'a>(
    image: &MetadataImage,
    first: ReplicaPlacementBroker<'a>,
    mut others: Vec<ReplicaPlacementBroker<'a>>,
    count: usize,
) -> Vec<BrokerId> {
    let mut replicas = vec![first.id];
    let mut in_rack = BTreeMap::from([(first.rack, 1)]);
    while replicas.len() < count {
        let rank = |at: &usize| {
            let broker = others[*at];
            (
                in_rack.get(&broker.rack).copied(),
                !image.is_active(broker.id),
            )
        };
        let best = (0..others.len()).min_by_key(rank);
        let follower = others.remove(best.expect("there are at least `count` brokers"));
        *in_rack.entry(follower.rack).or_default() += 1;
        replicas.push(follower.id);
    }
    replicas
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use protocol::ids::BrokerEpoch;

    use super::*;
    use crate::standalone_bootstrap::{RegisteredBrokerState, advance};
    use crate::testing::{apply, counted, member_image};

    #[test]
    fn racks_of_different_sizes_get_one_replica_each() {
        let racks = ["a", "a", "a", "b", "b", "c"].map(Some);
        for replicas in place(&member_image(&racks), 30, 3, &mut counted()).unwrap() {
            let used = BTreeSet::from_iter(replicas.iter().map(|id| racks[id.0 as usize]));
            assert_eq!(used.len(), 3, "{replicas:?}");
        }
    }

    #[test]
    fn active_brokers_share_leaders_and_followers_evenly() {
        for state in [
            RegisteredBrokerState::Stopped,
            RegisteredBrokerState::ShuttingDown,
        ] {
            let mut image = member_image(&[None; 4]);
            apply(&mut image, &[advance(BrokerId(1), BrokerEpoch(1), state)]);
            let placed = place(&image, 9, 2, &mut counted()).unwrap();
            assert!(!placed.concat().contains(&BrokerId(1)));
            for id in [0, 2, 3].map(BrokerId) {
                let led = Vec::from_iter(placed.iter().filter(|it| it[0] == id));
                assert_eq!((led.len(), BTreeSet::from_iter(led).len()), (3, 2));
            }
            assert_eq!(
                place(&image, 1, 4, &mut counted()).unwrap()[0][3],
                BrokerId(1)
            );
        }
    }
}
