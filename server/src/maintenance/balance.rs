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
    // Since when a disk may be relieved, and since when the disks may be evened out too.
    let [mut free_since, mut rest_since] = [ring::timer::now(); 2];
    while !shard.is_stopping() {
        if let Some(settings) = status.balance.settings() {
            let shards = shard.on_all(async |it| logs_of(&it)).await;
            let (now, state) = (ring::timer::now(), shard.node.balancer().state);
            if shards.iter().any(|it| it.has_moves)
                || shard.node.directories.is_one_unavailable()
                || [State::Off, State::PartlyEnabled, State::Yielding].contains(&state)
            {
                [free_since, rest_since] = [now; 2];
            } else if ![State::AtRest, State::Watching, State::CannotRelieve].contains(&state) {
                rest_since = now;
            }
            let calm = calm_time(Duration::from_millis(settings.wait_ms.unsigned_abs()));
            let fill_min = match (now > free_since + calm, now > rest_since + calm) {
                (false, _) => None,
                (true, false) => Some(disks::FULL),
                (true, true) => Some(0.0),
            };
            let (node, status) = (shard.node.clone(), status.clone());
            let moves = ring::offload_concurrent(move || {
                let measured = measure(&node, &shards);
                let (sized, disks) = with_sizes(&node, &measured);
                let moves = fill_min.map(|it| moves_between(&sized, &disks, it));
                status.balance.set_disks(measured);
                moves.unwrap_or_default()
            });
            for requested in moves.await {
                start_move(&shard, requested).await;
                [free_since, rest_since] = [now; 2];
            }
        }
        ring::timer::sleep(MEASURE_INTERVAL).await;
    }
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

/// The directories with their logs, and the traffic of those in the last interval. A failed one has no id. Blocking.
fn measure(node: &SharedNodeState, shards: &[ShardLogs]) -> Vec<ChiplogDisk> {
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
    let states = node.directories.states(&node.config.log_dirs);
    let devices = (states.iter()).map(|it| node.directories.device_of(it.usable?.0));
    let devices = Vec::from_iter(devices);
    let disks = states.iter().zip(&devices).map(|(state, device)| {
        let Some((directory_id, space)) = state.usable else {
            return ChiplogDisk::default();
        };
        // Directories on one file system share its space.
        let sharing = devices.iter().filter(|it| *it == device).count() as u64;
        let logs = shards.iter().flat_map(|it| &it.logs);
        ChiplogDisk {
            directory_id,
            total_bytes: (space.total_bytes / sharing).cast_signed(),
            usable_bytes: (space.usable_bytes / sharing).cast_signed(),
            logs: logs.filter(|it| it.1 == directory_id).map(log).collect(),
        }
    });
    disks.collect()
}

/// The directories whose size is known, also as the planner takes them.
fn with_sizes<'a>(
    node: &SharedNodeState,
    measured: &'a [ChiplogDisk],
) -> (Vec<&'a ChiplogDisk>, Vec<Disk>) {
    let cordoned = node.directories.cordoned_ids();
    let disk = |it: &ChiplogDisk| Disk {
        total_bytes: it.total_bytes.unsigned_abs(),
        used_bytes: it.total_bytes.abs_diff(it.usable_bytes),
        is_cordoned: cordoned.contains(&it.directory_id),
    };
    let sized = measured.iter().filter(|it| it.total_bytes > 0);
    sized.map(|it| (it, disk(it))).unzip()
}

/// Only those off disks that are fuller than `fill_min`.
fn moves_between(
    measured: &[&ChiplogDisk],
    disks: &[Disk],
    fill_min: f64,
) -> Vec<RequestedLogDirMove> {
    let logs = measured.iter().enumerate().flat_map(|(disk, it)| {
        it.logs.iter().map(move |log| {
            let key = TopicIdPartition::new(log.topic_id, PartitionIndex(log.partition_index));
            let bytes = log.bytes.unsigned_abs();
            (key, disks::Log { disk, bytes })
        })
    });
    let movable = logs.filter(|(_, log)| disks[log.disk].fill() > fill_min);
    let (keys, logs): (Vec<_>, _) = movable.unzip();
    let moves = disks::moves_between(disks.to_vec(), logs).into_iter();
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
