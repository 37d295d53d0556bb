//! Brokers that come, go and restart, and their log directories.

use super::*;

#[test]
fn new_partitions_are_led_by_their_first_live_replica() {
    let mut cluster = Cluster::new(&[&[2, 1], &[4, 3], &[4]]);
    assert_eq!(cluster.state(0), (2, 0, vec![2, 1]));
    assert_eq!(cluster.state(1), (3, 0, vec![3]));
    assert_eq!(cluster.znodes.read(&name(2)), None);
    assert_eq!(cluster.roles(), [(1, 2, true), (2, 2, true), (3, 3, true)]);
    cluster.change_brokers(&[], &[4]);
    assert_eq!(cluster.state(1), (3, 0, vec![3]));
    assert_eq!(cluster.state(2), (4, 0, vec![4]));
    assert_eq!(cluster.roles(), [(4, 3, false), (4, 4, true)]);
}

#[test]
fn added_partitions_leave_the_others_alone() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.on(ControllerEvent::Topic(topic(&[&[1, 2], &[2, 3]])));
    assert_eq!(cluster.state(0), (1, 0, vec![1, 2]));
    assert_eq!(cluster.roles(), [(2, 2, true), (3, 2, true)]);
}

#[test]
fn a_dead_leader_is_replaced() {
    let mut cluster = Cluster::new(&[&[1, 2, 3]]);
    cluster.change_brokers(&[1], &[]);
    assert_eq!(cluster.state(0), (2, 1, vec![2, 3]));
    assert_eq!(cluster.roles(), [(2, 2, false), (3, 2, false)]);
    cluster.change_brokers(&[3], &[]);
    assert_eq!(cluster.state(0), (2, 2, vec![2]));
    // The last member stays in the ISR, and no other replica is elected.
    cluster.change_brokers(&[2], &[1, 3]);
    assert_eq!(cluster.state(0), (-1, 3, vec![2]));
    cluster.change_brokers(&[], &[2]);
    assert_eq!(cluster.state(0), (2, 4, vec![2]));
}

#[test]
fn a_restarted_leader_leaves_the_isr_before_it_is_sent_anything() {
    let mut cluster = Cluster::new(&[&[1, 2, 3], &[1]]);
    cluster.change_brokers(&[1], &[1]);
    assert_eq!(cluster.state(0), (2, 1, vec![2, 3]));
    assert_eq!(cluster.state(1), (1, 1, vec![1]));
    let roles = cluster.roles();
    assert_eq!(
        roles,
        [(1, 2, false), (2, 2, false), (3, 2, false), (1, 1, false)]
    );
}

#[test]
fn a_restarted_replica_leads_if_the_others_are_not_available() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    // Both end at once, and stay in the ISR.
    cluster.change_brokers(&[1, 2], &[]);
    assert_eq!(cluster.state(0), (-1, 1, vec![1, 2]));
    let failed = |cluster: &Cluster, id| ControllerEvent::LeaderAndIsrResponse {
        broker: BrokerId(id),
        broker_epoch: cluster.brokers[&BrokerId(id)],
        results: vec![(name(0), ErrorCode::KafkaStorageError)],
    };
    // Brokers 1 and 2 begin without the log directory, then broker 1 restarts with it.
    for id in [1, 2] {
        cluster.znodes.zxid += 1;
        let epoch = BrokerEpoch(cluster.znodes.zxid);
        cluster.brokers.insert(BrokerId(id), epoch);
    }
    let begun = ControllerEvent::Brokers(cluster.registered());
    let failures = [failed(&cluster, 1), failed(&cluster, 2)];
    let actions = cluster.term.on([begun].into_iter().chain(failures));
    cluster.carry_out(actions);
    assert_eq!(cluster.state(0), (-1, 1, vec![1, 2]));
    cluster.change_brokers(&[1], &[1]);
    assert_eq!(cluster.state(0), (1, 2, vec![1]));
    cluster.on(failed(&cluster, 1));
    assert_eq!(cluster.state(0), (-1, 3, vec![1]));
}

#[test]
fn a_restart_between_two_controllers_is_noticed() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.znodes.zxid += 1;
    cluster
        .brokers
        .insert(BrokerId(1), BrokerEpoch(cluster.znodes.zxid));
    let states = cluster.znodes.states.iter();
    let states = states.map(|(name, (stored, zxid))| (name.clone(), stored.clone(), *zxid));
    let found = ZkClusterMetadataSnapshot {
        brokers: cluster.registered(),
        topics: vec![topic(&[&[1, 2]])],
        states: states.collect(),
        ..ZkClusterMetadataSnapshot::default()
    };
    let (term, actions) = ActiveZkControllerStateMachine::begin(ControllerEpoch(2), RULES, found);
    let Some(ControllerAction::Send(first)) = actions.first() else {
        panic!("brokers are announced first: {actions:?}");
    };
    let metadata = first.metadata.as_ref().unwrap();
    assert_eq!((metadata.brokers.len(), metadata.partitions.len()), (3, 0));
    cluster.term = term;
    cluster.carry_out(actions);
    assert_eq!(cluster.state(0), (2, 1, vec![2]));
}

#[test]
fn events_at_the_same_time_share_requests() {
    let mut cluster = Cluster::new(&[&[1, 2], &[1, 3], &[1, 2]]);
    cluster.brokers.remove(&BrokerId(1));
    let writes = cluster
        .term
        .on([ControllerEvent::Brokers(cluster.registered())]);
    let outcomes = writes.into_iter().filter_map(|action| match action {
        ControllerAction::Write {
            partition, attempt, ..
        } => {
            let written = PartitionZnodeWriteOutcome::Written(PartitionEpoch(1));
            Some(ControllerEvent::Written(partition, attempt, written))
        }
        _ => None,
    });
    let sent = cluster.term.on(outcomes.collect::<Vec<_>>());
    let counts = sent.iter().map(|action| match action {
        ControllerAction::Send(requests) => {
            let metadata = requests.metadata.as_ref().unwrap();
            (
                requests.broker.0,
                requests.roles.len(),
                metadata.partitions.len(),
            )
        }
        _ => panic!("expected only requests: {action:?}"),
    });
    assert_eq!(counts.collect::<Vec<_>>(), [(2, 2, 3), (3, 1, 3)]);
}

#[test]
fn a_failed_log_directory_ends_only_its_replicas() {
    let mut cluster = Cluster::new(&[&[1, 2], &[1, 3]]);
    cluster.on(ControllerEvent::DirectoryFailed(BrokerId(1)));
    assert_eq!(cluster.roles(), [(1, 1, false), (1, 1, false)]);
    let responded = |cluster: &mut Cluster, epoch| {
        cluster.on(ControllerEvent::LeaderAndIsrResponse {
            broker: BrokerId(1),
            broker_epoch: epoch,
            results: vec![
                (name(0), ErrorCode::KafkaStorageError),
                (name(1), ErrorCode::StaleControllerEpoch),
            ],
        });
    };
    responded(&mut cluster, BrokerEpoch(0));
    assert_eq!(
        cluster.state(0),
        (1, 0, vec![1, 2]),
        "another process responded"
    );
    let epoch = cluster.brokers[&BrokerId(1)];
    responded(&mut cluster, epoch);
    assert_eq!(cluster.state(0), (2, 1, vec![2]));
    assert_eq!(cluster.state(1), (1, 0, vec![1, 3]));
    // A restarted broker may have the directory again.
    cluster.change_brokers(&[1], &[1]);
    cluster.change_brokers(&[2], &[]);
    assert_eq!(cluster.state(0), (-1, 3, vec![2]));
}

#[test]
fn a_replica_whose_log_is_back_is_online_at_once() {
    for code in [ErrorCode::None, ErrorCode::StaleControllerEpoch] {
        let mut cluster = Cluster::new(&[&[2, 1], &[1]]);
        for code in [ErrorCode::KafkaStorageError, code] {
            cluster.on(ControllerEvent::DirectoryFailed(BrokerId(1)));
            assert_eq!(cluster.roles().len(), 2);
            cluster.on(ControllerEvent::LeaderAndIsrResponse {
                broker: BrokerId(1),
                broker_epoch: cluster.brokers[&BrokerId(1)],
                results: vec![(name(0), code), (name(1), code)],
            });
        }
        assert_eq!(cluster.state(0), (2, 2, vec![2]));
        assert_eq!(cluster.state(1), (1, 2, vec![1]));
        assert!(cluster.propose(&[2, 1], |_| ()).is_ok());
    }
}
