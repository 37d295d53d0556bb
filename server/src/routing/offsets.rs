//! Finds offsets by timestamp (ListOffsets) and the ends of leader epochs (OffsetForLeaderEpoch) on
//! the shard that owns the partitions.

use std::rc::Rc;

use engine::log::Log;
use engine::{EpochEnd, FoundOffset, OffsetQuery};
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};

use crate::partition::PartitionKey;
use crate::partition::kafka_error;
use crate::routing::read::Isolation;
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};

/// One partition of a ListOffsets request.
pub struct OffsetPart {
    pub key: PartitionKey,
    /// The client's current leader epoch, or -1.
    pub current_leader_epoch: LeaderEpoch,
    pub query: OffsetQuery,
}

/// One ListOffsets request's partitions on one shard.
pub struct OffsetsQuestion {
    pub parts: Vec<OffsetPart>,
    /// Determines the latest offset.
    pub isolation: Isolation,
}

impl Question for OffsetsQuestion {
    type Answer = Vec<Result<Option<FoundOffset>, ErrorCode>>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let mut answers = Vec::with_capacity(self.parts.len());
            for part in &self.parts {
                answers.push(find(&shard, part, self.isolation).await);
            }
            done.put(answers);
        });
    }
}

async fn find(
    shard: &Shard,
    part: &OffsetPart,
    isolation: Isolation,
) -> Result<Option<FoundOffset>, ErrorCode> {
    let partition = shard
        .partition(&part.key)
        .ok_or(ErrorCode::NotLeaderOrFollower)?;
    let is_final = match isolation {
        Isolation::OwnLogEnd => {
            partition.check_epoch(part.current_leader_epoch)?;
            true
        }
        Isolation::LogEnd => {
            partition.leader_in(part.current_leader_epoch)?;
            true
        }
        // Otherwise a consumer could be sent back to records that it has read (KIP-207).
        Isolation::ReadUncommitted | Isolation::ReadCommitted => {
            let leader = partition.leader_in(part.current_leader_epoch)?;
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
        Isolation::ReadUncommitted => partition.high_watermark(),
        Isolation::ReadCommitted => partition.last_stable_offset()?,
        Isolation::LogEnd | Isolation::OwnLogEnd => partition.written_end()?,
    };
    let look_up = match part.query {
        OffsetQuery::Latest if !is_final => return Err(ErrorCode::OffsetNotAvailable),
        OffsetQuery::Latest => {
            let timestamp = TimestampMs::NONE;
            return Ok(Some(FoundOffset {
                timestamp,
                offset: upper_bound,
                leader_epoch: epoch,
            }));
        }
        query => partition.log()?.offset_for_timestamp(query),
    };
    let found = look_up
        .run()
        .await
        .map_err(|error| kafka_error::of_io(&error))?;
    // A record that consumers may not read yet is not returned; the log start offset always is.
    match part.query {
        OffsetQuery::At(_) | OffsetQuery::MaxTimestamp => {
            match found.filter(|found| found.offset < upper_bound) {
                None if !is_final => Err(ErrorCode::OffsetNotAvailable),
                found => Ok(found),
            }
        }
        _ => Ok(found),
    }
}

fn epoch_of_last_record(log: &Log) -> Option<LeaderEpoch> {
    let last = Offset(log.log_end_offset().0 - 1);
    log.epoch_of(last)
        .filter(|_| last >= log.log_start_offset())
}

/// One partition of an OffsetForLeaderEpoch request.
pub struct EpochPart {
    pub key: PartitionKey,
    /// The client's current leader epoch, or -1.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch whose end is requested.
    pub leader_epoch: LeaderEpoch,
}

/// One OffsetForLeaderEpoch request's partitions on one shard.
pub struct EpochEndsQuestion {
    pub parts: Vec<EpochPart>,
}

impl Question for EpochEndsQuestion {
    type Answer = Vec<Result<Option<EpochEnd>, ErrorCode>>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        let answers = self.parts.iter().map(|part| {
            let partition = shard
                .partition(&part.key)
                .ok_or(ErrorCode::NotLeaderOrFollower)?;
            partition.leader_in(part.current_leader_epoch)?;
            Ok(partition.log()?.offset_for_leader_epoch(part.leader_epoch))
        });
        done.put(answers.collect());
    }
}
