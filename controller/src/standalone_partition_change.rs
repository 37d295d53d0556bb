//! Changes of a partition's replicas, ISR and leader in standalone mode. In ZooKeeper mode,
//! [`crate::zk_control`] decides them.
//!
//! The reasons for a change are in [`crate::standalone_elect_leaders`], [`crate::standalone_reassignments`] and
//! [`crate::standalone_unregister_broker`]. Invariants: a leader is active and, unless elected uncleanly, in sync; a
//! record contains only fields that change.

use protocol::ids::{BrokerId, PartitionIndex, Uuid};

use crate::image::{DIRECTORY_UNASSIGNED, LeaderRecoveryState, MetadataImage, PartitionImage};
use crate::record::{MetadataRecord, PartitionChangeRecord};

/// A partition of a topic, by topic id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicIdPartition {
    /// The id of the topic.
    pub topic: Uuid,
    /// The index of the partition.
    pub index: PartitionIndex,
}

/// The new state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetPartitionState {
    /// All replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Replicas to remove once the others are in sync.
    pub removing: Vec<BrokerId>,
    /// Replicas that are not in sync yet.
    pub adding: Vec<BrokerId>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// Whether the leader has to recover.
    pub recovery: LeaderRecoveryState,
}

impl TargetPartitionState {
    /// The current state of a partition.
    pub fn unchanged(partition: &PartitionImage) -> TargetPartitionState {
        TargetPartitionState {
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
        let may_lead = |id: &BrokerId| self.isr.contains(id) && is_active(image, *id);
        let stays = self
            .leader
            .filter(|id| self.replicas.contains(id) && may_lead(id));
        self.leader = stays.or_else(|| self.replicas.iter().copied().find(may_lead));
    }

    /// The record of the change; `None` if nothing changes.
    pub fn record(
        self,
        image: &MetadataImage,
        of: TopicIdPartition,
        now: &PartitionImage,
    ) -> Option<MetadataRecord> {
        if self == TargetPartitionState::unchanged(now) {
            return None;
        }
        let raw = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<i32>>();
        let changed = |next: &[BrokerId], now: &[BrokerId]| (next != now).then(|| raw(next));
        // The epoch also rises when a replica is removed, since that replica may believe it is the
        // leader.
        let removes_replica = now.replicas.iter().any(|id| !self.replicas.contains(id));
        let raises_epoch = self.leader != now.leader || removes_replica;
        let directories =
            (self.replicas != now.replicas).then(|| directories(image, &self.replicas, now));
        let mut record = PartitionChangeRecord {
            partition_id: of.index.0,
            topic_id: of.topic,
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

/// Whether a broker can lead partitions.
pub fn is_active(image: &MetadataImage, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| broker.is_active())
}

/// The directories of all replicas; new replicas get their broker's default.
fn directories(image: &MetadataImage, replicas: &[BrokerId], now: &PartitionImage) -> Vec<Uuid> {
    let directory = |id: &BrokerId| {
        let before = now.replicas.iter().zip(&now.directories);
        match before.into_iter().find(|(replica, _)| *replica == id) {
            Some((_, directory)) => *directory,
            None => image
                .broker(*id)
                .map_or(DIRECTORY_UNASSIGNED, |broker| broker.default_directory()),
        }
    };
    replicas.iter().map(directory).collect()
}
