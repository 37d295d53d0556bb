//! Finds offsets by timestamp (ListOffsets) and the ends of leader epochs (OffsetForLeaderEpoch) on
//! the shard that owns the partitions.

use std::rc::Rc;

use engine::log::Log;
use engine::{LeaderEpochEnd, ListOffsetsQuery, TimestampAndOffset};
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};
use ring::event::{OneshotReceiver, oneshot};

use crate::shard::Shard;
use crate::shard::messaging::{Responder, ShardRequest};
use crate::shard_requests::fetch_records::FetchIsolation;
use crate::shard_requests::remote_reads::search::{self, Deadline};

type Found = Result<Option<TimestampAndOffset>, ErrorCode>;

/// One partition of a ListOffsets request.
#[derive(Clone, Copy)]
pub struct OffsetLookup {
    pub key: TopicIdPartition,
    /// The client's current leader epoch, or -1.
    pub current_leader_epoch: LeaderEpoch,
    pub query: ListOffsetsQuery,
}

/// One ListOffsets request's partitions on one shard.
pub struct ListOffsetsShardRequest {
    pub partitions: Vec<OffsetLookup>,
    /// Determines the latest offset.
    pub isolation: FetchIsolation,
    pub deadline: Deadline,
}

impl ShardRequest for ListOffsetsShardRequest {
    type Response = Vec<Found>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let _kept = shard.keep(self.partitions.iter().map(|it| it.key));
            let mut searches = self.begin_remote_searches(&shard).into_iter().peekable();
            let mut results = Vec::with_capacity(self.partitions.len());
            for (place, requested) in self.partitions.iter().enumerate() {
                results.push(match searches.next_if(|it| it.0 == place) {
                    Some((_, found)) => found.await.expect("a search sends its result"),
                    None => find(&shard, requested, self.isolation, self.deadline).await,
                });
            }
            done.put(results);
        });
    }
}

impl ListOffsetsShardRequest {
    /// Begins all look-ups that may wait for the store, and returns them with their places in the request.
    fn begin_remote_searches(&self, shard: &Rc<Shard>) -> Vec<(usize, OneshotReceiver<Found>)> {
        let (isolation, deadline, mut searches) = (self.isolation, self.deadline, Vec::new());
        for (place, requested) in self.partitions.iter().copied().enumerate() {
            if shard.node.remote.is_some()
                && let Some(partition) = shard.partition(&requested.key)
                && search::is_needed(&partition, requested.query)
            {
                let (shard, (sender, found)) = (shard.clone(), oneshot());
                ring::spawn(async move {
                    sender.send(find(&shard, &requested, isolation, deadline).await)
                });
                searches.push((place, found));
            }
        }
        searches
    }
}

/// Looks up one partition of this shard.
pub async fn find(
    shard: &Shard,
    requested: &OffsetLookup,
    isolation: FetchIsolation,
    deadline: Deadline,
) -> Found {
    let partition = shard.partition(&requested.key);
    let partition = partition.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let is_final = match isolation {
        FetchIsolation::OwnLogEnd => {
            partition.check_epoch(requested.current_leader_epoch)?;
            true
        }
        FetchIsolation::LogEnd => {
            partition.leader_in(requested.current_leader_epoch)?;
            true
        }
        // Otherwise a consumer could be sent back to records that it has read (KIP-207).
        FetchIsolation::ReadUncommitted | FetchIsolation::ReadCommitted => {
            let leader = partition.leader_in(requested.current_leader_epoch)?;
            leader.knows_committed()
        }
    };
    let has_leader = partition.leader().is_ok() || partition.followed_leader().is_some();
    let epoch = match has_leader {
        true => partition.leader_epoch(),
        // The controller compares the logs of a partition without a leader by their last records.
        false => epoch_of_last_record(&*partition.log()?).unwrap_or(LeaderEpoch::NONE),
    };
    let upper_bound = match isolation {
        FetchIsolation::ReadUncommitted => partition.high_watermark(),
        FetchIsolation::ReadCommitted => partition.last_stable_offset()?,
        FetchIsolation::LogEnd | FetchIsolation::OwnLogEnd => partition.written_end()?,
    };
    let found = match requested.query {
        ListOffsetsQuery::Latest if !is_final => return Err(ErrorCode::OffsetNotAvailable),
        ListOffsetsQuery::Latest => {
            return Ok(Some(TimestampAndOffset {
                timestamp: TimestampMs::NONE,
                offset: upper_bound,
                leader_epoch: epoch,
            }));
        }
        query if search::is_needed(&partition, query) => {
            Box::pin(search::find(shard, &partition, query, deadline)).await?
        }
        query => search::find_locally(&partition, query).await?,
    };
    // A record that consumers may not read yet is not returned; the log start offset always is.
    match requested.query {
        ListOffsetsQuery::At(_) | ListOffsetsQuery::MaxTimestamp => {
            match found.filter(|found| found.offset < upper_bound) {
                None if !is_final => Err(ErrorCode::OffsetNotAvailable),
                found => Ok(found),
            }
        }
        _ => Ok(found),
    }
}

pub fn epoch_of_last_record(log: &Log) -> Option<LeaderEpoch> {
    let last = Offset(log.log_end_offset().0 - 1);
    log.epoch_of(last)
        .filter(|_| last >= log.log_start_offset())
}

/// One partition of an OffsetForLeaderEpoch request.
pub struct EpochLookup {
    pub key: TopicIdPartition,
    /// The client's current leader epoch, or -1.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch whose end is requested.
    pub leader_epoch: LeaderEpoch,
}

/// One OffsetForLeaderEpoch request's partitions on one shard.
pub struct EpochEndOffsetsShardRequest {
    pub partitions: Vec<EpochLookup>,
}

impl ShardRequest for EpochEndOffsetsShardRequest {
    type Response = Vec<Result<Option<LeaderEpochEnd>, ErrorCode>>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Self::Response>) {
        let results = self.partitions.iter().map(|requested| {
            let partition = shard.partition(&requested.key);
            let partition = partition.ok_or(ErrorCode::NotLeaderOrFollower)?;
            partition.leader_in(requested.current_leader_epoch)?;
            let log = partition.log()?;
            Ok(log.offset_for_leader_epoch(requested.leader_epoch))
        });
        done.put(results.collect());
    }
}
