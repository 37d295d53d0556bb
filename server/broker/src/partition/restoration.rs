//! Keeps a replica from leading while it could give out offsets again: its partition was restored from the bucket and its log is
//! empty, or its log may be shorter than it was. Until `tiered/restore` has restarted or compared the log, it is a follower without
//! a leader in the previous epoch.

use std::cell::Cell;

use controller::image::{LeaderRecoveryState, PartitionImage};
use engine::RestoredProducers;
use engine::log::Log;
use node::{SharedNodeState, TopicIdPartition};
use protocol::ids::{LeaderEpoch, Offset};

use super::Partition;

pub struct Restoration {
    /// See [`PartitionImage::restored_end`]. A KRaft broker's own, if its log has continued after the bucket.
    pub end: Cell<Option<Offset>>,
    /// Whether a task of `tiered/restore` will give the replica its role.
    pub is_running: Cell<bool>,
}

impl Restoration {
    pub(super) fn of(metadata: &PartitionImage) -> Restoration {
        Restoration {
            end: Cell::new(metadata.restored_end),
            is_running: Cell::new(false),
        }
    }

    /// The snapshot with which a follower begins at `offset`: at the restored end the same as the leader's.
    pub fn snapshot_at(&self, offset: Offset, stored: Vec<u8>) -> Vec<u8> {
        match self.end.get() == Some(offset) {
            // The restart reports a damaged one.
            true => RestoredProducers::of(&stored).map_or(stored, |it| it.snapshot),
            false => stored,
        }
    }
}

/// Whether a log has no records, and ends before the restored ones.
pub fn is_due(log: &Log, restored_end: Offset) -> bool {
    log.log_end_offset() < restored_end && log.local_start_offset() == log.log_end_offset()
}

/// The offset up to which a log that is elected uncleanly had records at the node's start, if it ends before that.
/// No replica will bring them back. A follower's high watermark lacks the last writes, so its former end counts too.
pub fn lost_end(node: &SharedNodeState, metadata: &PartitionImage, log: &Log) -> Option<Offset> {
    if metadata.recovery != LeaderRecoveryState::Recovering {
        return None;
    }
    // More offsets than one batch spans rather come from a damaged checkpoint.
    let is_lost = |it: &Offset| (1..=i64::from(i32::MAX)).contains(&(*it - log.log_end_offset()));
    let ends = [
        node.directories.initial_high_watermark(log),
        log.former_end(),
    ];
    ends.into_iter().flatten().filter(is_lost).max()
}

/// The state to take in place of `metadata`, if the node must not lead yet. `log` is `None` while it is being changed.
pub fn deferred(
    node: &SharedNodeState,
    key: &TopicIdPartition,
    metadata: &PartitionImage,
    log: Option<&Log>,
) -> Option<PartitionImage> {
    if metadata.leader != Some(node.broker_id) {
        return None;
    }
    let is_empty =
        (metadata.restored_end).is_some_and(|end| log.is_none_or(|log| is_due(log, end)));
    let found = node.remote.as_ref().and_then(|it| it.uncompared.get(key));
    let is_in_doubt = found.is_some_and(|it| log.is_none_or(|log| log.log_end_offset() == it.end));
    let is_short = log.is_some_and(|log| lost_end(node, metadata, log).is_some());
    (is_empty || is_in_doubt || is_short).then(|| PartitionImage {
        leader: None,
        leader_epoch: LeaderEpoch(metadata.leader_epoch.0 - 1),
        ..metadata.clone()
    })
}

impl Partition {
    /// [`deferred`] for an open partition.
    pub fn deferred_role(
        &self,
        node: &SharedNodeState,
        metadata: &PartitionImage,
    ) -> Option<PartitionImage> {
        let end = &self.restoration.end;
        end.set(end.get().max(metadata.restored_end));
        let state = self.state.borrow();
        deferred(node, &self.key, metadata, state.log.get())
            .filter(|_| state.role.leader().is_none())
    }
}
