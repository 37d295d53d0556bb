//! Requested reassignments (KIP-455), and the writes of topics' znodes that begin and end them.
//!
//! Invariant: the znode has every replica that brokers are sent. It gains replicas before the
//! partition does, and loses them afterwards. A topic has at most one write in flight.
//!
//! A request is never written while replicas leave. A cancellation could otherwise put back a replica
//! that the leader has dropped, and a later controller would see no reason for a new leader epoch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};

use super::{ActiveZkControllerStateMachine, PendingControllerActions, StateChangeLogEntry};
use crate::decision::{ApiError, ErrorMessageBudget, listed};
use crate::zk_control::event::{
    ControllerAction, PendingControllerRequestId, TopicZnodeSnapshot, ZkTopicPartition,
};
use crate::zk_control::pending_responses::PartitionResultPosition;
use crate::zookeeper::{ReplicaAssignment, TopicAssignment};

/// A topic's znode, and the changes of it.
#[derive(Debug, Default)]
pub(super) struct CachedTopicZnodeState {
    pub version: i32,
    pub partitions: BTreeMap<PartitionIndex, ReplicaAssignment>,
    /// The partitions that are or were reassigned in this term. Their replicas are written again if a
    /// tool that adds partitions puts older ones back.
    pub moves: BTreeMap<ZkTopicPartition, PartitionReassignmentQueue>,
    pub is_writing: bool,
}

/// The requests to reassign one partition.
#[derive(Debug, Default)]
pub(super) struct PartitionReassignmentQueue {
    /// Requests that the znode does not have yet, in order.
    requested: Vec<RequestedReassignment>,
    /// The assignment in the write in flight, and the number of requests that it fulfils.
    writing: Option<(ReplicaAssignment, usize)>,
    /// Fulfilled requests. Their responses follow the steps that need no broker, so that a cancelled
    /// reassignment is no longer listed.
    written: Vec<PartitionResultPosition>,
}

#[derive(Debug)]
pub(super) struct RequestedReassignment {
    /// The new replicas; `None` cancels.
    pub target: Option<Vec<BrokerId>>,
    /// The place of the result; `None` for `/admin/reassign_partitions`.
    pub place: Option<PartitionResultPosition>,
}

impl CachedTopicZnodeState {
    /// Whether the write in flight fulfils a request for this partition.
    pub fn is_assigning(&self, name: &ZkTopicPartition) -> bool {
        self.moves.get(name).is_some_and(|it| it.writing.is_some())
    }
}

impl PartitionReassignmentQueue {
    /// Applies the requests to `assignment`. Removes and returns those that have nothing to cancel.
    fn plan(&mut self, mut assignment: ReplicaAssignment) -> Vec<PartitionResultPosition> {
        let mut rejected = Vec::new();
        self.requested.retain(|requested| {
            assignment = match &requested.target {
                Some(target) => assignment.reassigned(target),
                None if assignment.is_reassigning() => assignment.reassigned(&assignment.origin()),
                None => {
                    rejected.extend(requested.place);
                    return false;
                }
            };
            true
        });
        self.writing = (!self.requested.is_empty()).then_some((assignment, self.requested.len()));
        rejected
    }
}

impl ActiveZkControllerStateMachine {
    /// The partitions that are being reassigned, in order, for ListPartitionReassignments. Other
    /// partitions that such a request names are left out of its response.
    pub fn reassignments(&self) -> impl Iterator<Item = (&ZkTopicPartition, &ReplicaAssignment)> {
        let moved = self.topics.values().flat_map(|topic| {
            let names = topic.znode.moves.keys();
            names.filter_map(|name| Some((name, topic.znode.partitions.get(&name.index)?)))
        });
        moved.filter(|(_, assignment)| assignment.is_reassigning())
    }

    pub(super) fn on_reassign(
        &mut self,
        request: PendingControllerRequestId,
        partitions: Vec<(ZkTopicPartition, Option<Vec<BrokerId>>)>,
        next: &mut PendingControllerActions,
    ) {
        let response = self
            .responses
            .begin_reassignments(request, partitions.len());
        next.actions.extend(response);
        let mut messages = ErrorMessageBudget::default();
        for (position, (name, target)) in partitions.into_iter().enumerate() {
            let place = PartitionResultPosition { request, position };
            let checked = match &target {
                Some(target) => check_replicas(target)
                    .and_then(|()| self.check_alive(&name, target))
                    .and_then(|()| self.check_exists(&name)),
                None if self.is_moving(&name) => Ok(()),
                None => Err(nothing_to_cancel()),
            };
            if checked.is_ok() {
                self.requested_by_znode.replace(&name);
                let place = Some(place);
                self.request_move(name, RequestedReassignment { target, place }, next);
            } else {
                let response = self
                    .responses
                    .record_reassignment(place, messages.admit(checked));
                next.actions.extend(response);
            }
        }
    }

    fn check_alive(&self, name: &ZkTopicPartition, target: &[BrokerId]) -> Result<(), ApiError> {
        let partition = self.partitions.get(name);
        let origin = partition.map_or(Vec::new(), |it| it.assignment.origin());
        let is_possible =
            |id: &BrokerId| origin.contains(id) || self.live_brokers.is_live_and_not_stopping(*id);
        if target.iter().all(is_possible) {
            return Ok(());
        }
        let live = self.live_brokers.live().map(|broker| broker.id);
        let live: Vec<_> = live
            .filter(|id| self.live_brokers.is_live_and_not_stopping(*id))
            .collect();
        let mut adding = target.to_vec();
        adding.retain(|id| !origin.contains(id));
        invalid(format!(
            "Replica assignment has brokers that are not alive. Replica list: ArrayBuffer({}), \
             live broker list: Set({})",
            listed(&adding),
            listed(&live)
        ))
    }

    pub(super) fn check_exists(&self, name: &ZkTopicPartition) -> Result<(), ApiError> {
        match self.partitions.contains_key(name) && !self.is_deleting(&name.topic) {
            true => Ok(()),
            false => Err(no_partition()),
        }
    }

    pub(super) fn request_move(
        &mut self,
        name: ZkTopicPartition,
        requested: RequestedReassignment,
        next: &mut PendingControllerActions,
    ) {
        let topic = self.topics.get_mut(&name.topic).expect("it was checked");
        let known = topic.znode.moves.entry(name.clone()).or_default();
        known.requested.push(requested);
        next.concerned.insert(name);
    }

    pub(super) fn on_topic_written(
        &mut self,
        topic: &Arc<str>,
        found: Option<TopicZnodeSnapshot>,
        next: &mut PendingControllerActions,
    ) {
        if !self.topics.get(topic).is_some_and(|it| it.znode.is_writing) {
            return;
        }
        let Some(mut found) = found else {
            return self.on_topic_gone(topic, next);
        };
        let known = &self.topics[topic];
        if known.created_at == found.created_at {
            // A change of the settings may have overtaken this event.
            found.unclean_election = known.unclean_election;
            found.min_insync_replicas = known.min_insync_replicas;
        }
        let before = known.znode.partitions.clone();
        self.on_topic(found, next);
        let znode = &mut self.topics.get_mut(topic).expect("it was found").znode;
        znode.is_writing = false;
        for (name, known) in &mut znode.moves {
            if let Some((assignment, count)) = known.writing.take()
                && znode.partitions.get(&name.index) == Some(&assignment)
            {
                let fulfilled = known.requested.drain(..count);
                known.written.extend(fulfilled.filter_map(|it| it.place));
                let partition = self.partitions.get_mut(name).expect("it is known");
                partition.reassign(assignment);
            }
            if let Some(now) = znode.partitions.get(&name.index)
                && before.get(&name.index) != Some(now)
            {
                self.reports
                    .push(StateChangeLogEntry::Reassigned(name.clone(), now.clone()));
            }
            next.concerned.insert(name.clone());
        }
    }

    /// Writes a topic's znode if reassignments begin or have advanced, and completes requests.
    pub(super) fn write_topic(&mut self, name: &Arc<str>, actions: &mut Vec<ControllerAction>) {
        let is_deleting = self.is_deleting(name);
        let topic = self.topics.get_mut(name);
        let Some(topic) = topic.filter(|it| !it.znode.is_writing && !is_deleting) else {
            return;
        };
        let znode = &mut topic.znode;
        let mut changed = BTreeMap::new();
        for (name, known) in &mut znode.moves {
            let partition = &self.partitions[name];
            if znode.partitions.get(&name.index) != Some(&partition.assignment) {
                changed.insert(name.index, partition.assignment.clone());
            } else if partition.is_idle() {
                for place in known.written.drain(..) {
                    actions.extend(self.responses.record_reassignment(place, Ok(())));
                }
            }
            if known.requested.is_empty()
                || !partition.is_idle()
                || self.requested_by_znode.is_replaced(name)
            {
                continue;
            }
            for place in known.plan(partition.assignment.clone()) {
                actions.extend(
                    self.responses
                        .record_reassignment(place, Err(nothing_to_cancel())),
                );
            }
            if let Some((assignment, _)) = &known.writing {
                changed.insert(name.index, assignment.clone());
            }
        }
        if changed.is_empty() {
            return;
        }
        let mut partitions = znode.partitions.clone();
        partitions.append(&mut changed);
        znode.is_writing = true;
        actions.push(ControllerAction::WriteTopic {
            topic: name.clone(),
            assignment: TopicAssignment {
                topic_id: topic.id,
                partitions: partitions.into_iter().collect(),
            },
            expected: znode.version,
        });
    }

    /// Rejects the requests about a topic that is deleted.
    pub(super) fn end_moves(
        &mut self,
        moves: BTreeMap<ZkTopicPartition, PartitionReassignmentQueue>,
        actions: &mut Vec<ControllerAction>,
    ) {
        for known in moves.into_values() {
            let requested = known.requested.into_iter().filter_map(|it| it.place);
            for place in requested.chain(known.written) {
                actions.extend(
                    self.responses
                        .record_reassignment(place, Err(no_partition())),
                );
            }
        }
    }

    /// Whether anything remains to be done for a reassignment of the partition.
    pub(super) fn is_moving(&self, name: &ZkTopicPartition) -> bool {
        let topic = self.topics.get(&name.topic);
        let Some(topic) = topic.filter(|topic| topic.deletion.is_none()) else {
            return false;
        };
        topic.znode.moves.get(name).is_some_and(|known| {
            let assignment = &self.partitions[name].assignment;
            assignment.is_reassigning()
                || topic.znode.partitions.get(&name.index) != Some(assignment)
                || !known.requested.is_empty()
                || !known.written.is_empty()
        })
    }
}

/// Checks the new replicas of a partition. The messages are Kafka's, with Scala's names of lists.
pub(super) fn check_replicas(target: &[BrokerId]) -> Result<(), ApiError> {
    let problem = if target.is_empty() {
        return invalid("Empty replica list specified in partition reassignment.".into());
    } else if target.iter().collect::<BTreeSet<_>>().len() < target.len() {
        "Duplicate replica ids in partition reassignment replica list"
    } else if target.iter().any(|id| id.0 < 0) {
        "Invalid broker id in replica list"
    } else {
        return Ok(());
    };
    invalid(format!("{problem}: ArrayBuffer({})", listed(target)))
}

fn invalid(text: String) -> Result<(), ApiError> {
    Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text))
}

fn nothing_to_cancel() -> ApiError {
    ApiError::standard(ErrorCode::NoReassignmentInProgress)
}

fn no_partition() -> ApiError {
    ApiError::new(
        ErrorCode::UnknownTopicOrPartition,
        "The partition does not exist.",
    )
}
