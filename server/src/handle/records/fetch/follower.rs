//! Fetches of followers, in a session (KIP-227). A session may have thousands of
//! partitions: their state is kept by the shards that own them, which return only those that
//! changed (`routing/session_shares`).
//!
//! Invariant: the epoch of a session counts its fetches; a fetch with another epoch is rejected.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};
use protocol::messages::fetch::FetchResponse;
use replication::gathering::Gathering;

use super::allowance::Allowance;
use super::response::{piece_of, topic_responses};
use super::session::{
    EVICTION_AFTER, FetchPart, FetchTarget, INITIAL_EPOCH, Naming, PARTS_MAX, SessionClaim,
    SessionIds, next_epoch,
};
use super::{Limits, limit, read_part, refuse, session_error};
use crate::partition::PartitionKey;
use crate::request::{Outcome, Request};
use crate::routing::read::{Attempt, PartRead, ReadPart};
use crate::routing::session_shares::{
    SessionKey, SessionShares, ShareAnswer, ShareQuestion, ShareRead,
};
use crate::routing::throttling::count_sent;
use crate::routing::waits::FetchWaits;
use crate::routing::watches::Ticket;
use crate::shard::trusted_keys::TrustedKeyMap;
use crate::shard::{Shard, ShardId};

/// The sessions of followers whose connections are on one shard.
pub struct FollowerSessions {
    by_id: HashMap<i32, Session>,
    slots_max: usize,
    ids: SessionIds,
    /// The number of sessions that have existed.
    count: u64,
}

struct Session {
    number: u64,
    epoch: i32,
    last_used: Instant,
    gathering: Gathering,
    /// The number of partitions on each shard.
    parts: Vec<usize>,
}

/// The session of a fetch under way.
pub(super) struct SessionFetch {
    id: i32,
    /// The epoch after this fetch.
    epoch: i32,
    number: u64,
    gathering: Gathering,
    parts: Vec<usize>,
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
    fn create(&mut self, shards: usize, now: Instant) -> Option<SessionFetch> {
        if self.by_id.len() >= self.slots_max {
            return None;
        }
        let id = self.ids.next(|id| self.by_id.contains_key(&id));
        self.count += 1;
        let session = Session {
            number: self.count,
            epoch: next_epoch(INITIAL_EPOCH),
            last_used: now,
            gathering: Gathering::default(),
            parts: vec![0; shards],
        };
        let fetch = SessionFetch::of(id, &session);
        self.by_id.insert(id, session);
        Some(fetch)
    }

    fn resume(
        &mut self,
        claim: SessionClaim,
        now: Instant,
    ) -> Option<Result<SessionFetch, ErrorCode>> {
        let session = self.by_id.get_mut(&claim.id)?;
        if session.epoch != claim.epoch {
            return Some(Err(ErrorCode::InvalidFetchSessionEpoch));
        }
        session.epoch = next_epoch(session.epoch);
        session.last_used = now;
        Some(Ok(SessionFetch::of(claim.id, session)))
    }

    /// Ends a fetch. Returns false if the session has ended or continued meanwhile.
    fn end_fetch(&mut self, fetch: &SessionFetch) -> bool {
        match self.by_id.get_mut(&fetch.id) {
            Some(session) if (session.number, session.epoch) == (fetch.number, fetch.epoch) => {
                session.parts.clone_from(&fetch.parts);
                session.gathering = fetch.gathering.clone();
                true
            }
            _ => false,
        }
    }

    /// Removes the session that a follower replaces, and those of followers that are gone.
    fn remove_old(&mut self, replaced: i32, now: Instant) -> Vec<Session> {
        let is_old = |id: &i32, session: &mut Session| {
            *id == replaced || now.duration_since(session.last_used) >= EVICTION_AFTER
        };
        let old = self.by_id.extract_if(is_old);
        old.map(|(_, session)| session).collect()
    }

    fn parts(&self) -> usize {
        self.by_id.values().flat_map(|session| &session.parts).sum()
    }
}

impl SessionFetch {
    fn of(id: i32, session: &Session) -> SessionFetch {
        SessionFetch {
            id,
            epoch: session.epoch,
            number: session.number,
            gathering: session.gathering.clone(),
            parts: session.parts.clone(),
        }
    }

    fn is_empty(&self) -> bool {
        self.parts.iter().all(|parts| *parts == 0)
    }
}

/// Begins a fetch. Returns `None` if it is to be handled like a consumer's: without a session, or in
/// one that [`super::FetchSessions`] has.
pub(super) fn begin(
    shard: &Rc<Shard>,
    claim: SessionClaim,
    now: Instant,
) -> Option<Result<SessionFetch, ErrorCode>> {
    if !claim.is_follower || claim.naming == Naming::ByName {
        return None;
    }
    let sessions = shard.part::<RefCell<FollowerSessions>>();
    if claim.is_incremental() {
        return sessions.borrow_mut().resume(claim, now);
    }
    let old = sessions.borrow_mut().remove_old(claim.id, now);
    old.iter().for_each(|session| end(shard, session));
    if claim.epoch != INITIAL_EPOCH || sessions.borrow().parts() > PARTS_MAX {
        return None;
    }
    sessions.borrow_mut().create(shard.count(), now).map(Ok)
}

/// Ends a session on the shards that own its partitions.
fn end(shard: &Rc<Shard>, session: &Session) {
    let key = SessionKey {
        home: shard.id,
        number: session.number,
    };
    for owner in 0..session.parts.len() {
        shard.post_to(ShardId(owner), move |there| {
            there.part::<SessionShares>().end(there, key);
        });
    }
}

/// Handles a fetch that adds partitions to its session or removes them.
pub(super) async fn fetch(
    shard: &Rc<Shard>,
    request: &Request,
    mut session: SessionFetch,
    limits: Limits,
    (named, forgotten): (Vec<FetchPart>, Vec<FetchTarget>),
) -> Outcome {
    let mut changes = Changes::new(shard, named, forgotten);
    let mut news = News {
        reads: std::mem::take(&mut changes.refused),
        places: TrustedKeyMap::default(),
    };
    read_until_enough(shard, &limits, &mut session, changes, &mut news).await;
    let sessions = shard.part::<RefCell<FollowerSessions>>();
    let is_current = sessions.borrow_mut().end_fetch(&session);
    let has_room = sessions.borrow().parts() <= PARTS_MAX;
    if !is_current || !has_room || session.is_empty() {
        let ended = sessions.borrow_mut().by_id.remove(&session.id);
        ended.iter().for_each(|session| end(shard, session));
    }
    if !is_current || !has_room {
        let error = session_error(ErrorCode::FetchSessionIdNotFound);
        return request.reply(&error, FetchResponse::encode);
    }
    let slices = RefCell::new(Vec::new());
    let reads = news.within(&limits);
    let reads = reads.inspect(|(_, _, read)| count_sent(shard, read));
    let response = FetchResponse {
        session_id: if session.is_empty() { 0 } else { session.id },
        responses: topic_responses(reads, Naming::ById, &slices),
        ..Default::default()
    };
    let mut slices = slices.into_inner();
    request.reply_with_slices(&response, FetchResponse::encode, |token| {
        piece_of(&mut slices, token)
    })
}

/// Reads from the shards. If they have too few bytes, it waits for more or for the end of the wait time, and
/// reads again.
async fn read_until_enough(
    shard: &Rc<Shard>,
    limits: &Limits,
    session: &mut SessionFetch,
    mut changes: Changes,
    news: &mut News,
) {
    let waits = shard.part::<FetchWaits>();
    let waiting = waits.register();
    let ticket = Ticket {
        home: shard.id,
        number: waiting.number,
    };
    let mut may_wait = !limits.wait.is_zero() && waits.may_wait();
    let mut attempt = Attempt::First;
    let mut appends = 0;
    loop {
        let owners = changes.owners(session);
        let gather = session.gathering.next(ring::timer::now());
        let gather = gather.filter(|gather| may_wait && gather.appends > appends);
        let missing = gather.map_or(0, |gather| gather.appends - appends);
        let min_bytes = limits.min_bytes as u64;
        let question = |owner: usize| ShareQuestion {
            session: SessionKey {
                home: shard.id,
                number: session.number,
            },
            follower: limits.follower.expect("the session is a follower's"),
            attempt,
            named: std::mem::take(&mut changes.named[owner]),
            forgotten: std::mem::take(&mut changes.forgotten[owner]),
            max_bytes: limits.max_bytes,
            min_bytes,
            // One of several shards is expected to contribute only its share.
            watch: may_wait.then(|| (ticket, min_bytes.div_ceil(owners.len() as u64))),
            gathers: missing.div_ceil(owners.len() as u32),
        };
        let questions: Vec<_> = owners.iter().copied().map(question).collect();
        let asked: Vec<_> = owners
            .iter()
            .zip(questions)
            .map(|(owner, question)| (*owner, shard.ask(ShardId(*owner), question)))
            .collect();
        for (owner, asked) in asked {
            let answer: ShareAnswer = asked.await;
            session.parts[owner] = answer.parts;
            appends = answer.appends.saturating_add(appends);
            answer.reads.into_iter().for_each(|read| news.add(read));
        }
        let gather = gather.filter(|gather| gather.appends > appends);
        let is_gathered = gather.is_none() || news.is_urgent();
        if !may_wait || session.is_empty() || news.is_enough(limits) && is_gathered {
            session.gathering.on_answer(appends, ring::timer::now());
            return;
        }
        let until = gather.map_or(limits.deadline, |gather| gather.until.min(limits.deadline));
        let left = until.saturating_duration_since(ring::timer::now());
        let woken = ring::timer::timeout(left, waiting.woken.wait()).await;
        may_wait = (woken.is_ok() || until < limits.deadline) && waits.may_wait();
        attempt = Attempt::Repeated;
    }
}

/// The changes of a session in a request, by the shard that owns the partitions.
struct Changes {
    named: Vec<Vec<ReadPart>>,
    forgotten: Vec<Vec<PartitionKey>>,
    /// A follower names these again later. Until then they are not in the session.
    refused: Vec<ShareRead>,
}

impl Changes {
    fn new(shard: &Shard, named: Vec<FetchPart>, forgotten: Vec<FetchTarget>) -> Changes {
        let mut changes = Changes {
            named: (0..shard.count()).map(|_| Vec::new()).collect(),
            forgotten: vec![Vec::new(); shard.count()],
            refused: Vec::new(),
        };
        let key_of = |target: &FetchTarget| PartitionKey {
            topic_id: target.topic_id,
            partition: target.partition,
        };
        for part in named {
            let key = key_of(&part.target);
            let owner = shard.owner(&key).0;
            match refuse(shard, &part) {
                None => changes.named[owner].push(read_part(key, &part)),
                Some(error) => {
                    changes.forgotten[owner].push(key);
                    changes.refused.push(ShareRead {
                        key,
                        max_bytes: 0,
                        has_news: true,
                        read: PartRead::failed(error),
                    });
                }
            }
        }
        for target in &forgotten {
            let key = key_of(target);
            changes.forgotten[shard.owner(&key).0].push(key);
        }
        changes
    }

    /// The shards to read from. Each is the first of them in turn, since the first may use up the response.
    fn owners(&self, session: &SessionFetch) -> Vec<usize> {
        let shards = session.parts.len();
        let in_turn = (0..shards).map(|n| (n + session.epoch as usize) % shards);
        in_turn
            .filter(|owner| session.parts[*owner] > 0 || !self.named[*owner].is_empty())
            .collect()
    }
}

/// The partitions with new records or a changed state for a follower.
struct News {
    reads: Vec<ShareRead>,
    places: TrustedKeyMap<PartitionKey, usize>,
}

impl News {
    /// Adds a result, or replaces an earlier one of the same partition.
    fn add(&mut self, new: ShareRead) {
        let place = *self.places.entry(new.key).or_insert(self.reads.len());
        match self.reads.get_mut(place) {
            None => self.reads.push(new),
            Some(known) => {
                *known = ShareRead {
                    has_news: new.has_news || known.has_news,
                    ..new
                };
            }
        }
    }

    fn is_enough(&self, limits: &Limits) -> bool {
        let bytes = self.reads.iter().map(|it| it.read.available_bytes);
        bytes.fold(0, u64::saturating_add) >= limits.min_bytes as u64 || self.is_urgent()
    }

    fn is_urgent(&self) -> bool {
        self.reads.iter().any(|it| it.read.is_urgent())
    }

    /// Applies the limits of the response. Returns the partitions in it, with their topics.
    fn within(
        &mut self,
        limits: &Limits,
    ) -> impl Iterator<Item = ((&str, Uuid), PartitionIndex, &mut PartRead)> {
        let mut allowance = Allowance::new(limits.max_bytes as u32, limits.first_batch);
        self.reads.iter_mut().filter_map(move |it| {
            limit(&mut allowance, it.max_bytes as u32, &mut it.read);
            let is_included = it.has_news || it.read.bytes() > 0;
            let key = it.key;
            is_included.then_some((("", key.topic_id), key.partition, &mut it.read))
        })
    }
}
