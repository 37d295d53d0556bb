//! What is reported for the operator's log.

use super::*;

impl Cluster {
    fn changes(&mut self) -> Vec<LoggedLeaderAndIsrChange> {
        let reports = self.term.take_reports().into_iter();
        let changes = reports.filter_map(|report| match report {
            StateChangeLogEntry::State(_, _, change) => Some(change),
            StateChangeLogEntry::Reassigned(..) | StateChangeLogEntry::DeletionBegan { .. } => None,
        });
        changes.collect()
    }

    fn causes(&mut self) -> Vec<LeaderAndIsrChangeCause> {
        let changes = self.changes();
        assert!(changes.iter().all(|it| it.loss.is_none()), "{changes:?}");
        changes.iter().map(|change| change.cause).collect()
    }
}

#[test]
fn each_change_is_reported_with_its_cause() {
    let [one, two, three] = [1, 2, 3].map(BrokerId);
    let mut cluster = Cluster::new(&[&[1, 2, 3]]);
    assert_eq!(cluster.causes(), [LeaderAndIsrChangeCause::Created]);
    cluster.propose(&[1, 2], |_| ()).unwrap();
    cluster.propose(&[1, 2, 3], |_| ()).unwrap();
    assert_eq!(
        cluster.causes(),
        [
            LeaderAndIsrChangeCause::FollowersLag,
            LeaderAndIsrChangeCause::FollowersCaughtUp
        ]
    );
    cluster.change_brokers(&[1], &[1]);
    let restarted = LoggedLeaderAndIsrChange {
        loss: None,
        cause: LeaderAndIsrChangeCause::BrokerRestarted(one),
        leader: [Some(one), Some(two)],
        isr: [ids(&[1, 2, 3]), ids(&[2, 3])],
    };
    assert_eq!(cluster.changes(), [restarted]);
    let epoch = cluster.brokers[&one];
    cluster
        .propose(&[2, 3, 1], |it| it.isr[2].1 = epoch)
        .unwrap();
    cluster.on(ControllerEvent::Elect(name(0), ElectionType::Preferred));
    assert_eq!(
        cluster.causes(),
        [
            LeaderAndIsrChangeCause::FollowersCaughtUp,
            LeaderAndIsrChangeCause::PreferredElection
        ]
    );
    cluster.change_brokers(&[3], &[]);
    cluster.shut_down(1);
    cluster.change_brokers(&[2], &[]);
    cluster.change_brokers(&[], &[2]);
    cluster.delete();
    let expected = [
        LeaderAndIsrChangeCause::BrokerGone(three),
        LeaderAndIsrChangeCause::ControlledShutdown(one),
        LeaderAndIsrChangeCause::BrokerGone(two),
        LeaderAndIsrChangeCause::NoLeader,
        LeaderAndIsrChangeCause::Deleted,
    ];
    assert_eq!(cluster.causes(), expected);
}

#[test]
fn a_change_is_reported_once_whatever_happens_to_its_write() {
    for fault in [Fault::LostRequest, Fault::LostResponse, Fault::Resent] {
        let mut cluster = Cluster::new(&[&[1, 2]]);
        cluster.term.take_reports();
        cluster.faults.push_back(fault);
        cluster.change_brokers(&[1], &[]);
        assert_eq!(
            cluster.causes(),
            [LeaderAndIsrChangeCause::BrokerGone(BrokerId(1))]
        );
    }
}

#[test]
fn unclean_elections_are_reported_as_losses() {
    for (event, loss) in [
        (
            ControllerEvent::Elect(name(0), ElectionType::Unclean),
            UncleanElectionReason::Requested,
        ),
        (
            ControllerEvent::UncleanElection(true),
            UncleanElectionReason::Enabled,
        ),
    ] {
        let mut cluster = Cluster::new(&[&[1, 2]]);
        cluster.propose(&[1], |_| ()).unwrap();
        cluster.change_brokers(&[1], &[]);
        cluster.causes();
        cluster.on(event);
        let losses: Vec<_> = cluster.changes().iter().map(|it| it.loss).collect();
        assert_eq!(losses, [Some(loss)]);
    }
}

#[test]
fn a_deletion_reports_the_brokers_that_it_waits_for() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.change_brokers(&[2], &[]);
    cluster.delete();
    let began = StateChangeLogEntry::DeletionBegan {
        topic: "t".into(),
        unavailable: ids(&[2]),
    };
    assert!(cluster.term.take_reports().contains(&began));
}

#[test]
fn counts_leave_out_topics_that_are_being_deleted() {
    let mut cluster = Cluster::new(&[&[1, 2], &[1], &[3, 1]]);
    let healthy = ControllerPartitionCounts {
        topics: 1,
        partitions: 3,
        live_brokers: 3,
        ..ControllerPartitionCounts::default()
    };
    assert_eq!(cluster.term.partition_counts(), healthy);
    cluster.change_brokers(&[1], &[]);
    let failed = ControllerPartitionCounts {
        offline: 1,
        without_preferred_leader: 2,
        live_brokers: 2,
        ..healthy
    };
    assert_eq!(cluster.term.partition_counts(), failed);
    cluster.delete();
    let deleting = ControllerPartitionCounts {
        topics_to_delete: 1,
        live_brokers: 2,
        ..healthy
    };
    assert_eq!(cluster.term.partition_counts(), deleting);
}
