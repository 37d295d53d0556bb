//! Reassignments, by request and by znode.

use super::*;
use crate::zookeeper::{PartitionReassignment, ReassignPartitionsZnode};

fn request(index: i32, target: Option<&[i32]>) -> ControllerEvent {
    ControllerEvent::Reassign {
        request: PendingControllerRequestId(7),
        partitions: vec![(name(index), target.map(ids))],
    }
}

impl Cluster {
    fn reassign(&mut self, index: i32, target: Option<&[i32]>) -> Result<(), ErrorCode> {
        self.on(request(index, target));
        let Some(ControllerAction::ReassignResponse(_, results)) = self.responses.first() else {
            panic!("expected a response: {:?}", self.responses);
        };
        results[0].clone().map_err(|rejection| rejection.code)
    }

    fn reassign_by_znode(&mut self, entries: &[(i32, &[i32])]) {
        let entries = entries
            .iter()
            .map(|(index, replicas)| PartitionReassignment {
                topic: "t".into(),
                partition: PartitionIndex(*index),
                replicas: ids(replicas),
            });
        let created = self
            .znodes
            .request_reassignments(ReassignPartitionsZnode(entries.collect()));
        self.on(created);
    }

    /// The replicas of partition 0 in the znode, with those that are added and removed.
    fn replicas(&self) -> String {
        let (_, found) = &self.znodes.topic.as_ref().unwrap().assignment.partitions[0];
        let raw = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
        format!(
            "{:?} +{:?} -{:?}",
            raw(&found.replicas),
            raw(&found.adding),
            raw(&found.removing)
        )
    }

    /// The brokers that were sent a request to delete a replica.
    fn deleted(&self) -> Vec<i32> {
        let deletes = |it: &&BrokerControlRequests| it.stopped.iter().any(|it| it.is_deleted);
        self.sent
            .iter()
            .filter(deletes)
            .map(|it| it.broker.0)
            .collect()
    }
}

#[test]
fn replicas_leave_after_the_new_ones_are_in_sync() {
    for fault in [Fault::None, Fault::LostRequest, Fault::LostResponse] {
        let mut cluster = Cluster::new(&[&[1, 2]]);
        cluster.faults.extend([fault, Fault::None].repeat(8));
        assert_eq!(cluster.reassign(0, Some(&[3, 2])), Ok(()));
        assert_eq!(cluster.replicas(), "[3, 2, 1] +[3] -[1]");
        assert_eq!(cluster.state(0), (1, 1, vec![1, 2]));
        assert_eq!(
            cluster.roles(),
            [(1, 1, false), (2, 1, false), (3, 1, true)]
        );
        assert_eq!(cluster.term.reassignments().count(), 1);
        cluster.propose(&[1, 2, 3], |_| ()).unwrap();
        assert_eq!(cluster.replicas(), "[3, 2] +[] -[]");
        assert_eq!(cluster.state(0), (3, 3, vec![2, 3]));
        assert_eq!(cluster.roles(), [(2, 3, false), (3, 3, false)]);
        assert_eq!(cluster.deleted(), [1]);
        assert_eq!(cluster.term.reassignments().count(), 0);
    }
}

#[test]
fn invalid_reassignments_are_refused() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    for target in [&[][..], &[1, 1], &[-1], &[1, 4]] {
        assert_eq!(
            cluster.reassign(0, Some(target)),
            Err(ErrorCode::InvalidReplicaAssignment)
        );
    }
    assert_eq!(
        cluster.reassign(1, Some(&[1])),
        Err(ErrorCode::UnknownTopicOrPartition)
    );
    assert_eq!(
        cluster.reassign(0, None),
        Err(ErrorCode::NoReassignmentInProgress)
    );
    // Only added replicas have to be alive.
    cluster.change_brokers(&[2], &[]);
    assert_eq!(cluster.reassign(0, Some(&[2, 1])), Ok(()));
    assert_eq!(cluster.replicas(), "[2, 1] +[] -[]");
}

#[test]
fn reassignments_are_repeated_replaced_and_cancelled() {
    let mut cluster = Cluster::new(&[&[1]]);
    for (target, replicas, deleted) in [
        (Some(&[2][..]), "[2, 1] +[2] -[1]", &[][..]),
        (Some(&[2]), "[2, 1] +[2] -[1]", &[]),
        (Some(&[3]), "[3, 1] +[3] -[1]", &[2]),
        (None, "[1] +[] -[]", &[3]),
    ] {
        assert_eq!(cluster.reassign(0, target), Ok(()));
        assert_eq!(cluster.replicas(), replicas);
        assert_eq!(cluster.deleted(), deleted);
    }
    assert_eq!(cluster.state(0), (1, 4, vec![1]));
}

#[test]
fn a_cancellation_keeps_the_only_replica_in_sync() {
    let mut cluster = Cluster::new(&[&[1]]);
    cluster.reassign(0, Some(&[2, 3])).unwrap();
    cluster.propose(&[1, 2], |_| ()).unwrap();
    cluster.change_brokers(&[1], &[1]);
    cluster.reassign(0, None).unwrap();
    assert_eq!(cluster.replicas(), "[1, 2] +[2] -[2]");
    cluster.propose(&[2, 1], |_| ()).unwrap();
    assert_eq!(cluster.replicas(), "[1] +[] -[]");
    assert_eq!((cluster.state(0).0, cluster.deleted()), (1, vec![2]));
}

#[test]
fn a_later_controller_continues_after_every_write() {
    for writes in 0..8 {
        let mut cluster = Cluster::new(&[&[1, 2, 3]]);
        cluster.writes_left = writes;
        cluster.reassign_by_znode(&[(0, &[3])]);
        cluster.fail_over();
        assert_eq!(cluster.replicas(), "[3] +[] -[]", "{writes}");
        assert_eq!((cluster.state(0).0, cluster.state(0).2), (3, vec![3]));
        assert!([1, 2].iter().all(|id| cluster.deleted().contains(id)));
        assert_eq!(cluster.znodes.reassignments, None);
    }
    // The leader learns of added replicas only with a new epoch.
    let mut cluster = Cluster::new(&[&[1]]);
    cluster.writes_left = 1;
    cluster.on(request(0, Some(&[2])));
    cluster.fail_over();
    assert_eq!(cluster.state(0), (1, 1, vec![1]));
    assert_eq!(cluster.roles(), [(1, 1, false), (2, 1, true)]);
}

#[test]
fn entries_of_the_znode_stay_until_they_end() {
    let mut cluster = Cluster::new(&[&[1], &[1], &[1]]);
    let left = |cluster: &Cluster| Some(cluster.znodes.reassignments.as_ref()?.requested.0.len());
    cluster.reassign_by_znode(&[(0, &[4]), (1, &[2]), (2, &[]), (3, &[2])]);
    assert_eq!(left(&cluster), Some(2));
    cluster.reassign(1, Some(&[3])).unwrap();
    assert_eq!(left(&cluster), Some(1));
    cluster.change_brokers(&[], &[4]);
    cluster.propose(&[1, 4], |_| ()).unwrap();
    assert_eq!((left(&cluster), cluster.state(0).0), (None, 4));
}

#[test]
fn added_partitions_and_reassignments_keep_each_other() {
    let mut cluster = Cluster::new(&[&[1]]);
    let grown = |version, partitions| TopicZnodeSnapshot {
        version,
        ..topic(partitions)
    };
    cluster.znodes.topic = Some(grown(1, &[&[1], &[2]]));
    cluster.reassign(0, Some(&[2])).unwrap();
    assert_eq!(cluster.state(1), (2, 0, vec![2]));
    // An old tool writes what it read before the reassignment.
    cluster.on(ControllerEvent::Topic(grown(3, &[&[1], &[2], &[3]])));
    assert_eq!(cluster.replicas(), "[2, 1] +[2] -[1]");
    assert_eq!(cluster.znodes.topic.unwrap().assignment.partitions.len(), 3);
}

#[test]
fn a_deletion_ends_reassignments() {
    for (gone, deleted) in [(&[][..], &[1, 2, 3][..]), (&[3], &[1, 2]), (&[2], &[1, 3])] {
        let mut cluster = Cluster::new(&[&[1, 2]]);
        cluster.reassign_by_znode(&[(0, &[1, 3])]);
        cluster.change_brokers(gone, &[]);
        cluster.delete();
        assert_eq!(cluster.deleted(), deleted);
        assert_eq!(
            cluster.responses,
            [ControllerAction::RemoveTopic("t".into())]
        );
        assert_eq!(cluster.term.reassignments().count(), 0);
        assert_eq!(cluster.znodes.reassignments, None);
    }
}

#[test]
fn a_deletion_waits_for_a_leaving_replica_that_has_the_records() {
    let mut cluster = Cluster::new(&[&[1]]);
    cluster.reassign(0, Some(&[2])).unwrap();
    cluster.change_brokers(&[1], &[]);
    cluster.delete();
    assert_eq!((cluster.deleted(), cluster.responses.len()), (vec![2], 0));
    cluster.change_brokers(&[], &[1]);
    assert_eq!(
        cluster.responses,
        [ControllerAction::RemoveTopic("t".into())]
    );
}

#[test]
fn a_deletion_follows_the_write_of_a_reassignment() {
    let mut cluster = Cluster::new(&[&[1]]);
    let write = cluster.term.on([request(0, Some(&[2]))]);
    cluster.delete();
    assert!(cluster.deleted().is_empty() && cluster.term.is_deleting("t"));
    cluster.carry_out(write);
    assert_eq!(cluster.deleted(), [1, 2]);
    assert_eq!(
        cluster.responses[1..],
        [ControllerAction::RemoveTopic("t".into())]
    );
}

#[test]
fn both_ends_of_a_reassignment_are_reported() {
    let mut cluster = Cluster::new(&[&[1]]);
    cluster.reassign(0, Some(&[2])).unwrap();
    cluster.propose(&[1, 2], |_| ()).unwrap();
    let (mut replicas, mut last_cause) = (Vec::new(), None);
    for report in cluster.term.take_reports() {
        match report {
            StateChangeLogEntry::Reassigned(_, now) => replicas.push(now.replicas),
            StateChangeLogEntry::State(_, _, change) => last_cause = Some(change.cause),
            StateChangeLogEntry::DeletionBegan { .. } => panic!("nothing is deleted"),
        }
    }
    assert_eq!(replicas, [ids(&[2, 1]), ids(&[2])]);
    assert_eq!(last_cause, Some(LeaderAndIsrChangeCause::Reassignment));
}

#[test]
fn a_removed_replica_is_deleted_when_its_broker_is_back() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.change_brokers(&[2], &[]);
    cluster.reassign(0, Some(&[1])).unwrap();
    cluster.change_brokers(&[], &[2]);
    assert_eq!((cluster.deleted(), cluster.roles()), (vec![2], vec![]));
}

#[test]
fn a_reassignment_that_is_ending_cannot_be_cancelled() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    let write = cluster.term.on([request(0, Some(&[1]))]).remove(0);
    let written = cluster.znodes.operate(write, Fault::None);
    let ending = cluster.term.on([written]);
    let partitions = vec![(name(0), None)];
    assert_eq!(
        cluster.term.on([ControllerEvent::Reassign {
            request: PendingControllerRequestId(8),
            partitions
        }]),
        []
    );
    cluster.carry_out(ending);
    assert_eq!(cluster.replicas(), "[1] +[] -[]");
    assert_eq!(cluster.responses.len(), 2);
}

#[test]
fn a_replica_that_was_added_while_down_is_sent_its_role() {
    let mut cluster = Cluster::new(&[&[1]]);
    cluster.change_brokers(&[1], &[]);
    cluster.reassign_by_znode(&[(0, &[4])]);
    cluster.change_brokers(&[], &[4]);
    assert_eq!(cluster.roles(), [(4, -1, true)]);
}
