//! DeleteRecords: deletes the records below an offset (KIP-107).

use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use broker::authorizer::{AclOperation, RequestAuthorizer};
use broker::partition_walker::{PartitionWalker, Step};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::{authorized_topic, partition_key};
use broker::shard::messaging::Task;
use broker::shard::{METADATA_SHARD, Shard};
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::delete_records::in_frame::{DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use protocol::topic_name;
use protocol::wire::WireEncoder;

use crate::maintenance::checkpoints::WriteCheckpointsShardRequest;

/// The low watermark in the response for a partition with an error.
const NO_LOW_WATERMARK: i64 = -1;
/// How long a deletion waits for its checkpoint.
const CHECKPOINT_WITHIN: Duration = Duration::from_secs(5);

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DeleteRecordsRequest::decode)?;
    let version = request.version();
    let image = shard.image();
    let mut encoder = request.begin_response();
    let response = DeleteRecordsResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let timeout = Duration::from_millis(body.timeout_ms.max(0) as u64);
    let deadline = ring::timer::now() + timeout;
    let walk = PartitionWalker::new(&body.topics, |topic| topic.partitions);
    walk.send_request(
        &shard,
        |topic| authorized_topic(&authorizer, AclOperation::Delete, &image, &topic.name),
        |known, part| {
            let known = known?;
            let key = partition_key(known, part.partition_index)?;
            if known.is_some_and(|known| topic_name::is_internal(&known.name)) {
                return Err(ErrorCode::InvalidTopicException);
            }
            Ok((key, (key, Offset(part.offset))))
        },
        |partitions| Task(async move |there| delete(&there, partitions, deadline).await),
        |step| write(step, &mut encoder, version),
    )
    .await;
    response.end_topics(&mut encoder, version);
    request.finish_response(encoder)
}

/// Runs on the shard that owns the partitions. Returns their low watermarks.
async fn delete(
    shard: &Rc<Shard>,
    requested: Vec<(TopicIdPartition, Offset)>,
    deadline: Instant,
) -> Vec<Result<Offset, ErrorCode>> {
    let keys = Vec::from_iter(requested.iter().map(|(key, _)| *key));
    let pending = Vec::from_iter(requested.into_iter().map(|(key, before)| {
        let task = async move |own: Rc<Shard>| {
            let partition = own.partition(&key).ok_or(ErrorCode::NotLeaderOrFollower)?;
            let replicated = partition.wait_for_deletion(partition.delete_records(before)?);
            let replicated = ring::timer::timeout(deadline - ring::timer::now(), replicated);
            replicated.await.unwrap_or(Err(ErrorCode::RequestTimedOut))
        };
        shard.send_request(shard.id, Task(task))
    }));
    let mut results = Vec::new();
    for result in pending {
        results.push(result.await);
    }
    wait_for_checkpoints(shard, &keys, &mut results).await;
    results
}

/// Until a new log start offset is on disk, a crash brings the records back. So a deletion whose checkpoint
/// is not written gets an error.
async fn wait_for_checkpoints(
    shard: &Rc<Shard>,
    keys: &[TopicIdPartition],
    results: &mut [Result<Offset, ErrorCode>],
) {
    let directories = &shard.node.directories;
    let mut by_directory = HashMap::new();
    for (slot, key) in keys.iter().enumerate() {
        let Some(partition) = shard.partition(key).filter(|_| results[slot].is_ok()) else {
            continue;
        };
        let Ok(directory) = partition.log().map(|log| directories.id_of(&log)) else {
            continue;
        };
        let (_, slots) = by_directory.entry(directory).or_insert_with(|| {
            let written =
                shard.send_request(METADATA_SHARD, WriteCheckpointsShardRequest { directory });
            (written, Vec::new())
        });
        slots.push(slot);
    }
    let deadline = ring::timer::now() + CHECKPOINT_WITHIN;
    for (written, slots) in by_directory.into_values() {
        let left = deadline.saturating_duration_since(ring::timer::now());
        let written = ring::timer::timeout(left, written).await;
        if let Err(error) = written.unwrap_or(Err(ErrorCode::RequestTimedOut)) {
            for slot in slots {
                results[slot] = Err(error);
            }
        }
    }
}

fn write(
    step: Step<DeleteRecordsTopic<'_>, (DeleteRecordsPartition, Result<Offset, ErrorCode>)>,
    encoder: &mut WireEncoder,
    version: i16,
) {
    match step {
        Step::Topic(topic) => {
            let result = DeleteRecordsTopicResult {
                name: topic.name,
                ..Default::default()
            };
            result.begin_partitions(encoder, version, topic.partitions.len());
        }
        Step::Partition((part, deleted_to)) => {
            let result = DeleteRecordsPartitionResult {
                partition_index: part.partition_index,
                low_watermark: deleted_to.map_or(NO_LOW_WATERMARK, |offset| offset.0),
                error_code: deleted_to.err().unwrap_or(ErrorCode::None).code(),
            };
            result.write(encoder, version);
        }
        Step::End => DeleteRecordsTopicResult::default().end_partitions(encoder, version),
    }
}
