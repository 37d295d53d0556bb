//! The observer's requests, and their messages in each version.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::time::Duration;

use protocol::api::ApiKey;
use protocol::ids::{BrokerId, LeaderEpoch, Uuid};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use protocol::messages::fetch_snapshot::{
    FetchSnapshotRequest, RequestPartitionSnapshot, RequestSnapshotId, RequestTopicSnapshot,
};
use protocol::wire::{EncodeError, WireEncoder};

use crate::log_summary::RaftOffsetAndEpoch;
use crate::voter_set::{RaftEndpoint, RaftReplicaKey};

pub(crate) const METADATA_TOPIC_NAME: &str = "__cluster_metadata";

/// The size of Kafka's largest batch of metadata records.
const FETCH_BYTES_MAX: i32 = 8 << 20;
const SNAPSHOT_CHUNK_BYTES_MAX: i32 = 1 << 20;
/// From this version on, the replica id is in `replica_state`.
const FETCH_VERSION_WITH_REPLICA_STATE: i16 = 15;

/// The next request of an observer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftObserverRequest {
    /// How long to wait before it is sent.
    pub delay: Duration,
    /// The controller to send it to.
    pub destination: RaftEndpoint,
    /// How long to wait for the response. After that, the connection must be closed.
    pub timeout: Duration,
    /// What is requested.
    pub body: RaftObserverRequestBody,
    pub(super) cluster_id: String,
    pub(super) node_id: BrokerId,
    pub(super) directory_id: Uuid,
    pub(super) epoch: LeaderEpoch,
}

/// What an observer requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftObserverRequestBody {
    /// Batches of the log; the response goes to `on_fetch_response`.
    Fetch {
        /// The fetch offset, and the epoch that the leader must have up to there.
        from: RaftOffsetAndEpoch,
        /// How long the leader may wait for an append.
        wait_max: Duration,
    },
    /// Bytes of a snapshot; the response goes to `on_fetch_snapshot_response`.
    FetchSnapshot {
        /// The id of the snapshot.
        snapshot: RaftOffsetAndEpoch,
        /// The number of bytes that were received.
        position: u64,
    },
}

/// The cluster id, the sender and its epoch.
type RaftFetchSender<'a> = (&'a str, RaftReplicaKey, LeaderEpoch);

impl RaftObserverRequestBody {
    pub(crate) fn api(self) -> ApiKey {
        match self {
            Self::Fetch { .. } => ApiKey::Fetch,
            Self::FetchSnapshot { .. } => ApiKey::FetchSnapshot,
        }
    }

    pub(crate) fn versions(self) -> RangeInclusive<i16> {
        match self {
            // Controllers find the partition by its topic id, which earlier versions lack.
            Self::Fetch { .. } => 13..=17,
            Self::FetchSnapshot { .. } => 0..=1,
        }
    }
}

impl RaftObserverRequest {
    /// The API of the request.
    pub fn api(&self) -> ApiKey {
        self.body.api()
    }

    /// The versions in which it can be sent. The highest one that the controller has too is best.
    pub fn versions(&self) -> RangeInclusive<i16> {
        self.body.versions()
    }

    /// Writes the message, without a request header.
    pub fn encode(&self, out: &mut WireEncoder, version: i16) -> Result<(), EncodeError> {
        let key = RaftReplicaKey {
            id: self.node_id,
            directory: self.directory_id,
        };
        Self::encode_body(self.body, (&self.cluster_id, key, self.epoch), out, version)
    }

    pub(crate) fn encode_body(
        body: RaftObserverRequestBody,
        sender: RaftFetchSender<'_>,
        out: &mut WireEncoder,
        version: i16,
    ) -> Result<(), EncodeError> {
        match body {
            RaftObserverRequestBody::Fetch { from, wait_max } => {
                Self::fetch(sender, from, wait_max, version).encode(out, version)
            }
            RaftObserverRequestBody::FetchSnapshot { snapshot, position } => {
                Self::fetch_snapshot(sender, snapshot, position).encode(out, version)
            }
        }
    }

    fn fetch(
        (cluster_id, key, epoch): RaftFetchSender<'_>,
        from: RaftOffsetAndEpoch,
        wait: Duration,
        version: i16,
    ) -> FetchRequest<'_> {
        let partition = FetchPartition {
            current_leader_epoch: epoch.0,
            fetch_offset: from.offset.0,
            last_fetched_epoch: from.epoch.0,
            partition_max_bytes: FETCH_BYTES_MAX,
            replica_directory_id: key.directory,
            ..FetchPartition::default()
        };
        let mut request = FetchRequest {
            cluster_id: Some(Cow::Borrowed(cluster_id)),
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            max_bytes: FETCH_BYTES_MAX,
            topics: vec![FetchTopic {
                topic: Cow::Borrowed(METADATA_TOPIC_NAME),
                topic_id: Uuid::METADATA_TOPIC,
                partitions: vec![partition],
            }],
            ..FetchRequest::default()
        };
        match version >= FETCH_VERSION_WITH_REPLICA_STATE {
            true => request.replica_state.replica_id = key.id.0,
            false => request.replica_id = key.id.0,
        }
        request
    }

    fn fetch_snapshot(
        (cluster_id, key, epoch): RaftFetchSender<'_>,
        id: RaftOffsetAndEpoch,
        position: u64,
    ) -> FetchSnapshotRequest<'_> {
        let partition = RequestPartitionSnapshot {
            partition: 0,
            current_leader_epoch: epoch.0,
            snapshot_id: RequestSnapshotId {
                end_offset: id.offset.0,
                epoch: id.epoch.0,
            },
            position: i64::try_from(position).unwrap_or(i64::MAX),
            replica_directory_id: key.directory,
        };
        FetchSnapshotRequest {
            cluster_id: Some(Cow::Borrowed(cluster_id)),
            replica_id: key.id.0,
            max_bytes: SNAPSHOT_CHUNK_BYTES_MAX,
            topics: vec![RequestTopicSnapshot {
                name: Cow::Borrowed(METADATA_TOPIC_NAME),
                partitions: vec![partition],
            }],
        }
    }
}
