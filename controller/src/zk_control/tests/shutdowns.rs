//! Brokers that announce their end.

use super::*;

#[test]
fn a_replica_stops_only_in_the_process_that_was_shutting_down() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    let shutdown = ControllerEvent::ControlledShutdown {
        request: PendingControllerRequestId(9),
        broker: BrokerId(2),
        broker_epoch: cluster.brokers[&BrokerId(2)],
    };
    cluster.brokers.insert(BrokerId(2), BrokerEpoch(100));
    let brokers = ControllerEvent::Brokers(cluster.registered());
    let actions = cluster.term.on([shutdown, brokers]);
    cluster.carry_out(actions);
    assert_eq!(cluster.state(0), (1, 1, vec![1]));
    assert!(
        cluster
            .sent
            .iter()
            .all(|requests| requests.stopped.is_empty())
    );
    assert!(cluster.propose(&[1, 2], |_| ()).is_ok());
}

#[test]
fn a_controlled_shutdown_moves_leaders_and_stops_followers() {
    let mut cluster = Cluster::new(&[&[1, 2, 3], &[2, 1], &[1]]);
    cluster.shut_down(1);
    assert_eq!(cluster.state(0), (2, 1, vec![2, 3]));
    assert_eq!(cluster.state(1), (2, 1, vec![2]));
    // It has no other replica.
    assert_eq!(cluster.state(2), (1, 0, vec![1]));
    let done =
        ControllerAction::ControlledShutdownResponse(PendingControllerRequestId(9), Ok(Vec::new()));
    assert_eq!(cluster.responses, [done]);
    let stopped = cluster.sent.iter().flat_map(|requests| {
        let stopped = requests.stopped.iter();
        stopped.map(|it| (requests.broker.0, it.partition.clone()))
    });
    assert_eq!(stopped.collect::<Vec<_>>(), [(1, name(1))]);
    cluster.change_brokers(&[1], &[]);
    assert_eq!(cluster.state(2), (-1, 1, vec![1]));
}

#[test]
fn a_controlled_shutdown_reports_partitions_without_another_leader() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.change_brokers(&[2], &[]);
    cluster.shut_down(1);
    let remaining = ControllerAction::ControlledShutdownResponse(
        PendingControllerRequestId(9),
        Ok(vec![name(0)]),
    );
    assert_eq!(cluster.responses, [remaining]);
    assert_eq!(cluster.state(0), (1, 1, vec![1]));
}

#[test]
fn shutdowns_of_other_processes_are_refused() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    for (id, epoch, code) in [
        (7, 1, ErrorCode::BrokerNotAvailable),
        (1, 0, ErrorCode::StaleBrokerEpoch),
    ] {
        cluster.on(ControllerEvent::ControlledShutdown {
            request: PendingControllerRequestId(9),
            broker: BrokerId(id),
            broker_epoch: BrokerEpoch(epoch),
        });
        let rejected =
            ControllerAction::ControlledShutdownResponse(PendingControllerRequestId(9), Err(code));
        assert_eq!(cluster.responses, [rejected]);
    }
}

#[test]
fn a_replica_outside_the_isr_is_published_as_offline() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.propose(&[1], |_| ()).unwrap();
    cluster.shut_down(2);
    cluster.change_brokers(&[2], &[]);
    let metadata = cluster.sent.last().unwrap().metadata.as_ref().unwrap();
    assert_eq!(metadata.partitions[0].offline, ids(&[2]));
}
