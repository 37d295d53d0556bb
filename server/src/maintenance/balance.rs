//! A broker's part in balancing (`controller/kraft_control/balancer`): it measures its disks and logs for the heartbeats,
//! and moves logs between its own disks, which a controller cannot ask for.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::shard::Shard;
use controller::balance::{Disk, disks};
use controller::kraft_control::balancer::{MEASURE_INTERVAL, calm_time};
use node::state::kraft_status::KraftBrokerStatus;
use node::{SharedNodeState, TopicIdPartition};
use protocol::balancer::State;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, Uuid};
use protocol::messages::broker_heartbeat::{ChiplogDisk, ChiplogLog};

use crate::log_dir_moves::{LogDirMoves, LogDirMovesShardRequest, RequestedLogDirMove};

/// The logs of one shard.
struct ShardLogs {
    /// Each with its directory and its size.
    logs: Vec<(TopicIdPartition, Uuid, u64)>,
    has_moves: bool,
}

/// Runs on the metadata shard.
pub async fn measure_forever(shard: Rc<Shard>, status: Arc<KraftBrokerStatus>) {
    let mut calm_since = ring::timer::now();
    while !shard.is_stopping() {
        if let Some(settings) = status.balance.settings() {
            let shards = shard.on_all(async |it| logs_of(&it)).await;
            let (node, paths) = (shard.node.clone(), shard.config.log_dirs.clone());
            let calm = calm_time(Duration::from_millis(settings.wait_ms.unsigned_abs()));
            if shards.iter().any(|it| it.has_moves) || !allows_moves(shard.node.balancer().state) {
                calm_since = ring::timer::now();
            }
            let is_calm = ring::timer::now() > calm_since + calm;
            let (disks, moves) = ring::offload_concurrent(move || {
                let disks = measure(&node, &paths, &shards);
                let moves = is_calm.then(|| moves_between(&node, &disks));
                (disks, moves.unwrap_or_default())
            })
            .await;
            status.balance.set_disks(disks);
            for requested in moves {
                start_move(&shard, requested).await;
                calm_since = ring::timer::now();
            }
        }
        ring::timer::sleep(MEASURE_INTERVAL).await;
    }
}

/// Moves between disks wait for those between brokers, and for all that these wait for.
fn allows_moves(state: State) -> bool {
    [State::AtRest, State::Watching, State::CannotRelieve].contains(&state)
}

fn logs_of(shard: &Shard) -> ShardLogs {
    let logs = shard.partitions().into_iter().filter_map(|partition| {
        let log = partition.log().ok()?;
        let directory = shard.node.directories.id_of(&log);
        Some((partition.key, directory, log.size_bytes()))
    });
    ShardLogs {
        logs: logs.collect(),
        has_moves: !LogDirMoves::of(shard).seen().is_empty(),
    }
}

/// The usable directories with their logs, and the traffic of those in the last interval. Blocking.
fn measure(
    node: &SharedNodeState,
    paths: &[std::path::PathBuf],
    shards: &[ShardLogs],
) -> Vec<ChiplogDisk> {
    let (image, interval) = (node.published.image(), node.traffic.interval(i64::MAX));
    let rows = interval.iter().flat_map(|(_, tables)| &tables.partitions);
    let rates: HashMap<_, _> = HashMap::from_iter(rows.filter_map(|row| {
        let (topic, index) = (image.topic(row.topic.as_ref()?)?, row.partition?);
        let key = TopicIdPartition::new(topic.id, PartitionIndex(index));
        Some((key, row.rates))
    }));
    let log = |(key, _, bytes): &(TopicIdPartition, Uuid, u64)| {
        let rates = rates.get(key).copied().unwrap_or_default();
        ChiplogLog {
            topic_id: key.topic_id,
            partition_index: key.partition.0,
            bytes: bytes.cast_signed(),
            bytes_in: rates.bytes_in as i64,
            bytes_out: rates.bytes_out as i64,
        }
    };
    let usable = (node.directories.states(paths).into_iter()).filter_map(|it| it.usable);
    let disks = usable.map(|(directory_id, space)| {
        let logs = shards.iter().flat_map(|it| &it.logs);
        ChiplogDisk {
            directory_id,
            total_bytes: space.total_bytes.cast_signed(),
            usable_bytes: space.usable_bytes.cast_signed(),
            logs: logs.filter(|it| it.1 == directory_id).map(log).collect(),
        }
    });
    disks.collect()
}

fn moves_between(node: &SharedNodeState, measured: &[ChiplogDisk]) -> Vec<RequestedLogDirMove> {
    let cordoned = node.directories.cordoned_ids();
    let measured = Vec::from_iter(measured.iter().filter(|it| it.total_bytes > 0));
    let disks = measured.iter().map(|it| Disk {
        total_bytes: it.total_bytes.unsigned_abs(),
        used_bytes: it.total_bytes.abs_diff(it.usable_bytes),
        is_cordoned: cordoned.contains(&it.directory_id),
    });
    let logs = measured.iter().enumerate().flat_map(|(disk, it)| {
        it.logs.iter().map(move |log| {
            let key = TopicIdPartition::new(log.topic_id, PartitionIndex(log.partition_index));
            let bytes = log.bytes.unsigned_abs();
            (key, disks::Log { disk, bytes })
        })
    });
    let (keys, logs): (Vec<_>, _) = logs.unzip();
    let moves = disks::moves_between(disks.collect(), logs).into_iter();
    Vec::from_iter(moves.map(|(log, to)| RequestedLogDirMove {
        key: keys[log],
        to: measured[to].directory_id,
    }))
}

async fn start_move(shard: &Rc<Shard>, requested: RequestedLogDirMove) {
    let (key, directory, image) = (requested.key, requested.to, shard.image());
    let (Some(owner), Some(topic)) = (shard.owner_if_placed(&key), image.topic_by_id(key.topic_id))
    else {
        return;
    };
    let partition = format!("{}-{}", topic.name, key.partition);
    let moves = vec![requested];
    match (shard.send_request(owner, LogDirMovesShardRequest { moves })).await[0] {
        ErrorCode::None => {
            tracing::info!(%partition, %directory, "moving a log to fill the disks of this broker evenly");
        }
        error => {
            tracing::warn!(%partition, %directory, error = error.name(), "could not move a log to an emptier disk");
        }
    }
}
