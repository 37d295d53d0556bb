//! Keeps a replica of a restored partition from leading while its log is empty: it would give out offsets that the
//! bucket has. Until `tiered/restore` has restarted the log, it is a follower without a leader in the previous epoch.

use std::cell::Cell;

use controller::image::PartitionImage;
use engine::RestoredProducers;
use engine::log::Log;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};

use super::Partition;

#[derive(Clone)]
pub struct Restoration {
    /// See [`PartitionImage::restored_end`].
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

/// The state to take in place of `metadata`, if `me` must not lead yet. `log` is `None` while it is being changed.
pub fn deferred(
    me: BrokerId,
    metadata: &PartitionImage,
    log: Option<&Log>,
) -> Option<PartitionImage> {
    let end = metadata
        .restored_end
        .filter(|_| metadata.leader == Some(me))?;
    log.is_none_or(|log| is_due(log, end))
        .then(|| PartitionImage {
            leader: None,
            leader_epoch: LeaderEpoch(metadata.leader_epoch.0 - 1),
            ..metadata.clone()
        })
}

impl Partition {
    /// [`deferred`] for an open partition.
    pub fn deferred_role(&self, me: BrokerId, metadata: &PartitionImage) -> Option<PartitionImage> {
        self.restoration.end.set(Some(metadata.restored_end?));
        let state = self.state.borrow();
        deferred(me, metadata, state.log.get()).filter(|_| state.role.leader().is_none())
    }
}
