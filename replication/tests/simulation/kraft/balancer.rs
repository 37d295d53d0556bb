//! The balancer, as in the server's `kraft/balancer` and `maintenance/balance`. Sizes are invented: while there are faults,
//! the disk of one broker after the other is too full, so that replicas keep moving.

use controller::kraft_control::balancer::{Change, REVIEW_INTERVAL};
use protocol::balancer::State;
use protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, ChiplogDisk, ChiplogLog};

use super::active_controller::KraftRequest;
use super::cluster::{KraftCluster, KraftCoverage, REPLICAS, id_of};
use super::lifecycle::directory_of;

const GB: i64 = 1_000_000_000;
/// `chiplog.balance.wait.ms`. Many faults last longer.
const WAIT_MS: u64 = 1500;
/// The time for which one disk is too full.
const FULL_MS: u64 = 6000;

/// What the brokers report to the balancer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Balancing {
    Off,
    Disturbed,
    Steady,
}

impl KraftCluster {
    /// The fields of a heartbeat that concern the balancer, added to `others`.
    pub fn report_of_disks(
        &mut self,
        node: usize,
        others: BrokerHeartbeatRequest,
    ) -> BrokerHeartbeatRequest {
        if self.balancing == Balancing::Off {
            return others;
        }
        let installed = self.broker(node).installed.clone().unwrap_or_default();
        let logs = Vec::from_iter(self.partitions.iter().filter_map(|it| {
            let now = it.state_in(&installed)?;
            now.replicas.contains(&id_of(node)).then(|| ChiplogLog {
                topic_id: it.key.topic,
                partition_index: it.key.index.0,
                bytes: 10 * GB,
                bytes_in: i64::from(now.leader == Some(id_of(node))) * GB / 100,
                bytes_out: 0,
            })
        }));
        let turn = (self.quorum.now_ms / FULL_MS) as usize % self.processes.len();
        let is_full = self.balancing == Balancing::Disturbed && turn == node;
        let first = ChiplogDisk {
            directory_id: directory_of(node, 0),
            total_bytes: 100 * GB,
            usable_bytes: if is_full { 25 * GB } else { 100 * GB } - 10 * GB * logs.len() as i64,
            logs,
        };
        let failed = self.failed_directories(node).into_iter();
        let failed = failed.map(|_| ChiplogDisk::default());
        BrokerHeartbeatRequest {
            chiplog_balance_rate: GB,
            chiplog_balance_wait_ms: WAIT_MS as i64,
            chiplog_disks: [first].into_iter().chain(failed).collect(),
            ..others
        }
    }

    pub fn review_balance(&mut self, node: usize) {
        let now = self.quorum.now();
        let process = self.process(node);
        let Some(controller) = process.controller.as_mut() else {
            return;
        };
        let image = process.metadata.replayer.image();
        let Some(sessions) = controller.sessions_while_leading().cloned() else {
            return controller.balancer.stand_by(image, now);
        };
        if now < controller.reviewed_at + REVIEW_INTERVAL / 2 {
            return;
        }
        let demoted = sessions.demotions.present().map(|it| it.broker);
        let review = controller
            .balancer
            .review(image, &sessions.load_reports, demoted, now);
        controller.reviewed_at = now;
        self.balancer_state = review.status.state;
        let copies = |it: &Change| matches!(it, Change::Start { bytes: 1.., .. });
        if review.actions.iter().any(|it| copies(&it.change)) {
            self.note(match review.status.state {
                State::Replacing => KraftCoverage::BrokerReplaced,
                _ => KraftCoverage::Balanced,
            });
        }
        if !review.actions.is_empty() {
            self.on_request(node, None, KraftRequest::Balance(review.actions));
        }
    }

    /// After the last fault the balancer comes to rest. It does so again after `absent` is gone for good, and replaces its
    /// replicas if another broker can take them.
    pub fn require_rest_and_repair(&mut self, absent: usize) {
        if self.balancing == Balancing::Off {
            return;
        }
        let write_percent = self.write_percent;
        self.require_rest(State::AtRest);
        if !self.has_majority_without(absent) {
            return;
        }
        self.write_percent = write_percent;
        self.kept_down.insert(absent);
        self.follow_quorum();
        if self.options.brokers.len() == REPLICAS {
            return self.require_rest(State::CannotReplace);
        }
        self.run_until(|cluster| {
            cluster.present_partitions().all(|it| {
                let state = &it.committed;
                state.isr.len() == REPLICAS && !state.assigned.contains(&id_of(absent))
            })
        });
        self.require_rest(State::AtRest);
    }

    /// The balancer ends its moves, and then changes no partition.
    fn require_rest(&mut self, state: State) {
        self.write_percent = 0;
        // The means of the rates still have the times in which partitions had no leader.
        self.run_for(15_000);
        self.run_until(|it| it.balancer_state == state);
        let epochs = |it: &KraftCluster| {
            let partitions = it.present_partitions();
            Vec::from_iter(partitions.map(|it| it.committed.partition_epoch))
        };
        let before = epochs(self);
        self.run_for(15_000);
        assert_eq!((self.balancer_state, epochs(self)), (state, before));
    }
}
