//! The end of every schedule: the faults stop, and the cluster has to recover.

use std::time::Duration;

use protocol::ids::{BrokerId, Offset};

use super::Cluster;
use crate::broker::Broker;
use crate::controller_interface::ProposalHandling;
use crate::disk::DiskHealth;

impl Cluster {
    /// Without further faults all replicas get in sync, and producers get responses.
    pub fn recover(&mut self) {
        self.bring_zookeeper_back();
        self.network.heal();
        self.controller.assign_all();
        for broker in self.all() {
            self.finish_shutdown(broker);
            self.broker(broker).disk = DiskHealth::Works;
        }
        let mut written_in = None;
        for _ in 0..1_200 {
            self.now += Duration::from_millis(100);
            for broker in self.all() {
                self.wake(broker);
                self.start(broker);
                self.register_again(broker);
                self.learn_registrations(broker);
                self.check_lag(broker);
                let proposal = self.propose(broker, ProposalHandling::ByPresentController);
                let sent = [self.publish(broker), self.fetch(broker), proposal];
                sent.into_iter()
                    .flatten()
                    .for_each(|m| self.network.send(m));
                self.check();
            }
            self.controller.assign_all();
            self.network.release_late();
            while let Some(message) = self.network.take_first() {
                if let Some(next) = self.deliver(message) {
                    self.network.send(next);
                }
                self.check();
            }
            for response in self.controller.settle() {
                self.deliver(response);
            }
            self.check();
            if self.has_ended {
                return;
            }
            let Some(leader) = self.recovered_leader() else {
                continue;
            };
            let epoch = self.broker(leader).leader().map(|leader| leader.epoch());
            if written_in != epoch {
                written_in = epoch.filter(|_| self.write(leader, true).is_ok());
            } else if self.complete_writes(leader) > 0 {
                return;
            }
        }
        let logs: Vec<_> = self.brokers.iter().map(|b| b.log.range()).collect();
        let state = self.controller.stored();
        let leaders: Vec<_> = self.brokers.iter().filter_map(Broker::leader).collect();
        panic!("no recovery: {logs:?}, {state:?}, {leaders:?}");
    }

    /// Ends a broker's pause.
    fn wake(&mut self, broker: BrokerId) {
        let now = self.now;
        if let Some(process) = &mut self.broker(broker).process {
            process.paused_until = process.paused_until.min(now);
        }
    }

    /// The leader, if all replicas are in sync and equal, and it knows that.
    fn recovered_leader(&self) -> Option<BrokerId> {
        let state = self.controller.stored();
        let broker = &self.brokers[state.leader?.0 as usize];
        let log = &broker.log;
        let is_equal = |other: &Broker| {
            let common = other.log.start().max(log.start())..Offset(i64::MAX);
            other.log.end() == log.end() && other.log.read(common.clone()) == log.read(common)
        };
        let is_recovered = state.isr.len() == self.brokers.len()
            && broker.leader()?.isr() == state.isr
            && self.brokers.iter().all(is_equal);
        is_recovered.then_some(broker.me)
    }
}
