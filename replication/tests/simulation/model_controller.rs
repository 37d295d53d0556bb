//! A model of the controller of one partition: registrations, elections, reassignments, and the
//! responses to proposals.
//!
//! It follows Kafka's rules for clusters with ZooKeeper, and closes two of their holes: registrations are
//! compared (KIP-903), and brokers that left the in-sync replicas while those were too few can be elected if
//! the others lose records (KIP-966).

use std::collections::BTreeSet;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId};
use replication::{CommittedIsr, IsrProposal};

use crate::chiplog_controller::ChiplogController;
use crate::controller_interface::{BrokerStartKind, Controller, PartitionState, ProposalHandling};
use crate::fault::Fault;
use crate::leader::AlterPartitionRequest;
use crate::network::Message;

pub struct ModelController {
    stored: PartitionState,
    /// What the controller believes to be stored.
    known: PartitionState,
    /// What an earlier controller believes.
    known_earlier: PartitionState,
    /// Rises when another controller is elected.
    controller_epoch: u64,
    /// The registration of each broker that is alive.
    registered: Vec<Option<BrokerEpoch>>,
    /// Registrations of brokers that are shutting down.
    shutting_down: BTreeSet<BrokerEpoch>,
    next_broker_epoch: i64,
    min_insync_replicas: usize,
    fault: Option<Fault>,
}

impl PartitionState {
    fn set_isr(&mut self, isr: Vec<BrokerId>, min_insync_replicas: usize) {
        let left = self.isr.iter().filter(|broker| !isr.contains(broker));
        self.complete.extend(left);
        let (assigned, is_enough) = (&self.assigned, isr.len() >= min_insync_replicas);
        self.complete
            .retain(|broker| !is_enough && assigned.contains(broker) && !isr.contains(broker));
        self.isr = isr;
    }
}

impl ModelController {
    pub fn new(
        brokers: usize,
        min_insync_replicas: usize,
        fault: Option<Fault>,
    ) -> ModelController {
        let state = PartitionState::first(brokers);
        ModelController {
            known: state.clone(),
            known_earlier: state.clone(),
            stored: state,
            controller_epoch: 1,
            registered: vec![None; brokers],
            shutting_down: BTreeSet::new(),
            next_broker_epoch: 0,
            min_insync_replicas,
            fault,
        }
    }

    /// Takes the replica of a follower away if all others are in sync. Returns the state in between, in which
    /// the broker is still in sync (KAFKA-9672).
    fn unassign(&mut self, broker: BrokerId) -> Option<PartitionState> {
        let mut next = self.stored.clone();
        let has_all = next.assigned.len() == self.registered.len();
        next.assigned.retain(|assigned| *assigned != broker);
        let is_possible = has_all
            && next.leader.is_some_and(|leader| leader != broker)
            && next.assigned.iter().all(|b| next.isr.contains(b));
        if !is_possible {
            return None;
        }
        self.write(next);
        let between = self.stored.clone();
        let mut next = between.clone();
        next.set_isr(next.assigned.clone(), self.min_insync_replicas);
        self.write(next);
        Some(between)
    }

    /// Reads the partition's state, since a leader requests it.
    fn read(&mut self) {
        self.known = self.stored.clone();
    }

    /// Takes a broker out of the ISR, unless it is the last one that has all records.
    fn remove(&mut self, broker: BrokerId) {
        let mut next = self.stored.clone();
        if next.isr.contains(&broker) && next.isr.len() > 1 {
            let isr = next.isr.iter().copied().filter(|b| *b != broker);
            next.set_isr(isr.collect(), self.min_insync_replicas);
        }
        if next.leader == Some(broker) {
            self.choose_leader(&mut next, None);
        }
        if next != self.stored {
            self.write(next);
        }
    }

    /// The broker may have lost records that were committed. Another one that has them takes its place.
    fn on_loss(&mut self, broker: BrokerId) {
        let mut next = self.stored.clone();
        let others: Vec<_> = next.candidates().filter(|b| *b != broker).collect();
        let Some(first) = others.first() else {
            return;
        };
        if next.isr == [broker] {
            next.set_isr(vec![*first], self.min_insync_replicas);
        }
        next.isr.retain(|b| *b != broker);
        next.complete.retain(|b| *b != broker);
        if next != self.stored {
            self.choose_leader(&mut next, None);
            self.write(next);
        }
    }

    fn choose_leader(&self, next: &mut PartitionState, preferred: Option<BrokerId>) {
        let mut complete = next.complete.iter().copied();
        if !next.isr.iter().any(|b| self.is_eligible(*b))
            && let Some(complete) = complete.find(|b| self.is_eligible(*b))
        {
            next.set_isr(vec![complete], self.min_insync_replicas);
        }
        let order = preferred.iter().chain(&next.assigned).copied();
        let mut in_sync = order.filter(|b| next.isr.contains(b));
        next.leader = in_sync.find(|b| self.is_eligible(*b));
    }

    /// Each write of the controller begins a leader epoch.
    fn write(&mut self, mut next: PartitionState) {
        next.leader_epoch = next.leader_epoch.next();
        next.partition_epoch.0 += 1;
        self.stored = next;
        self.read();
    }

    fn is_eligible(&self, broker: BrokerId) -> bool {
        self.registered[broker.0 as usize].is_some() && !self.is_shutting_down(broker)
    }

    /// AlterPartition: the checks and their order are Kafka's, and the registrations are compared too. None if
    /// there is no response.
    fn respond(
        &mut self,
        from: (BrokerId, BrokerEpoch),
        change: &IsrProposal,
        handling: ProposalHandling,
    ) -> Option<Result<CommittedIsr, ErrorCode>> {
        if self.registered[from.0.0 as usize] != Some(from.1) {
            return Some(Err(ErrorCode::StaleBrokerEpoch));
        }
        let known = match handling {
            ProposalHandling::ByPresentController | ProposalHandling::ZkResponseLost => &self.known,
            ProposalHandling::ByEarlierController => &self.known_earlier,
        };
        if let Some(error) = self.reject(from.0, change, known) {
            return Some(Err(error));
        }
        let isr: Vec<_> = change.isr.iter().map(|(broker, _)| *broker).collect();
        if isr == known.isr {
            return Some(Ok(committed(known)));
        }
        if handling == ProposalHandling::ByEarlierController {
            return None; // ZooKeeper rejects its write, and it resigns.
        }
        if known.partition_epoch != self.stored.partition_epoch {
            return Some(Err(ErrorCode::InvalidUpdateVersion));
        }
        self.stored.set_isr(isr, self.min_insync_replicas);
        self.stored.partition_epoch.0 += 1;
        if handling == ProposalHandling::ZkResponseLost {
            return Some(Err(ErrorCode::InvalidUpdateVersion));
        }
        self.read();
        Some(Ok(committed(&self.stored)))
    }

    fn reject(
        &self,
        from: BrokerId,
        change: &IsrProposal,
        known: &PartitionState,
    ) -> Option<ErrorCode> {
        let is_ahead = change.leader_epoch > known.leader_epoch
            || change.partition_epoch > known.partition_epoch;
        if is_ahead && self.fault != Some(Fault::TrustsEarlierController) {
            return Some(ErrorCode::NotController);
        }
        if change.leader_epoch < known.leader_epoch {
            return Some(ErrorCode::FencedLeaderEpoch);
        }
        let isr = change.isr.iter().map(|(broker, _)| broker);
        if known.leader == Some(from) && isr.eq(&known.isr) {
            return None; // It was accepted before.
        }
        if change.partition_epoch < known.partition_epoch {
            return Some(ErrorCode::InvalidUpdateVersion);
        }
        let is_rejected = |(broker, epoch): &(BrokerId, BrokerEpoch)| {
            let registered = self.registered[broker.0 as usize];
            let is_same = *epoch == BrokerEpoch::NONE || registered == Some(*epoch);
            !is_same || !self.is_eligible(*broker)
        };
        let is_ineligible = change.isr.iter().any(is_rejected);
        is_ineligible.then_some(ErrorCode::IneligibleReplica)
    }
}

impl Controller for ModelController {
    fn chiplog(&mut self) -> Option<&mut ChiplogController> {
        None
    }

    fn stored(&self) -> &PartitionState {
        &self.stored
    }

    fn registered(&self) -> &[Option<BrokerEpoch>] {
        &self.registered
    }

    fn epoch(&self) -> u64 {
        self.controller_epoch
    }

    fn register(&mut self, broker: BrokerId, start: BrokerStartKind) -> BrokerEpoch {
        if self.registered[broker.0 as usize].is_some() {
            self.on_death(broker);
        }
        self.next_broker_epoch += 1;
        let epoch = BrokerEpoch(self.next_broker_epoch);
        self.registered[broker.0 as usize] = Some(epoch);
        if start == BrokerStartKind::WithLoss {
            self.on_loss(broker);
        }
        if self.stored.leader.is_none() {
            self.elect(None);
        }
        epoch
    }

    fn on_death(&mut self, broker: BrokerId) {
        self.registered[broker.0 as usize] = None;
        self.remove(broker);
    }

    fn on_shutdown(&mut self, broker: BrokerId) {
        let registered = self.registered[broker.0 as usize];
        self.shutting_down.extend(registered);
        if self.stored.isr.iter().any(|b| self.is_eligible(*b)) {
            self.remove(broker);
        }
    }

    /// With one partition the consequences are those of a shutdown.
    fn on_failed_disk(&mut self, broker: BrokerId) {
        self.on_shutdown(broker);
    }

    fn elect(&mut self, preferred: Option<BrokerId>) {
        let mut next = self.stored.clone();
        self.choose_leader(&mut next, preferred);
        if next.leader.is_some() {
            self.write(next);
        }
    }

    fn assign_all(&mut self) {
        let mut next = self.stored.clone();
        let all = (0..self.registered.len() as i32).map(BrokerId);
        let missing = all.into_iter().find(|b| !next.assigned.contains(b));
        if let Some(missing) = missing {
            next.assigned.push(missing);
            self.write(next);
        }
    }

    fn fail_over(&mut self) {
        self.controller_epoch += 1;
        self.known_earlier = std::mem::replace(&mut self.known, self.stored.clone());
    }

    fn is_shutting_down(&self, broker: BrokerId) -> bool {
        let registered = self.registered[broker.0 as usize];
        registered.is_some_and(|epoch| self.shutting_down.contains(&epoch))
    }

    fn reassign(&mut self, broker: BrokerId) -> Option<Vec<Message>> {
        let Some(between) = self.unassign(broker) else {
            self.assign_all();
            return None;
        };
        let registered = |broker: BrokerId| self.registered[broker.0 as usize];
        let leader = between.leader.expect("it has all replicas in sync");
        let state = registered(leader).map(|to| Message::LeaderAndIsr(leader, to, between));
        let stop =
            registered(broker).map(|to| Message::StopReplica(broker, to, self.stored.leader_epoch));
        Some(state.into_iter().chain(stop).collect())
    }

    fn alter(
        &mut self,
        proposal: AlterPartitionRequest,
        handling: ProposalHandling,
    ) -> Option<Message> {
        if proposal.sent.needs_notification {
            self.read();
        }
        let from = (proposal.from, proposal.broker_epoch);
        let response = self.respond(from, &proposal.sent, handling)?;
        Some(Message::AlterPartitionResponse(proposal, response))
    }

    fn publish(&self, broker: BrokerId) -> Option<Message> {
        let registration = self.registered[broker.0 as usize]?;
        Some(Message::LeaderAndIsr(
            broker,
            registration,
            self.stored.clone(),
        ))
    }

    fn settle(&mut self) -> Vec<Message> {
        Vec::new()
    }
}

fn committed(state: &PartitionState) -> CommittedIsr {
    CommittedIsr {
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        isr: state.isr.clone(),
    }
}
