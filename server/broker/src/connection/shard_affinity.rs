//! Decides when a connection moves to the shard that owns its partitions, so that its requests need no other core.
//!
//! A follower (`follower`) and a member of a consumer group (`member`) move at most once. A producer moves whenever it keeps
//! writing to one other shard (`producer`), and a `share` consumer likewise. Only a follower moves after a Fetch.
//!
//! When the number of active shards changes, all of that begins again: each connection that produces or fetches goes to
//! the active shard that stands for its first one. A consumer takes its fetch session along.

mod follower;
mod member;
mod producer;
mod share;

use std::rc::Rc;

use bytes::Bytes;
use node::state::moved_producers::MovedProducerCountGuard;
use protocol::api::ApiKey;

use self::follower::ShardPreference;
use self::producer::OwnerStreak;
use super::ClientConnection;
use crate::fetch::{Fetches, MovedSession};
use crate::shard::memory_admission::ExceedPermit;
use crate::shard::{Shard, ShardId};

/// What a connection's requests have shown so far. It moves with the connection.
#[derive(Default)]
pub struct ShardAffinity {
    /// The shard that has served the connection first.
    home: usize,
    /// The number of active shards for which the other fields hold.
    active: usize,
    has_fetched: bool,
    /// Whether a fetch or a heartbeat has shown where the connection belongs.
    is_final: bool,
    streak: OwnerStreak,
    moved: MovedProducerCountGuard,
    session: Option<Box<MovedSession>>,
}

impl ShardAffinity {
    pub fn new(shard: &Shard) -> ShardAffinity {
        ShardAffinity {
            home: shard.id.0,
            active: shard.count(),
            ..ShardAffinity::default()
        }
    }

    /// The request in `frame` is served on this shard.
    #[inline]
    pub fn on_request(&mut self, frame: &[u8]) {
        self.has_fetched |= is_request_of(ApiKey::Fetch, frame);
    }

    /// The other shard that should serve `frame` and what follows. If there is one, no request is in progress.
    pub async fn next_shard(
        &mut self,
        shard: &Rc<Shard>,
        connection: &ClientConnection,
        frame: &Bytes,
        priority: &mut Option<ExceedPermit>,
    ) -> Option<ShardId> {
        if let Some(session) = self.session.take() {
            Fetches::of(shard).adopt_session(shard, *session);
        }
        let is_held = || connection.throttle.planned_end().is_some() || shard.is_stopping();
        let is_outdated = self.active != shard.node.active_shards()
            && (is_request_of(ApiKey::Produce, frame) || is_request_of(ApiKey::Fetch, frame));
        if is_outdated && !is_held() && !connection.is_idle() {
            // A busy producer always has requests in flight.
            *priority = None;
            connection.responses.wait_below(1).await;
        }
        if is_held() || !connection.is_idle() || connection.is_sending() {
            return None;
        }
        let first = is_outdated.then(|| self.restart(shard, connection, frame));
        first.flatten().or_else(|| self.owner(shard, frame))
    }

    fn restart(
        &mut self,
        shard: &Rc<Shard>,
        connection: &ClientConnection,
        frame: &Bytes,
    ) -> Option<ShardId> {
        *self = ShardAffinity {
            home: self.home,
            active: shard.node.active_shards(),
            ..ShardAffinity::default()
        };
        let to = Some(ShardId(self.home % self.active)).filter(|to| *to != shard.id);
        if let Some(fetch) = follower::fetch_in(frame) {
            let take =
                || Fetches::of(shard).take_session(fetch.session_id, &connection.principal());
            match fetch.replica_state.replica_id {
                // Only the first fetch of a session shows where a follower belongs.
                0.. => drop(take()),
                _ => self.session = to.and_then(|_| take()).map(Box::new),
            }
        }
        to
    }

    fn owner(&mut self, shard: &Shard, frame: &Bytes) -> Option<ShardId> {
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
