//! OffsetForLeaderEpoch: returns the end offset of a leader epoch (KIP-101, KIP-320).

use std::rc::Rc;

use broker::authorizer::{AclOperation, RequestAuthorizer};
use broker::partition_walker::{PartitionWalker, Step};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::{authorized_topic, partition_key};
use broker::shard::Shard;
use broker::shard::messaging::Task;
use engine::LeaderEpochEnd;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::LeaderEpoch;
use protocol::messages::offset_for_leader_epoch::in_frame::{
    OffsetForLeaderEpochRequest, OffsetForLeaderTopic,
};
use protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopicResult,
};
use protocol::wire::WireEncoder;

type EpochEndResult = Result<Option<LeaderEpochEnd>, ErrorCode>;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(OffsetForLeaderEpochRequest::decode)?;
    let version = request.version();
    let image = shard.image();
    let authorizer = authorizer.unless_cluster_allows(AclOperation::ClusterAction);
    let mut encoder = request.begin_response();
    let response = OffsetForLeaderEpochResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let walk = PartitionWalker::new(&body.topics, |topic| topic.partitions);
    walk.send_request(
        &shard,
        |topic| authorized_topic(&authorizer, AclOperation::Describe, &image, &topic.topic),
        |known, part| {
            let key = partition_key(known?, part.partition)?;
            Ok((key, (key, part)))
        },
        |parts| {
            Task(async move |there: Rc<Shard>| {
                Vec::from_iter(parts.iter().map(|(key, part)| end_of(&there, key, part)))
            })
        },
        |step| write(step, &mut encoder, version),
    )
    .await;
    response.end_topics(&mut encoder, version);
    request.finish_response(encoder)
}

fn end_of(
    shard: &Shard,
    key: &TopicIdPartition,
    part: &OffsetForLeaderPartition,
) -> EpochEndResult {
    let partition = shard.partition(key).ok_or(ErrorCode::NotLeaderOrFollower)?;
    partition.leader_in(LeaderEpoch(part.current_leader_epoch))?;
    let log = partition.log()?;
    Ok(log.offset_for_leader_epoch(LeaderEpoch(part.leader_epoch)))
}

fn write(
    step: Step<OffsetForLeaderTopic<'_>, (OffsetForLeaderPartition, EpochEndResult)>,
    encoder: &mut WireEncoder,
    version: i16,
) {
    match step {
        Step::Topic(topic) => {
            let result = OffsetForLeaderTopicResult {
                topic: topic.topic,
                ..Default::default()
            };
            result.begin_partitions(encoder, version, topic.partitions.len());
        }
        Step::Partition((part, end)) => {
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
        Step::End => OffsetForLeaderTopicResult::default().end_partitions(encoder, version),
    }
}
