//! What a fetch request says about all its partitions, in the light of its version and of the client's quota.

use std::time::{Duration, Instant};

use config::replication::ReadReplicaSelectionPolicy;
use engine::ReaderId;
use protocol::ids::{BrokerEpoch, BrokerId};
use protocol::messages::fetch::in_frame::FetchRequest;

use crate::request::ApiRequest;
use crate::shard::Shard;
use crate::shard_requests::fetch_records::{
    FetchIsolation, FetchingReplica, FirstBatch, ReadParams,
};
use crate::shard_requests::readable_replicas::ReadableReplicas;

// The first versions of Fetch with these properties.
pub const FORMAT_1_SINCE: i16 = 2;
const WHOLE_FIRST_BATCH_SINCE: i16 = 3;
pub const FORMAT_2_SINCE: i16 = 4;
pub const STORAGE_ERROR_SINCE: i16 = 6;
const SESSIONS_SINCE: i16 = 7;
const ZSTD_SINCE: i16 = 10;
/// Clients read from followers, and send their rack (KIP-392).
const ANY_REPLICA_SINCE: i16 = 11;
const TOPIC_ID_SINCE: i16 = 13;
/// Followers use another field, with the epoch of their registration.
const REPLICA_STATE_SINCE: i16 = 15;

/// The id in place of a broker's. Tools that compare replicas have another negative one.
const CONSUMER: i32 = -1;
/// The epoch of a request for a new session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that uses no session, or ends one.
pub const FINAL_EPOCH: i32 = -1;

pub struct FetchParams {
    pub read: ReadParams,
    pub min_bytes: u64,
    pub deadline: Instant,
}

/// The session fields of a request.
#[derive(Debug, Clone, Copy, Default)]
pub struct SessionClaim {
    /// 0 for none.
    pub id: i32,
    pub epoch: i32,
    /// Whether topics are identified by id, and not by name.
    pub has_topic_ids: bool,
    pub is_follower: bool,
}

impl SessionClaim {
    pub fn of(request: &ApiRequest, body: &FetchRequest<'_>) -> SessionClaim {
        let (id, epoch) = match request.version() {
            ..SESSIONS_SINCE => (0, FINAL_EPOCH),
            _ => (body.session_id, body.session_epoch),
        };
        SessionClaim {
            id,
            epoch,
            has_topic_ids: request.version() >= TOPIC_ID_SINCE,
            is_follower: replica_of(request, body).0 >= 0,
        }
    }

    /// Whether the request continues a session and contains only changes.
    pub fn is_incremental(&self) -> bool {
        self.epoch != INITIAL_EPOCH && self.epoch != FINAL_EPOCH
    }
}

impl FetchParams {
    pub fn of(shard: &Shard, request: &ApiRequest, body: &FetchRequest<'_>) -> FetchParams {
        let (version, (replica, epoch)) = (request.version(), replica_of(request, body));
        let max_bytes = (body.max_bytes.max(0) as usize).min(shard.config.fetch_max_bytes);
        let max_bytes = max_bytes.min(request.quotas.fetch_bytes_max());
        let near = || replicas_for(shard, request, &body.rack_id);
        let (isolation, replicas) = match (replica, body.isolation_level) {
            (0.., _) => (FetchIsolation::LogEnd, ReadableReplicas::Leader),
            (..CONSUMER, _) => (FetchIsolation::OwnLogEnd, ReadableReplicas::Any),
            (CONSUMER, 1) => (FetchIsolation::ReadCommitted, near()),
            (CONSUMER, _) => (FetchIsolation::ReadUncommitted, near()),
        };
        let read = ReadParams {
            reader: match replica {
                0.. => ReaderId::of(replica),
                _ => ReaderId::of(request.peer),
            },
            isolation,
            follower: (replica >= 0).then_some(FetchingReplica {
                broker: BrokerId(replica),
                broker_epoch: BrokerEpoch(epoch),
            }),
            replicas,
            supports_batches: version >= FORMAT_2_SINCE,
            supports_zstd: version >= ZSTD_SINCE,
            max_bytes,
            first_batch: match version {
                ..WHOLE_FIRST_BATCH_SINCE => FirstBatch::Limited,
                _ => FirstBatch::Whole,
            },
        };
        let min_bytes = (body.min_bytes.max(0) as u64).min(max_bytes as u64);
        FetchParams {
            read,
            min_bytes,
            deadline: ring::timer::now() + Duration::from_millis(body.max_wait_ms.max(0) as u64),
        }
    }
}

/// The id of the broker that fetches, and the epoch of its registration.
fn replica_of(request: &ApiRequest, body: &FetchRequest<'_>) -> (i32, i64) {
    let state = &body.replica_state;
    match request.version() {
        ..REPLICA_STATE_SINCE => (body.replica_id, -1),
        _ => (state.replica_id, state.replica_epoch),
    }
}

/// The replicas that a consumer may read from: those of its own rack, if `replica.selector.class` is rack-aware.
fn replicas_for(shard: &Shard, request: &ApiRequest, rack: &str) -> ReadableReplicas {
    if request.version() < ANY_REPLICA_SINCE {
        return ReadableReplicas::Leader;
    }
    if rack.is_empty()
        || shard.config.replication.replica_selector == ReadReplicaSelectionPolicy::Leader
    {
        return ReadableReplicas::Any;
    }
    let image = shard.image();
    let listener = shard.node.listener_names.name(request.listener);
    let near = image.brokers().filter(|broker| {
        let is_in_rack = broker.rack.as_deref() == Some(rack);
        is_in_rack && !broker.fenced && broker.endpoint(&listener).is_some()
    });
    ReadableReplicas::Near(near.map(|broker| broker.id).collect())
}
