//! Changes of the ISR that leaders propose.

use super::*;

#[test]
fn proposals_are_checked_in_order() {
    let mut cluster = Cluster::new(&[&[1, 2, 3]]);
    cluster.change_brokers(&[3], &[3]);
    assert_eq!(cluster.state(0), (1, 1, vec![1, 2]));
    let epochs = |leader, partition| {
        move |proposal: &mut LeaderIsrProposal| {
            proposal.leader_epoch = LeaderEpoch(proposal.leader_epoch.0 + leader);
            proposal.partition_epoch = PartitionEpoch(proposal.partition_epoch.0 + partition);
        }
    };
    // Each row also has the faults of the rows below it, where these can be combined.
    let cases: [(&[i32], i32, i32, ErrorCode); 6] = [
        (&[7], 0, 1, ErrorCode::NotController),
        (&[7], 1, -1, ErrorCode::NotController),
        (&[7], -1, 1, ErrorCode::NotController),
        (&[7], -1, -1, ErrorCode::FencedLeaderEpoch),
        (&[1, 2, 7], 0, -1, ErrorCode::InvalidUpdateVersion),
        (&[1, 2, 7], 0, 0, ErrorCode::IneligibleReplica),
    ];
    for (isr, leader, partition, code) in cases {
        let response = cluster.propose(isr, epochs(leader, partition));
        assert_eq!(response, Err(code), "{isr:?}, {leader}, {partition}");
    }
    let recovering =
        |proposal: &mut LeaderIsrProposal| proposal.recovery = LeaderRecoveryState::Recovering;
    for isr in [&[1][..], &[1, 7], &[2]] {
        let response = cluster.propose(isr, recovering);
        assert_eq!(response, Err(ErrorCode::InvalidRequest), "{isr:?}");
    }
    let outdated = |proposal: &mut LeaderIsrProposal| {
        recovering(proposal);
        epochs(0, -1)(proposal);
    };
    let response = cluster.propose(&[1, 7], outdated);
    assert_eq!(response, Err(ErrorCode::InvalidUpdateVersion));
    // The same again is a success, also with an old partition epoch.
    let now = cluster.znodes.read(&name(0)).unwrap();
    assert_eq!(cluster.propose(&[1, 2], epochs(0, -1)), Ok(now));
    // The order of the ISR counts.
    let response = cluster.propose(&[2, 1], epochs(0, -1));
    assert_eq!(response, Err(ErrorCode::InvalidUpdateVersion));
    let accepted = cluster.propose(&[1, 2, 3], |_| ()).unwrap();
    assert_eq!(Some(accepted), cluster.znodes.read(&name(0)));
    assert_eq!(cluster.state(0), (1, 1, vec![1, 2, 3]));
    assert_eq!(cluster.roles(), [], "the response tells the leader");
    let published = cluster
        .sent
        .iter()
        .all(|requests| requests.metadata.is_some());
    assert!(published && cluster.sent.len() == 3);
}

#[test]
fn a_proposal_is_refused_if_somebody_else_changed_the_state() {
    let mut cluster = Cluster::new(&[&[1, 2, 3]]);
    // Leaders before 2.7 write their states themselves.
    let mut stored = cluster.znodes.read(&name(0)).unwrap();
    stored.state.isr = ids(&[1, 3]);
    stored.epoch = PartitionEpoch(1);
    cluster.znodes.states.insert(name(0), (stored, 100));
    let old = |proposal: &mut LeaderIsrProposal| proposal.partition_epoch = PartitionEpoch(0);
    let response = cluster.propose(&[1, 2], old);
    assert_eq!(response, Err(ErrorCode::InvalidUpdateVersion));
    assert_eq!(cluster.state(0), (1, 0, vec![1, 3]));
    assert!(cluster.propose(&[1, 3, 2], |_| ()).is_ok());
}

#[test]
fn proposals_need_the_current_processes() {
    let mut cluster = Cluster::new(&[&[1, 2]]);
    let old = cluster.brokers[&BrokerId(2)];
    cluster.change_brokers(&[2], &[2]);
    let with_epoch = |epoch| move |proposal: &mut LeaderIsrProposal| proposal.isr[1].1 = epoch;
    let response = cluster.propose(&[1, 2], with_epoch(old));
    assert_eq!(response, Err(ErrorCode::IneligibleReplica));
    let now = cluster.brokers[&BrokerId(2)];
    assert!(cluster.propose(&[1, 2], with_epoch(now)).is_ok());
    cluster.on(ControllerEvent::AlterPartition(IsrProposalRequest {
        request: PendingControllerRequestId(5),
        broker: BrokerId(2),
        broker_epoch: old,
        partitions: Vec::new(),
    }));
    let rejected = ControllerAction::AlterPartitionResponse(
        PendingControllerRequestId(5),
        Err(ErrorCode::StaleBrokerEpoch),
    );
    assert_eq!(cluster.responses, [rejected]);
}

#[test]
fn proposals_for_unknown_partitions_are_refused() {
    let mut cluster = Cluster::new(&[&[1, 2], &[4]]);
    let proposal = LeaderIsrProposal {
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        isr: vec![
            (BrokerId(1), BrokerEpoch::NONE),
            (BrokerId(7), BrokerEpoch::NONE),
        ],
        recovery: LeaderRecoveryState::Recovered,
    };
    let unknown = ErrorCode::UnknownTopicOrPartition;
    for (topic, index, code) in [
        (
            TopicNameOrId::Id(Uuid([1; 16])),
            0,
            ErrorCode::UnknownTopicId,
        ),
        (TopicNameOrId::Name("u".into()), 0, unknown),
        (TopicNameOrId::Id(TOPIC), 2, unknown),
        // It has no state yet.
        (TopicNameOrId::Id(TOPIC), 1, unknown),
        // Old versions have no error for a replica that is not eligible.
        (
            TopicNameOrId::Name("t".into()),
            0,
            ErrorCode::OperationNotAttempted,
        ),
    ] {
        let response = cluster.alter(BrokerId(1), topic.clone(), index, proposal.clone());
        assert_eq!(response, Err(code), "{topic:?}, {index}");
    }
}
