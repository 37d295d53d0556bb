//! DescribeLogDirs: returns the log directories with their disk space and replicas (KIP-113,
//! KIP-827, KIP-1066).

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::partition_key;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::{METADATA_SHARD, Shard, ShardId};
use controller::cordons;
use node::TopicIdPartition;
use node::directories::LogDirDescription;
use node::directories::disk_stalls::STALL;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};
use protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};

use crate::log_dir_moves::LogDirMoves;

/// The requested replicas; `None` is all.
type LogDirPartitionFilter = Option<Arc<HashSet<TopicIdPartition>>>;

/// Requests from a shard the sizes of its replicas.
struct ReplicaSizesShardRequest {
    requested: LogDirPartitionFilter,
}

pub struct ReplicaSize {
    directory: Uuid,
    topic: Arc<str>,
    partition: PartitionIndex,
    bytes: u64,
    /// How many offsets it is behind the log or high watermark that it follows.
    offset_lag: i64,
    /// Whether it is the copy of a log that is being moved to this directory.
    is_future: bool,
}

impl ShardRequest for ReplicaSizesShardRequest {
    type Response = Vec<ReplicaSize>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Vec<ReplicaSize>>) {
        let requested = self.requested.as_ref();
        let is_requested = |key: &TopicIdPartition| requested.is_none_or(|keys| keys.contains(key));
        let mut sizes = Vec::new();
        for partition in shard.partitions() {
            let Ok(log) = partition.log() else {
                continue;
            };
            if !is_requested(&partition.key) {
                continue;
            }
            let high_watermark = partition.high_watermark();
            sizes.push(ReplicaSize {
                directory: shard.node.directories.id_of(&log),
                topic: partition.topic.clone(),
                partition: partition.key.partition,
                bytes: log.size_bytes(),
                offset_lag: (high_watermark.0 - log.log_end_offset().0).max(0),
                is_future: false,
            });
        }
        for (partition, copy) in LogDirMoves::of(shard).seen() {
            if !is_requested(&partition.key) {
                continue;
            }
            let log_end = partition.log().map(|log| log.log_end_offset());
            sizes.push(ReplicaSize {
                directory: copy.checkpoint.directory,
                topic: partition.topic.clone(),
                partition: partition.key.partition,
                bytes: copy.bytes,
                offset_lag: log_end.map_or(-1, |log_end| log_end - copy.end),
                is_future: true,
            });
        }
        done.put(sizes);
    }
}

/// Asks the metadata shard whether ZooKeeper fails to respond.
struct ZooKeeperSilenceShardRequest;

impl ShardRequest for ZooKeeperSilenceShardRequest {
    type Response = bool;

    fn serve(self, shard: &Rc<Shard>, done: Responder<bool>) {
        /// The console waits only a little longer for the whole response.
        const SILENCE_MAX: Duration = Duration::from_secs(1);
        let shard = shard.clone();
        ring::spawn(async move {
            done.put(
                zk_mode::silence_of_zookeeper(&shard, zk_mode::Probe::Sync, SILENCE_MAX)
                    .await
                    .is_some(),
            )
        });
    }
}

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(DescribeLogDirsRequest::decode)?;
    let requested = requested(&shard, &body);
    let is_console = request.client_id() == status::CONSOLE_CLIENT_ID;
    // Its check of health names no topic. No other server sees within seconds that this broker has lost ZooKeeper.
    let is_check = is_console && body.topics.as_ref().is_some_and(Vec::is_empty);
    let silence =
        is_check.then(|| shard.send_request(METADATA_SHARD, ZooKeeperSilenceShardRequest));
    let asked: Vec<_> = (0..shard.count())
        .map(|to| {
            let requested = requested.clone();
            shard.send_request(ShardId(to), ReplicaSizesShardRequest { requested })
        })
        .collect();
    let mut by_place: BTreeMap<(Uuid, Arc<str>), Vec<ReplicaSize>> = BTreeMap::new();
    for shard_response in asked {
        for size in shard_response.await {
            let place = (size.directory, size.topic.clone());
            by_place.entry(place).or_default().push(size);
        }
    }
    let (directories, config) = (shard.node.directories.clone(), shard.config.clone());
    // The console watches the disk of the metadata log too. Other clients would take it for a place for replicas.
    let paths = match is_console {
        true => config.directories_in_use().cloned().collect(),
        false => config.log_dirs.clone(),
    };
    let states = ring::offload_concurrent(move || directories.states(&paths)).await;
    let mut cordoned = shard.node.directories.cordoned_ids();
    cordoned.retain(|_| cordons::are_recorded(&shard.image()));
    let disks = shard.node.directories.disks();
    let stalled = disks.filter(|(_, disk)| disk.stalled_for(ring::timer::now()) >= STALL);
    let stalled = Vec::from_iter(stalled.map(|(id, _)| id));
    let results = states.into_iter().map(|state| {
        let id = state.usable.as_ref().map(|it| it.0);
        let mut result = described(state, &by_place);
        result.is_cordoned = id.is_some_and(|id| cordoned.contains(&id));
        // How much a disk can take is unknown while its writes hang. The console names it by that.
        if id.is_some_and(|id| stalled.contains(&id)) {
            result.usable_bytes = -1;
        }
        result
    });
    let is_cut_off = match silence {
        Some(silence) => silence.await,
        None => false,
    };
    let response = DescribeLogDirsResponse {
        error_code: if is_cut_off {
            status::NO_ZOOKEEPER
        } else {
            ErrorCode::None
        }
        .code(),
        results: results.collect(),
        ..Default::default()
    };
    request.respond(&response, DescribeLogDirsResponse::encode)
}

fn requested(shard: &Shard, body: &DescribeLogDirsRequest<'_>) -> LogDirPartitionFilter {
    let topics = body.topics.as_ref()?;
    let image = shard.image();
    let mut keys = HashSet::new();
    for asked in topics {
        let (topic, indexes) = (image.topic(&asked.topic), asked.partitions.iter());
        keys.extend(indexes.filter_map(|index| partition_key(topic, *index).ok()));
    }
    Some(Arc::new(keys))
}

pub fn described(
    state: LogDirDescription,
    by_place: &BTreeMap<(Uuid, Arc<str>), Vec<ReplicaSize>>,
) -> DescribeLogDirsResult<'_> {
    let log_dir = Cow::Owned(state.path.display().to_string());
    let Some((id, space)) = state.usable else {
        return DescribeLogDirsResult {
            error_code: ErrorCode::KafkaStorageError.code(),
            log_dir,
            ..Default::default()
        };
    };
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let partition = |size: &ReplicaSize| DescribeLogDirsPartition {
        partition_index: size.partition.0,
        partition_size: bytes(size.bytes),
        offset_lag: size.offset_lag,
        is_future_key: size.is_future,
    };
    let in_directory = by_place.range((id, Arc::from(""))..);
    let in_directory = in_directory.take_while(|((directory, _), _)| *directory == id);
    let topics = in_directory.map(|((_, topic), sizes)| DescribeLogDirsTopic {
        name: Cow::Borrowed(topic),
        partitions: sizes.iter().map(partition).collect(),
    });
    DescribeLogDirsResult {
        error_code: ErrorCode::None.code(),
        log_dir,
        topics: topics.collect(),
        total_bytes: bytes(space.total_bytes),
        usable_bytes: bytes(space.usable_bytes),
        ..Default::default()
    }
}
