//! Shows: a last in-sync replica that is restored from a backup of the running broker does not lead, and costs its
//! follower no records. Only the comparison with that follower can detect such a backup.

use std::path::PathBuf;

use chiplog_tests::cluster::BrokerKind;
use chiplog_tests::records::count_missing;

use super::{BROKER, ClusterWithStoppedBroker, SHARED, back_up, move_aside, put_back};

#[test]
fn a_running_follower_keeps_its_records() {
    restore_beside_running_follower(BrokerKind::selected());
}

#[test]
fn a_running_kafka_follower_keeps_its_records() {
    restore_beside_running_follower(BrokerKind::Kafka);
}

fn restore_beside_running_follower(follower: BrokerKind) {
    let mut trial = ClusterWithStoppedBroker::start();
    let newer = trial.restore_running_backup();
    trial.cluster.replace(1, follower);
    trial.cluster[BROKER].start_again();
    trial.assert_replica_is_withheld();
    trial.cluster[BROKER].stop();
    put_back(&newer, &trial.directory());
    trial.assert_nothing_is_lost();
}

#[test]
fn a_follower_that_starts_later_keeps_its_records() {
    let mut trial = ClusterWithStoppedBroker::start();
    let newer = trial.restore_running_backup();
    let cluster = &mut trial.cluster;
    cluster[BROKER].start_again();
    cluster.wait_for_isr(&[BROKER], SHARED, BROKER, &[BROKER]);
    cluster[1].start_again();
    trial.assert_replica_is_withheld();

    // The next start has no follower to ask.
    trial.cluster[1].stop();
    trial.cluster[BROKER].stop();
    trial.cluster[BROKER].start_again();
    if BrokerKind::selected() != BrokerKind::Kafka {
        trial.cluster[BROKER].wait_for_line(&["shared-0", "Put the newer log back"]);
    }
    trial.assert_replica_is_withheld();
    trial.cluster[BROKER].stop();
    put_back(&newer, &trial.directory());
    trial.assert_nothing_is_lost();
}

#[test]
fn the_restored_replica_follows_after_an_election() {
    let mut trial = ClusterWithStoppedBroker::start();
    trial.restore_running_backup();
    trial.cluster[1].start_again();
    trial.cluster[BROKER].start_again();
    trial.assert_replica_is_withheld();
    if BrokerKind::selected() == BrokerKind::Kafka {
        return; // The partition has a leader.
    }
    let cluster = &mut trial.cluster;
    let elect = format!("leader-election --election-type unclean --topic {SHARED} --partition 0");
    cluster.run(1, &elect).succeeded();
    cluster.wait_for_isr(&[1, BROKER], SHARED, 1, &[1, BROKER]);
    cluster[1].stop();
    assert_eq!(count_missing(&cluster[BROKER], SHARED, trial.records), 0);
}

impl ClusterWithStoppedBroker {
    /// Lets the broker stop last, and replaces its directory with a backup from earlier in the same run. Both brokers
    /// are stopped. Returns the newer directory.
    fn restore_running_backup(&mut self) -> PathBuf {
        let directory = self.directory();
        self.cluster[BROKER].start_again();
        self.cluster.leader_in_sync(SHARED);
        let mut backup = PathBuf::new();
        self.cluster.pause(BROKER, || backup = back_up(&directory));
        self.write_more_while_running();
        let cluster = &mut self.cluster;
        cluster.leader_in_sync(SHARED);
        cluster[1].stop();
        cluster.wait_for_isr(&[BROKER], SHARED, BROKER, &[BROKER]);
        cluster[BROKER].stop();
        let newer = move_aside(&directory);
        put_back(&backup, &directory);
        newer
    }

    fn assert_replica_is_withheld(&self) {
        if BrokerKind::selected() == BrokerKind::Kafka {
            return;
        }
        self.cluster[BROKER].wait_for_line(&["shared-0 (log end 10,", "that broker 1 has"]);
        self.cluster
            .wait_until_says(BROKER, "the partition has no leader", |it| {
                it.first_of(SHARED).is_some_and(|it| it.leader == -1)
            });
    }
}
