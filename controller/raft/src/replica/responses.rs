//! The responses between the nodes of a quorum, and their messages in each version. Each has its sender's epoch and leader.

use std::borrow::Cow;

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, Uuid};
use protocol::messages::{
    begin_quorum_epoch as begin, end_quorum_epoch as end, fetch, fetch_snapshot,
    update_raft_voter as update, vote,
};
use protocol::wire::{DecodeError, EncodeError, Records, WireDecoder, WireEncoder};

use crate::log_summary::RaftOffsetAndEpoch;
use crate::observer::{METADATA_TOPIC_NAME, error_of};
use crate::quorum_state::RaftLeader;
use crate::voter_set::RaftEndpoint;

/// The first version of Fetch with the leader's address. The other responses have it from version 1.
const FETCH_VERSION_WITH_ENDPOINTS: i16 = 16;

/// A response of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftResponse {
    api: ApiKey,
    /// The error of the whole request. The response then has nothing else.
    refusal: ErrorCode,
    epoch: LeaderEpoch,
    leader: Option<RaftLeader>,
    outcome: Result<RaftResponseBody, ErrorCode>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RaftResponseBody {
    Empty,
    Vote(bool),
    Records {
        from: Offset,
        to: Offset,
        high_watermark: Option<Offset>,
    },
    Diverging(RaftOffsetAndEpoch),
    SnapshotId(RaftOffsetAndEpoch),
    SnapshotChunk {
        snapshot: RaftOffsetAndEpoch,
        position: u64,
    },
}

/// What the server reads for a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftResponseSource {
    /// Whole batches of the log from this offset on: at least one, and none from `to` on.
    Log {
        /// The start of a batch.
        from: Offset,
        /// The end of a batch.
        to: Offset,
    },
    /// Bytes of a snapshot's file.
    Snapshot {
        /// The id of the snapshot.
        id: RaftOffsetAndEpoch,
        /// The position of the first byte.
        position: u64,
    },
}

/// What the server has read. The default stands for nothing, and for a source that was deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftResponseContent {
    /// The batches, or the bytes of the snapshot.
    pub bytes: Vec<u8>,
    /// The size of the snapshot's file.
    pub snapshot_size: Option<u64>,
}

/// What another node's response says about the election.
pub(super) struct RaftResponseHead {
    pub error: ErrorCode,
    pub epoch: LeaderEpoch,
    pub leader: Option<BrokerId>,
    pub leader_endpoint: Option<RaftEndpoint>,
    pub is_vote_granted: bool,
}

/// The response to Vote, BeginQuorumEpoch or EndQuorumEpoch, which differ only in their types and in the vote.
macro_rules! election_response {
    ($this:expr, $version:expr, $api:ident::$response:ident $(, $field:ident: $value:expr)?) => {{
        let partition = $api::ResponsePartitionData {
            partition_index: 0,
            error_code: $this.error().code(),
            leader_id: $this.leader_id(),
            leader_epoch: $this.epoch.0,
            $($field: $value,)?
        };
        let endpoint = |it: &RaftLeader| $api::NodeEndpoint {
            node_id: it.id.0,
            host: it.endpoint.host.clone().into(),
            port: it.endpoint.port,
        };
        let topic = $api::ResponseTopicData {
            topic_name: METADATA_TOPIC_NAME.into(),
            partitions: vec![partition],
        };
        $api::$response {
            error_code: $this.refusal.code(),
            topics: $this.unless_refused(topic),
            node_endpoints: $this.leader.iter().filter(|_| $version >= 1).map(endpoint).collect(),
        }
    }};
}

macro_rules! election_head {
    ($response:expr) => {{
        let partition = $response
            .topics
            .first()
            .and_then(|it| it.partitions.first());
        let nodes = $response.node_endpoints.iter();
        RaftResponseHead::new(
            $response.error_code,
            partition.map(|it| (it.error_code, it.leader_epoch, it.leader_id)),
            nodes.map(|it| (it.node_id, &*it.host, i32::from(it.port))),
        )
    }};
}

impl RaftResponse {
    /// The response to a request that is refused as a whole.
    pub fn refusal(api: ApiKey, error: ErrorCode) -> RaftResponse {
        RaftResponse {
            refusal: error,
            ..Self::new(api, LeaderEpoch::NONE, None, Err(error))
        }
    }

    pub(super) fn new(
        api: ApiKey,
        epoch: LeaderEpoch,
        leader: Option<RaftLeader>,
        outcome: Result<RaftResponseBody, ErrorCode>,
    ) -> RaftResponse {
        RaftResponse {
            api,
            refusal: ErrorCode::None,
            epoch,
            leader,
            outcome,
        }
    }

    /// What must be read for it.
    pub fn source(&self) -> Option<RaftResponseSource> {
        match self.outcome {
            Ok(RaftResponseBody::Records { from, to, .. }) if from < to => {
                Some(RaftResponseSource::Log { from, to })
            }
            Ok(RaftResponseBody::SnapshotChunk {
                snapshot: id,
                position,
            }) => Some(RaftResponseSource::Snapshot { id, position }),
            _ => None,
        }
    }

    /// Writes the message, without a response header.
    pub fn encode(
        &self,
        content: &RaftResponseContent,
        out: &mut WireEncoder,
        version: i16,
    ) -> Result<(), EncodeError> {
        match self.api {
            ApiKey::Vote => {
                let is_granted = self.outcome == Ok(RaftResponseBody::Vote(true));
                election_response!(self, version, vote::VoteResponse, vote_granted: is_granted)
                    .encode(out, version)
            }
            ApiKey::BeginQuorumEpoch => {
                election_response!(self, version, begin::BeginQuorumEpochResponse)
                    .encode(out, version)
            }
            ApiKey::EndQuorumEpoch => {
                election_response!(self, version, end::EndQuorumEpochResponse).encode(out, version)
            }
            ApiKey::Fetch => self.fetch(content, version).encode(out, version),
            ApiKey::FetchSnapshot => self.fetch_snapshot(content, version).encode(out, version),
            _ => self.update_voter().encode(out, version),
        }
    }

    fn error(&self) -> ErrorCode {
        self.outcome.err().unwrap_or(ErrorCode::None)
    }

    fn leader_id(&self) -> i32 {
        self.leader.as_ref().map_or(-1, |it| it.id.0)
    }

    fn unless_refused<T>(&self, topic: T) -> Vec<T> {
        Vec::from_iter((self.refusal == ErrorCode::None).then_some(topic))
    }

    fn fetch<'a>(
        &'a self,
        content: &'a RaftResponseContent,
        version: i16,
    ) -> fetch::FetchResponse<'a> {
        let mut partition = fetch::PartitionData {
            error_code: self.error().code(),
            high_watermark: -1,
            current_leader: fetch::LeaderIdAndEpoch {
                leader_id: self.leader_id(),
                leader_epoch: self.epoch.0,
            },
            records: Some(Records::Bytes(Cow::Borrowed(&content.bytes))),
            ..Default::default()
        };
        match self.outcome {
            Ok(RaftResponseBody::Records {
                high_watermark: Some(end),
                ..
            }) => partition.high_watermark = end.0,
            Ok(RaftResponseBody::Diverging(end)) => {
                partition.diverging_epoch = fetch::EpochEndOffset {
                    epoch: end.epoch.0,
                    end_offset: end.offset.0,
                };
            }
            Ok(RaftResponseBody::SnapshotId(end)) => {
                partition.snapshot_id = fetch::SnapshotId {
                    end_offset: end.offset.0,
                    epoch: end.epoch.0,
                };
            }
            _ => {}
        }
        let endpoint = |it: &'a RaftLeader| fetch::NodeEndpoint {
            node_id: it.id.0,
            host: Cow::Borrowed(&it.endpoint.host),
            port: it.endpoint.port.into(),
            rack: None,
        };
        let leader = self
            .leader
            .iter()
            .filter(|_| version >= FETCH_VERSION_WITH_ENDPOINTS);
        fetch::FetchResponse {
            error_code: self.refusal.code(),
            responses: self.unless_refused(fetch::FetchableTopicResponse {
                topic: METADATA_TOPIC_NAME.into(),
                topic_id: Uuid::METADATA_TOPIC,
                partitions: vec![partition],
            }),
            node_endpoints: leader.map(endpoint).collect(),
            ..Default::default()
        }
    }

    fn fetch_snapshot<'a>(
        &'a self,
        content: &'a RaftResponseContent,
        version: i16,
    ) -> fetch_snapshot::FetchSnapshotResponse<'a> {
        let mut partition = fetch_snapshot::ResponsePartitionSnapshot {
            error_code: self.error().code(),
            current_leader: fetch_snapshot::LeaderIdAndEpoch {
                leader_id: self.leader_id(),
                leader_epoch: self.epoch.0,
            },
            unaligned_records: Some(Records::Bytes(Cow::Borrowed(&content.bytes))),
            ..Default::default()
        };
        if let Ok(RaftResponseBody::SnapshotChunk { snapshot, position }) = self.outcome {
            match content.snapshot_size {
                None => partition.error_code = ErrorCode::SnapshotNotFound.code(),
                Some(size) if position >= size => {
                    partition.error_code = ErrorCode::PositionOutOfRange.code()
                }
                Some(size) => {
                    partition.snapshot_id = fetch_snapshot::ResponseSnapshotId {
                        end_offset: snapshot.offset.0,
                        epoch: snapshot.epoch.0,
                    };
                    (partition.size, partition.position) = (size as i64, position as i64);
                }
            }
        }
        let endpoint = |it: &'a RaftLeader| fetch_snapshot::NodeEndpoint {
            node_id: it.id.0,
            host: Cow::Borrowed(&it.endpoint.host),
            port: it.endpoint.port,
        };
        fetch_snapshot::FetchSnapshotResponse {
            throttle_time_ms: 0,
            error_code: self.refusal.code(),
            topics: self.unless_refused(fetch_snapshot::ResponseTopicSnapshot {
                name: METADATA_TOPIC_NAME.into(),
                partitions: vec![partition],
            }),
            node_endpoints: self
                .leader
                .iter()
                .filter(|_| version >= 1)
                .map(endpoint)
                .collect(),
        }
    }

    fn update_voter(&self) -> update::UpdateRaftVoterResponse<'_> {
        let endpoint = self.leader.as_ref().map(|it| &it.endpoint);
        update::UpdateRaftVoterResponse {
            throttle_time_ms: 0,
            error_code: self.error().code(),
            current_leader: update::CurrentLeader {
                leader_id: self.leader_id(),
                leader_epoch: self.epoch.0,
                host: endpoint.map_or("", |it| &it.host).into(),
                port: endpoint.map_or(0, |it| it.port.into()),
            },
        }
    }
}

impl RaftResponseHead {
    /// Reads the response to Vote, BeginQuorumEpoch or EndQuorumEpoch.
    pub fn decode(
        api: ApiKey,
        body: &mut WireDecoder<'_>,
        version: i16,
    ) -> Result<Self, DecodeError> {
        if api == ApiKey::BeginQuorumEpoch {
            let response = begin::BeginQuorumEpochResponse::decode(body, version)?;
            return Ok(election_head!(response));
        }
        if api == ApiKey::EndQuorumEpoch {
            let response = end::EndQuorumEpochResponse::decode(body, version)?;
            return Ok(election_head!(response));
        }
        let response = vote::VoteResponse::decode(body, version)?;
        let head = election_head!(response);
        let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
        let is_vote_granted = head.error == ErrorCode::None && partitions.any(|it| it.vote_granted);
        Ok(Self {
            is_vote_granted,
            ..head
        })
    }

    pub fn of_fetch(response: &fetch::FetchResponse<'_>) -> Self {
        let partition = response
            .responses
            .first()
            .and_then(|it| it.partitions.first());
        let partition = partition.map(|it| {
            (
                it.error_code,
                it.current_leader.leader_epoch,
                it.current_leader.leader_id,
            )
        });
        let nodes = response.node_endpoints.iter();
        Self::new(
            response.error_code,
            partition,
            nodes.map(|it| (it.node_id, &*it.host, it.port)),
        )
    }

    pub fn of_fetch_snapshot(response: &fetch_snapshot::FetchSnapshotResponse<'_>) -> Self {
        let partition = response.topics.first().and_then(|it| it.partitions.first());
        let partition = partition.map(|it| {
            (
                it.error_code,
                it.current_leader.leader_epoch,
                it.current_leader.leader_id,
            )
        });
        let nodes = response.node_endpoints.iter();
        Self::new(
            response.error_code,
            partition,
            nodes.map(|it| (it.node_id, &*it.host, i32::from(it.port))),
        )
    }

    /// Whether its epoch and leader can be relied on, and no setting is wrong.
    pub fn is_about_elections(&self) -> bool {
        matches!(
            self.error,
            ErrorCode::None
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::UnknownLeaderEpoch
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::BrokerNotAvailable
        )
    }

    /// `partition` has the error, the epoch and the leader; `nodes` have ids, hosts and ports.
    fn new<'a>(
        refusal: i16,
        partition: Option<(i16, i32, i32)>,
        mut nodes: impl Iterator<Item = (i32, &'a str, i32)>,
    ) -> Self {
        let (error, epoch, leader) = match partition {
            Some(partition) if refusal == 0 => partition,
            _ if refusal == 0 => (ErrorCode::UnknownServerError.code(), -1, -1),
            _ => (refusal, -1, -1),
        };
        let node = nodes.find(|(id, host, _)| *id == leader && !host.is_empty());
        Self {
            error: error_of(error),
            epoch: LeaderEpoch(epoch),
            leader: (leader >= 0).then_some(BrokerId(leader)),
            leader_endpoint: node.and_then(|(_, host, port)| {
                Some(RaftEndpoint {
                    host: host.to_owned(),
                    port: port.try_into().ok()?,
                })
            }),
            is_vote_granted: false,
        }
    }
}
