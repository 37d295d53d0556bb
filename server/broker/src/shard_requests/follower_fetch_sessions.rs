//! Serves the fetch sessions of followers on the shard that owns the partitions. A shard session keeps the
//! follower's fetch offsets, and reads only the partitions that are named or have changed. The shard with the
//! follower's connection merges the responses (`fetch/follower_session`).

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

use node::TopicIdPartition;
use node::metrics::topics::{FollowerPartitionFetchCountGuard, FollowerSessionFetchCounter};
use node::state::integer_hash_map::TrustedKeyMap;
use protocol::error::ErrorCode;
use protocol::ids::Offset;

use crate::partition::fetch_session_changes::{DirtyFlag, DirtyPartitions};
use crate::shard::messaging::{ShardRequest, ShardResponseSender};
use crate::shard::services::PerShardService;
use crate::shard::{Shard, ShardId};
use crate::shard_requests::fetch_records::{
    ClientFormats, FetchIsolation, FetchShardRequest, FetchingReplica, FirstBatch, LogReadResult,
    PartitionToFetch, ReadAttempt, ShardFetchReader, available_bytes, watch_for,
};
use crate::shard_requests::fetch_watchers::WakeAfter;
use crate::shard_requests::readable_replicas::ReadableReplicas;

/// Identifies a follower's session on all shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SessionKey {
    /// The shard of the follower's connection.
    pub connection_shard: ShardId,
    /// The number of the session on that shard.
    pub number: u64,
}

/// A follower's fetch, for one shard of its session.
pub struct FollowerFetchShardRequest {
    pub session: SessionKey,
    pub follower: FetchingReplica,
    /// Whether the fetch has waited.
    pub attempt: ReadAttempt,
    /// The partitions that the request names. They must exist.
    pub named: Vec<PartitionToFetch>,
    /// The partitions that are removed from the session.
    pub forgotten: Vec<TopicIdPartition>,
    /// The byte limit of the response. Each partition is read as if it were the only one.
    pub max_bytes: usize,
    /// With this number of available bytes the fetch does not wait.
    pub min_bytes: u64,
    /// The fetch to wake if fewer bytes are available now, after that number of new ones.
    pub watch: Option<WakeAfter>,
    /// If the fetch waits, it lingers briefly for this number of appends.
    pub linger_appends: u32,
}

/// The result of a partition that has changed or has records for the follower.
pub struct SessionRead {
    pub key: TopicIdPartition,
    /// Its byte limit.
    pub max_bytes: usize,
    /// It is in the response even without records.
    pub has_changed: bool,
    pub read: LogReadResult,
}

/// One shard's contribution to the response to a follower.
#[derive(Default)]
pub struct FollowerFetchShardResponse {
    /// The partitions to return, in the order in which they get room in the response.
    pub reads: Vec<SessionRead>,
    /// The number of partitions in the shard session.
    pub partitions: usize,
    /// The number of appends since the last response, see [`replication::fetch_linger`].
    pub appends: u32,
}

/// The followers' sessions on one shard.
#[derive(Default)]
pub struct ShardSessions {
    by_session: RefCell<HashMap<SessionKey, ShardSession>>,
}

impl PerShardService for ShardSessions {}

struct ShardSession {
    follower: FetchingReplica,
    marks: Rc<DirtyPartitions>,
    partitions: TrustedKeyMap<TopicIdPartition, SessionPartition>,
    next_place: u64,
    fetches: FollowerSessionFetchCounter,
}

struct SessionPartition {
    requested: PartitionToFetch,
    mark: Rc<DirtyFlag>,
    /// The high watermark and the log start offset in the last response; `None` if the partition must be in
    /// the next one.
    sent: Option<(Offset, Offset)>,
    /// `None` if the shard did not have the partition when the follower last named it.
    counted: Option<FollowerPartitionFetchCountGuard>,
}

impl ShardRequest for FollowerFetchShardRequest {
    type Response = FollowerFetchShardResponse;

    fn serve(self, shard: &Rc<Shard>, done: ShardResponseSender<FollowerFetchShardResponse>) {
        let now = ring::timer::now();
        let sessions = shard.service::<ShardSessions>();
        let mut by_session = sessions.by_session.borrow_mut();
        if self.attempt == ReadAttempt::First {
            let shard_session = by_session
                .entry(self.session)
                .or_insert_with(|| ShardSession::new(self.follower));
            shard_session.update(shard, &self, now);
        }
        let Some(shard_session) = by_session.get_mut(&self.session) else {
            return done.put(FollowerFetchShardResponse::default()); // The session has ended meanwhile.
        };
        let appends = shard_session.marks.take_appends();
        let needed = self.linger_appends.saturating_sub(appends);
        let watch = self.watch.map(|watch| watch_for(shard, watch));
        watch.iter().for_each(|watch| watch.needs_appends(needed));
        shard_session.marks.wait(watch.clone());
        let request = FetchShardRequest {
            partitions: shard_session.take_marked(shard),
            isolation: FetchIsolation::LogEnd,
            follower: Some(self.follower),
            replicas: ReadableReplicas::Leader,
            attempt: self.attempt,
            supports: ClientFormats {
                batches: true,
                zstd: true,
            },
            max_bytes: self.max_bytes,
            first_batch: FirstBatch::Whole,
            watch: None,
        };
        drop(by_session);
        let owner_shard = shard.clone();
        ShardFetchReader::new(request, watch).run(shard, move |partitions, reads| {
            let sessions = owner_shard.service::<ShardSessions>();
            let mut by_session = sessions.by_session.borrow_mut();
            let response = match by_session.get_mut(&self.session) {
                None => FollowerFetchShardResponse::default(),
                Some(shard_session) => {
                    if self.attempt == ReadAttempt::First {
                        shard_session.marks.on_fetch(now);
                    }
                    if available_bytes(&reads) >= self.min_bytes && needed == 0 {
                        shard_session.marks.wait(None);
                    }
                    shard_session.build_response(&owner_shard, partitions, reads)
                }
            };
            drop(by_session);
            done.put(FollowerFetchShardResponse {
                appends,
                ..response
            });
        });
    }
}

impl ShardSessions {
    pub fn end(&self, shard: &Shard, session: SessionKey) {
        let Some(shard_session) = self.by_session.borrow_mut().remove(&session) else {
            return;
        };
        for (key, requested) in &shard_session.partitions {
            if let Some(partition) = shard.partition(key) {
                partition.remove_mark(&requested.mark);
            }
        }
    }
}

impl ShardSession {
    fn new(follower: FetchingReplica) -> ShardSession {
        ShardSession {
            follower,
            marks: DirtyPartitions::new(follower.broker),
            partitions: TrustedKeyMap::default(),
            next_place: 0,
            fetches: FollowerSessionFetchCounter::default(),
        }
    }

    /// Applies the changes in a request. Named partitions are read after all others, since their last
    /// records were in a response.
    fn update(&mut self, shard: &Shard, request: &FollowerFetchShardRequest, now: Instant) {
        if self.follower != request.follower {
            // The leaders have to know the broker's new registration.
            self.follower = request.follower;
            self.partitions
                .values()
                .for_each(|requested| requested.mark.set());
        }
        for requested in &request.named {
            let place = self.next_place;
            self.next_place += 1;
            let count = || {
                let partition = shard.partition(&requested.key)?;
                Some(self.fetches.add_partition(&partition.counters))
            };
            match self.partitions.get_mut(&requested.key) {
                Some(known) => {
                    // The follower drops a response that arrives after its new epoch has begun.
                    if known.requested.current_leader_epoch != requested.current_leader_epoch {
                        known.sent = None;
                    }
                    known.requested = requested.clone();
                    known.mark.set_at(place);
                    known.counted = known.counted.take().or_else(count);
                }
                None => {
                    let new = SessionPartition {
                        requested: requested.clone(),
                        mark: DirtyFlag::new(&self.marks, requested.key, place, now),
                        sent: None,
                        counted: count(),
                    };
                    self.partitions.insert(requested.key, new);
                }
            }
        }
        for key in &request.forgotten {
            if let Some(requested) = self.partitions.remove(key) {
                requested.mark.clear();
                if let Some(partition) = shard.partition(key) {
                    partition.remove_mark(&requested.mark);
                }
            }
        }
        self.fetches.on_fetch(self.partitions.len());
    }

    /// The partitions to read.
    fn take_marked(&self, shard: &Shard) -> Vec<PartitionToFetch> {
        let marked = self.marks.take().filter_map(|key| {
            // A partition that is being closed keeps its marks, and may set one after it has left the session.
            let known = self.partitions.get(&key)?;
            known.mark.on_read();
            if let Some(partition) = shard.partition(&key) {
                partition.add_mark(&known.mark);
            }
            Some(known.requested.clone())
        });
        marked.collect()
    }

    fn build_response(
        &mut self,
        shard: &Shard,
        partitions: Vec<PartitionToFetch>,
        reads: Vec<LogReadResult>,
    ) -> FollowerFetchShardResponse {
        let reads = partitions.iter().zip(reads);
        let reads = reads.filter_map(|(part, read)| self.record_result(shard, part, read));
        FollowerFetchShardResponse {
            reads: reads.collect(),
            partitions: self.partitions.len(),
            appends: 0,
        }
    }

    /// Returns the result if it must be sent to the follower.
    fn record_result(
        &mut self,
        shard: &Shard,
        requested: &PartitionToFetch,
        read: LogReadResult,
    ) -> Option<SessionRead> {
        let known = self.partitions.get_mut(&requested.key)?;
        let bounds = (read.high_watermark, read.log_start_offset);
        let has_changed = read.is_urgent() || known.sent != Some(bounds);
        // After an error the partition is in the response again once the error ends.
        known.sent = (read.error == ErrorCode::None).then_some(bounds);
        if read.error != ErrorCode::None && !shard.owns(&requested.key) {
            // The follower's next requests about the partition may go to another shard, so nothing would remove
            // it here. It names the partition again after the error.
            known.mark.clear();
            self.partitions.remove(&requested.key);
        } else if read.is_urgent() || requested.fetch_offset < read.upper_bound {
            known.mark.set();
        } else if let Some(partition) = shard.partition(&requested.key) {
            partition.mark_for_joining();
        }
        (has_changed || read.bytes() > 0).then(|| SessionRead {
            key: requested.key,
            max_bytes: requested.max_bytes,
            has_changed,
            read,
        })
    }
}
