//! Fetches of followers, in a session (KIP-227). A session may have thousands of
//! partitions: their state is kept by the shards that own them, which return only those that
//! changed (`shard_requests/follower_fetch_sessions`).
//!
//! Invariant: the epoch of a session counts its fetches; a fetch with another epoch is rejected.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

use node::TopicIdPartition;
use node::metrics::scalars::{ShardGaugeGuard, ShardGaugeKind};
use node::state::integer_hash_map::TrustedKeyMap;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};
use replication::fetch_linger::FetchLinger;

use super::byte_budget::FetchByteBudget;
use super::response::{respond, session_error};
use super::session::{
    CACHED_PARTITIONS_MAX, EVICTION_AFTER, FetchPartitionKey, FetchSessionMetadata, INITIAL_EPOCH,
    RequestedPartition, SessionIds, TopicNaming, next_epoch,
};
use super::{FetchParams, limit, read_part, reject};
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::services::PerShardService;
use crate::shard::{Shard, ShardId};
use crate::shard_requests::delayed_fetch::{Next, read_until_enough};
use crate::shard_requests::fetch_records::{LogReadResult, PartitionToFetch};
use crate::shard_requests::fetch_watchers::{DelayedFetchId, WakeAfter};
use crate::shard_requests::follower_fetch_sessions::{
    FollowerFetchShardRequest, FollowerFetchShardResponse, SessionKey, SessionRead, ShardSessions,
};
use crate::shard_requests::leader_throttle::count_sent;

/// The sessions of followers whose connections are on one shard.
pub struct FollowerSessions {
    by_id: HashMap<i32, FollowerFetchSession>,
    slots_max: usize,
    ids: SessionIds,
    /// The number of sessions that have existed.
    count: u64,
}

impl PerShardService for RefCell<FollowerSessions> {}

struct FollowerFetchSession {
    number: u64,
    epoch: i32,
    last_used: Instant,
    linger: FetchLinger,
    /// The number of partitions on each shard.
    partitions: Vec<usize>,
    _counted: ShardGaugeGuard,
}

/// The session of a fetch under way.
pub(super) struct FollowerFetchContext {
    id: i32,
    /// The epoch after this fetch.
    epoch: i32,
    number: u64,
    linger: FetchLinger,
    partitions: Vec<usize>,
}

impl FollowerSessions {
    /// A cache of up to `slots_max` sessions.
    pub fn new(slots_max: usize, ids: SessionIds) -> FollowerSessions {
        FollowerSessions {
            by_id: HashMap::new(),
            slots_max,
            ids,
            count: 0,
        }
    }

    /// Creates a session on a node with `shards` shards, if there is room.
    fn create(&mut self, shards: usize, now: Instant) -> Option<FollowerFetchContext> {
        if self.by_id.len() >= self.slots_max {
            return None;
        }
        let id = self.ids.next(|id| self.by_id.contains_key(&id));
        self.count += 1;
        let session = FollowerFetchSession {
            number: self.count,
            epoch: next_epoch(INITIAL_EPOCH),
            last_used: now,
            linger: FetchLinger::default(),
            partitions: vec![0; shards],
            _counted: ShardGaugeGuard::new(ShardGaugeKind::FetchSessions),
        };
        let fetch = FollowerFetchContext::of(id, &session);
        self.by_id.insert(id, session);
        Some(fetch)
    }

    fn resume(
        &mut self,
        claim: FetchSessionMetadata,
        now: Instant,
    ) -> Option<Result<FollowerFetchContext, ErrorCode>> {
        let session = self.by_id.get_mut(&claim.id)?;
        if session.epoch != claim.epoch {
            return Some(Err(ErrorCode::InvalidFetchSessionEpoch));
        }
        session.epoch = next_epoch(session.epoch);
        session.last_used = now;
        Some(Ok(FollowerFetchContext::of(claim.id, session)))
    }

    /// Ends a fetch. Returns false if the session has ended or continued meanwhile.
    fn end_fetch(&mut self, fetch: &FollowerFetchContext) -> bool {
        match self.by_id.get_mut(&fetch.id) {
            Some(session) if (session.number, session.epoch) == (fetch.number, fetch.epoch) => {
                session.partitions.clone_from(&fetch.partitions);
                session.linger = fetch.linger.clone();
                true
            }
            _ => false,
        }
    }

    /// Removes the session that a follower replaces, and those of followers that are gone.
    fn remove_old(&mut self, replaced: i32, now: Instant) -> Vec<FollowerFetchSession> {
        let is_old = |id: &i32, session: &mut FollowerFetchSession| {
            *id == replaced || now.duration_since(session.last_used) >= EVICTION_AFTER
        };
        let old = self.by_id.extract_if(is_old);
        old.map(|(_, session)| session).collect()
    }

    fn partitions(&self) -> usize {
        self.by_id.values().flat_map(|it| &it.partitions).sum()
    }
}

impl FollowerFetchContext {
    fn of(id: i32, session: &FollowerFetchSession) -> FollowerFetchContext {
        FollowerFetchContext {
            id,
            epoch: session.epoch,
            number: session.number,
            linger: session.linger.clone(),
            partitions: session.partitions.clone(),
        }
    }

    fn is_empty(&self) -> bool {
        self.partitions.iter().all(|partitions| *partitions == 0)
    }
}

/// Begins a fetch. Returns `None` if it is to be handled like a consumer's: without a session, or in
/// one that [`super::FetchSessionCache`] has.
pub(super) fn begin(
    shard: &Rc<Shard>,
    claim: FetchSessionMetadata,
    now: Instant,
) -> Option<Result<FollowerFetchContext, ErrorCode>> {
    if !claim.is_follower || claim.naming == TopicNaming::ByName {
        return None;
    }
    let sessions = shard.service::<RefCell<FollowerSessions>>();
    if claim.is_incremental() {
        return sessions.borrow_mut().resume(claim, now);
    }
    let old = sessions.borrow_mut().remove_old(claim.id, now);
    old.iter().for_each(|session| end(shard, session));
    if claim.epoch != INITIAL_EPOCH || sessions.borrow().partitions() > CACHED_PARTITIONS_MAX {
        return None;
    }
    sessions.borrow_mut().create(shard.count(), now).map(Ok)
}

/// Ends a session on the shards that own its partitions.
fn end(shard: &Rc<Shard>, session: &FollowerFetchSession) {
    let key = SessionKey {
        connection_shard: shard.id,
        number: session.number,
    };
    for owner in 0..session.partitions.len() {
        shard.post_to(ShardId(owner), move |there| {
            there.service::<ShardSessions>().end(there, key);
        });
    }
}

/// Ends the session with this id on drop, unless the id is taken. A fetch is dropped with its connection, and the
/// follower's next one may be on another shard, where it would not replace the session.
struct EndOnDrop<'a> {
    shard: &'a Rc<Shard>,
    id: Option<i32>,
}

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        let Some(id) = self.id else {
            return;
        };
        let sessions = self.shard.service::<RefCell<FollowerSessions>>();
        let ended = sessions.borrow_mut().by_id.remove(&id);
        ended.iter().for_each(|session| end(self.shard, session));
    }
}

/// Handles a fetch that adds partitions to its session or removes them.
pub(super) async fn fetch(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    mut session: FollowerFetchContext,
    limits: FetchParams,
    changes: SessionChanges,
) -> RequestOutcome {
    let mut ending = EndOnDrop {
        shard,
        id: Some(session.id),
    };
    let mut changed = read_changed(shard, request, &limits, &mut session, changes).await;
    let sessions = shard.service::<RefCell<FollowerSessions>>();
    let is_current = sessions.borrow_mut().end_fetch(&session);
    let has_room = sessions.borrow().partitions() <= CACHED_PARTITIONS_MAX;
    if is_current && has_room && !session.is_empty() {
        ending.id = None;
    }
    drop(ending);
    if !is_current || !has_room {
        return session_error(request, ErrorCode::FetchSessionIdNotFound);
    }
    let reads = changed.within(&limits);
    let reads = reads.inspect(|(_, _, read)| count_sent(shard, read));
    let session_id = if session.is_empty() { 0 } else { session.id };
    respond(request, session_id, reads, TopicNaming::ById)
}

/// Reads from the shards. If they have too few bytes, it waits for more or for the end of the wait time, and
/// reads again.
async fn read_changed(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    limits: &FetchParams,
    session: &mut FollowerFetchContext,
    mut changes: SessionChanges,
) -> ChangedPartitions {
    let mut changed = ChangedPartitions {
        reads: std::mem::take(&mut changes.rejected),
        places: TrustedKeyMap::default(),
    };
    let mut appends = 0;
    let read = async |attempt, id: Option<DelayedFetchId>| {
        let may_wait = id.is_some();
        let owners = changes.owners(session);
        let gather = session.linger.next(ring::timer::now());
        let gather = gather.filter(|gather| may_wait && gather.appends > appends);
        let missing = gather.map_or(0, |gather| gather.appends - appends);
        let min_bytes = limits.min_bytes as u64;
        let shard_request = |owner: usize| FollowerFetchShardRequest {
            session: SessionKey {
                connection_shard: shard.id,
                number: session.number,
            },
            follower: limits.follower.expect("the session is a follower's"),
            attempt,
            named: std::mem::take(&mut changes.named[owner]),
            forgotten: std::mem::take(&mut changes.forgotten[owner]),
            max_bytes: limits.max_bytes,
            min_bytes,
            // One of several shards is expected to contribute only its share.
            watch: id.map(|fetch| WakeAfter {
                fetch,
                bytes: min_bytes.div_ceil(owners.len() as u64),
            }),
            linger_appends: missing.div_ceil(owners.len() as u32),
        };
        let shard_requests: Vec<_> = owners.iter().copied().map(shard_request).collect();
        let send =
            |(owner, request): (&usize, _)| (*owner, shard.send_request(ShardId(*owner), request));
        let pending: Vec<_> = owners.iter().zip(shard_requests).map(send).collect();
        for (owner, pending) in pending {
            let shard_response: FollowerFetchShardResponse = pending.await;
            session.partitions[owner] = shard_response.partitions;
            appends = shard_response.appends.saturating_add(appends);
            for read in shard_response.reads {
                changed.add(read);
            }
        }
        let gather = gather.filter(|gather| gather.appends > appends);
        let is_gathered = gather.is_none() || changed.is_urgent();
        if !may_wait || session.is_empty() || changed.is_enough(limits) && is_gathered {
            session.linger.on_response(appends, ring::timer::now());
            return Next::Respond(());
        }
        gather.map_or(Next::Wait, |gather| Next::WaitUntil(gather.until))
    };
    read_until_enough(shard, request, Some(limits.deadline), read).await;
    changed
}

/// The changes of a session in a request, by the shard that owns the partitions.
pub(super) struct SessionChanges {
    named: Vec<Vec<PartitionToFetch>>,
    forgotten: Vec<Vec<TopicIdPartition>>,
    /// A follower names these again later. Until then they are not in the session.
    rejected: Vec<SessionRead>,
}

impl SessionChanges {
    pub fn new(
        shard: &Shard,
        named: Vec<RequestedPartition>,
        forgotten: Vec<FetchPartitionKey>,
    ) -> SessionChanges {
        let mut changes = SessionChanges {
            named: (0..shard.count()).map(|_| Vec::new()).collect(),
            forgotten: vec![Vec::new(); shard.count()],
            rejected: Vec::new(),
        };
        let key_of = |target: &FetchPartitionKey| TopicIdPartition {
            topic_id: target.topic_id,
            partition: target.partition,
        };
        for part in named {
            let key = key_of(&part.target);
            match reject(shard, &part) {
                None => changes.named[shard.owner(&key).0].push(read_part(key, &part)),
                Some(error) => {
                    changes.forget(shard, key);
                    changes.rejected.push(SessionRead {
                        key,
                        max_bytes: 0,
                        has_changed: true,
                        read: LogReadResult::failed(error),
                    });
                }
            }
        }
        for target in &forgotten {
            changes.forget(shard, key_of(target));
        }
        changes
    }

    /// A partition without an owner may still be in the session on the shard that had its replica.
    fn forget(&mut self, shard: &Shard, key: TopicIdPartition) {
        match shard.owner_if_placed(&key) {
            Some(owner) => self.forgotten[owner.0].push(key),
            None => self.forgotten.iter_mut().for_each(|keys| keys.push(key)),
        }
    }

    /// The shards to read from. Each is the first of them in turn, since the first may use up the response.
    fn owners(&self, session: &FollowerFetchContext) -> Vec<usize> {
        let shards = session.partitions.len();
        let in_turn = (0..shards).map(|n| (n + session.epoch as usize) % shards);
        in_turn
            .filter(|owner| session.partitions[*owner] > 0 || !self.named[*owner].is_empty())
            .collect()
    }
}

/// The partitions with new records or a changed state for a follower.
struct ChangedPartitions {
    reads: Vec<SessionRead>,
    places: TrustedKeyMap<TopicIdPartition, usize>,
}

impl ChangedPartitions {
    /// Adds a result, or replaces an earlier one of the same partition.
    fn add(&mut self, new: SessionRead) {
        let place = *self.places.entry(new.key).or_insert(self.reads.len());
        match self.reads.get_mut(place) {
            None => self.reads.push(new),
            Some(known) => {
                *known = SessionRead {
                    has_changed: new.has_changed || known.has_changed,
                    ..new
                };
            }
        }
    }

    fn is_enough(&self, limits: &FetchParams) -> bool {
        let bytes = self.reads.iter().map(|it| it.read.available_bytes);
        bytes.fold(0, u64::saturating_add) >= limits.min_bytes as u64 || self.is_urgent()
    }

    fn is_urgent(&self) -> bool {
        self.reads.iter().any(|it| it.read.is_urgent())
    }

    /// Applies the limits of the response. Returns the partitions in it, with their topics.
    fn within(
        &mut self,
        limits: &FetchParams,
    ) -> impl Iterator<Item = ((&str, Uuid), PartitionIndex, &mut LogReadResult)> {
        let mut allowance = FetchByteBudget::new(limits.max_bytes as u32, limits.first_batch);
        self.reads.iter_mut().filter_map(move |it| {
            limit(&mut allowance, it.max_bytes as u32, &mut it.read);
            let is_included = it.has_changed || it.read.bytes() > 0;
            let key = it.key;
            is_included.then_some((("", key.topic_id), key.partition, &mut it.read))
        })
    }
}
