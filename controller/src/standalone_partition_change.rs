//! Changes of a partition's replicas, ISR and leader in standalone mode. In ZooKeeper mode,
//! [`crate::zk_control`] decides them.
//!
//! The reasons for a change are in [`crate::standalone_elect_leaders`], [`crate::standalone_reassignments`] and
//! [`crate::standalone_unregister_broker`]. Invariants: a leader is active and, unless elected uncleanly, in sync; a
//! record contains only fields that change.

use protocol::ids::{BrokerId, PartitionIndex, Uuid};

use crate::image::{LeaderRecoveryState, MetadataImage, PartitionImage};
use crate::partition_invariants::assert_valid;
use crate::record::{MetadataRecord, PartitionChangeRecord, raw_ids};

/// A partition of a topic, by topic id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicIdPartition {
    /// The id of the topic.
    pub topic: Uuid,
    /// The index of the partition.
    pub index: PartitionIndex,
}

/// The new state of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TargetReplicasLeaderAndIsr {
    /// All replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    /// Replicas to remove once the others are in sync.
    pub removing: Vec<BrokerId>,
    /// Replicas that are not in sync yet.
    pub adding: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
    pub recovery: LeaderRecoveryState,
}

impl TargetReplicasLeaderAndIsr {
    pub fn unchanged(partition: &PartitionImage) -> TargetReplicasLeaderAndIsr {
        TargetReplicasLeaderAndIsr {
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            removing: partition.removing.clone(),
            adding: partition.adding.clone(),
            leader: partition.leader,
            recovery: partition.recovery,
        }
    }

    /// Keeps the leader if it is eligible; otherwise elects the first eligible replica.
    pub fn elect(&mut self, image: &MetadataImage) {
        let may_lead = |id: &BrokerId| self.isr.contains(id) && image.is_active(*id);
        let is_replica = |id: &BrokerId| self.replicas.contains(id);
        let stays = self.leader.filter(is_replica).filter(may_lead);
        self.leader = stays.or_else(|| self.replicas.iter().copied().find(may_lead));
    }

    /// The record of the change; `None` if nothing changes.
    pub fn record(
        self,
        image: &MetadataImage,
        topic_id: Uuid,
        index: PartitionIndex,
        now: &PartitionImage,
    ) -> Option<MetadataRecord> {
        let before = Self::unchanged(now);
        if self == before {
            return None;
        }
        assert_valid(Some(&before), &self, &self.replicas);
        let changed = |next: &[BrokerId], now: &[BrokerId]| (next != now).then(|| raw_ids(next));
        // The epoch also rises when a replica is removed, since that replica may believe it is the
        // leader.
        let removes_replica = now.replicas.iter().any(|id| !self.replicas.contains(id));
        let raises_epoch = self.leader != now.leader || removes_replica;
        let directories =
            (self.replicas != now.replicas).then(|| directories(image, &self.replicas, now));
        let mut record = PartitionChangeRecord {
            partition_id: index.0,
            topic_id,
            isr: changed(&self.isr, &now.isr),
            replicas: changed(&self.replicas, &now.replicas),
            removing_replicas: changed(&self.removing, &now.removing),
            adding_replicas: changed(&self.adding, &now.adding),
            directories,
            ..PartitionChangeRecord::default()
        };
        if raises_epoch {
            record.leader = self.leader.map_or(-1, |leader| leader.0);
        }
        if self.recovery != now.recovery {
            record.leader_recovery_state = self.recovery as i8;
        }
        Some(MetadataRecord::PartitionChange(record))
    }
}

/// The directories of all replicas; new replicas get their broker's default.
fn directories(image: &MetadataImage, replicas: &[BrokerId], now: &PartitionImage) -> Vec<Uuid> {
    let directory = |id: &BrokerId| {
        let mut before = now.replicas.iter().zip(&now.directories);
        let known = before.find(|(replica, _)| *replica == id);
        known.map_or_else(|| image.default_directory(*id), |(_, known)| *known)
    };
    replicas.iter().map(directory).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{PartitionRecord, TopicRecord};
    use crate::standalone_elect_leaders::{ElectLeadersType, elect};
    use crate::standalone_reassignments::reassign;
    use crate::standalone_unregister_broker::unregister;
    use crate::testing::{apply, image_with};

    /// Broker 9 is not registered.
    const LISTS: [&[i32]; 7] = [&[], &[0], &[1], &[9], &[0, 1], &[1, 0], &[9, 0]];

    fn image_of(partition: PartitionRecord) -> MetadataImage {
        let mut image = image_with(2);
        let (name, topic_id) = ("t".into(), partition.topic_id);
        let topic = MetadataRecord::Topic(TopicRecord { name, topic_id });
        apply(&mut image, &[topic, MetadataRecord::Partition(partition)]);
        image
    }

    fn decide_everything(image: &MetadataImage) {
        for election in [ElectLeadersType::Preferred, ElectLeadersType::Unclean] {
            assert!(elect(image, election, &None).is_ok());
        }
        assert!(unregister(image, BrokerId(0)).is_ok());
        let targets = LISTS.map(|ids| Some(ids.iter().copied().map(BrokerId).collect()));
        let requests = targets.into_iter().chain([None]).map(|target| (0, target));
        assert!(reassign(image, &[("t".into(), requests.collect())]).is_ok());
    }

    #[test]
    fn no_stored_state_fails_the_assertion() {
        for replicas in LISTS {
            for isr in LISTS {
                for adding in LISTS {
                    for leader in [-1, 0, 1, 9] {
                        decide_everything(&image_of(PartitionRecord {
                            partition_id: 0,
                            topic_id: Uuid([3; 16]),
                            replicas: replicas.to_vec(),
                            isr: isr.to_vec(),
                            adding_replicas: adding.to_vec(),
                            leader,
                            directories: vec![crate::image::DIRECTORY_LOST; replicas.len()],
                            ..Default::default()
                        }));
                    }
                }
            }
        }
    }

    #[test]
    #[should_panic(expected = "the elected leader is not an in-sync replica")]
    fn a_leader_outside_the_isr_is_not_recorded() {
        let (topic, index) = (Uuid([3; 16]), PartitionIndex(0));
        let image = image_of(PartitionRecord {
            partition_id: 0,
            topic_id: topic,
            replicas: vec![0, 1],
            ..Default::default()
        });
        let now = image.topic("t").unwrap().partition(index).unwrap();
        let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
        target.leader = Some(BrokerId(1));
        target.record(&image, topic, index, now);
    }
}
