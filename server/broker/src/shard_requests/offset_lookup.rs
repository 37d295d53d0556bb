//! Finds offsets by timestamp (ListOffsets) on the shard that owns the partitions.

use std::rc::Rc;

use engine::log::Log;
use engine::{ListOffsetsQuery, TimestampAndOffset};
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};

use crate::partition::result_collector::ResultCollector;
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
        let (shard, isolation, deadline) = (shard.clone(), self.isolation, self.deadline);
        let gather = ResultCollector::new(self.partitions.len(), |results| done.put(results));
        let there = shard.clone();
        let look_up = async move |slot, requested: OffsetLookup| {
            gather.put(slot, find(&there, &requested, isolation, deadline).await)
        };
        ring::spawn(async move {
            for (slot, requested) in self.partitions.into_iter().enumerate() {
                let (look_up, partition) = (look_up.clone(), shard.partition(&requested.key));
                // Searches in the store wait side by side.
                match partition.is_some_and(|it| search::is_needed(&it, requested.query)) {
                    true => ring::spawn(async move { look_up(slot, requested).await }),
                    false => look_up(slot, requested).await,
                }
            }
        });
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
