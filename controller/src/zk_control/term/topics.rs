//! The topics that the controller knows, as their znodes and settings come, change and go.

use std::sync::Arc;

use super::{ActiveZkControllerStateMachine, ControllerTopicState, PendingControllerActions};
use crate::zk_control::event::{TopicZnodeSnapshot, ZkTopicPartition};
use crate::zk_control::partition::ControllerPartitionState;

impl ActiveZkControllerStateMachine {
    pub(super) fn on_topic(
        &mut self,
        topic: TopicZnodeSnapshot,
        next: &mut PendingControllerActions,
    ) {
        let known = self.topics.get(&topic.name);
        let age = (topic.created_at, topic.version);
        if known.is_some_and(|known| (known.created_at, known.znode.version) > age) {
            return;
        }
        if known.is_some_and(|known| known.created_at != topic.created_at) {
            // It was deleted and created again.
            self.forget(&topic.name, next);
        }
        let known = self.set_topic(&topic);
        if known.deletion.is_some() {
            return;
        }
        let found = topic.name;
        for (index, replicas) in topic.assignment.partitions {
            let topic = found.clone();
            let name = ZkTopicPartition { topic, index };
            if !self.partitions.contains_key(&name) {
                self.add_partition(name, ControllerPartitionState::new(replicas));
            }
        }
        next.concerned.extend(self.of_topic(&found));
        self.delete_if_requested(&found, next);
    }

    pub(super) fn set_topic(&mut self, topic: &TopicZnodeSnapshot) -> &mut ControllerTopicState {
        let known = self.topics.entry(topic.name.clone()).or_default();
        known.created_at = topic.created_at;
        known.unclean_election = topic.unclean_election;
        known.min_insync_replicas = topic.min_insync_replicas;
        known.znode.version = topic.version;
        known.znode.partitions = topic.assignment.partitions.iter().cloned().collect();
        // Old tools remove the id when they change a topic.
        if let Some(id) = topic.assignment.topic_id {
            known.id = Some(id);
            self.topic_names.insert(id, topic.name.clone());
        }
        known
    }

    pub(super) fn forget(&mut self, topic: &Arc<str>, next: &mut PendingControllerActions) {
        let known = self.topics.remove(topic).unwrap_or_default();
        self.end_moves(known.znode.moves, &mut next.actions);
        if let Some(id) = known.id {
            self.topic_names.remove(&id);
        }
        self.live_brokers.forget(topic);
        for name in self.of_topic(topic) {
            self.responses.on_idle(&name);
            self.note_wait(&name, None);
            let mut partition = self.partitions.remove(&name).expect("it was found");
            next.actions
                .extend(self.responses.end(partition.end_requests()));
        }
    }

    pub(super) fn add_partition(
        &mut self,
        name: ZkTopicPartition,
        partition: ControllerPartitionState,
    ) {
        if partition.assignment.is_reassigning() {
            let topic = self.topics.get_mut(&name.topic).expect("it was added");
            topic.znode.moves.entry(name.clone()).or_default();
        }
        self.partitions.insert(name, partition);
    }

    /// Changes a setting of a topic, if it is known.
    pub(super) fn with_topic(
        &mut self,
        topic: &Arc<str>,
        next: &mut PendingControllerActions,
        change: impl FnOnce(&mut ControllerTopicState),
    ) {
        if let Some(known) = self.topics.get_mut(topic) {
            change(known);
            next.concerned.extend(self.of_topic(topic));
        }
    }
}
