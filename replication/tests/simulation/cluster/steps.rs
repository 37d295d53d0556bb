//! The steps of named schedules. Each is complete when it returns, unless it returns a message that is on its way.

use std::time::Duration;

use protocol::ids::BrokerId;

use super::Cluster;
use crate::controller_interface::ProposalHandling;
use crate::network::Message;

impl Cluster {
    /// Delivers a message, and what is sent because of it.
    pub fn finish(&mut self, message: Option<Message>) {
        let mut next = message;
        while let Some(message) = next {
            next = self.deliver(message);
            self.check();
        }
    }

    pub fn publish_to(&mut self, broker: BrokerId) {
        let message = self.publish(broker);
        self.finish(message);
        self.learn_registrations(broker);
    }

    pub fn publish_to_all(&mut self) {
        for broker in self.all() {
            self.publish_to(broker);
        }
    }

    /// A follower fetches once.
    pub fn fetch_once(&mut self, broker: BrokerId) {
        let message = self.fetch(broker);
        self.finish(message);
    }

    /// A follower fetches until it has the leader's records, and the leader knows it.
    pub fn copy(&mut self, broker: BrokerId) {
        for _ in 0..5 {
            self.fetch_once(broker);
        }
    }

    /// A follower's fetch reaches the leader. The response is on its way.
    pub fn begin_fetch(&mut self, broker: BrokerId) -> Option<Message> {
        let message = self.fetch(broker)?;
        let response = self.deliver(message);
        self.check();
        response
    }

    /// A leader's proposal is sent and gets its response.
    pub fn change_isr(&mut self, leader: BrokerId) {
        let message = self.propose(leader, ProposalHandling::ByPresentController);
        self.finish(message);
    }

    pub fn elect(&mut self, leader: BrokerId) {
        self.controller.elect(Some(leader));
    }

    /// A broker leaves the in-sync replicas, and continues to run.
    pub fn take_out(&mut self, broker: BrokerId) {
        self.end_session(broker);
        self.register_again(broker);
        self.publish_to_all();
    }

    /// Time passes until `leader` finds those late that do not fetch. `active` does.
    pub fn let_others_lag(&mut self, leader: BrokerId, active: BrokerId) {
        for _ in 0..4 {
            self.now += Duration::from_secs(16);
            self.copy(active);
            self.check_lag(leader);
        }
        self.check();
    }

    pub fn isr(&self) -> &[BrokerId] {
        &self.controller.stored().isr
    }
}
