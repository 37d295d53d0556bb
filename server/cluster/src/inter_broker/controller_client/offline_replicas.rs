//! Tells a KRaft controller which replicas of a shard are offline although their log directory is not: the log
//! cannot be created, opened or written.
//!
//! No request reports a single replica. It is assigned to the directory `LOST` instead, which takes it out of the
//! in-sync replicas and keeps it from being elected, and to its real directory once it can be used again.

use std::rc::Rc;
use std::time::Duration;

use broker::partition::Partition;
use broker::shard::Shard;
use controller::image::{DIRECTORY_LOST, PartitionImage};
use controller::replica_directories::directory_of;
use node::TopicIdPartition;

use crate::metadata::assign_directories::{directory_due_for_controller, report_directories};

/// How often the offline replicas are checked.
const INTERVAL: Duration = Duration::from_millis(250);

/// Reports the directories in which the start has found the logs, and then offline replicas until the node stops.
pub async fn report_forever(shard: Rc<Shard>) {
    report_found_logs(&shard);
    while !shard.is_stopping() {
        shard.until_any_is_offline().await;
        report(&shard).await;
        ring::timer::sleep(INTERVAL).await;
    }
}

fn report_found_logs(shard: &Rc<Shard>) {
    let (image, partitions) = (shard.image(), shard.partitions());
    let due = partitions.iter().filter_map(|partition| {
        let state = partition.key.state_in(&image)?;
        directory_due_for_controller(&shard.node, &image, partition, state)
    });
    report_directories(shard, due.collect());
}

/// Ends the offline state of replicas that can be used again, and reports the others if the image does not show
/// them as offline.
pub async fn report(shard: &Rc<Shard>) {
    let mut keys = shard.node.offline.keys();
    keys.retain(|key| shard.owns(key));
    if keys.is_empty() {
        return;
    }
    let usable = shard.node.directories.usable_ids();
    let (image, me) = (shard.image(), shard.node.broker_id);
    let (mut lost, mut recovered) = (Vec::new(), Vec::new());
    for key in keys {
        let Some(state) = key.state_in(&image) else {
            continue;
        };
        let partition = shard.partition(&key);
        if partition.is_some_and(|it| can_take_role(shard, &it, state)) {
            recovered.push(key);
            continue;
        }
        // The controller knows a directory that has failed or is missing, and its id says where the log is.
        let is_known = match directory_of(state, me) {
            Some(directory) => !usable.contains(&directory),
            None => state.offline_replicas().any(|replica| replica == me),
        };
        if !is_known {
            lost.push(key.assigned_to(DIRECTORY_LOST));
        }
    }
    report_directories(shard, lost);
    for key in recovered {
        bring_online(shard, key).await;
    }
}

/// A replica that has given up its leadership cannot lead again in the same leader epoch. It stays offline until
/// the controller has begun another one.
fn can_take_role(shard: &Shard, partition: &Partition, state: &PartitionImage) -> bool {
    let has_given_up = state.leader == Some(shard.node.broker_id)
        && state.leader_epoch <= partition.leader_epoch()
        && partition.leader().is_err();
    !has_given_up
        && !shard.node.offline.is_refused(&partition.key)
        && !partition.is_offline()
        && !partition.waits_for_disk()
}

async fn bring_online(shard: &Rc<Shard>, key: TopicIdPartition) {
    let _lock = shard.log_creation.lock().await;
    let image = shard.image();
    let Some((partition, state)) = shard.partition(&key).zip(key.state_in(&image)) else {
        return;
    };
    if shard.is_image_pending.get() || !can_take_role(shard, &partition, state) {
        return;
    }
    shard.node.offline.remove(&key);
    tracing::info!(partition = %partition.name(), "partition is online again");
    shard.take_roles(&[(partition.clone(), state)]).await;
    // If the image does not show `LOST` yet, the one that does has the directory reported.
    let due = directory_due_for_controller(&shard.node, &image, &partition, state);
    report_directories(shard, due.into_iter().collect());
}
