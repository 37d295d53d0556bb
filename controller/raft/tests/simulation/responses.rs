//! How one of Kafka's voters responds to Fetch and FetchSnapshot. Requests are decoded from their bytes.

use std::borrow::Cow;

use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, Uuid};
use protocol::messages::fetch::{
    EpochEndOffset, FetchPartition, FetchRequest, FetchResponse, FetchableTopicResponse,
    NodeEndpoint, PartitionData, SnapshotId,
};
use protocol::messages::fetch_snapshot::{
    FetchSnapshotRequest, FetchSnapshotResponse, ResponsePartitionSnapshot, ResponseTopicSnapshot,
};
use protocol::wire::{Records, WireDecoder, WireEncoder};
use raft::{RaftObserverRequest, RaftObserverRequestBody, RaftOffsetAndEpoch};

use crate::broker::{BROKER_ID, CLUSTER_ID};
use crate::quorum::ModelVoter;

#[derive(Clone, Debug)]
pub enum ModelVoterResponse {
    Fetch(FetchResponse<'static>),
    FetchSnapshot(FetchSnapshotResponse<'static>),
}

/// Responds with up to `bytes_max` of records or of a snapshot, but with at least one batch.
pub fn respond(
    voter: &ModelVoter,
    request: &RaftObserverRequest,
    version: i16,
    bytes_max: usize,
) -> ModelVoterResponse {
    let mut encoder = WireEncoder::new();
    request.encode(&mut encoder, version).unwrap();
    let bytes = encoder.finish().bytes;
    let mut decoder = WireDecoder::new(&bytes);
    match request.body {
        RaftObserverRequestBody::Fetch { .. } => {
            let request = FetchRequest::decode(&mut decoder, version).unwrap();
            ModelVoterResponse::Fetch(fetch(voter, &request, version, bytes_max))
        }
        RaftObserverRequestBody::FetchSnapshot { .. } => {
            let request = FetchSnapshotRequest::decode(&mut decoder, version).unwrap();
            ModelVoterResponse::FetchSnapshot(fetch_snapshot(voter, &request, bytes_max))
        }
    }
}

fn epoch_error(voter: &ModelVoter, epoch: i32) -> ErrorCode {
    if epoch < voter.epoch.0 {
        ErrorCode::FencedLeaderEpoch
    } else if epoch > voter.epoch.0 {
        ErrorCode::UnknownLeaderEpoch
    } else if voter.is_leading {
        ErrorCode::None
    } else {
        ErrorCode::NotLeaderOrFollower
    }
}

fn leader_id(voter: &ModelVoter) -> i32 {
    voter.leader.map_or(-1, |leader| leader as i32)
}

fn fetch(
    voter: &ModelVoter,
    request: &FetchRequest<'_>,
    version: i16,
    bytes_max: usize,
) -> FetchResponse<'static> {
    assert_eq!(request.cluster_id.as_deref(), Some(CLUSTER_ID));
    assert_eq!(
        request.replica_id.max(request.replica_state.replica_id),
        BROKER_ID.0
    );
    assert_eq!(request.topics[0].topic_id, Uuid::METADATA_TOPIC);
    let requested = &request.topics[0].partitions[0];
    // Kafka responds to anything else with INVALID_REQUEST.
    assert!(requested.fetch_offset >= 0 && request.max_wait_ms >= 0);
    assert!((0..=requested.current_leader_epoch).contains(&requested.last_fetched_epoch));

    let error = epoch_error(voter, requested.current_leader_epoch);
    let mut partition = match error {
        ErrorCode::None => read(voter, requested, bytes_max),
        _ => PartitionData::default(),
    };
    partition.error_code = error as i16;
    partition.current_leader.leader_id = leader_id(voter);
    partition.current_leader.leader_epoch = voter.epoch.0;
    let endpoint = voter
        .leader
        .filter(|_| version >= 16)
        .map(|leader| NodeEndpoint {
            node_id: leader as i32,
            host: "advertised".into(),
            port: leader as i32,
            rack: None,
        });
    FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic_id: Uuid::METADATA_TOPIC,
            partitions: vec![partition],
            ..FetchableTopicResponse::default()
        }],
        node_endpoints: endpoint.into_iter().collect(),
        ..FetchResponse::default()
    }
}

fn read(
    leader: &ModelVoter,
    requested: &FetchPartition,
    bytes_max: usize,
) -> PartitionData<'static> {
    let offset = Offset(requested.fetch_offset);
    let epoch = LeaderEpoch(requested.last_fetched_epoch);
    let mut partition = PartitionData {
        high_watermark: leader.high_watermark().map_or(-1, |offset| offset.0),
        ..PartitionData::default()
    };
    if let (Some(oldest), Some(newest)) = (leader.snapshots.first(), leader.snapshots.last())
        && (offset == Offset::ZERO
            || offset < leader.log_start
            || (offset == leader.log_start && epoch != oldest.id.epoch)
            || epoch < oldest.id.epoch)
    {
        partition.snapshot_id = SnapshotId {
            end_offset: newest.id.offset.0,
            epoch: newest.id.epoch.0,
        };
        return partition;
    }
    let mut ends = leader.log.iter().rev().map(|batch| batch.end);
    let shared = ends
        .find(|end| end.epoch <= epoch)
        .unwrap_or(RaftOffsetAndEpoch {
            offset: Offset::ZERO,
            epoch,
        });
    if offset > Offset::ZERO && (shared.epoch != epoch || shared.offset < offset) {
        partition.diverging_epoch = EpochEndOffset {
            epoch: shared.epoch.0,
            end_offset: shared.offset.0,
        };
        return partition;
    }
    let mut batches = leader.log.iter().filter(|batch| batch.end.offset > offset);
    let mut records = batches
        .next()
        .map(|first| first.bytes.clone())
        .unwrap_or_default();
    let len_max = bytes_max.max(records.len());
    for batch in batches {
        records.extend_from_slice(&batch.bytes);
    }
    records.truncate(len_max);
    partition.records = Some(Records::Bytes(Cow::Owned(records)));
    partition
}

fn fetch_snapshot(
    voter: &ModelVoter,
    request: &FetchSnapshotRequest<'_>,
    bytes_max: usize,
) -> FetchSnapshotResponse<'static> {
    assert_eq!(request.cluster_id.as_deref(), Some(CLUSTER_ID));
    assert_eq!(request.replica_id, BROKER_ID.0);
    assert_eq!(request.topics[0].name, "__cluster_metadata");
    let requested = &request.topics[0].partitions[0];
    let id = RaftOffsetAndEpoch {
        offset: Offset(requested.snapshot_id.end_offset),
        epoch: LeaderEpoch(requested.snapshot_id.epoch),
    };
    let mut partition = ResponsePartitionSnapshot::default();
    partition.current_leader.leader_id = leader_id(voter);
    partition.current_leader.leader_epoch = voter.epoch.0;
    let snapshot = voter.snapshots.iter().find(|snapshot| snapshot.id == id);
    match (epoch_error(voter, requested.current_leader_epoch), snapshot) {
        (ErrorCode::None, None) => partition.error_code = ErrorCode::SnapshotNotFound as i16,
        (ErrorCode::None, Some(snapshot)) => {
            let rest = &snapshot.bytes[requested.position as usize..];
            assert!(!rest.is_empty(), "the position is at the snapshot's end");
            let chunk = rest[..rest.len().min(bytes_max)].to_vec();
            partition.snapshot_id.end_offset = id.offset.0;
            partition.snapshot_id.epoch = id.epoch.0;
            partition.size = snapshot.bytes.len() as i64;
            partition.position = requested.position;
            partition.unaligned_records = Some(Records::Bytes(Cow::Owned(chunk)));
        }
        (error, _) => partition.error_code = error as i16,
    }
    FetchSnapshotResponse {
        topics: vec![ResponseTopicSnapshot {
            name: "__cluster_metadata".into(),
            partitions: vec![partition],
        }],
        ..FetchSnapshotResponse::default()
    }
}
