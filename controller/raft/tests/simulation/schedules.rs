//! Single cases: known defects of Kafka's observer, and responses that Kafka does not send.

use std::borrow::Cow;
use std::time::Duration;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use protocol::messages::fetch::{FetchResponse, PartitionData, SnapshotId};
use protocol::messages::fetch_snapshot::ResponsePartitionSnapshot;
use protocol::wire::Records;
use raft::{RaftLogConflict, RaftObserverReport, RaftObserverRequestBody};

use crate::batches::SimulatedMetadataBatch;
use crate::broker::RaftCoverageEvent;
use crate::cluster::SimulatedKraftCluster;
use crate::quorum::{ModelQuorum, ModelQuorumKind};
use crate::responses::ModelVoterResponse;

/// Voter 0 leads epoch 1, and the broker has applied its three batches.
fn following(kind: ModelQuorumKind) -> SimulatedKraftCluster {
    let mut cluster = SimulatedKraftCluster::of_kind(kind);
    cluster.quorum.elect(0, 1);
    assert_eq!(cluster.append_and_converge(), 0);
    cluster
}

/// The broker has the first 30 bytes of the snapshot of voter 0.
fn downloading() -> SimulatedKraftCluster {
    let mut cluster = SimulatedKraftCluster::of_kind(ModelQuorumKind::Static);
    cluster.quorum.elect(0, 1);
    cluster.quorum.settle();
    for voter in [0, 1] {
        cluster.quorum.write_snapshot(voter, 0);
    }
    // The epoch, the snapshot's id, a chunk.
    for _ in 0..3 {
        let response = cluster.response(30);
        cluster.deliver(&response);
    }
    assert_eq!(download_position(&cluster), Some(30));
    // The snapshot may yet turn out to be that of another quorum.
    assert_eq!(cluster.broker.disk.quorum_state.leader, None);
    assert_eq!(cluster.broker.observer.leader(), None);
    cluster
}

fn download_position(cluster: &SimulatedKraftCluster) -> Option<u64> {
    match cluster.broker.observer.next_request().body {
        RaftObserverRequestBody::Fetch { .. } => None,
        RaftObserverRequestBody::FetchSnapshot { position, .. } => Some(position),
    }
}

fn exchange_with(
    cluster: &mut SimulatedKraftCluster,
    change: impl FnOnce(&mut FetchResponse<'static>),
) {
    let ModelVoterResponse::Fetch(mut response) = cluster.response(usize::MAX) else {
        panic!("the request is not a Fetch");
    };
    change(&mut response);
    cluster.deliver(&ModelVoterResponse::Fetch(response));
}

fn partition<'a>(response: &'a mut FetchResponse<'static>) -> &'a mut PartitionData<'static> {
    &mut response.responses[0].partitions[0]
}

#[test]
fn uncommitted_records_are_stored_and_polled_for_but_not_applied() {
    let mut cluster = following(ModelQuorumKind::Static);
    cluster.quorum.append(0, 2);
    let mut delays_ms = Vec::new();
    loop {
        cluster.exchange();
        let request = cluster.broker.observer.next_request();
        let RaftObserverRequestBody::Fetch { wait_max, .. } = request.body else {
            panic!("{request:?}");
        };
        if !wait_max.is_zero() {
            assert_eq!(request.delay, Duration::ZERO);
            break;
        }
        delays_ms.push(request.delay.as_millis());
    }
    assert_eq!(delays_ms, [0, 2, 4, 8, 16, 32, 64, 128, 256, 512]);
    assert_eq!(cluster.broker.disk.end().offset, Offset(5));
    assert_eq!(cluster.broker.applied, Some(Offset(3)));
}

#[test]
fn nothing_is_applied_after_a_start_until_a_leader_has_a_high_watermark() {
    let mut cluster = following(ModelQuorumKind::Static);
    cluster.broker.restart(0);
    cluster.quorum.elect(0, 1);
    (0..5).for_each(|_| cluster.exchange());
    assert_eq!(cluster.broker.disk.end().epoch, LeaderEpoch(2));
    assert_eq!(cluster.broker.applied, None);
    cluster.converge();
    assert_eq!(
        cluster.broker.observer.leader_high_watermark(),
        Some(Offset(4))
    );
}

/// KAFKA-19354 and KAFKA-20514.
#[test]
fn a_failed_leader_is_left_and_followed_again_when_another_voter_names_it() {
    let mut cluster = following(ModelQuorumKind::Static);
    let port =
        |cluster: &SimulatedKraftCluster| cluster.broker.observer.next_request().destination.port;
    cluster.broker.observer.on_request_failed();
    assert_eq!(port(&cluster), 1);
    cluster.exchange();
    assert_eq!(port(&cluster), 0);
    assert_eq!(cluster.broker.observer.next_request().delay, Duration::ZERO);
}

#[test]
fn an_isolated_candidate_and_an_unreachable_voter_do_not_hide_the_leader() {
    for kind in [ModelQuorumKind::Static, ModelQuorumKind::Dynamic] {
        // Both orders of the rotation, from each of its places, under the stored epoch and under a later one.
        for (candidate, unreachable) in [(1, 2), (2, 1)] {
            for (failures, is_elected_again) in (1..=6).flat_map(|it| [(it, false), (it, true)]) {
                let mut cluster = following(kind);
                if is_elected_again {
                    cluster.quorum.elect(0, unreachable);
                }
                cluster.quorum.append(0, 1);
                cluster.quorum.replicate(0, unreachable, usize::MAX);
                cluster.quorum.voters[candidate].enter_epoch(LeaderEpoch(9), None);
                cluster.unreachable = Some(unreachable);
                (0..failures).for_each(|_| cluster.broker.observer.on_request_failed());
                cluster.catch_up_with(0);
                assert_eq!(cluster.broker.events, []);
            }
        }
    }
}

#[test]
fn a_batch_that_does_not_fit_after_the_compared_one_is_fetched_next() {
    let mut cluster = following(ModelQuorumKind::Static);
    cluster.quorum.append(0, 1);
    cluster.quorum.settle();
    cluster.broker.restart(0);
    let bytes_max = cluster.broker.disk.log[2].bytes.len() + 30;
    for end in [Offset(3), Offset(4)] {
        let response = cluster.response(bytes_max);
        cluster.deliver(&response);
        assert_eq!(cluster.broker.applied, Some(end));
    }
    assert_eq!(cluster.broker.last_warning, None);
}

#[test]
fn a_leader_that_responds_as_a_bootstrap_server_keeps_its_own_address() {
    let mut cluster = following(ModelQuorumKind::Dynamic);
    let observer = &mut cluster.broker.observer;
    let own = observer.voters().swap_remove(0).endpoint;
    let bootstrap_server = loop {
        observer.on_request_failed();
        let destination = observer.next_request().destination;
        if destination.port == own.port && destination != own {
            break destination;
        }
    };
    cluster.exchange();
    let observer = &cluster.broker.observer;
    assert_eq!(observer.leader().unwrap().endpoint, bootstrap_server);
    assert_eq!(observer.leader_address(), Some(own));
}

#[test]
fn the_back_off_doubles_up_to_a_limit_and_ends_with_a_success() {
    let mut cluster = following(ModelQuorumKind::Static);
    for delay_ms in [20, 40, 80, 160].into_iter().chain([200; 40]) {
        cluster.broker.observer.on_request_failed();
        assert_eq!(
            cluster.broker.observer.next_request().delay.as_millis(),
            delay_ms
        );
    }
    cluster.append_and_converge();
    cluster.broker.observer.on_request_failed();
    assert_eq!(cluster.broker.observer.next_request().delay.as_millis(), 20);
}

#[test]
fn a_truncation_undoes_a_change_of_voters() {
    let mut cluster = following(ModelQuorumKind::Dynamic);
    let before = cluster.broker.observer.voters();
    cluster.quorum.change_voters(0);
    cluster.exchange();
    assert_ne!(cluster.broker.observer.voters(), before);
    cluster.quorum.elect(1, 2);
    cluster.converge();
    assert_eq!(cluster.broker.observer.voters(), before);
    assert_eq!(cluster.broker.disk.quorum_state.version, 1);
}

#[test]
fn a_download_continues_only_under_the_same_leader() {
    let mut cluster = downloading();
    cluster.broker.observer.on_request_failed();
    while download_position(&cluster).is_none() {
        cluster.exchange();
    }
    assert_eq!(download_position(&cluster), Some(30));
    cluster.quorum.elect(1, 2);
    cluster.converge();
    let events = [
        RaftCoverageEvent::SnapshotDiscarded,
        RaftCoverageEvent::SnapshotInstalled,
    ];
    assert_eq!(cluster.broker.events, events);
}

#[test]
fn a_snapshot_that_is_deleted_during_its_download_is_replaced() {
    let mut cluster = downloading();
    cluster.quorum.append(0, 1);
    cluster.quorum.settle();
    cluster.quorum.write_snapshot(0, 0);
    cluster.quorum.delete_old_snapshots(0);
    cluster.converge();
    assert_eq!(
        cluster.broker.disk.snapshot.as_ref(),
        cluster.quorum.voters[0].snapshots.last()
    );
}

#[test]
fn wrong_chunks_end_a_download() {
    let changes: [fn(&mut ResponsePartitionSnapshot<'static>); 5] = [
        |chunk| chunk.position += 1,
        |chunk| chunk.size += 1,
        |chunk| chunk.size = -1,
        |chunk| chunk.snapshot_id.epoch += 1,
        |chunk| chunk.unaligned_records = None,
    ];
    for change in changes {
        let mut cluster = downloading();
        let ModelVoterResponse::FetchSnapshot(mut response) = cluster.response(30) else {
            panic!("the request is not a FetchSnapshot");
        };
        change(&mut response.topics[0].partitions[0]);
        cluster.deliver(&ModelVoterResponse::FetchSnapshot(response));
        let events = [
            RaftCoverageEvent::SnapshotDiscarded,
            RaftCoverageEvent::InvalidResponse,
        ];
        assert_eq!(cluster.broker.events, events);
        cluster.converge();
    }
}

#[test]
fn wrong_responses_change_nothing_and_are_reported() {
    fn with_batch(response: &mut FetchResponse<'static>, bytes: Vec<u8>) {
        partition(response).records = Some(Records::Bytes(Cow::Owned(bytes)));
    }
    fn batch(offset: i64, epoch: i32) -> Vec<u8> {
        SimulatedMetadataBatch::with_records(Offset(offset), LeaderEpoch(epoch), 0, 1).bytes
    }
    let changes: [fn(&mut FetchResponse<'static>); 9] = [
        |response| response.responses.clear(),
        |response| partition(response).current_leader.leader_id = -1,
        |response| partition(response).current_leader.leader_epoch = 9,
        |response| partition(response).diverging_epoch.epoch = 1,
        |response| with_batch(response, batch(4, 1)),
        |response| with_batch(response, batch(2, 1)),
        |response| with_batch(response, batch(3, 0)),
        |response| with_batch(response, batch(3, 1)[..65].to_vec()),
        |response| {
            let mut bytes = batch(3, 1);
            *bytes.last_mut().unwrap() ^= 1;
            with_batch(response, bytes);
        },
    ];
    for change in changes {
        let mut cluster = following(ModelQuorumKind::Static);
        let before = cluster.broker.disk.clone();
        exchange_with(&mut cluster, change);
        assert_eq!(cluster.broker.events, [RaftCoverageEvent::InvalidResponse]);
        assert_eq!(cluster.broker.disk, before);
        assert!(!cluster.broker.observer.next_request().delay.is_zero());
        cluster.append_and_converge();
    }
}

/// KAFKA-18723.
#[test]
fn batches_of_a_later_epoch_than_the_senders_are_dropped() {
    let mut cluster = following(ModelQuorumKind::Static);
    let batch = SimulatedMetadataBatch::with_records(Offset(3), LeaderEpoch(2), 0, 1);
    exchange_with(&mut cluster, |response| {
        partition(response).records = Some(Records::Bytes(Cow::Owned(batch.bytes)));
    });
    assert_eq!(cluster.broker.disk.end().offset, Offset(3));
}

#[test]
fn a_controller_of_another_cluster_is_reported_and_not_followed() {
    let mut cluster = SimulatedKraftCluster::of_kind(ModelQuorumKind::Static);
    let endpoint = cluster.broker.observer.next_request().destination;
    let error = ErrorCode::InconsistentClusterId;
    exchange_with(&mut cluster, |response| response.error_code = error as i16);
    assert_eq!(
        cluster.broker.last_warning,
        Some(RaftObserverReport::Refused { endpoint, error })
    );
    assert_eq!(cluster.broker.observer.leader(), None);
}

#[test]
fn a_snapshot_does_not_replace_committed_records() {
    let mut cluster = following(ModelQuorumKind::Static);
    exchange_with(&mut cluster, |response| {
        partition(response).snapshot_id = SnapshotId {
            end_offset: 2,
            epoch: 1,
        };
    });
    let conflict = cluster.broker.last_conflict;
    assert!(
        matches!(conflict, Some(RaftLogConflict::OlderSnapshot { .. })),
        "{conflict:?}"
    );
}

/// Kafka's broker takes the longer log for its own, and appends to it.
#[test]
fn a_new_quorum_in_the_same_epoch_is_refused_without_a_stored_high_watermark() {
    // The new leader, and the conflict.
    let cases = [
        (0, RaftLogConflict::DifferentRecords(Offset(2))),
        (1, RaftLogConflict::OtherLeaderInEpoch(BrokerId(0))),
    ];
    for (leader, conflict) in cases {
        let mut cluster = following(ModelQuorumKind::Static);
        let before = cluster.broker.disk.clone();
        let mut formatted = ModelQuorum::new(ModelQuorumKind::Static);
        formatted.clock_ms = 1_000;
        formatted.elect(leader, 2);
        (0..9).for_each(|_| formatted.append(leader, 1));
        formatted.settle();
        cluster.replace_quorum(formatted);
        cluster.broker.restart(0);
        (0..10).for_each(|_| cluster.exchange());
        assert_eq!(cluster.broker.last_conflict, Some(conflict));
        assert_eq!(
            (&cluster.broker.disk, cluster.broker.applied),
            (&before, None)
        );
        assert_eq!(cluster.broker.observer.leader(), None);
    }
}

#[test]
fn the_batch_before_a_truncation_is_compared_too() {
    let mut cluster = following(ModelQuorumKind::Static);
    let committed = cluster.broker.disk.log.clone();
    cluster.quorum.elect(0, 1);
    (0..5).for_each(|_| cluster.exchange());
    assert_eq!(cluster.broker.disk.end().epoch, LeaderEpoch(2));
    // Its epoch 1 ends at the same offset, and it has no records of epoch 2.
    let mut formatted = ModelQuorum::new(ModelQuorumKind::Static);
    formatted.clock_ms = 1_000;
    formatted.elect(0, 1);
    formatted.append(0, 2);
    formatted.voters[1].enter_epoch(LeaderEpoch(2), None);
    formatted.elect(0, 1);
    formatted.settle();
    cluster.replace_quorum(formatted);
    (0..10).for_each(|_| cluster.exchange());
    let conflict = RaftLogConflict::DifferentRecords(Offset(2));
    assert_eq!(cluster.broker.last_conflict, Some(conflict));
    assert_eq!(cluster.broker.disk.log, committed);
}
