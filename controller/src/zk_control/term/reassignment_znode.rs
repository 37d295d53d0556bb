//! Reassignments that old tools request in `/admin/reassign_partitions`. An entry is removed when it is
//! complete, invalid, or replaced by a client's request, and the znode with its last entry.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ids::BrokerId;

use super::reassignments::{RequestedReassignment, check_replicas};
use super::{ActiveZkControllerStateMachine, PendingControllerActions};
use crate::zk_control::event::{ControllerAction, ReassignmentZnodeSnapshot, ZkTopicPartition};
use crate::zookeeper::{PartitionReassignment, ReassignPartitionsZnode};

/// What is known about the znode.
#[derive(Debug, Default)]
pub(super) struct CachedReassignmentZnodeState {
    /// The czxid and the version; `None` if it does not exist.
    found: Option<(i64, i32)>,
    entries: BTreeMap<ZkTopicPartition, Vec<BrokerId>>,
    /// Entries that have to be removed although their partitions may be moving.
    replaced: BTreeSet<ZkTopicPartition>,
    is_writing: bool,
}

impl CachedReassignmentZnodeState {
    /// Has the entry of a partition removed, if it has one.
    pub fn replace(&mut self, name: &ZkTopicPartition) {
        if self.entries.contains_key(name) {
            self.replaced.insert(name.clone());
        }
    }

    /// Whether the znode still has a replaced entry. The request that replaces it waits: a later
    /// controller would follow the entry again.
    pub fn is_replaced(&self, name: &ZkTopicPartition) -> bool {
        self.replaced.contains(name)
    }
}

impl ActiveZkControllerStateMachine {
    pub(super) fn on_reassignments(
        &mut self,
        found: Option<ReassignmentZnodeSnapshot>,
        next: &mut PendingControllerActions,
    ) {
        let before = std::mem::take(&mut self.requested_by_znode);
        next.concerned.extend(before.replaced.iter().cloned());
        let Some(found) = found else {
            return;
        };
        let is_same_znode = before.found.is_some_and(|(at, _)| at == found.created_at);
        let entries = found.requested.0.into_iter().map(|entry| {
            let (topic, index) = (entry.topic.into(), entry.partition);
            (ZkTopicPartition { topic, index }, entry.replicas)
        });
        let mut znode = CachedReassignmentZnodeState {
            found: Some((found.created_at, found.version)),
            entries: entries.collect(),
            ..CachedReassignmentZnodeState::default()
        };
        for (name, target) in &znode.entries {
            let stays = match is_same_znode && before.entries.get(name) == Some(target) {
                true => !before.is_replaced(name),
                false => self.follow_entry(name, target, next),
            };
            if !stays {
                znode.replaced.insert(name.clone());
            }
        }
        self.requested_by_znode = znode;
    }

    /// Begins the reassignment of a new entry, and returns whether it is valid. As in Kafka, its
    /// brokers need not be alive.
    fn follow_entry(
        &mut self,
        name: &ZkTopicPartition,
        target: &[BrokerId],
        next: &mut PendingControllerActions,
    ) -> bool {
        let is_valid = check_replicas(target).and(self.check_exists(name)).is_ok();
        if is_valid {
            let (target, place) = (Some(target.to_vec()), None);
            self.request_move(name.clone(), RequestedReassignment { target, place }, next);
        }
        is_valid
    }

    /// Removes the entries that have ended.
    pub(super) fn write_reassignments(&mut self, actions: &mut Vec<ControllerAction>) {
        let znode = &self.requested_by_znode;
        let Some((_, expected)) = znode.found.filter(|_| !znode.is_writing) else {
            return;
        };
        let stays = |name: &ZkTopicPartition| !znode.is_replaced(name) && self.is_moving(name);
        if !znode.entries.is_empty() && znode.entries.keys().all(stays) {
            return;
        }
        let remaining = znode.entries.iter().filter(|(name, _)| stays(name));
        let remaining = remaining.map(|(name, replicas)| PartitionReassignment {
            topic: name.topic.to_string(),
            partition: name.index,
            replicas: replicas.clone(),
        });
        actions.push(ControllerAction::WriteReassignments {
            remaining: ReassignPartitionsZnode(remaining.collect()),
            expected,
        });
        self.requested_by_znode.is_writing = true;
    }
}
