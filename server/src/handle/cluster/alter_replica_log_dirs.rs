//! AlterReplicaLogDirs: moves a replica to another log directory of the node (KIP-113).
//!
//! It completes when the move has started (see `log_dir_moves`). If the partition does not exist yet,
//! the directory is stored, and used when the partition is created.

use std::path::Path;
use std::rc::Rc;

use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::partition_key;
use broker::shard::Shard;
use broker::shard_requests::split_by_shard::PartitionsByShard;
use engine::TopicPartition;
use node::directories::LogDirStatus;
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use crate::log_dir_moves::{LogDirMovesShardRequest, RequestedLogDirMove};

/// The longest file name; `-<partition>.<32 hex>-future` is appended to the topic.
const FUTURE_NAME_BYTES_MAX: usize = 255;
const FUTURE_SUFFIX_BYTES: usize = ".".len() + 32 + "-future".len();

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(AlterReplicaLogDirsRequest::decode)?;
    let image = shard.image();
    let cordoned = shard.node.directories.cordoned_ids();
    let mut scatter = PartitionsByShard::default();
    for dir in &body.dirs {
        let (directories, path) = (&shard.node.directories, Path::new(&*dir.path));
        let state = directories.path_state(&shard.config.log_dirs, path);
        for topic in &dir.topics {
            let known = image.topic(&topic.name);
            for index in topic.partitions.iter().copied().map(PartitionIndex) {
                let name_bytes = format!("{}-{index}", topic.name).len() + FUTURE_SUFFIX_BYTES;
                let planned = match (state, partition_key(known, index.0)) {
                    _ if name_bytes > FUTURE_NAME_BYTES_MAX => {
                        Err(ErrorCode::InvalidTopicException)
                    }
                    (LogDirStatus::Unknown, _) => Err(ErrorCode::LogDirNotFound),
                    (LogDirStatus::Failed, _) => Err(ErrorCode::KafkaStorageError),
                    (LogDirStatus::Usable(to), _) if cordoned.contains(&to) => {
                        Err(ErrorCode::InvalidReplicaAssignment)
                    }
                    (LogDirStatus::Usable(to), Err(unknown)) => {
                        directories.request_directory(TopicPartition::new(&topic.name, index), to);
                        Err(unknown)
                    }
                    (LogDirStatus::Usable(to), Ok(key)) => Ok(RequestedLogDirMove { key, to }),
                };
                match planned {
                    Err(error) => scatter.add_result(error),
                    Ok(requested) => scatter.add(shard.owner(&requested.key), requested),
                }
            }
        }
    }
    let errors = scatter.gather(&shard, |moves| LogDirMovesShardRequest { moves });
    let mut errors = errors.await.into_iter();
    let topics = body.dirs.iter().flat_map(|dir| &dir.topics);
    let results = topics.map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(|index| AlterReplicaLogDirPartitionResult {
            partition_index: *index,
            error_code: errors
                .next()
                .expect("one response for each partition")
                .code(),
        });
        AlterReplicaLogDirTopicResult {
            topic_name: topic.name.clone(),
            partitions: partitions.collect(),
        }
    });
    let response = AlterReplicaLogDirsResponse {
        results: results.collect(),
        ..Default::default()
    };
    request.respond(&response, AlterReplicaLogDirsResponse::encode)
}
