//! The requests between the nodes of a quorum, and their messages in each version.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::time::Duration;

use protocol::api::ApiKey;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, Uuid};
use protocol::messages::{
    begin_quorum_epoch as begin, end_quorum_epoch as end, fetch, fetch_snapshot,
    update_raft_voter as update, vote,
};
use protocol::wire::{DecodeError, EncodeError, WireDecoder, WireEncoder};

use crate::log_summary::RaftOffsetAndEpoch;
use crate::observer::{METADATA_TOPIC_NAME, RaftObserverRequest, RaftObserverRequestBody};
use crate::voter_set::{RaftListener, RaftReplicaKey, RaftVoterEntry};

/// The first version of Vote with pre-votes, which Kafka has from 4.0 on.
const VERSION_WITH_PRE_VOTE: i16 = 2;

/// A request of one node of the quorum, or of an observer, to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftRequest {
    pub(super) cluster_id: Option<String>,
    pub(super) sender: RaftReplicaKey,
    pub(super) epoch: LeaderEpoch,
    pub(super) body: RaftRequestBody,
    /// What the sender of a fetch knows, from version 18 on (KIP-1166).
    pub(super) high_watermark: Option<Offset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RaftRequestBody {
    Vote(RaftVoteRequest),
    BeginEpoch {
        voter: RaftReplicaKey,
        listeners: Vec<RaftListener>,
    },
    EndEpoch {
        successors: Vec<RaftReplicaKey>,
        listeners: Vec<RaftListener>,
    },
    Fetch(RaftObserverRequestBody),
    UpdateVoter(RaftVoterEntry),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RaftVoteRequest {
    /// The receiver; its id is negative in version 0.
    pub voter: RaftReplicaKey,
    pub log_end: RaftOffsetAndEpoch,
    pub is_pre_vote: bool,
}

/// Converts listeners to those of a message, which each have a type of their own.
macro_rules! listeners_as {
    ($listener:path, $listeners:expr) => {{
        use $listener as Listener;
        let convert = |it: &RaftListener| Listener {
            name: it.name.clone().into(),
            host: it.endpoint.host.clone().into(),
            port: it.endpoint.port,
        };
        $listeners.iter().map(convert).collect()
    }};
}

macro_rules! listeners_of {
    ($listeners:expr) => {
        $listeners
            .iter()
            .map(|it| RaftListener::new(&it.name, &it.host, it.port))
            .collect()
    };
}

/// The only partition of a request, if that is the metadata log's.
macro_rules! metadata_partition {
    ($request:expr, $name:ident, $index:ident) => {
        match &$request.topics[..] {
            [topic] if topic.$name == METADATA_TOPIC_NAME => match &topic.partitions[..] {
                [partition] if partition.$index == 0 => partition,
                _ => return None,
            },
            _ => return None,
        }
    };
}

impl RaftRequest {
    /// Reads the body of a request. `None` if it is of another API, or not about the metadata log alone.
    pub fn decode(
        api: ApiKey,
        body: &mut WireDecoder<'_>,
        version: i16,
    ) -> Result<Option<Self>, DecodeError> {
        Ok(match api {
            ApiKey::Vote => Self::of_vote(&vote::VoteRequest::decode(body, version)?),
            ApiKey::BeginQuorumEpoch => {
                Self::of_begin(&begin::BeginQuorumEpochRequest::decode(body, version)?)
            }
            ApiKey::EndQuorumEpoch => {
                Self::of_end(&end::EndQuorumEpochRequest::decode(body, version)?)
            }
            ApiKey::Fetch => Self::of_fetch(&fetch::FetchRequest::decode(body, version)?),
            ApiKey::FetchSnapshot => Self::of_fetch_snapshot(
                &fetch_snapshot::FetchSnapshotRequest::decode(body, version)?,
            ),
            ApiKey::UpdateRaftVoter => Some(Self::of_update(
                &update::UpdateRaftVoterRequest::decode(body, version)?,
            )),
            _ => None,
        })
    }

    /// The API of the request.
    pub fn api(&self) -> ApiKey {
        match self.body {
            RaftRequestBody::Vote(_) => ApiKey::Vote,
            RaftRequestBody::BeginEpoch { .. } => ApiKey::BeginQuorumEpoch,
            RaftRequestBody::EndEpoch { .. } => ApiKey::EndQuorumEpoch,
            RaftRequestBody::Fetch(body) => body.api(),
            RaftRequestBody::UpdateVoter(_) => ApiKey::UpdateRaftVoter,
        }
    }

    /// The versions in which it can be sent. The highest one that the receiver has too is best.
    pub fn versions(&self) -> RangeInclusive<i16> {
        match self.body {
            RaftRequestBody::Vote(vote) if vote.is_pre_vote => {
                VERSION_WITH_PRE_VOTE..=VERSION_WITH_PRE_VOTE
            }
            RaftRequestBody::Fetch(body) => body.versions(),
            _ => 0..=self.api().spec().version_max,
        }
    }

    /// Writes the message, without a request header.
    pub fn encode(&self, out: &mut WireEncoder, version: i16) -> Result<(), EncodeError> {
        let (cluster_id, topic_name) = (
            self.cluster_id.as_deref().map(Cow::Borrowed),
            METADATA_TOPIC_NAME.into(),
        );
        let (leader_id, leader_epoch) = (self.sender.id.0, self.epoch.0);
        match &self.body {
            RaftRequestBody::Vote(vote) => self.vote(*vote).encode(out, version),
            RaftRequestBody::BeginEpoch { voter, listeners } => {
                let voter_directory_id = voter.directory;
                let partitions = vec![begin::RequestPartitionData {
                    partition_index: 0,
                    voter_directory_id,
                    leader_id,
                    leader_epoch,
                }];
                let request = begin::BeginQuorumEpochRequest {
                    cluster_id,
                    voter_id: voter.id.0,
                    topics: vec![begin::RequestTopicData {
                        topic_name,
                        partitions,
                    }],
                    leader_endpoints: listeners_as!(begin::LeaderEndpoint, listeners),
                };
                request.encode(out, version)
            }
            RaftRequestBody::EndEpoch {
                successors,
                listeners,
            } => {
                let candidate = |it: &RaftReplicaKey| end::ReplicaInfo {
                    candidate_id: it.id.0,
                    candidate_directory_id: it.directory,
                };
                let partitions = vec![end::RequestPartitionData {
                    partition_index: 0,
                    leader_id,
                    leader_epoch,
                    preferred_successors: successors.iter().map(|it| it.id.0).collect(),
                    preferred_candidates: successors.iter().map(candidate).collect(),
                }];
                let request = end::EndQuorumEpochRequest {
                    cluster_id,
                    topics: vec![end::RequestTopicData {
                        topic_name,
                        partitions,
                    }],
                    leader_endpoints: listeners_as!(end::LeaderEndpoint, listeners),
                };
                request.encode(out, version)
            }
            RaftRequestBody::Fetch(body) => {
                let cluster_id = cluster_id.unwrap_or_default();
                RaftObserverRequest::encode_body(
                    *body,
                    (&cluster_id, self.sender, self.epoch),
                    out,
                    version,
                )
            }
            RaftRequestBody::UpdateVoter(entry) => {
                let (min_supported_version, max_supported_version) = entry.kraft_versions;
                let request = update::UpdateRaftVoterRequest {
                    cluster_id,
                    current_leader_epoch: leader_epoch,
                    voter_id: entry.key.id.0,
                    voter_directory_id: entry.key.directory,
                    listeners: listeners_as!(update::Listener, entry.listeners),
                    kraft_version_feature: update::KRaftVersionFeature {
                        min_supported_version,
                        max_supported_version,
                    },
                };
                request.encode(out, version)
            }
        }
    }

    fn vote(&self, vote: RaftVoteRequest) -> vote::VoteRequest<'_> {
        let partition = vote::RequestPartitionData {
            partition_index: 0,
            replica_epoch: self.epoch.0,
            replica_id: self.sender.id.0,
            replica_directory_id: self.sender.directory,
            voter_directory_id: vote.voter.directory,
            last_offset_epoch: vote.log_end.epoch.0,
            last_offset: vote.log_end.offset.0,
            pre_vote: vote.is_pre_vote,
        };
        vote::VoteRequest {
            cluster_id: self.cluster_id.as_deref().map(Cow::Borrowed),
            voter_id: vote.voter.id.0,
            topics: vec![vote::RequestTopicData {
                topic_name: METADATA_TOPIC_NAME.into(),
                partitions: vec![partition],
            }],
        }
    }

    fn new(
        cluster_id: Option<&str>,
        sender: RaftReplicaKey,
        epoch: i32,
        body: RaftRequestBody,
    ) -> Self {
        let (cluster_id, epoch) = (cluster_id.map(str::to_owned), LeaderEpoch(epoch));
        Self {
            cluster_id,
            sender,
            epoch,
            body,
            high_watermark: None,
        }
    }

    fn of_vote(request: &vote::VoteRequest<'_>) -> Option<Self> {
        let partition = metadata_partition!(request, topic_name, partition_index);
        let body = RaftRequestBody::Vote(RaftVoteRequest {
            voter: key(request.voter_id, partition.voter_directory_id),
            log_end: log_end(partition.last_offset, partition.last_offset_epoch),
            is_pre_vote: partition.pre_vote,
        });
        let sender = key(partition.replica_id, partition.replica_directory_id);
        Some(Self::new(
            request.cluster_id.as_deref(),
            sender,
            partition.replica_epoch,
            body,
        ))
    }

    fn of_begin(request: &begin::BeginQuorumEpochRequest<'_>) -> Option<Self> {
        let partition = metadata_partition!(request, topic_name, partition_index);
        let body = RaftRequestBody::BeginEpoch {
            voter: key(request.voter_id, partition.voter_directory_id),
            listeners: listeners_of!(request.leader_endpoints),
        };
        let sender = key(partition.leader_id, Uuid::ZERO);
        Some(Self::new(
            request.cluster_id.as_deref(),
            sender,
            partition.leader_epoch,
            body,
        ))
    }

    fn of_end(request: &end::EndQuorumEpochRequest<'_>) -> Option<Self> {
        let partition = metadata_partition!(request, topic_name, partition_index);
        // A version has one of the two lists.
        let by_id = partition
            .preferred_successors
            .iter()
            .map(|id| key(*id, Uuid::ZERO));
        let by_key = partition
            .preferred_candidates
            .iter()
            .map(|it| key(it.candidate_id, it.candidate_directory_id));
        let body = RaftRequestBody::EndEpoch {
            successors: by_id.chain(by_key).collect(),
            listeners: listeners_of!(request.leader_endpoints),
        };
        let sender = key(partition.leader_id, Uuid::ZERO);
        Some(Self::new(
            request.cluster_id.as_deref(),
            sender,
            partition.leader_epoch,
            body,
        ))
    }

    fn of_fetch(request: &fetch::FetchRequest<'_>) -> Option<Self> {
        let [topic] = &request.topics[..] else {
            return None;
        };
        let [partition] = &topic.partitions[..] else {
            return None;
        };
        if topic.topic_id != Uuid::METADATA_TOPIC || partition.partition != 0 {
            return None;
        }
        let body = RaftRequestBody::Fetch(RaftObserverRequestBody::Fetch {
            from: log_end(partition.fetch_offset, partition.last_fetched_epoch),
            wait_max: Duration::from_millis(request.max_wait_ms.try_into().ok()?),
        });
        // A version has one of the two ids, and the other is -1.
        let id = request.replica_id.max(request.replica_state.replica_id);
        let sender = key(id, partition.replica_directory_id);
        let cluster_id = request.cluster_id.as_deref();
        Some(Self {
            high_watermark: Some(Offset(partition.high_watermark)).filter(|it| it.0 != i64::MAX),
            ..Self::new(cluster_id, sender, partition.current_leader_epoch, body)
        })
    }

    fn of_fetch_snapshot(request: &fetch_snapshot::FetchSnapshotRequest<'_>) -> Option<Self> {
        let partition = metadata_partition!(request, name, partition);
        let body = RaftRequestBody::Fetch(RaftObserverRequestBody::FetchSnapshot {
            snapshot: log_end(
                partition.snapshot_id.end_offset,
                partition.snapshot_id.epoch,
            ),
            position: partition.position.try_into().unwrap_or(u64::MAX),
        });
        let sender = key(request.replica_id, partition.replica_directory_id);
        Some(Self::new(
            request.cluster_id.as_deref(),
            sender,
            partition.current_leader_epoch,
            body,
        ))
    }

    fn of_update(request: &update::UpdateRaftVoterRequest<'_>) -> Self {
        let (sender, range) = (
            key(request.voter_id, request.voter_directory_id),
            &request.kraft_version_feature,
        );
        let body = RaftRequestBody::UpdateVoter(RaftVoterEntry {
            key: sender,
            listeners: listeners_of!(request.listeners),
            kraft_versions: (range.min_supported_version, range.max_supported_version),
        });
        Self::new(
            request.cluster_id.as_deref(),
            sender,
            request.current_leader_epoch,
            body,
        )
    }
}

fn key(id: i32, directory: Uuid) -> RaftReplicaKey {
    RaftReplicaKey {
        id: BrokerId(id),
        directory,
    }
}

fn log_end(offset: i64, epoch: i32) -> RaftOffsetAndEpoch {
    RaftOffsetAndEpoch {
        offset: Offset(offset),
        epoch: LeaderEpoch(epoch),
    }
}
