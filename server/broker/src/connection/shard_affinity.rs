//! Decides when a connection moves to the shard that owns its partitions, so that its requests need no other core.
//!
//! A follower (`follower`) and a member of a consumer group (`member`) move at most once. A producer moves whenever it keeps
//! writing to one other shard (`producer`), and a `share` consumer likewise. Only a follower moves after a Fetch: fetch sessions stay on their shard.

mod follower;
mod member;
mod producer;
mod share;

use bytes::Bytes;
use node::state::moved_producers::MovedProducerCountGuard;
use protocol::api::ApiKey;

use self::producer::OwnerStreak;
use crate::request::peek_api;
use crate::shard::{Shard, ShardId};

/// What a connection's requests have shown so far. It moves with the connection.
#[derive(Default)]
pub struct ShardAffinity {
    has_fetched: bool,
    /// Whether a fetch or a heartbeat has shown where the connection belongs.
    is_final: bool,
    streak: OwnerStreak,
    moved: MovedProducerCountGuard,
}

impl ShardAffinity {
    /// The request in `frame` is served on this shard.
    #[inline]
    pub fn on_request(&mut self, frame: &[u8]) {
        self.has_fetched |= peek_api(frame) == Some(ApiKey::Fetch);
    }

    /// The other shard that should serve `frame` and what follows. The connection must have no other request.
    pub fn next_shard(&mut self, shard: &Shard, frame: &Bytes) -> Option<ShardId> {
        if self.is_final || shard.count() == 1 {
            return None;
        }
        let owner = match peek_api(frame)? {
            ApiKey::Fetch => {
                follower::shard_affinity_of(frame, shard.id, |key| shard.owner_if_placed(key))?
            }
            _ if self.has_fetched => return None,
            ApiKey::Produce => return self.follow(shard, || producer::only_owner(frame, shard)),
            ApiKey::ShareFetch => return self.follow(shard, || share::only_owner(frame, shard)),
            api if member::HEARTBEATS.contains(&api) => member::coordinator_of(api, frame, shard)?,
            _ => return None,
        };
        self.is_final = true;
        (owner != shard.id).then_some(owner)
    }

    /// The other shard that has owned the partitions of several requests in a row, if the connection may move there.
    fn follow(&mut self, here: &Shard, owner: impl FnOnce() -> Option<ShardId>) -> Option<ShardId> {
        let to = self.streak.add(here.id, owner)?;
        let counts = &here.node.moved_producers;
        self.moved.try_move(counts, here.id.0, to.0).then_some(to)
    }
}
