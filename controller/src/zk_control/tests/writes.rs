//! Writes whose responses are lost, or that meet those of others.

use super::*;

#[test]
fn lost_writes_are_decided_again() {
    for fault in [Fault::LostRequest, Fault::LostResponse, Fault::Resent] {
        let mut cluster = Cluster::new(&[]);
        cluster.faults.push_back(fault);
        cluster.on(ControllerEvent::Topic(topic(&[&[1, 2, 3]])));
        assert_eq!(cluster.state(0), (1, 0, vec![1, 2, 3]), "{fault:?}");
        let roles = [(1, 1, true), (2, 1, true), (3, 1, true)];
        assert_eq!(cluster.roles(), roles, "{fault:?}");
        cluster.faults.extend([fault, fault]);
        cluster.change_brokers(&[1], &[1]);
        assert_eq!(cluster.state(0), (2, 1, vec![2, 3]), "{fault:?}");
        cluster.faults.push_back(fault);
        let accepted = cluster.propose(&[2], |_| ()).unwrap();
        assert_eq!(accepted.state.isr, ids(&[2]), "{fault:?}");
        assert_eq!(Some(accepted), cluster.znodes.read(&name(0)), "{fault:?}");
    }
}

#[test]
fn a_later_controller_ends_the_term() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    let mut stored = cluster.znodes.read(&name(0)).unwrap();
    stored.state.controller_epoch = ControllerEpoch(2);
    stored.epoch = PartitionEpoch(1);
    cluster.znodes.states.insert(name(0), (stored, 100));
    cluster.change_brokers(&[1], &[]);
    assert_eq!(cluster.responses, [ControllerAction::Resign]);
}

#[test]
fn a_state_that_an_old_leader_wrote_is_published() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    let before = cluster.znodes.read(&name(0)).unwrap();
    let mut stored = before.clone();
    (stored.state.isr, stored.epoch) = (ids(&[1]), PartitionEpoch(1));
    cluster.on(ControllerEvent::StateChanged(name(0), stored.clone()));
    let metadata = cluster.sent[0].metadata.as_ref().unwrap();
    assert_eq!(metadata.partitions[0].stored, stored);
    cluster.on(ControllerEvent::StateChanged(name(0), before));
    assert_eq!(cluster.sent, []);
}
