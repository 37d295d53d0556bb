//! What passes between the brokers and their controller.

use controller::zk_control::{self, ReplicaLogEnd};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId};

use super::{Cluster, Event};
use crate::control::{Kind, Responding, Start, State, Work};
use crate::leading::Proposal;
use crate::network::Message;
use crate::office::{Command, Request};
use crate::zookeeper::partition;

impl Cluster {
    /// The real controller does one step. Returns its responses to proposals.
    pub fn work(&mut self, work: Work) -> Vec<Message> {
        let real = self.controller.real().expect("the model has no steps");
        let before = matches!(work, Work::Operate(_)).then(|| real.zookeeper.state.clone());
        let responses = real.present.work(work, &mut real.zookeeper);
        if let Some(before) = before {
            self.note_change(&before);
        }
        responses
    }

    /// The earlier real controller does one step. Returns its responses, and its request to `broker`.
    pub fn work_earlier(&mut self, work: Work, broker: BrokerId) -> Vec<Message> {
        let Some(real) = self.controller.real().filter(|it| it.earlier.is_some()) else {
            return Vec::new();
        };
        let mut sent = real.work_earlier(work);
        match &real.earlier {
            Some(office) => sent.extend(office.request_to(broker)),
            None => self.note(Event::Fenced),
        }
        sent
    }

    /// A broker takes the log directory of a failed write offline, and reports it to the controller.
    pub fn report_failed_disk(&mut self, id: BrokerId) {
        if let Some(broker) = self.running(id).filter(|it| it.has_failed_disk()) {
            broker.go_offline();
            self.controller.on_failed_disk(id);
            self.note(Event::DiskFailed);
        }
    }

    pub(super) fn register(&mut self, id: BrokerId) -> BrokerEpoch {
        let broker = &mut self.brokers[id.0 as usize];
        let start = match self.kind {
            Kind::Model if std::mem::take(&mut broker.has_lost_records) => Start::WithLoss,
            Kind::Real if broker.is_incomplete => Start::Incomplete,
            Kind::Real if broker.is_unclean => Start::Unclean,
            Kind::Model | Kind::Real => Start::Clean,
        };
        let registration = self.controller.register(id, start);
        if self.kind == Kind::Real {
            self.raise_change_count(id);
        }
        registration
    }

    /// A process that is in sync in the present epoch must have all records, whatever an earlier one lost.
    pub(super) fn end_losses(&mut self) {
        let stored = self.controller.stored();
        for id in stored.isr.iter().filter(|_| stored.leader.is_some()) {
            let broker = &mut self.brokers[id.0 as usize];
            let epoch = broker.process.as_ref().map(|process| process.role.epoch());
            broker.has_lost_records &= epoch != Some(stored.leader_epoch);
            broker.is_restored &= broker.has_lost_records;
        }
    }

    /// A broker follows a request of the real controller. Returns its response.
    pub(super) fn obey(&mut self, request: Request) -> Option<Message> {
        let (now, min_insync_replicas) = (self.now, self.min_insync_replicas);
        let broker = self.accepting(request.to, request.registration)?;
        let is_offline = broker.is_offline();
        let process = broker.process.as_mut()?;
        if process.last_request > Some(request.order) {
            return None;
        }
        process.last_request = Some(request.order);
        let response = match &request.command {
            Command::TakeRole(_) if is_offline => {
                Some(zk_control::ControllerEvent::LeaderAndIsrResponse {
                    broker: request.to,
                    broker_epoch: request.registration,
                    results: vec![(partition(), ErrorCode::KafkaStorageError)],
                })
            }
            Command::TakeRole(state) => {
                (broker.is_unclean, broker.is_incomplete) = (false, false);
                broker.on_state(state, min_insync_replicas, now);
                self.raise_change_count(request.to);
                None
            }
            Command::Stop(epoch) => {
                process.is_stopping = true;
                process.awaits_epoch |= *epoch >= process.role.epoch();
                None
            }
            Command::Delete(epoch) => {
                let code = match broker.on_stop(*epoch) {
                    true => {
                        self.note(Event::ReplicaDeleted);
                        self.raise_change_count(request.to);
                        ErrorCode::None
                    }
                    false if is_offline => ErrorCode::KafkaStorageError,
                    false => ErrorCode::FencedLeaderEpoch,
                };
                Some(zk_control::ControllerEvent::ReplicasDeleted {
                    broker: request.to,
                    broker_epoch: request.registration,
                    results: vec![(partition(), code)],
                })
            }
            Command::ReportLogEnd(query) => {
                let end = ReplicaLogEnd {
                    offset: broker.log.end(),
                    epoch: broker.log.epoch_of_last_record(),
                };
                let ends = vec![(!is_offline).then_some(end)];
                self.note(Event::LogCompared);
                if !self
                    .controller
                    .stored()
                    .candidates()
                    .any(|id| id == request.to)
                {
                    self.note(Event::OtherLogCompared);
                }
                Some(zk_control::ControllerEvent::LogEnds(query.clone(), ends))
            }
        };
        Some(Message::Responded(request, response))
    }

    pub(super) fn respond_to_proposal(
        &mut self,
        proposal: Proposal,
        responding: Responding,
    ) -> Option<Message> {
        if proposal.sent.needs_notification {
            self.note(Event::Notified);
        }
        let before = self.controller.stored().clone();
        let response = self.controller.alter(proposal, responding);
        self.note_change(&before);
        response
    }

    pub(super) fn note_rejection(&mut self, code: Option<&ErrorCode>) {
        match code {
            Some(ErrorCode::IneligibleReplica) => self.note(Event::Rejected),
            Some(ErrorCode::InvalidUpdateVersion | ErrorCode::FencedLeaderEpoch) => {
                self.note(Event::Outdated)
            }
            Some(ErrorCode::NotController) => self.note(Event::Earlier),
            _ => {}
        }
    }

    fn note_change(&mut self, before: &State) {
        let after = self.controller.stored();
        if after.leader.is_some_and(|id| before.complete.contains(&id)) {
            self.note(Event::EligibleElected);
        } else if after.isr.len() > before.isr.len() {
            self.note(Event::Joined);
        } else if after.isr.len() < before.isr.len() && after.leader_epoch == before.leader_epoch {
            self.note(Event::Left);
        }
    }
}
