//! Elections on request.

use super::*;

#[test]
fn unclean_elections_need_permission() {
    let lost = |cluster: &mut Cluster| {
        cluster.change_brokers(&[2], &[]);
        cluster.change_brokers(&[1], &[2]);
        assert_eq!(cluster.state(0), (-1, 2, vec![1]));
    };
    let permissions = [
        ControllerEvent::Elect(name(0), ElectionType::Unclean),
        ControllerEvent::TopicUncleanElection("t".into(), Some(true)),
        ControllerEvent::UncleanElection(true),
    ];
    for permission in permissions {
        let mut cluster = Cluster::new(&[&[1, 2]]);
        lost(&mut cluster);
        cluster.on(permission);
        assert_eq!(cluster.state(0), (2, 3, vec![2]));
        let state = cluster.znodes.read(&name(0)).unwrap().state;
        assert_eq!(state.recovery, LeaderRecoveryState::Recovering);
    }
}

#[test]
fn unclean_elections_prefer_the_isr() {
    let mut cluster = Cluster::new(&[&[3, 1, 2]]);
    cluster.change_brokers(&[3], &[3]);
    assert_eq!(cluster.state(0), (1, 1, vec![1, 2]));
    let failed = ControllerEvent::LeaderAndIsrResponse {
        broker: BrokerId(2),
        broker_epoch: cluster.brokers[&BrokerId(2)],
        results: vec![(name(0), ErrorCode::KafkaStorageError)],
    };
    cluster.brokers.insert(BrokerId(1), BrokerEpoch(100));
    let restarted = ControllerEvent::Brokers(cluster.registered());
    let actions = cluster
        .term
        .on([ControllerEvent::UncleanElection(true), restarted, failed]);
    cluster.carry_out(actions);
    assert_eq!(cluster.state(0), (1, 2, vec![1]));
}

#[test]
fn the_preferred_replica_leads_again_on_request() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    cluster.change_brokers(&[1], &[1]);
    let preferred = || ControllerEvent::Elect(name(0), ElectionType::Preferred);
    cluster.on(preferred());
    assert_eq!(cluster.state(0), (2, 1, vec![2]), "it is not in sync");
    assert!(cluster.propose(&[2, 1], |_| ()).is_ok());
    assert_eq!(cluster.state(0), (2, 1, vec![2, 1]), "nobody asked since");
    cluster.on(preferred());
    assert_eq!(cluster.state(0), (1, 2, vec![2, 1]));
    cluster.on(preferred());
    assert_eq!(cluster.state(0), (1, 2, vec![2, 1]), "it leads already");
}

/// Requests elections and returns the results.
fn elect(
    cluster: &mut Cluster,
    election_type: ElectionType,
    partitions: Option<&[i32]>,
) -> Vec<(i32, Elected)> {
    cluster.on(ControllerEvent::ElectLeaders {
        request: PendingControllerRequestId(5),
        election_type,
        partitions: partitions.map(|indexes| indexes.iter().map(|index| name(*index)).collect()),
    });
    match &cluster.responses[..] {
        [ControllerAction::ElectLeadersResponse(PendingControllerRequestId(5), results)] => {
            let results = results.iter();
            let results = results.map(|(name, result)| (name.index.0, result.map(|id| id.0)));
            results.collect()
        }
        _ => panic!("expected one response: {:?}", cluster.responses),
    }
}

type Elected = Result<i32, ErrorCode>;

#[test]
fn requested_elections_have_a_result_for_each_partition() {
    let mut cluster = Cluster::new(&[&[1, 2], &[2, 1], &[1, 3]]);
    cluster.change_brokers(&[1], &[1]);
    assert!(cluster.propose(&[2, 1], |_| ()).is_ok());
    let not_in_sync = (2, Err(ErrorCode::PreferredLeaderNotAvailable));
    let results = elect(&mut cluster, ElectionType::Preferred, Some(&[0, 1, 2, 3]));
    let expected = [
        (0, Ok(1)),
        (1, Err(ErrorCode::ElectionNotNeeded)),
        not_in_sync,
        (3, Err(ErrorCode::UnknownTopicOrPartition)),
    ];
    assert_eq!(results, expected);
    assert_eq!(cluster.state(0), (1, 2, vec![2, 1]));
    // Of all partitions, those that need no election are left out.
    let results = elect(&mut cluster, ElectionType::Preferred, None);
    assert_eq!(results, [not_in_sync]);
    assert_eq!(elect(&mut cluster, ElectionType::Unclean, None), []);
}

#[test]
fn requested_unclean_elections_need_a_replica() {
    let mut cluster = Cluster::new(&[&[1, 2], &[1], &[2]]);
    cluster.change_brokers(&[2], &[]);
    cluster.change_brokers(&[1], &[2]);
    let results = elect(&mut cluster, ElectionType::Unclean, Some(&[0, 1, 2]));
    let expected = [
        (0, Ok(2)),
        (1, Err(ErrorCode::EligibleLeadersNotAvailable)),
        (2, Err(ErrorCode::ElectionNotNeeded)),
    ];
    assert_eq!(results, expected);
    cluster.delete();
    let results = elect(&mut cluster, ElectionType::Unclean, Some(&[0]));
    assert_eq!(results, [(0, Err(ErrorCode::InvalidTopicException))]);
}

#[test]
fn an_election_completes_after_the_write_in_flight() {
    let mut cluster = Cluster::new(&[&[1, 2, 3]]);
    cluster.change_brokers(&[1], &[1]);
    assert!(cluster.propose(&[2, 3, 1], |_| ()).is_ok());
    cluster.brokers.remove(&BrokerId(3));
    let writes = cluster
        .term
        .on([ControllerEvent::Brokers(cluster.registered())]);
    let requested = cluster.term.on([ControllerEvent::ElectLeaders {
        request: PendingControllerRequestId(5),
        election_type: ElectionType::Preferred,
        partitions: None,
    }]);
    assert_eq!(requested, []);
    cluster.responses.clear();
    cluster.carry_out(writes);
    assert_eq!(cluster.state(0), (1, 3, vec![2, 1]));
    let elected = ControllerAction::ElectLeadersResponse(
        PendingControllerRequestId(5),
        vec![(name(0), Ok(BrokerId(1)))],
    );
    assert_eq!(cluster.responses, [elected]);
}

#[test]
fn leaders_are_balanced_above_the_allowed_share() {
    // Broker 1 leads none of its three partitions any more, broker 2 all of its own.
    let mut cluster = Cluster::new(&[&[1, 2], &[1, 3], &[1, 2], &[2, 1]]);
    cluster.change_brokers(&[1], &[1]);
    assert!(cluster.propose(&[2, 1], |_| ()).is_ok());
    cluster.on(ControllerEvent::Balance {
        percentage_max: 100,
    });
    assert_eq!(cluster.state(0), (2, 1, vec![2, 1]));
    cluster.on(ControllerEvent::Balance { percentage_max: 99 });
    assert_eq!(cluster.state(0), (1, 2, vec![2, 1]));
    // The others are not in sync.
    assert_eq!(cluster.state(1), (3, 1, vec![3]));
    assert_eq!(cluster.state(3), (2, 1, vec![2]));
}
