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

use self::follower::ShardPreference;
use self::producer::OwnerStreak;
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
        self.has_fetched |= is_request_of(ApiKey::Fetch, frame);
    }

    /// The other shard that should serve `frame` and what follows. The connection must have no other request.
    pub fn next_shard(&mut self, shard: &Shard, frame: &Bytes) -> Option<ShardId> {
        if self.is_final || shard.count() == 1 {
            return None;
        }
        let is_produce = is_request_of(ApiKey::Produce, frame);
        if (is_produce || is_request_of(ApiKey::ShareFetch, frame)) && !self.has_fetched {
            let owner = || match is_produce {
                true => producer::only_owner(frame, shard),
                false => share::only_owner(frame, shard),
            };
            let to = self.streak.add(shard.id, owner)?;
            let counts = &shard.node.moved_producers;
            return self.moved.try_move(counts, shard.id.0, to.0).then_some(to);
        }
        if let Some(api) = member::HEARTBEATS
            .into_iter()
            .find(|it| is_request_of(*it, frame))
            && !self.has_fetched
        {
            let owner = member::coordinator_of(api, frame, shard)?;
            self.is_final = true;
            return (owner != shard.id).then_some(owner);
        }
        let preference = follower::shard_affinity_of(frame, |key| shard.owner_if_placed(key));
        self.is_final = preference != ShardPreference::Unknown;
        match preference {
            ShardPreference::Owner(owner) if owner != shard.id => Some(owner),
            _ => None,
        }
    }
}

fn is_request_of(api: ApiKey, frame: &[u8]) -> bool {
    frame.starts_with(&api.code().to_be_bytes())
}
