//! The deletion of topics: brokers delete their replicas, and then the topic's znodes are removed.
//! Replicas whose broker or log directory is not available are deleted when it is back. Until then the
//! topic's name stays in use, so that a new topic never meets an old log. A deletion ends the
//! reassignments of its topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex};

use super::{ActiveZkControllerStateMachine, PendingControllerActions, StateChangeLogEntry};
use crate::zk_control::event::{
    ControllerAction, RequestedDeletions, TopicDeletionSkipReason, ZkTopicPartition,
};
use crate::zk_control::request_batch::{
    ControlRequestBatch, StopReplicaEntry, UpdateMetadataDeletedPartition,
};

/// The leader epoch in StopReplica requests for a topic that is being deleted.
const DELETED: LeaderEpoch = LeaderEpoch(-2);

/// A deletion in progress.
#[derive(Debug)]
pub(super) struct TopicDeletionProgress {
    /// The partitions that have replicas left.
    partitions: BTreeSet<PartitionIndex>,
}

impl ActiveZkControllerStateMachine {
    /// Whether a topic is being deleted, or will be after the write of its znode that is in flight.
    pub fn is_deleting(&self, topic: &str) -> bool {
        self.topics.get(topic).is_some_and(|known| {
            let is_requested = self.deletions.get(topic) >= Some(&known.created_at);
            known.deletion.is_some() || (is_requested && self.rules.deletes_topics)
        })
    }

    /// Begins a deletion that waited for a write of the topic's znode, if that has ended.
    pub(super) fn resume_deletion(
        &mut self,
        topic: &Arc<str>,
        next: &mut PendingControllerActions,
    ) {
        if self.is_deleting(topic) && self.topics[topic].deletion.is_none() {
            self.delete_if_requested(topic, next);
        }
    }

    /// The partitions that are being deleted.
    pub(super) fn deleted_partitions(&self) -> Vec<UpdateMetadataDeletedPartition> {
        let deleted = self.partitions.iter().filter(|(_, it)| it.is_deleted());
        let deleted = deleted.map(|(name, _)| UpdateMetadataDeletedPartition {
            partition: name.clone(),
            topic_id: self.topics[&name.topic].id,
        });
        deleted.collect()
    }

    pub(super) fn on_deletions(
        &mut self,
        requested: RequestedDeletions,
        next: &mut PendingControllerActions,
    ) {
        self.deletions = requested;
        for topic in self.deletions.keys().cloned().collect::<Vec<_>>() {
            match self.topics.contains_key(&topic) {
                true => self.delete_if_requested(&topic, next),
                false => self.drop_deletion(&topic, TopicDeletionSkipReason::Unknown, next),
            }
        }
    }

    fn drop_deletion(
        &self,
        topic: &Arc<str>,
        why: TopicDeletionSkipReason,
        next: &mut PendingControllerActions,
    ) {
        if let Some(requested_at) = self.deletions.get(topic) {
            next.actions.push(ControllerAction::DropDeletion {
                topic: topic.clone(),
                requested_at: *requested_at,
                why,
            });
        }
    }

    /// Begins the deletion of a known topic, or tries failed ones again.
    pub(super) fn delete_if_requested(
        &mut self,
        topic: &Arc<str>,
        next: &mut PendingControllerActions,
    ) {
        let known = &self.topics[topic];
        let Some(requested_at) = self.deletions.get(topic) else {
            return;
        };
        if known.created_at > *requested_at {
            return self.drop_deletion(topic, TopicDeletionSkipReason::Outdated, next);
        }
        if !self.rules.deletes_topics {
            return self.drop_deletion(topic, TopicDeletionSkipReason::Disabled, next);
        }
        if known.znode.is_writing {
            return;
        }
        let is_new = known.deletion.is_none();
        let partitions = self.of_topic(topic);
        if is_new {
            self.begin_deletion(topic, &partitions, next);
        }
        next.concerned.extend(partitions);
    }

    fn begin_deletion(
        &mut self,
        topic: &Arc<str>,
        partitions: &[ZkTopicPartition],
        next: &mut PendingControllerActions,
    ) {
        let known = self.topics.get_mut(topic).expect("the topic is known");
        known.deletion = Some(TopicDeletionProgress {
            partitions: partitions.iter().map(|name| name.index).collect(),
        });
        let (topic_id, moves) = (known.id, std::mem::take(&mut known.znode.moves));
        self.end_moves(moves, &mut next.actions);
        let mut awaited = BTreeSet::new();
        for name in partitions {
            let partition = self.partitions.get_mut(name).expect("it was found");
            partition.delete();
            let replicas = partition.awaited_by_deletion();
            awaited.extend(replicas.filter(|id| !self.live_brokers.is_online(*id, name)));
            next.actions
                .extend(self.responses.end(partition.end_requests()));
            next.batch
                .announce_deletion(UpdateMetadataDeletedPartition {
                    partition: name.clone(),
                    topic_id,
                });
        }
        self.reports.push(StateChangeLogEntry::DeletionBegan {
            topic: topic.clone(),
            unavailable: awaited.into_iter().collect(),
        });
        if partitions.is_empty() {
            self.remove_topic(topic, &mut next.actions);
        }
    }

    /// A topic does not exist any more.
    pub(super) fn on_topic_gone(&mut self, topic: &Arc<str>, next: &mut PendingControllerActions) {
        self.forget(topic, next);
        self.drop_deletion(topic, TopicDeletionSkipReason::Unknown, next);
    }

    pub(super) fn on_replicas_deleted(
        &mut self,
        broker: BrokerId,
        results: Vec<(ZkTopicPartition, ErrorCode)>,
        next: &mut PendingControllerActions,
    ) {
        for (name, code) in results {
            let Some(partition) = self.partitions.get_mut(&name) else {
                continue;
            };
            if code == ErrorCode::KafkaStorageError {
                self.live_brokers.fail_replica(broker, &name);
            }
            // A failed deletion is repeated only with the next event that concerns the partition.
            if partition.on_deleted(broker, code) && code == ErrorCode::None {
                next.concerned.insert(name);
            }
        }
    }

    /// Requests the deletion of a partition's replicas that are being removed.
    pub(super) fn delete_replicas(
        &mut self,
        name: &ZkTopicPartition,
        actions: &mut Vec<ControllerAction>,
        batch: &mut ControlRequestBatch,
    ) {
        let partition = self.partitions.get_mut(name).expect("it is known");
        let live_brokers = &self.live_brokers;
        let leader_epoch = match partition.is_deleted() {
            true => DELETED,
            false => partition.leader_epoch(),
        };
        for broker in partition.delete_replicas(|id| live_brokers.is_online(id, name)) {
            let replica = StopReplicaEntry {
                partition: name.clone(),
                leader_epoch,
                is_deleted: true,
            };
            batch.stop(broker, replica);
        }
        if partition.is_deleted() && partition.has_no_replicas() {
            let topic = self.topics.get_mut(&name.topic);
            let deletion = topic.and_then(|topic| topic.deletion.as_mut());
            let left = &mut deletion.expect("the topic is being deleted").partitions;
            if left.remove(&name.index) && left.is_empty() {
                self.remove_topic(&name.topic, actions);
            }
        }
    }

    fn remove_topic(&mut self, topic: &Arc<str>, actions: &mut Vec<ControllerAction>) {
        self.deletions.remove(topic);
        actions.push(ControllerAction::RemoveTopic(topic.clone()));
    }
}
