//! What a fetcher and the owners of its partitions tell each other.
//!
//! Invariant: an owner follows each [`Event`] with a [`Change`] of that partition, at once or when its log is ready, unless
//! such a change was already on its way. Until then the fetcher leaves the partition out.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use node::TopicIdPartition;
use protocol::api::ApiKey;
use protocol::wire::{EncodeError, WireEncoder};
use replication::{FollowerFetchPosition, LeaderFetchResult};

use super::{ReplicaFetcherManager, Source};
use crate::outbound::connection::ResponseFrame;
use crate::partition::append_as_follower::LeaderOffsets;
use crate::shard::Shard;
use crate::shard::messaging::{Responder, ShardRequest};

/// From an owner to its fetcher.
pub(super) enum Change {
    /// A partition of this topic. Another change says how it begins.
    Add(Arc<str>),
    /// The next request names the partition.
    Fetch(Wanted),
    /// The response had no records, and the leader's session can stay as it is.
    Continue(Wanted),
    /// The owner gets [`Event::PauseEnded`] at this time.
    Pause(Instant),
    /// The next change is not expected soon.
    Stop,
    Remove,
}

#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub position: FollowerFetchPosition,
    /// Whether `follower.replication.throttled.rate` applies.
    pub is_throttled: bool,
    pub is_catching_up: bool,
}

/// From a fetcher to an owner.
pub(super) enum Event {
    Response(PartitionResponse),
    PauseEnded,
}

pub(super) struct PartitionResponse {
    pub requested: FollowerFetchPosition,
    pub result: LeaderFetchResult,
    /// A slice of the leader's response.
    pub records: Bytes,
    pub offsets: LeaderOffsets,
}

pub(super) type Changes = Vec<(TopicIdPartition, Change)>;
pub(super) type Events = Vec<(TopicIdPartition, Event)>;

/// An owner's request other than Fetch, which the fetcher sends between two fetches.
pub(super) struct LeaderRequest {
    pub source: Source,
    pub api: ApiKey,
    pub version: i16,
    pub encode: Encode,
}

type Encode = Box<dyn FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError> + Send>;

impl ShardRequest for LeaderRequest {
    /// `None` if the connection has failed, which the fetcher logs.
    type Response = Option<ResponseFrame>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        ReplicaFetcherManager::fetcher(shard, self.source).add_request(self, done);
    }
}
