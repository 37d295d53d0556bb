//! The placement in a cluster with ZooKeeper, in Kafka's pattern.
//!
//! Leaders go round the live brokers. The distance from a leader to its followers grows with each
//! round, so that the partitions of a dead broker get different new leaders:
//!
//! ```text
//! partition   0 1 2   3 4 5
//! leader      a b c   a b c
//! follower    b c a   c a b
//! ```
//!
//! No rack gets a second replica of a partition before every rack has one.

use std::collections::BTreeSet;
use std::ops::Range;

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use super::{ReplicaPlacementBroker, by_turns};
use crate::decision::{ApiError, RandomSource};
use crate::image::MetadataImage;

/// Places partitions with one replication factor.
pub struct ZkReplicaPlanner<'a> {
    /// The live brokers, alternating between racks.
    brokers: Vec<ReplicaPlacementBroker<'a>>,
    racks: usize,
    factor: usize,
}

impl<'a> ZkReplicaPlanner<'a> {
    /// Fails if the live brokers cannot have `factor` replicas, or if only some have a rack.
    pub fn new(image: &'a MetadataImage, factor: usize) -> Result<Self, ApiError> {
        let live = image.brokers().filter(|broker| !broker.fenced);
        Self::among(live.map(|it| ReplicaPlacementBroker::of(it)), factor)
    }

    /// Like [`ZkReplicaPlanner::new`], with these brokers.
    pub fn among(
        brokers: impl Iterator<Item = ReplicaPlacementBroker<'a>>,
        factor: usize,
    ) -> Result<Self, ApiError> {
        let brokers = by_turns(brokers);
        let count = brokers.len();
        if !(1..=count).contains(&factor) {
            let text = match factor {
                0 => "Replication factor must be larger than 0.".into(),
                _ => {
                    format!("Replication factor: {factor} larger than available brokers: {count}.")
                }
            };
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
        }
        let racks: BTreeSet<_> = brokers.iter().map(|it| it.rack).collect();
        if racks.len() > 1 && racks.contains(&None) {
            let text = "Not all brokers have rack information for replica rack aware assignment.";
            return Err(ApiError::new(ErrorCode::UnknownServerError, text));
        }
        Ok(Self {
            racks: racks.len(),
            brokers,
            factor,
        })
    }

    /// The replicas of a new topic, which begins anywhere in the pattern.
    pub fn begin(&self, partitions: usize, draw: &mut dyn RandomSource) -> Vec<Vec<BrokerId>> {
        let mut any = || (draw.draw() % self.brokers.len() as u64) as usize;
        self.place(0..partitions, any(), any())
    }

    /// The replicas of more partitions of a topic whose partition 0 prefers the broker `first`.
    pub fn extend(&self, partitions: Range<usize>, first: BrokerId) -> Vec<Vec<BrokerId>> {
        let brokers = self.brokers.iter().enumerate();
        let later = brokers.filter(|(_, it)| it.id >= first);
        let start = later.min_by_key(|(_, it)| it.id).map_or(0, |(at, _)| at);
        self.place(partitions, start, start)
    }

    fn place(&self, partitions: Range<usize>, start: usize, shift: usize) -> Vec<Vec<BrokerId>> {
        let count = self.brokers.len();
        // Kafka counts only the rounds that begin among the new partitions.
        let earlier_rounds = partitions.start.saturating_sub(1) / count;
        let replicas = |index| {
            let round = shift + index / count - earlier_rounds;
            self.replicas((start + index) % count, round)
        };
        partitions.map(replicas).collect()
    }

    fn replicas(&self, leader: usize, round: usize) -> Vec<BrokerId> {
        let (before, after) = (&self.brokers[..leader], &self.brokers[leader + 1..]);
        let others = after.iter().chain(before).cycle();
        let skipped = (round * self.racks).checked_rem(self.brokers.len() - 1);
        let mut chosen = vec![self.brokers[leader]];
        for broker in others.skip(skipped.unwrap_or(0)) {
            if chosen.len() == self.factor {
                break;
            }
            let conflicts = |other: &ReplicaPlacementBroker<'a>| match chosen.len() < self.racks {
                true => other.rack == broker.rack,
                false => other.id == broker.id,
            };
            if !chosen.iter().any(conflicts) {
                chosen.push(*broker);
            }
        }
        chosen.iter().map(|broker| broker.id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{counted, member_image};

    #[test]
    fn the_partitions_of_a_dead_broker_go_to_all_others() {
        let image = member_image(&[None; 5]);
        let placed = ZkReplicaPlanner::new(&image, 3)
            .unwrap()
            .begin(20, &mut counted());
        let successions: BTreeSet<_> = placed.iter().map(|it| (it[0], it[1])).collect();
        assert_eq!(successions.len(), 20);
        for id in 0..5 {
            assert_eq!(placed.iter().flatten().filter(|it| it.0 == id).count(), 12);
        }
    }

    #[test]
    fn replicas_are_in_as_many_racks_as_possible() {
        let racks = ["a", "a", "a", "b", "b", "c"].map(Some);
        let image = member_image(&racks);
        for factor in 1..=6 {
            for replicas in ZkReplicaPlanner::new(&image, factor)
                .unwrap()
                .begin(36, &mut counted())
            {
                let used: BTreeSet<_> = replicas.iter().map(|id| racks[id.0 as usize]).collect();
                assert_eq!(used.len(), factor.min(3), "{replicas:?}");
                assert_eq!(BTreeSet::from_iter(replicas).len(), factor);
            }
        }
        assert!(ZkReplicaPlanner::new(&member_image(&[Some("a"), None]), 1).is_err());
    }

    #[test]
    fn more_partitions_continue_the_round_of_leaders() {
        for racks in [&[None][..], &[None; 4], &["a", "a", "b", "b"].map(Some)] {
            let image = member_image(racks);
            let planner = ZkReplicaPlanner::new(&image, 1).unwrap();
            let placed = planner.begin(9, &mut counted());
            assert_eq!(planner.extend(3..9, placed[0][0]), placed[3..]);
        }
    }
}
