//! chiplog's controller in the simulated cluster: the present term, and an earlier one that runs on until
//! ZooKeeper rejects one of its writes. Unlike the model it learns of everything late, and works step by step.

use std::collections::BTreeSet;

use controller::zk_control::{ControllerEvent, ControllerTermSettings, ElectionType};
use protocol::ids::{BrokerEpoch, BrokerId};

use crate::control::{Controller, Link, Responding, Start, State, Work};
use crate::leading::Proposal;
use crate::network::Message;
use crate::office::{Office, Request};
use crate::zookeeper::{ZooKeeper, partition};

pub struct Real {
    pub zookeeper: ZooKeeper,
    pub present: Office,
    pub earlier: Option<Office>,
    rules: ControllerTermSettings,
    registered: Vec<Option<BrokerEpoch>>,
    shutting_down: BTreeSet<BrokerEpoch>,
}

impl Real {
    pub fn new(brokers: usize, min_insync_replicas: usize) -> Real {
        let rules = ControllerTermSettings {
            unclean_election: false,
            has_recovery_state: true,
            deletes_topics: true,
            min_insync_replicas,
        };
        let mut zookeeper = ZooKeeper::new(brokers);
        Real {
            present: Office::begin(&mut zookeeper, rules),
            earlier: None,
            zookeeper,
            rules,
            registered: vec![None; brokers],
            shutting_down: BTreeSet::new(),
        }
    }

    /// All brokers have stopped, and the next controller finds this ZooKeeper.
    pub fn begin_with(&mut self, mut zookeeper: ZooKeeper) {
        self.present = Office::begin(&mut zookeeper, self.rules);
        (self.zookeeper, self.earlier) = (zookeeper, None);
        self.registered.fill(None);
        self.shutting_down.clear();
    }

    /// The earlier controller does one step. Returns its responses to proposals.
    pub fn work_earlier(&mut self, work: Work) -> Vec<Message> {
        let responses = self
            .earlier
            .as_mut()
            .map(|it| it.work(work, &mut self.zookeeper));
        self.earlier.take_if(|office| office.has_resigned);
        responses.unwrap_or_default()
    }

    /// A broker responded to a request.
    pub fn on_response(&mut self, request: &Request, response: Option<&ControllerEvent>) {
        for office in self.earlier.iter_mut().chain([&mut self.present]) {
            office.on_response(request, response);
        }
    }

    /// Requests a reassignment; None cancels one.
    pub fn request(&mut self, target: Option<Vec<BrokerId>>) {
        let (request, partitions) = (self.present.request_id(), vec![(partition(), target)]);
        self.present.events.push(ControllerEvent::Reassign {
            request,
            partitions,
        });
    }

    fn all(&self) -> impl Iterator<Item = BrokerId> + use<> {
        (0..self.registered.len() as i32).map(BrokerId)
    }

    fn target(&self) -> Vec<BrokerId> {
        let assignment = self.zookeeper.assignment();
        let mut target = assignment.replicas.clone();
        target.retain(|id| !assignment.removing.contains(id));
        target
    }
}

impl Controller for Real {
    fn real(&mut self) -> Option<&mut Real> {
        Some(self)
    }

    fn stored(&self) -> &State {
        &self.zookeeper.state
    }

    fn registered(&self) -> &[Option<BrokerEpoch>] {
        &self.registered
    }

    fn epoch(&self) -> u64 {
        self.zookeeper.controller_epoch.0 as u64
    }

    fn register(&mut self, broker: BrokerId, start: Start) -> BrokerEpoch {
        self.on_death(broker);
        *self.registered[broker.0 as usize].insert(self.zookeeper.register(broker, start))
    }

    fn on_death(&mut self, broker: BrokerId) {
        self.registered[broker.0 as usize] = None;
        self.zookeeper.end_session(broker);
    }

    fn on_shutdown(&mut self, broker: BrokerId) {
        if let Some(broker_epoch) = self.registered[broker.0 as usize] {
            self.shutting_down.insert(broker_epoch);
            let request = self.present.request_id();
            self.present
                .events
                .push(ControllerEvent::ControlledShutdown {
                    request,
                    broker,
                    broker_epoch,
                });
        }
    }

    fn is_shutting_down(&self, broker: BrokerId) -> bool {
        let registered = self.registered[broker.0 as usize];
        registered.is_some_and(|epoch| self.shutting_down.contains(&epoch))
    }

    fn on_failed_disk(&mut self, broker: BrokerId) {
        self.present
            .events
            .push(ControllerEvent::DirectoryFailed(broker));
    }

    /// As an operator does it: the replica becomes the first, and then the preferred leader is elected.
    fn elect(&mut self, preferred: Option<BrokerId>) {
        let mut target = self.target();
        target.sort_by_key(|id| Some(*id) != preferred);
        self.request(Some(target));
        self.settle();
        self.present
            .events
            .push(ControllerEvent::Elect(partition(), ElectionType::Preferred));
    }

    /// Any replica is taken away, at any time; the same again cancels that.
    fn reassign(&mut self, broker: BrokerId) -> Option<Vec<Message>> {
        let others = self.all().filter(|id| *id != broker).collect();
        self.request(self.target().contains(&broker).then_some(others));
        None
    }

    fn assign_all(&mut self) {
        if self.target().len() < self.registered.len() {
            self.request(Some(self.all().collect()));
        }
    }

    fn fail_over(&mut self) {
        // A known limit (docs/cluster_protocol.md): only this controller can notice such a restart.
        if self.zookeeper.hides_restart {
            self.settle();
        }
        let next = Office::begin(&mut self.zookeeper, self.rules);
        self.earlier = Some(std::mem::replace(&mut self.present, next));
    }

    fn alter(&mut self, proposal: Proposal, responding: Responding) -> Option<Message> {
        match responding {
            Responding::Earlier => self.earlier.as_mut()?.on_proposal(proposal),
            Responding::Present | Responding::WithoutZooKeepersResponse => {
                self.present.on_proposal(proposal)
            }
        }
        None
    }

    fn publish(&self, broker: BrokerId) -> Option<Message> {
        self.present.request_to(broker)
    }

    fn settle(&mut self) -> Vec<Message> {
        let mut responses = self.present.work(Work::Watch, &mut self.zookeeper);
        while !self.present.is_idle() {
            for work in [Work::Decide, Work::Operate(Link::Works)] {
                responses.extend(self.present.work(work, &mut self.zookeeper));
            }
        }
        assert!(!self.present.has_resigned, "there is no later controller");
        responses
    }
}
