//! The fetch sessions of one shard's connections, with their ids, epochs and limits (KIP-227).
//!
//! A client that reconnects to another shard creates a new one, as after an eviction.
//! Followers have room of their own, so consumers cannot evict their sessions.
//!
//! Invariants: the epoch of a session counts its fetches, and a fetch with another epoch is rejected. A running fetch has
//! its session to itself.

use std::collections::HashMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use logging::rate_limit::LineLimit;
use node::metrics::scalars::{ShardCounterKind, ShardGaugeGuard, ShardGaugeKind};
use node::state::fetch_sessions::{FetchSessionCounts, SessionCount};
use protocol::error::ErrorCode;
use protocol::messages::fetch::in_frame::FetchRequest;
use security::principal::KafkaPrincipal;

use super::Fetches;
use super::params::{INITIAL_EPOCH, SessionClaim};
use super::session::Session;
use crate::request::ApiRequest;
use crate::shard::Shard;

/// A session that was used within this time is only evicted for a larger one.
const EVICTION_AFTER: Duration = Duration::from_secs(120);
/// The limit of partitions in a shard's sessions of consumers, and in those of followers. Beyond it
/// no sessions are created, and a session that grows is deleted, so that its client creates a new one.
const PARTITIONS_MAX: usize = 256 * 1024;
/// The same for the node.
const NODE_PARTITIONS_MAX: usize = 8 * PARTITIONS_MAX;

pub struct SessionCache {
    by_id: HashMap<i32, Cached>,
    /// That of consumers, and that of followers.
    rooms: [Room; 2],
    /// The number of sessions that have existed, also for single fetches.
    count: u64,
    /// The ids of this shard, and the last that was used.
    ids: (Range<i32>, i32),
}

struct Room {
    /// Shards that add a session at the same moment may each take the last slot.
    slots_max: usize,
    of_node: Arc<SessionCount>,
    /// This many it may have even while other shards have all slots, since it cannot evict their sessions.
    own_slots: usize,
    /// Those of this shard.
    sessions: usize,
    partitions: usize,
}

struct Cached {
    /// With the epoch of its next fetch.
    claim: SessionClaim,
    /// The only principal that may use it, since its id can be guessed and its responses name its topics. `None`
    /// without an authorizer.
    owner: Option<KafkaPrincipal>,
    last_used: Instant,
    size: usize,
    /// `None` during a fetch.
    session: Option<Box<Session>>,
    _counted: ShardGaugeGuard,
}

impl Fetches {
    /// Takes the session that a request continues, or begins a new one. Without [`Session::keep`] it ends on drop, since
    /// its client would not know what it has got.
    pub(super) fn open(
        self: &Rc<Self>,
        shard: &Shard,
        request: &ApiRequest,
        body: &FetchRequest<'_>,
    ) -> Result<Box<Session>, ErrorCode> {
        let (mut claim, mut cache) = (SessionClaim::of(request, body), self.cache.borrow_mut());
        let owner = (shard.config.authorizer.is_some()).then(|| request.principal.clone());
        let mut session = if claim.is_incremental() {
            cache.resume(claim, &owner, ring::timer::now())?
        } else {
            cache.close(std::mem::take(&mut claim.id), &request.principal);
            cache.count += 1;
            let number = cache.count * shard.count() as u64 + shard.id.0 as u64;
            Session::new(Rc::downgrade(self), number, shard.routes_version())
        };
        (session.claim, session.owner) = (claim, owner);
        Ok(session)
    }
}

impl Session {
    /// Ends a session that has grown beyond the limit.
    pub fn check_size(self: Box<Self>) -> Result<Box<Self>, ErrorCode> {
        let fetches = self.shard_fetches();
        let fits = fetches.cache.borrow_mut().resize(self.claim.id, self.size);
        fits.then_some(self)
            .ok_or(ErrorCode::FetchSessionIdNotFound)
    }

    /// The id for the response, which is 0 if the session ends with it.
    pub fn admit(&mut self) -> Result<i32, ErrorCode> {
        let claim = self.claim;
        // A follower that knows of a topic before its leader then names it again, and can still be moved to its shard.
        let is_useless =
            claim.is_follower && self.reads.iter().all(|it| it.1.error != ErrorCode::None);
        let fetches = self.shard_fetches();
        let mut cache = fetches.cache.borrow_mut();
        self.claim.id = match claim.epoch {
            _ if self.entries.is_empty() => {
                cache.remove(claim.id);
                0
            }
            INITIAL_EPOCH if !is_useless => {
                cache.add(claim, self.owner.clone(), self.size, ring::timer::now())
            }
            _ if claim.id == 0 || cache.by_id.contains_key(&claim.id) => claim.id,
            _ => return Err(ErrorCode::FetchSessionIdNotFound),
        };
        Ok(self.claim.id)
    }

    /// The client gets the response, so its next fetch may continue the session.
    pub fn keep(mut self: Box<Self>) {
        let (id, fetches) = (std::mem::take(&mut self.claim.id), self.shard_fetches());
        if let Some(cached) = fetches.cache.borrow_mut().by_id.get_mut(&id) {
            (cached.session, cached.last_used) = (Some(self), ring::timer::now());
        }
    }

    fn shard_fetches(&self) -> Rc<Fetches> {
        self.fetches.upgrade().expect("a fetch runs on its shard")
    }
}

impl SessionCache {
    pub fn of(shard: &Shard) -> SessionCache {
        let slots = shard.config.max_incremental_fetch_session_cache_slots;
        let count = i32::MAX / shard.count() as i32 - 1;
        let first = shard.id.0 as i32 * count + 1;
        let mut cache = SessionCache::new(
            slots,
            shard.node.fetch_sessions.clone(),
            first..first + count,
        );
        (cache.rooms.iter_mut()).for_each(|it| it.own_slots = slots / 2 / shard.count());
        cache
    }

    fn new(slots_max: usize, counts: FetchSessionCounts, ids: Range<i32>) -> SessionCache {
        SessionCache {
            by_id: HashMap::new(),
            rooms: counts.map(|of_node| Room {
                slots_max,
                of_node,
                own_slots: 0,
                sessions: 0,
                partitions: 0,
            }),
            count: 0,
            ids: (ids.clone(), ids.end - 1),
        }
    }

    fn resume(
        &mut self,
        claim: SessionClaim,
        owner: &Option<KafkaPrincipal>,
        now: Instant,
    ) -> Result<Box<Session>, ErrorCode> {
        let is_own =
            |it: &&mut Cached| it.owner == *owner && it.claim.is_follower == claim.is_follower;
        let cached = self.by_id.get_mut(&claim.id).filter(is_own);
        let cached = cached.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if cached.claim.epoch != claim.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if cached.claim.has_topic_ids != claim.has_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        // Its client cannot know yet what the running fetch returns.
        let session = (cached.session.take()).ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
        cached.claim.epoch = claim.epoch.checked_add(1).unwrap_or(1);
        cached.last_used = now;
        Ok(session)
    }

    fn close(&mut self, id: i32, client: &KafkaPrincipal) {
        let is_own = |it: &Cached| it.owner.as_ref().is_none_or(|it| it == client);
        if self.by_id.get(&id).is_some_and(is_own) {
            self.remove(id);
        }
    }

    /// Returns the id of the session, or 0 if there is no room.
    fn add(
        &mut self,
        mut claim: SessionClaim,
        owner: Option<KafkaPrincipal>,
        size: usize,
        now: Instant,
    ) -> i32 {
        if !self.make_room(claim.is_follower, size, now) {
            log_full("a client gets no fetch session");
            return 0;
        }
        let (range, last) = &mut self.ids;
        let mut after_last = (*last + 1..range.end).chain(range.clone());
        let unused = after_last.find(|it| !self.by_id.contains_key(it));
        *last = unused.expect("a shard has more ids than sessions");
        (claim.id, claim.epoch) = (*last, 1);
        let cached = Cached {
            claim,
            owner,
            last_used: now,
            size,
            session: None,
            _counted: ShardGaugeGuard::new(ShardGaugeKind::FetchSessions),
        };
        let room = &mut self.rooms[usize::from(claim.is_follower)];
        room.of_node.sessions.fetch_add(1, Relaxed);
        room.sessions += 1;
        room.resize(0, size);
        self.by_id.insert(claim.id, cached);
        claim.id
    }

    /// Sessions whose clients are gone are removed, since each append marks them. If the room is still full, a
    /// consumer's session evicts a smaller one of this shard.
    fn make_room(&mut self, is_follower: bool, size: usize, now: Instant) -> bool {
        let is_gone = |it: &Cached| it.session.is_some() && now >= it.last_used + EVICTION_AFTER;
        let gone = self.by_id.iter().filter(|(_, it)| is_gone(it));
        for id in Vec::from_iter(gone.map(|(id, _)| *id)) {
            self.evict(id);
        }
        let room = &self.rooms[usize::from(is_follower)];
        if !room.fits(size) {
            return false;
        }
        if room.sessions < room.own_slots || room.of_node.sessions.load(Relaxed) < room.slots_max {
            return true;
        }
        let smaller = (self.by_id.iter())
            .filter(|(_, it)| !is_follower && !it.claim.is_follower && it.size < size);
        let smallest = smaller.min_by_key(|(_, it)| it.size).map(|(id, _)| *id);
        smallest.inspect(|_| log_full("a fetch session was evicted for a larger one"));
        smallest.inspect(|id| self.evict(*id)).is_some()
    }

    /// Returns false if the session has grown too much.
    fn resize(&mut self, id: i32, size: usize) -> bool {
        let Some(cached) = self.by_id.get_mut(&id).filter(|it| it.size != size) else {
            return true;
        };
        let room = &mut self.rooms[usize::from(cached.claim.is_follower)];
        room.resize(std::mem::replace(&mut cached.size, size), size);
        room.fits(0)
    }

    fn evict(&mut self, id: i32) {
        ShardCounterKind::FetchSessionEvictions.add(1);
        self.remove(id);
    }

    pub fn remove(&mut self, id: i32) {
        if let Some(cached) = self.by_id.remove(&id) {
            let room = &mut self.rooms[usize::from(cached.claim.is_follower)];
            room.of_node.sessions.fetch_sub(1, Relaxed);
            room.sessions -= 1;
            room.resize(cached.size, 0);
        }
    }
}

impl Room {
    fn resize(&mut self, from: usize, to: usize) {
        self.partitions = self.partitions - from + to;
        self.of_node
            .partitions
            .fetch_add(to.wrapping_sub(from), Relaxed);
    }

    fn fits(&self, more: usize) -> bool {
        self.partitions + more <= PARTITIONS_MAX
            && self.of_node.partitions.load(Relaxed) + more <= NODE_PARTITIONS_MAX
    }
}

fn log_full(event: &str) {
    static LINES: LineLimit = LineLimit::few();
    if let Some(more) = LINES.due(event) {
        tracing::info!(
            "{event}: the cache has max.incremental.fetch.session.cache.slots sessions, or too many partitions{more}"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Weak;

    use super::*;

    const CONSUMER: SessionClaim = SessionClaim {
        id: 0,
        epoch: INITIAL_EPOCH,
        has_topic_ids: false,
        is_follower: false,
    };

    /// Creates a session whose fetch has ended.
    fn add(cache: &mut SessionCache, claim: SessionClaim, size: usize, now: Instant) -> i32 {
        let id = cache.add(claim, None, size, now);
        if let Some(cached) = cache.by_id.get_mut(&id) {
            cached.session = Some(Session::new(Weak::new(), 0, 0));
        }
        id
    }

    #[test]
    fn invalid_sessions_are_refused() {
        let (mut cache, now) = (
            SessionCache::new(10, Default::default(), 1..100),
            Instant::now(),
        );
        let id = add(&mut cache, CONSUMER, 1, now);
        let next = SessionClaim {
            id,
            epoch: 1,
            ..CONSUMER
        };
        let mut error_of = |claim, owner| cache.resume(claim, &owner, now).err();
        let (unknown, invalid) = (
            ErrorCode::FetchSessionIdNotFound,
            ErrorCode::InvalidFetchSessionEpoch,
        );
        assert_eq!(
            error_of(SessionClaim { id: 77, ..next }, None),
            Some(unknown)
        );
        assert_eq!(
            error_of(next, Some(KafkaPrincipal::anonymous())),
            Some(unknown)
        );
        assert_eq!(
            error_of(
                SessionClaim {
                    is_follower: true,
                    ..next
                },
                None
            ),
            Some(unknown)
        );
        assert_eq!(
            error_of(SessionClaim { epoch: 2, ..next }, None),
            Some(invalid)
        );
        let by_id = SessionClaim {
            has_topic_ids: true,
            ..next
        };
        assert_eq!(
            error_of(by_id, None),
            Some(ErrorCode::FetchSessionTopicIdError)
        );
        assert_eq!(error_of(next, None), None);
        assert_eq!(
            error_of(SessionClaim { epoch: 2, ..next }, None),
            Some(invalid),
            "a fetch is running"
        );
    }

    #[test]
    fn one_shard_may_have_all_slots_of_the_node() {
        let (counts, now) = (FetchSessionCounts::default(), Instant::now());
        let [mut one, mut two] = [1..9, 9..19].map(|ids| SessionCache::new(2, counts.clone(), ids));
        assert_eq!([(); 2].map(|()| add(&mut one, CONSUMER, 1, now)), [1, 2]);
        assert_eq!(add(&mut two, CONSUMER, 1, now), 0);
        one.remove(1);
        assert_eq!(add(&mut two, CONSUMER, 1, now), 9);
        two.rooms[0].own_slots = 2;
        assert_eq!([(); 2].map(|()| add(&mut two, CONSUMER, 1, now)), [10, 0]);
    }

    #[test]
    fn a_full_cache_evicts_smaller_or_old_sessions() {
        let (mut cache, now) = (
            SessionCache::new(1, Default::default(), 1..3),
            Instant::now(),
        );
        let mut open = |size, is_follower, now| {
            add(
                &mut cache,
                SessionClaim {
                    is_follower,
                    ..CONSUMER
                },
                size,
                now,
            ) > 0
        };
        assert!(open(1, false, now) && !open(1, false, now));
        assert!(open(2, false, now));
        assert!(open(1, true, now), "followers have their own room");
        assert!(!open(9, true, now) && open(9, false, now));
        let later = now + EVICTION_AFTER;
        assert!(!open(PARTITIONS_MAX + 1, false, later));
        assert!(open(1, false, later) && open(1, true, later));
    }
}
