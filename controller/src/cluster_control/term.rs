//! A controller's term, from its election to its resignation: passes events to the affected partitions,
//! and collects the resulting actions.

mod broker_requests;
mod deletion;
mod elections;
mod reassignment_znode;
mod reassignments;
mod reports;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::ids::{BrokerEpoch, BrokerId, Uuid};

use super::answers::Answers;
use super::batch::{Batch, ClusterMetadata, PartitionInfo, Requests};
use super::event::{
    Action, Attempt, Event, FoundReassignments, FoundTopic, RequestedDeletions, Stored,
    TopicPartition, WriteOutcome,
};
use super::membership::{Broker, Membership};
use super::partition::{Partition, Step, Surroundings, Wait};
use crate::zookeeper::ControllerEpoch;
use deletion::Deletion;
use reassignment_znode::ReassignmentZnode;
use reassignments::TopicZnode;
pub use reports::{Cause, Loss, Report, StateChange};

/// The cluster's settings that decisions depend on.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// `unclean.leader.election.enable` of this broker.
    pub unclean_election: bool,
    /// Whether states say that a leader was elected uncleanly, which brokers before 3.2 do not
    /// understand.
    pub has_recovery_state: bool,
    /// `delete.topic.enable` of this broker.
    pub deletes_topics: bool,
    /// `min.insync.replicas` of this broker.
    pub min_insync_replicas: usize,
}

/// The cluster's state, as a newly elected controller reads it from ZooKeeper.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// The registered brokers.
    pub brokers: Vec<Broker>,
    /// All topics.
    pub topics: Vec<FoundTopic>,
    /// The states of all partitions that have one, each with the mzxid of its znode.
    pub states: Vec<(TopicPartition, Stored, i64)>,
    /// The topics to delete.
    pub deletions: RequestedDeletions,
    /// `/admin/reassign_partitions`, if it exists.
    pub reassignments: Option<FoundReassignments>,
}

/// The term of a controller.
#[derive(Debug)]
pub struct Term {
    epoch: ControllerEpoch,
    rules: Rules,
    membership: Membership,
    partitions: BTreeMap<TopicPartition, Partition>,
    topics: BTreeMap<Arc<str>, Topic>,
    topic_names: BTreeMap<Uuid, Arc<str>>,
    deletions: RequestedDeletions,
    requested_by_znode: ReassignmentZnode,
    answers: Answers,
    /// The partitions without a leader, and those of them whose reason has not been taken yet.
    waits: BTreeMap<TopicPartition, Wait>,
    new_waits: BTreeSet<TopicPartition>,
    /// The number of writes so far.
    attempts: u64,
    reports: Vec<Report>,
}

/// The controller's state that all partitions of a topic share.
#[derive(Debug, Default)]
struct Topic {
    id: Option<Uuid>,
    created_at: i64,
    unclean_election: Option<bool>,
    min_insync_replicas: Option<usize>,
    znode: TopicZnode,
    deletion: Option<Deletion>,
}

/// The actions and requests collected while a batch of events is handled.
#[derive(Default)]
struct Consequences {
    actions: Vec<Action>,
    batch: Batch,
    /// Partitions that have to be decided again.
    concerned: BTreeSet<TopicPartition>,
}

impl Term {
    /// Begins the term of a controller that was elected with this epoch.
    pub fn begin(epoch: ControllerEpoch, rules: Rules, found: Found) -> (Self, Vec<Action>) {
        let mut term = Self {
            epoch,
            rules,
            membership: Membership::default(),
            partitions: BTreeMap::new(),
            topics: BTreeMap::new(),
            topic_names: BTreeMap::new(),
            deletions: RequestedDeletions::default(),
            requested_by_znode: ReassignmentZnode::default(),
            answers: Answers::default(),
            waits: BTreeMap::new(),
            new_waits: BTreeSet::new(),
            attempts: 0,
            reports: Vec::new(),
        };
        term.membership.replace(found.brokers);
        let states = found.states.into_iter();
        let mut states: BTreeMap<_, _> = states
            .map(|(name, stored, written_at)| (name, (stored, written_at)))
            .collect();
        for topic in found.topics {
            term.set_topic(&topic);
            for (index, replicas) in topic.assignment.partitions {
                let topic = topic.name.clone();
                let name = TopicPartition { topic, index };
                let (stored, written_at) = states.remove(&name).unzip();
                let is_online = |id| term.membership.is_online(id, &name);
                let mut partition = Partition::found(replicas, stored, is_online);
                if let Some(written_at) = written_at {
                    partition.on_missed_crashes(&name, written_at, &term.membership);
                }
                term.add_partition(name, partition);
            }
        }
        let mut next = Consequences::default();
        // Brokers follow only leaders that they know.
        term.announce_brokers(&[], &mut next.actions);
        next.concerned = term.partitions.keys().cloned().collect();
        term.on_deletions(found.deletions, &mut next);
        term.on_reassignments(found.reassignments, &mut next);
        let actions = term.conclude(next);
        (term, actions)
    }

    /// Decides what follows from events. Those that are known at the same time should be passed
    /// together: brokers are then sent fewer requests.
    pub fn on(&mut self, events: impl IntoIterator<Item = Event>) -> Vec<Action> {
        let mut next = Consequences::default();
        for event in events {
            self.on_event(event, &mut next);
        }
        self.conclude(next)
    }

    /// The epoch of a registered broker.
    pub fn broker_epoch(&self, broker: BrokerId) -> Option<BrokerEpoch> {
        self.membership.epoch(broker)
    }

    fn on_event(&mut self, event: Event, next: &mut Consequences) {
        match event {
            Event::Brokers(brokers) => self.on_brokers(brokers, next),
            Event::Topic(topic) => self.on_topic(topic, next),
            Event::TopicGone(topic) => self.on_topic_gone(&topic, next),
            Event::Deletions(requested) => self.on_deletions(requested, next),
            Event::TopicUncleanElection(topic, allowed) => {
                self.with_topic(&topic, next, |it| it.unclean_election = allowed);
            }
            Event::TopicMinInsyncReplicas(topic, count) => {
                self.with_topic(&topic, next, |it| it.min_insync_replicas = count);
            }
            Event::MinInsyncReplicas(count) => {
                self.rules.min_insync_replicas = count;
                next.concerned.extend(self.partitions.keys().cloned());
            }
            Event::UncleanElection(allowed) => {
                self.rules.unclean_election = allowed;
                next.concerned.extend(self.partitions.keys().cloned());
            }
            Event::Reassign {
                request,
                partitions,
            } => self.on_reassign(request, partitions, next),
            Event::Reassignments(found) => self.on_reassignments(found, next),
            Event::TopicWritten(topic, found) => self.on_topic_written(&topic, found, next),
            Event::LogEnds(query, ends) => self.on_log_ends(query, &ends, next),
            Event::StateChanged(_, found) if found.state.controller_epoch > self.epoch => {
                next.actions.push(Action::Resign);
            }
            Event::StateChanged(name, found) => {
                self.with_partition(name, next, |it| it.on_changed(found));
            }
            Event::Elect(name, demand) => {
                self.with_partition(name, next, |it| it.on_demand(demand, None));
            }
            Event::ElectLeaders {
                request,
                demand,
                partitions,
            } => self.on_elect_leaders(request, demand, partitions, next),
            Event::Balance { percentage_max } => self.on_balance(percentage_max, next),
            Event::Written(name, attempt, outcome) => self.on_written(name, attempt, outcome, next),
            Event::Read(name, attempt, found) => self.on_read(name, attempt, found, next),
            Event::AlterPartition(request) => self.on_alter_partition(request, next),
            Event::ControlledShutdown {
                request,
                broker,
                broker_epoch,
            } => self.on_controlled_shutdown(request, broker, broker_epoch, next),
            Event::RolesAnswered {
                broker,
                broker_epoch,
                results,
            } => {
                if self.membership.epoch(broker) == Some(broker_epoch) {
                    self.on_roles_answered(broker, results, next);
                }
            }
            Event::ReplicasDeleted {
                broker,
                broker_epoch,
                results,
            } => {
                if self.membership.epoch(broker) == Some(broker_epoch) {
                    self.on_replicas_deleted(broker, results, next);
                }
            }
            Event::DirectoryFailed(broker) => {
                // The broker's response names the affected replicas.
                for name in self.involving(broker) {
                    self.with_partition(name, next, |it| it.inform(broker));
                }
            }
        }
    }

    /// Passes an event to a partition, if it is known.
    fn with_partition(
        &mut self,
        name: TopicPartition,
        next: &mut Consequences,
        change: impl FnOnce(&mut Partition),
    ) {
        if let Some(partition) = self.partitions.get_mut(&name) {
            change(partition);
            next.concerned.insert(name);
        }
    }

    fn on_brokers(&mut self, brokers: Vec<Broker>, next: &mut Consequences) {
        let difference = self.membership.replace(brokers);
        if !difference.has_changes {
            return;
        }
        self.announce_brokers(&difference.arrived, &mut next.actions);
        for broker in &difference.gone {
            next.batch.forget_stopped(*broker);
        }
        for (name, partition) in &mut self.partitions {
            let mut is_concerned = false;
            for broker in &difference.gone {
                if partition.involves(*broker) {
                    partition.on_crash(*broker);
                    is_concerned = true;
                }
            }
            // Also outside the ISR: fetches of the dead process, and proposals to add it, may still be on
            // their way (KIP-903).
            let replicas = &partition.assignment.replicas;
            if difference.died.iter().any(|id| replicas.contains(id)) {
                partition.begin_epoch();
            }
            for broker in &difference.arrived {
                if partition.involves(*broker) {
                    partition.on_arrival(*broker, self.membership.condition(*broker, name));
                    is_concerned = true;
                }
            }
            if is_concerned {
                next.concerned.insert(name.clone());
            }
        }
    }

    /// Sends all registrations to all brokers, and all partitions to those that have `arrived`.
    fn announce_brokers(&self, arrived: &[BrokerId], actions: &mut Vec<Action>) {
        let without_partitions = ClusterMetadata::new(&self.membership, Vec::new(), Vec::new());
        let complete = (!arrived.is_empty()).then(|| {
            let partitions = self.partitions.iter();
            let partitions = partitions.filter_map(|(name, it)| self.info(name, it).map(Arc::new));
            ClusterMetadata::new(
                &self.membership,
                partitions.collect(),
                self.deleted_partitions(),
            )
        });
        for broker in self.membership.live() {
            let complete = complete.as_ref().filter(|_| arrived.contains(&broker.id));
            let metadata = complete.unwrap_or(&without_partitions).clone();
            actions.push(Action::Send(Requests::metadata(broker, metadata)));
        }
    }

    fn on_written(
        &mut self,
        name: TopicPartition,
        attempt: Attempt,
        outcome: WriteOutcome,
        next: &mut Consequences,
    ) {
        let partition = self.partitions.get_mut(&name);
        let Some(partition) = partition.filter(|it| it.is_writing(attempt)) else {
            return;
        };
        match outcome {
            WriteOutcome::Written(epoch) => {
                let before = reports::Before::of(partition);
                if let Some((ticket, result)) = partition.on_written(epoch) {
                    next.actions.extend(self.answers.record(ticket, result));
                }
                self.report_state(&name, before);
                next.concerned.insert(name);
            }
            WriteOutcome::Refused | WriteOutcome::Unknown => {
                next.actions.push(Action::Read(name, attempt));
            }
        }
    }

    fn on_read(
        &mut self,
        name: TopicPartition,
        attempt: Attempt,
        found: Option<Stored>,
        next: &mut Consequences,
    ) {
        let partition = self.partitions.get_mut(&name);
        let Some(partition) = partition.filter(|it| it.is_writing(attempt)) else {
            return;
        };
        let writer = found.as_ref().map(|found| found.state.controller_epoch);
        if writer > Some(self.epoch) {
            next.actions.push(Action::Resign);
            return;
        }
        let before = reports::Before::of(partition);
        if let Some((ticket, result)) = partition.on_read(found) {
            next.actions.extend(self.answers.record(ticket, result));
        }
        self.report_state(&name, before);
        next.concerned.insert(name);
    }

    /// Decides about all concerned partitions, and gathers the requests for brokers.
    fn conclude(&mut self, mut next: Consequences) -> Vec<Action> {
        loop {
            let mut topics = BTreeSet::new();
            for name in std::mem::take(&mut next.concerned) {
                self.decide(&name, &mut next.actions, &mut next.batch);
                topics.insert(name.topic);
            }
            std::mem::take(&mut next.batch).send(&self.membership, &mut next.actions);
            for topic in &topics {
                self.write_topic(topic, &mut next.actions);
                self.resume_deletion(topic, &mut next);
            }
            if next.concerned.is_empty() {
                break;
            }
        }
        let mut actions = next.actions;
        self.write_reassignments(&mut actions);
        for (request, broker) in self.answers.take_finished() {
            let led = self.partitions.iter().filter(|(_, partition)| {
                partition.leader() == Some(broker) && partition.can_move()
            });
            let led = led.map(|(name, _)| name.clone()).collect();
            actions.push(Action::AnswerShutdown(request, Ok(led)));
        }
        actions
    }

    fn decide(&mut self, name: &TopicPartition, actions: &mut Vec<Action>, batch: &mut Batch) {
        let Some(partition) = self.partitions.get_mut(name) else {
            return;
        };
        let topic = self.topics.get(&name.topic);
        let unclean = topic.and_then(|topic| topic.unclean_election);
        let min_insync = topic.and_then(|topic| topic.min_insync_replicas);
        let here = Surroundings {
            name,
            membership: &self.membership,
            controller_epoch: self.epoch,
            allows_unclean: unclean.unwrap_or(self.rules.unclean_election),
            has_recovery_state: self.rules.has_recovery_state,
            min_insync_replicas: min_insync.unwrap_or(self.rules.min_insync_replicas),
            awaits_assignment: topic.is_some_and(|topic| topic.znode.is_assigning(name)),
            attempt: Attempt(self.attempts + 1),
        };
        loop {
            match partition.next_step(&here) {
                Step::Wait => return,
                Step::Write(state, expected) => {
                    self.attempts += 1;
                    actions.push(Action::Write {
                        partition: name.clone(),
                        attempt: here.attempt,
                        state,
                        expected,
                    });
                    return;
                }
                Step::Answer(ticket, result) => {
                    actions.extend(self.answers.record(ticket, result));
                }
                Step::Elected(results) => {
                    for (place, result) in results {
                        actions.extend(self.answers.record_election(place, result));
                    }
                }
                Step::Rest => break,
            }
        }
        for broker in partition.ask_log_ends(&here) {
            batch.ask_log_end(broker, name.clone(), partition.leader_epoch());
        }
        let wait = partition.wait(&here);
        self.note_wait(name, wait);
        self.answers.on_rest(name);
        self.delete_replicas(name, actions, batch);
        let partition = self.partitions.get_mut(name).expect("it is known");
        if let Some(replicas) = partition.take_uninformed() {
            let info = self.info(name, &self.partitions[name]);
            batch.inform(info.expect("the partition has a state"), replicas);
        }
    }

    fn info(&self, name: &TopicPartition, partition: &Partition) -> Option<PartitionInfo> {
        if partition.is_deleted() {
            return None;
        }
        let replicas = partition.assignment.replicas.iter().copied();
        let offline = replicas.filter(|id| !self.membership.is_online(*id, name));
        Some(PartitionInfo {
            partition: name.clone(),
            topic_id: self.topics.get(&name.topic).and_then(|topic| topic.id),
            stored: partition.stored.clone()?,
            assignment: partition.assignment.clone(),
            offline: offline.collect(),
        })
    }

    fn involving(&self, broker: BrokerId) -> Vec<TopicPartition> {
        let partitions = self.partitions.iter();
        let involved = partitions.filter(|(_, partition)| partition.involves(broker));
        involved.map(|(name, _)| name.clone()).collect()
    }

    fn of_topic(&self, topic: &Arc<str>) -> Vec<TopicPartition> {
        let first = TopicPartition {
            topic: topic.clone(),
            index: i32::MIN.into(),
        };
        let partitions = self.partitions.range(first..).map(|(name, _)| name);
        partitions
            .take_while(|name| name.topic == *topic)
            .cloned()
            .collect()
    }
}
