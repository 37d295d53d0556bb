//! Lets a follower skip the records that its leader has only in the remote store (OFFSET_MOVED_TO_TIERED_STORAGE).
//!
//! 1. ListOffsets returns the leader's log start and local start.
//! 2. The candidates are the remote segments that reach the local start. One is of the leader's log if that has the
//!    segment's last epoch up to its end, which OffsetForLeaderEpoch shows. Others have lost an unclean election.
//! 3. A task downloads the segment's epochs and producer snapshot, and restarts the log at its end.
//!
//! The fetcher never waits for the store. After any failure the log is unchanged, and the next fetch leads here again.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use logging::rate_limit::LineLimit;
use node::state::remote_counters::Count;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};
use replication::AfterFetch;
use tiering::Segment;

use super::fetch_state::{Activity, FollowedPartition};
use super::leader_log_range::{OffsetQuery, Offsets, valid};
use super::messages::LeaderRequest;
use super::replicas::Replicas;
use crate::shard::Shard;

/// The version of OffsetForLeaderEpoch since Kafka 2.8.
const EPOCH_REQUEST_VERSION: i16 = 4;
/// The newest segments that a replica tries with `follower.fetch.last.tiered.offset.enable`. Each costs a request.
const NEWEST_TRIED_MAX: usize = 4;

/// The search for the segment after which a replica continues.
struct Search {
    replica: Rc<FollowedPartition>,
    log_start: Offset,
    /// The best one is last.
    candidates: Vec<Arc<Segment>>,
}

/// Why a replica cannot continue yet.
#[derive(Debug, thiserror::Error)]
enum SkipError {
    #[error("the leader did not return its offsets: {}", .0.name())]
    Leader(ErrorCode),
    #[error("this broker has not loaded the metadata of the remote segments")]
    NotLoaded,
    #[error("no known remote segment of the leader's log reaches its local start")]
    NoSegment,
    #[error(transparent)]
    Store(#[from] remote::Error),
    #[error("the epochs or the producer snapshot of the remote segment at offset {0} are damaged")]
    Damaged(Offset),
    #[error("its log could not be restarted: {}", .0.name())]
    Log(ErrorCode),
}

impl Replicas {
    /// Takes steps 1 and 2 for all partitions that wait for them.
    pub(super) async fn skip_tiered(self: &Rc<Self>, shard: &Rc<Shard>) {
        let replicas = self.tiered.take();
        self.search(shard, &replicas).await;
        for replica in &replicas {
            if replica.activity.get() == Activity::Tiered {
                self.take_step(replica, AfterFetch::Pause);
            }
        }
    }

    /// `None` if the leader has not responded.
    async fn search(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        replicas: &[Rc<FollowedPartition>],
    ) -> Option<()> {
        let queries = [OffsetQuery::Start, OffsetQuery::LocalStart];
        let starts = self.list_offsets(shard, replicas, queries).await?;
        let mut searches = Vec::new();
        for replica in replicas {
            match Search::new(shard, replica, &starts) {
                Ok(search) => searches.extend(search),
                Err(error) => report(replica, &error),
            }
        }
        loop {
            for search in searches.extract_if(.., |it| it.candidates.is_empty()) {
                report(&search.replica, &SkipError::NoSegment);
            }
            if searches.is_empty() {
                return Some(());
            }
            let confirmed = confirm(shard, self, &searches).await?;
            for (mut search, is_confirmed) in
                std::mem::take(&mut searches).into_iter().zip(confirmed)
            {
                if is_confirmed {
                    self.begin(&search.replica, Activity::Downloading);
                    ring::spawn(self.clone().restart(shard.clone(), search));
                } else {
                    search.candidates.pop();
                    searches.push(search);
                }
            }
        }
    }

    async fn restart(self: Rc<Self>, shard: Rc<Shard>, search: Search) {
        let step = match search.restart(&shard).await {
            Ok(()) => AfterFetch::Fetch,
            Err(_) if search.replica.partition.is_offline() => AfterFetch::AwaitEpoch,
            Err(error) => {
                report(&search.replica, &error);
                AfterFetch::Pause
            }
        };
        self.take_step(&search.replica, step);
    }
}

impl Search {
    /// `None` if the leader's offsets show that a fetch has another result by now.
    fn new(
        shard: &Shard,
        replica: &Rc<FollowedPartition>,
        [starts, local_starts]: &[Offsets; 2],
    ) -> Result<Option<Search>, SkipError> {
        let partition = &replica.partition;
        let log_start = starts.of(partition).map_err(SkipError::Leader)?;
        let local_start = local_starts.of(partition).map_err(SkipError::Leader)?;
        let requested = replica.requested.get();
        let Some(own) = requested.filter(|it| (log_start..local_start).contains(&it.start)) else {
            return Ok(None);
        };
        let remote = shard.node.remote.as_ref().ok_or(SkipError::NotLoaded)?;
        let index = remote.index(&partition.key).ok_or(SkipError::NotLoaded)?;
        let (mut candidates, later): (Vec<_>, Vec<_>) = index
            .finished_after(local_start - 1)
            .cloned()
            .partition(|it| it.start <= local_start);
        let live = shard.borrow_live();
        let skips_all = live.tiering.as_ref().is_some_and(|it| it.skips_all_tiered);
        if own.log_start == own.start && skips_all {
            candidates.extend_from_slice(&later[later.len().saturating_sub(NEWEST_TRIED_MAX)..]);
        } else {
            candidates.reverse();
        }
        Ok(Some(Search {
            replica: replica.clone(),
            log_start,
            candidates,
        }))
    }

    fn best(&self) -> &Arc<Segment> {
        self.candidates
            .last()
            .expect("a search without candidates has ended")
    }

    async fn restart(&self, shard: &Shard) -> Result<(), SkipError> {
        let (segment, partition) = (self.best(), &self.replica.partition);
        let remote = shard.node.remote.as_ref().ok_or(SkipError::NotLoaded)?;
        let count = |count| remote.counters.add(partition.key.topic_id, count, 1);
        count(Count::LogStateRequests);
        let state = remote
            .store
            .log_state(segment)
            .await
            .inspect_err(|_| count(Count::LogStateErrors))?;
        if partition.fetch_position().ok() != self.replica.requested.get() {
            return Ok(()); // It has another role or leader.
        }
        let restart = partition.restart_from_tiered(
            self.log_start,
            segment.end,
            state.epochs.to_vec(),
            state.snapshot.to_vec(),
        );
        restart.await.map_err(|error| match error {
            ErrorCode::CorruptMessage => SkipError::Damaged(segment.start),
            error => SkipError::Log(error),
        })
    }
}

/// Returns for each search whether the leader's log has all records of its best candidate.
async fn confirm(shard: &Rc<Shard>, of: &Replicas, searches: &[Search]) -> Option<Vec<bool>> {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for search in searches {
        let partition = &search.replica.partition;
        topics
            .entry(&partition.topic)
            .or_default()
            .push(OffsetForLeaderPartition {
                partition: partition.key.partition.0,
                current_leader_epoch: partition.leader_epoch().0,
                leader_epoch: search.best().last_epoch().0,
            });
    }
    let topic = |(name, partitions): (&str, _)| OffsetForLeaderTopic {
        topic: Cow::Owned(name.to_owned()),
        partitions,
    };
    let request = OffsetForLeaderEpochRequest {
        replica_id: shard.node.broker_id.0,
        topics: topics.into_iter().map(topic).collect(),
    };
    let request = LeaderRequest {
        source: of.source,
        api: ApiKey::OffsetForLeaderEpoch,
        version: EPOCH_REQUEST_VERSION,
        encode: Box::new(move |encoder, version| request.encode(encoder, version)),
    };
    let received = shard.send_request(of.fetcher, request).await?;
    let response = valid(received.decode(OffsetForLeaderEpochResponse::decode))?;
    let mut ends = BTreeMap::new();
    for topic in &response.topics {
        for end in topic.partitions.iter().filter(|it| it.error_code == 0) {
            ends.insert((&*topic.topic, end.partition), end);
        }
    }
    let is_confirmed = |search: &Search| {
        let (partition, segment) = (&search.replica.partition, search.best());
        let end = ends.get(&(&*partition.topic, partition.key.partition.0));
        end.is_some_and(|it| {
            it.leader_epoch == segment.last_epoch().0 && it.end_offset >= segment.end.0
        })
    };
    Some(searches.iter().map(is_confirmed).collect())
}

fn report(replica: &FollowedPartition, error: &SkipError) {
    static LINES: LineLimit = LineLimit::few();
    let partition = &replica.partition;
    if let Some(more) = LINES.due((partition.key, std::mem::discriminant(error))) {
        tracing::warn!(
            partition = %partition.name(), %error,
            "a replica cannot skip the records that are only in the remote store, and stays out of sync; retrying{more}"
        );
    }
}
