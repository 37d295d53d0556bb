//! Incremental fetch sessions (KIP-227). The client sends only what changed since its last fetch,
//! and the response contains only the partitions that changed.
//!
//! Each shard has its own cache. A client that reconnects to another shard finds its session
//! unknown and creates a new one, as after an eviction. The shard is encoded in the session id.
//!
//! Invariant: the epoch of a session counts its fetches; a fetch with another epoch is rejected.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use controller::MetadataImage;
use node::TopicIdPartition;
use node::metrics::scalars::{ShardCounterKind, ShardGaugeGuard, ShardGaugeKind};
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use security::principal::KafkaPrincipal;

use crate::shard::Shard;
use crate::shard::services::PerShardService;
use crate::shard_requests::fetch_records::LogReadResult;

/// A session that was used within this time is only evicted for a larger one.
pub(super) const EVICTION_AFTER: Duration = Duration::from_secs(120);
/// The limit of partitions in all sessions of a shard, at about 250 bytes each. Beyond it no
/// sessions are created, and a session that grows is deleted, so that its client creates a new one.
pub(super) const CACHED_PARTITIONS_MAX: usize = 256 * 1024;
/// The epoch of a request for a new session.
pub(super) const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that uses no session, or ends one.
const FINAL_EPOCH: i32 = -1;

/// A partition of a fetch. Since version 13 its topic is identified by id, before by name.
///
/// Topics with ids are compared by id, since the name is only known while the topic exists.
#[derive(Debug, Clone)]
pub struct FetchPartitionKey {
    /// The name of the topic; empty if its id was unknown when the client sent it.
    pub topic: Arc<str>,
    /// The id of the topic; zero below version 13.
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
}

/// Returns the name and id of the topic in a fetch. The name is empty if the id is unknown, and the
/// id is zero if the request has the name. The name is a copy: it is cloned for each partition of each fetch, and
/// all shards would share the reference count of the image's.
pub fn topic_of(shard: &Shard, name: &str, id: Uuid, naming: TopicNaming) -> (Arc<str>, Uuid) {
    match naming {
        TopicNaming::ByName => (name.into(), Uuid::ZERO),
        TopicNaming::ById => {
            let image = shard.image();
            let name = image.topic_by_id(id).map_or("", |topic| &*topic.name);
            (name.into(), id)
        }
    }
}

/// Looks up the ids that were unknown when the client sent them. It does not send them again when the
/// topic has been created.
pub fn find_new_topics(image: &MetadataImage, partitions: &mut [RequestedPartition]) {
    for part in partitions {
        let target = &mut part.target;
        if target.topic.is_empty()
            && let Some(topic) = image.topic_by_id(target.topic_id)
        {
            target.topic = Arc::from(&*topic.name);
        }
    }
}

impl FetchPartitionKey {
    /// The partition, if its topic exists.
    pub fn key(&self, shard: &Shard) -> Option<TopicIdPartition> {
        let topic_id = shard.image().topic(&self.topic)?.id;
        Some(TopicIdPartition {
            topic_id,
            partition: self.partition,
        })
    }

    fn identity(&self) -> (&str, Uuid, PartitionIndex) {
        let name = match self.topic_id.is_zero() {
            true => &*self.topic,
            false => "",
        };
        (name, self.topic_id, self.partition)
    }
}

impl PartialEq for FetchPartitionKey {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for FetchPartitionKey {}

impl Hash for FetchPartitionKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

/// One partition of a fetch with its parameters.
#[derive(Debug, Clone)]
pub struct RequestedPartition {
    pub target: FetchPartitionKey,
    /// The first offset to return.
    pub fetch_offset: Offset,
    pub max_bytes: i32,
    /// See [`crate::shard_requests::fetch_records::PartitionToFetch`].
    pub current_leader_epoch: LeaderEpoch,
    /// See [`crate::shard_requests::fetch_records::PartitionToFetch`].
    pub last_fetched_epoch: LeaderEpoch,
    /// See [`crate::shard_requests::fetch_records::PartitionToFetch`].
    pub log_start_offset: Offset,
}

/// How a request identifies topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicNaming {
    /// By name, in versions 0 to 12.
    ByName,
    /// By id, since version 13.
    ById,
}

/// The session fields of a request.
#[derive(Debug, Clone, Copy)]
pub struct FetchSessionMetadata {
    /// The session's id, 0 for none.
    pub id: i32,
    pub epoch: i32,
    pub naming: TopicNaming,
    /// Whether the client is a broker that replicates the partitions.
    pub is_follower: bool,
}

impl FetchSessionMetadata {
    /// Whether the request continues a session and contains only changes.
    pub fn is_incremental(&self) -> bool {
        self.epoch != INITIAL_EPOCH && self.epoch != FINAL_EPOCH
    }
}

/// The session of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchSessionContext {
    /// The fetch neither uses nor creates a session.
    Sessionless,
    /// A session that is created after the fetch.
    New {
        /// How its requests identify topics.
        naming: TopicNaming,
        /// Whether it is evicted only when it is old.
        is_follower: bool,
    },
    /// An existing session.
    Incremental {
        id: i32,
        /// The epoch after this request.
        epoch: i32,
    },
}

/// A partition with its last response; the fields are `None` if it must be included in the next
/// one.
struct CachedPartition {
    part: RequestedPartition,
    high_watermark: Option<Offset>,
    log_start_offset: Option<Offset>,
}

struct FetchSession {
    epoch: i32,
    naming: TopicNaming,
    is_follower: bool,
    /// The only principal that may use it; `None` without an authorizer.
    owner: Option<KafkaPrincipal>,
    last_used: Instant,
    partitions: Vec<CachedPartition>,
    /// Their indexes.
    places: HashMap<FetchPartitionKey, usize>,
    /// Their indexes in the order of the next response: those with data move to the end.
    order: Vec<usize>,
    _counted: ShardGaugeGuard,
}

/// The sessions of one shard.
pub struct FetchSessionCache {
    sessions: HashMap<i32, FetchSession>,
    /// The number of partitions in all sessions.
    partitions: usize,
    slots_max: usize,
    ids: SessionIds,
}

impl PerShardService for RefCell<FetchSessionCache> {}

/// The ids that one of several caches gives to its sessions.
pub struct SessionIds {
    first: i32,
    count: i32,
    given: i32,
}

impl SessionIds {
    /// The ids of one of `caches` caches.
    pub fn new(cache: usize, caches: usize) -> SessionIds {
        let count = i32::MAX / caches as i32 - 1;
        SessionIds {
            first: cache as i32 * count + 1,
            count,
            given: 0,
        }
    }

    /// The next id that no session has.
    pub fn next(&mut self, is_taken: impl Fn(i32) -> bool) -> i32 {
        loop {
            let id = self.first + self.given;
            self.given = (self.given + 1) % self.count;
            if !is_taken(id) {
                return id;
            }
        }
    }
}

impl FetchSessionCache {
    /// A cache of up to `slots_max` sessions.
    pub fn new(slots_max: usize, ids: SessionIds) -> FetchSessionCache {
        FetchSessionCache {
            sessions: HashMap::new(),
            partitions: 0,
            slots_max,
            ids,
        }
    }

    /// Begins a fetch. Returns its session and the partitions to read.
    pub fn begin(
        &mut self,
        claim: FetchSessionMetadata,
        named: Vec<RequestedPartition>,
        forgotten: &[FetchPartitionKey],
        now: Instant,
    ) -> Result<(FetchSessionContext, Vec<RequestedPartition>), ErrorCode> {
        if !claim.is_incremental() {
            self.forget(claim.id);
            let session_use = match claim.epoch {
                INITIAL_EPOCH => FetchSessionContext::New {
                    naming: claim.naming,
                    is_follower: claim.is_follower,
                },
                _ => FetchSessionContext::Sessionless,
            };
            return Ok((session_use, named));
        }
        let session = self.sessions.get_mut(&claim.id);
        let session = session.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != claim.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.naming != claim.naming {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        let before = session.partitions.len();
        session.update(named, forgotten);
        let after = session.partitions.len();
        self.partitions = self.partitions - before + after;
        if after == 0 {
            self.forget(claim.id);
            return Ok((FetchSessionContext::Sessionless, Vec::new()));
        }
        if after > before && self.partitions > CACHED_PARTITIONS_MAX {
            self.forget(claim.id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        session.last_used = now;
        session.epoch = next_epoch(session.epoch);
        let session_use = FetchSessionContext::Incremental {
            id: claim.id,
            epoch: session.epoch,
        };
        let cached = session.order.iter().map(|at| &session.partitions[*at]);
        Ok((session_use, cached.map(|it| it.part.clone()).collect()))
    }

    /// Reserves a session for a principal.
    pub fn set_owner(&mut self, id: i32, owner: &KafkaPrincipal) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.owner = Some(owner.clone());
        }
    }

    /// Whether a session is reserved for another principal.
    pub fn is_of_another(&self, id: i32, principal: &KafkaPrincipal) -> bool {
        let owner = self.sessions.get(&id).and_then(|it| it.owner.as_ref());
        owner.is_some_and(|owner| owner != principal)
    }

    /// Deletes a session, so that its client creates a new one.
    pub fn forget(&mut self, id: i32) -> bool {
        let session = self.sessions.remove(&id);
        self.partitions -= session.as_ref().map_or(0, |it| it.partitions.len());
        session.is_some()
    }

    /// Ends a fetch. Returns the session id for the response, and whether each of `reads` is
    /// included.
    pub fn end(
        &mut self,
        session_use: FetchSessionContext,
        partitions: &[RequestedPartition],
        reads: &[LogReadResult],
        now: Instant,
    ) -> Result<(i32, Vec<bool>), ErrorCode> {
        match session_use {
            FetchSessionContext::Sessionless => Ok((0, vec![true; reads.len()])),
            FetchSessionContext::New {
                naming,
                is_follower,
            } => {
                let has_room = self.make_room(partitions.len(), is_follower, now);
                let session = FetchSession {
                    epoch: next_epoch(INITIAL_EPOCH),
                    naming,
                    is_follower,
                    owner: None,
                    last_used: now,
                    partitions: Vec::new(),
                    places: HashMap::new(),
                    order: Vec::new(),
                    _counted: ShardGaugeGuard::new(ShardGaugeKind::FetchSessions),
                };
                let id = has_room.then(|| self.add(session, partitions, reads));
                Ok((id.unwrap_or(0), vec![true; reads.len()]))
            }
            FetchSessionContext::Incremental { id, epoch } => {
                let session = self.sessions.get_mut(&id);
                let session = session.ok_or(ErrorCode::FetchSessionIdNotFound)?;
                if session.epoch != epoch || session.order.len() != reads.len() {
                    return Err(ErrorCode::InvalidFetchSessionEpoch);
                }
                Ok((id, session.update_responses(reads)))
            }
        }
    }

    fn add(
        &mut self,
        mut session: FetchSession,
        partitions: &[RequestedPartition],
        reads: &[LogReadResult],
    ) -> i32 {
        for (part, read) in partitions.iter().zip(reads) {
            session.add(CachedPartition {
                part: part.clone(),
                high_watermark: Some(read.high_watermark),
                log_start_offset: Some(read.log_start_offset),
            });
        }
        let id = self.ids.next(|id| self.sessions.contains_key(&id));
        self.partitions += session.partitions.len();
        self.sessions.insert(id, session);
        id
    }

    /// Whether there is room for a session of `partitions` partitions. If the cache is full, an old one is
    /// evicted, or a consumer's that has fewer partitions. A follower's session may evict any
    /// consumer's.
    fn make_room(&mut self, partitions: usize, is_follower: bool, now: Instant) -> bool {
        if partitions == 0 || self.partitions + partitions > CACHED_PARTITIONS_MAX {
            return false;
        }
        if self.sessions.len() < self.slots_max {
            return true;
        }
        let stale = self
            .sessions
            .iter()
            .min_by_key(|(_, session)| session.last_used)
            .filter(|(_, session)| now.duration_since(session.last_used) >= EVICTION_AFTER);
        let smaller = || {
            let consumers = self.sessions.iter().filter(|(_, s)| !s.is_follower);
            let smallest = consumers.min_by_key(|(_, session)| session.partitions.len());
            smallest.filter(|(_, session)| is_follower || session.partitions.len() < partitions)
        };
        let evicted = stale.or_else(smaller).map(|(id, _)| *id);
        ShardCounterKind::FetchSessionEvictions.add(evicted.is_some().into());
        evicted.is_some_and(|id| self.forget(id))
    }
}

impl FetchSession {
    fn update(&mut self, named: Vec<RequestedPartition>, forgotten: &[FetchPartitionKey]) {
        for part in named {
            match self.places.get(&part.target) {
                Some(place) => self.partitions[*place].part = part,
                None => self.add(CachedPartition {
                    part,
                    high_watermark: None,
                    log_start_offset: None,
                }),
            }
        }
        if !forgotten.is_empty() {
            self.remove(forgotten);
        }
    }

    fn remove(&mut self, forgotten: &[FetchPartitionKey]) {
        let mut all: Vec<_> = self.partitions.drain(..).map(Some).collect();
        for place in forgotten.iter().filter_map(|it| self.places.remove(it)) {
            all[place] = None;
        }
        let mut moved_to = vec![0; all.len()];
        for place in &self.order {
            moved_to[*place] = self.partitions.len();
            self.partitions.extend(all[*place].take());
        }
        self.partitions.shrink_to(2 * self.partitions.len());
        self.places.values_mut().for_each(|it| *it = moved_to[*it]);
        self.order = (0..self.partitions.len()).collect();
    }

    /// A partition that is named twice keeps its first place and gets its last parameters.
    fn add(&mut self, cached: CachedPartition) {
        let next = self.partitions.len();
        let place = *self
            .places
            .entry(cached.part.target.clone())
            .or_insert(next);
        if place == next {
            self.order.push(place);
            self.partitions.push(cached);
        } else {
            self.partitions[place] = cached;
        }
    }

    /// Takes a read for each partition, in order. Returns whether each has changed since its last response.
    fn update_responses(&mut self, reads: &[LogReadResult]) -> Vec<bool> {
        let (mut changed, mut with_data) = (
            Vec::with_capacity(reads.len()),
            Vec::with_capacity(reads.len()),
        );
        self.order.retain(|place| {
            let read = &reads[changed.len()];
            changed.push(self.partitions[*place].update_response(read));
            with_data.extend((read.bytes() > 0).then_some(*place));
            read.bytes() == 0
        });
        self.order.append(&mut with_data);
        changed
    }
}

impl CachedPartition {
    fn update_response(&mut self, read: &LogReadResult) -> bool {
        let has_changed = read.bytes() > 0
            || read.is_urgent()
            || read.error != ErrorCode::None
            || self.high_watermark != Some(read.high_watermark)
            || self.log_start_offset != Some(read.log_start_offset);
        self.log_start_offset = Some(read.log_start_offset);
        // After an error the partition is included again once the error ends.
        let succeeded = read.error == ErrorCode::None;
        self.high_watermark = succeeded.then_some(read.high_watermark);
        has_changed
    }
}

pub(super) fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

#[cfg(test)]
mod tests {
    use controller::MetadataRecord;
    use controller::image::TransactionalMetadataImageReplayer;
    use controller::record::TopicRecord;

    use super::*;

    fn fetch_partition(partition: i32, fetch_offset: i64) -> RequestedPartition {
        RequestedPartition {
            target: FetchPartitionKey {
                topic: "t".into(),
                topic_id: Uuid::ZERO,
                partition: PartitionIndex(partition),
            },
            fetch_offset: Offset(fetch_offset),
            max_bytes: 1,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start_offset: Offset(-1),
        }
    }

    #[test]
    fn topics_with_ids_are_compared_by_id() {
        let named = |topic: &str, topic_id| FetchPartitionKey {
            topic: topic.into(),
            topic_id,
            partition: PartitionIndex(0),
        };
        let id = Uuid([1; 16]);
        let targets = HashMap::from([(named("t", id), ())]);
        assert!(targets.contains_key(&named("", id)));
        assert!(!targets.contains_key(&named("t", Uuid([2; 16]))));
        assert_ne!(named("t", Uuid::ZERO), named("u", Uuid::ZERO));
    }

    #[test]
    fn unknown_topic_ids_are_looked_up_again() {
        let now = Instant::now();
        let mut sessions = FetchSessionCache::new(10, SessionIds::new(0, 1));
        let (id, by_id) = (Uuid([1; 16]), |id, epoch| FetchSessionMetadata {
            naming: TopicNaming::ById,
            ..claim(id, epoch)
        });
        let mut unknown = fetch_partition(0, 0);
        (unknown.target.topic, unknown.target.topic_id) = ("".into(), id);
        let (session_use, partitions) = sessions
            .begin(by_id(0, 0), vec![unknown], &[], now)
            .unwrap();
        let failed = [LogReadResult::failed(ErrorCode::UnknownTopicId)];
        let (session, _) = sessions
            .end(session_use, &partitions, &failed, now)
            .unwrap();

        let mut loader = TransactionalMetadataImageReplayer::new(MetadataImage::new("cluster"));
        let topic = TopicRecord {
            name: "t".into(),
            topic_id: id,
        };
        loader.apply(&MetadataRecord::Topic(topic)).unwrap();
        let (_, mut partitions) = sessions.begin(by_id(session, 1), vec![], &[], now).unwrap();
        find_new_topics(loader.image(), &mut partitions);
        assert_eq!(&*partitions[0].target.topic, "t");
    }

    fn read(high_watermark: i64) -> LogReadResult {
        LogReadResult {
            store_wait: None,
            topic_id: Uuid::ZERO,
            error: ErrorCode::None,
            high_watermark: Offset(high_watermark),
            last_stable_offset: Offset(high_watermark),
            log_start_offset: Offset(0),
            upper_bound: Offset(high_watermark),
            diverging: None,
            nearer_replica: None,
            aborted: None,
            available_bytes: 0,
            is_throttled: false,
            is_hand_over: false,
            slice: None,
            copy: None,
            converted: None,
        }
    }

    fn claim(id: i32, epoch: i32) -> FetchSessionMetadata {
        FetchSessionMetadata {
            id,
            epoch,
            naming: TopicNaming::ByName,
            is_follower: false,
        }
    }

    #[test]
    fn incremental_responses_contain_only_changes() {
        let now = Instant::now();
        let mut sessions = FetchSessionCache::new(10, SessionIds::new(1, 2));
        let (session_use, partitions) = sessions
            .begin(
                claim(0, 0),
                vec![fetch_partition(0, 0), fetch_partition(1, 0)],
                &[],
                now,
            )
            .unwrap();
        let (id, named) = sessions
            .end(session_use, &partitions, &[read(5), read(5)], now)
            .unwrap();
        assert!(id > 0);
        assert_eq!(named, [true, true]);

        let (session_use, partitions) = sessions
            .begin(claim(id, 1), vec![fetch_partition(0, 5)], &[], now)
            .unwrap();
        assert_eq!(partitions.len(), 2, "the session contains partition 1");
        let (same, named) = sessions
            .end(session_use, &partitions, &[read(5), read(6)], now)
            .unwrap();
        assert_eq!((same, named), (id, vec![false, true]));

        let forgotten = [fetch_partition(0, 0).target, fetch_partition(1, 0).target];
        let (session_use, partitions) = sessions
            .begin(claim(id, 2), vec![], &forgotten, now)
            .unwrap();
        assert_eq!(
            (session_use, partitions.len(), sessions.sessions.len()),
            (FetchSessionContext::Sessionless, 0, 0)
        );
    }

    #[test]
    fn invalid_sessions_are_refused() {
        let now = Instant::now();
        let mut sessions = FetchSessionCache::new(10, SessionIds::new(0, 1));
        let unknown = sessions.begin(claim(7, 1), vec![], &[], now);
        assert_eq!(unknown.unwrap_err(), ErrorCode::FetchSessionIdNotFound);
        let (session_use, partitions) = sessions
            .begin(claim(0, 0), vec![fetch_partition(0, 0)], &[], now)
            .unwrap();
        let (id, _) = sessions
            .end(session_use, &partitions, &[read(0)], now)
            .unwrap();
        let skipped = sessions.begin(claim(id, 2), vec![], &[], now);
        assert_eq!(skipped.unwrap_err(), ErrorCode::InvalidFetchSessionEpoch);
        let by_id = FetchSessionMetadata {
            naming: TopicNaming::ById,
            ..claim(id, 1)
        };
        let mixed = sessions.begin(by_id, vec![], &[], now);
        assert_eq!(mixed.unwrap_err(), ErrorCode::FetchSessionTopicIdError);
    }

    #[test]
    fn a_full_cache_evicts_smaller_or_old_sessions() {
        let now = Instant::now();
        let mut sessions = FetchSessionCache::new(1, SessionIds::new(0, 1));
        let mut open = |partitions: i32, is_follower, now| {
            let partitions: Vec<_> = (0..partitions)
                .map(|partition| fetch_partition(partition, 0))
                .collect();
            let reads: Vec<_> = partitions.iter().map(|_| read(0)).collect();
            let claim = FetchSessionMetadata {
                is_follower,
                ..claim(0, 0)
            };
            let (session_use, partitions) = sessions.begin(claim, partitions, &[], now).unwrap();
            sessions
                .end(session_use, &partitions, &reads, now)
                .unwrap()
                .0
                > 0
        };
        assert!(open(1, false, now));
        assert!(!open(1, false, now));
        assert!(open(2, false, now));
        assert!(open(1, false, now + EVICTION_AFTER));
        let now = now + EVICTION_AFTER;
        assert!(open(1, true, now), "a follower evicts any consumer");
        assert!(
            !open(9, false, now) && !open(9, true, now),
            "but no follower"
        );
        assert!(open(1, false, now + EVICTION_AFTER));
    }
}
