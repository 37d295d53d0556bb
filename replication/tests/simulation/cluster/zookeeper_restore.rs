//! The fault "ZooKeeper goes back in time", with chiplog's controller. Brokers check the restored ZooKeeper by the
//! server's rule (`controller::zk_broker::LastSeenZkClusterAndCounter`). If all accept it, the cluster goes on with it. Otherwise leaders and
//! followers work without ZooKeeper, until the right one is back or an operator recovers the restored one from the logs
//! (`controller::zookeeper::recover_from_logs`).
//!
//! One case is left out: some brokers use the restored ZooKeeper, and others reject it.

use controller::zk_broker::LastSeenZkClusterAndCounter;
use controller::zookeeper::{ZkRebuildReplicaLogSummary, ZkRestoreDetectionCounter};
use protocol::ids::{BrokerId, LeaderEpoch, Offset};

use super::{Cluster, CoverageEvent};
use crate::broker::Broker;
use crate::fault::Fault;
use crate::network::Network;
use crate::zookeeper::{TOPIC, ZooKeeper, partition};

const CLUSTER_ID: &str = "cluster";

/// The copies of ZooKeeper beside the right one.
#[derive(Default)]
pub struct ZooKeeperBackups {
    backup: Option<ZooKeeper>,
    /// The one that runs in place of the right one, and that brokers reject.
    rejected: Option<ZooKeeper>,
}

impl Cluster {
    pub fn back_up_zookeeper(&mut self) {
        let chiplog = self
            .controller
            .chiplog()
            .expect("the model has no ZooKeeper");
        self.zookeeper_backups.backup = Some(chiplog.zookeeper.clone());
    }

    /// ZooKeeper returns with the last backup, or empty if there is none.
    pub fn restore_zookeeper(&mut self) {
        let backup = self.zookeeper_backups.backup.clone();
        let copy = backup.unwrap_or_else(|| ZooKeeper::new(self.brokers.len()));
        let is_changed = copy.state != *self.controller.stored();
        let uncounted = || {
            self.brokers
                .iter()
                .filter(|it| is_changed && it.has_uncounted_change)
        };
        // A process compares the partition epochs that it has not counted yet.
        let is_compared = uncounted().any(|it| it.process.is_some());
        if !is_compared && self.brokers.iter().all(|broker| accepts(broker, &copy)) {
            if uncounted().next().is_some() {
                return; // A known limit: the only process that knew of a change has ended before it was counted.
            }
            // No broker has heard of the changes since. If they took a replica out that then lost records, that
            // loss would now be one that no controller has noticed, beyond what `min.insync.replicas` allows for.
            let has_lost = |id: BrokerId| self.brokers[id.0 as usize].has_lost_records;
            if is_changed && copy.state.candidates().any(has_lost) {
                return;
            }
            self.note(CoverageEvent::OlderZooKeeperAccepted);
            self.stop_all();
            self.go_on_with(copy);
        } else {
            self.note(CoverageEvent::OlderZooKeeperRejected);
            self.zookeeper_backups.rejected = Some(copy);
        }
    }

    /// Whether brokers only reach a ZooKeeper that they reject.
    pub fn is_without_zookeeper(&self) -> bool {
        self.zookeeper_backups.rejected.is_some()
    }

    pub fn bring_zookeeper_back(&mut self) {
        self.zookeeper_backups.rejected = None;
    }

    /// An operator stops all brokers, and runs `chiplog recover-zookeeper` for each.
    pub fn recover_zookeeper(&mut self) {
        let Some(mut copy) = self.zookeeper_backups.rejected.take() else {
            return;
        };
        self.stop_all();
        let assigned = &self.controller.stored().assigned;
        let has_log = |it: &&Broker| assigned.contains(&it.me) || it.log.end() > Offset::ZERO;
        let logs: Vec<_> = self.brokers.iter().filter(has_log).map(reported).collect();
        if self.hides_commit(&logs) {
            self.note(CoverageEvent::CommitWithoutTrace);
            self.has_ended = true;
            return;
        }
        copy.recover(&logs);
        for (count, broker) in copy.change_counts.iter_mut().zip(&self.brokers) {
            *count = broker.change_count.max(*count);
        }
        let known = logs.iter().map(|(_, log)| log.latest_epoch).max();
        self.invariants
            .forget_leaders_after(known.expect("a partition has a replica"));
        self.note(CoverageEvent::ZooKeeperRecovered);
        self.go_on_with(copy);
    }

    /// A known limit (docs/losses.md): a leader has committed records of an earlier epoch in place of
    /// another log's, and no record or checkpoint on any disk shows that.
    fn hides_commit(&mut self, logs: &[(BrokerId, ZkRebuildReplicaLogSummary)]) -> bool {
        let is_complete =
            |(id, _): &&(BrokerId, _)| self.invariants.is_complete(&self.brokers[id.0 as usize]);
        let (complete, others): (Vec<_>, Vec<_>) = logs.iter().partition(is_complete);
        others.iter().any(|(_, other)| {
            complete.iter().all(|(_, log)| {
                log.last_epoch < other.last_epoch && log.high_watermark <= other.last_epoch_start
            })
        })
    }

    fn stop_all(&mut self) {
        for broker in &mut self.brokers {
            if broker.process.is_some() && !broker.has_failed_disk() {
                broker.flush();
            }
            broker.crash(Offset(i64::MAX));
        }
    }

    /// No message outlives the processes, and no registration its session.
    fn go_on_with(&mut self, mut zookeeper: ZooKeeper) {
        self.network = Network::default();
        // A backup of the history that ends here would be a ZooKeeper of the future.
        self.zookeeper_backups.backup = None;
        zookeeper.brokers.clear();
        let chiplog = self
            .controller
            .chiplog()
            .expect("the model has no ZooKeeper");
        chiplog.begin_with(zookeeper);
    }
}

fn accepts(broker: &Broker, zookeeper: &ZooKeeper) -> bool {
    let seen = LastSeenZkClusterAndCounter {
        cluster_id: CLUSTER_ID.to_owned(),
        broker: broker.me,
        count: ZkRestoreDetectionCounter(broker.change_count),
    };
    let count = ZkRestoreDetectionCounter(zookeeper.change_counts[broker.me.0 as usize]);
    broker.lacks(Fault::TrustsOlderZooKeeper) || seen.check(Some(CLUSTER_ID), count).is_ok()
}

/// What the files of a stopped broker show.
fn reported(broker: &Broker) -> (BrokerId, ZkRebuildReplicaLogSummary) {
    let log = &broker.log;
    let last_epoch = log.epoch_of_last_record().unwrap_or(LeaderEpoch::NONE);
    let records = log.read(log.range());
    let earlier = records.iter().take_while(|it| it.epoch < last_epoch);
    let reported = ZkRebuildReplicaLogSummary {
        topic: partition().topic.to_string(),
        topic_id: Some(TOPIC),
        partition: partition().index,
        last_epoch,
        last_epoch_start: log.start() + earlier.count() as i64,
        end: log.end(),
        high_watermark: broker.checkpoint.clamp(log.start(), log.end()),
        latest_epoch: log.last_epoch(),
        is_compacted: false,
    };
    (broker.me, reported)
}
