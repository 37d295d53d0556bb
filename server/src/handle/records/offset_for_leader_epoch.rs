//! OffsetForLeaderEpoch: returns the end offset of a leader epoch (KIP-101, KIP-320).

use std::rc::Rc;

use engine::LeaderEpochEnd;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, PartitionIndex};
use protocol::messages::offset_for_leader_epoch::in_frame::{
    OffsetForLeaderEpochRequest, OffsetForLeaderTopic,
};
use protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopicResult,
};
use protocol::wire::Encoder;

use crate::handle::partition_walker::{TopicPartitionStep, TopicPartitionWalker};
use crate::partition::PartitionKey;
use crate::request::{ApiRequest, RequestOutcome};
use crate::routing::offset_lookup::{EpochEndsShardRequest, EpochLookupPartition};
use crate::routing::split_by_shard::PartitionsByShard;
use crate::shard::Shard;

pub async fn offset_for_leader_epoch(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(OffsetForLeaderEpochRequest::decode)?;
    let version = request.version();
    let image = shard.image();
    let mut encoder = request.begin_response();
    let response = OffsetForLeaderEpochResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let mut known = None;
    let walk = TopicPartitionWalker::new(&body.topics, |topic| topic.partitions);
    walk.send_request(
        &shard,
        |step, scatter: &mut PartitionsByShard<_, _>| match step {
            TopicPartitionStep::Topic(topic) => known = image.topic(&topic.topic),
            TopicPartitionStep::End => {}
            TopicPartitionStep::Partition(part) => {
                let partition = PartitionIndex(part.partition);
                match known.filter(|known| known.partition(partition).is_some()) {
                    None => scatter.add_result(Err(ErrorCode::UnknownTopicOrPartition)),
                    Some(known) => {
                        let key = PartitionKey {
                            topic_id: known.id,
                            partition,
                        };
                        let part = EpochLookupPartition {
                            key,
                            current_leader_epoch: LeaderEpoch(part.current_leader_epoch),
                            leader_epoch: LeaderEpoch(part.leader_epoch),
                        };
                        scatter.add(shard.owner(&key), part);
                    }
                }
            }
        },
        |partitions| EpochEndsShardRequest { partitions },
        |step| write(step, &mut encoder, version),
    )
    .await;
    response.end_topics(&mut encoder, version);
    request.finish_response(encoder)
}

fn write(
    step: TopicPartitionStep<
        OffsetForLeaderTopic<'_>,
        (
            OffsetForLeaderPartition,
            Result<Option<LeaderEpochEnd>, ErrorCode>,
        ),
    >,
    encoder: &mut Encoder,
    version: i16,
) {
    match step {
        TopicPartitionStep::Topic(topic) => {
            let result = OffsetForLeaderTopicResult {
                topic: topic.topic,
                ..Default::default()
            };
            result.begin_partitions(encoder, version, topic.partitions.len());
        }
        TopicPartitionStep::Partition((part, end)) => {
            let mut epoch_end = EpochEndOffset {
                partition: part.partition,
                ..Default::default()
            };
            match end {
                Err(error) => epoch_end.error_code = error.code(),
                Ok(None) => {}
                Ok(Some(end)) => {
                    epoch_end.leader_epoch = end.leader_epoch.0;
                    epoch_end.end_offset = end.end_offset.0;
                }
            }
            epoch_end.write(encoder, version);
        }
        TopicPartitionStep::End => {
            OffsetForLeaderTopicResult::default().end_partitions(encoder, version)
        }
    }
}
