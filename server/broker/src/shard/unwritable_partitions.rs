//! Lets other brokers of a cluster lead the partitions that this node cannot write, usually because the disk
//! is full or does not respond.
//!
//! Kafka takes the whole log directory offline at the first failed write. Here only partitions are given up
//! whose writes have failed or hung for a while, and the node follows the next leader. For the controller such a
//! replica is offline until it has elected another leader.

use std::rc::Rc;
use std::time::Duration;

use controller::replica_directories;
use node::state::metadata_mode::MetadataMode;

use crate::partition::Partition;
use crate::shard::Shard;

/// How long writes fail or hang before another broker is to lead. Retention or an operator may free space before.
const UNWRITABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a KRaft broker waits before it follows the next leader. It lacks no record until the producers have found
/// that leader, so it would rejoin the in-sync replicas, and `acks=all` would wait for `replica.lag.time.max.ms`.
const FETCH_DELAY: Duration = Duration::from_secs(10);

/// Gives up the leadership of a partition that cannot be written, if another replica is in sync.
pub fn give_up(shard: &Rc<Shard>, partition: &Rc<Partition>) {
    let hanging_for = partition.hanging_for(ring::timer::now());
    let unwritable_for = partition.unwritable_for().max(hanging_for);
    if unwritable_for < UNWRITABLE_TIMEOUT || !can_report_offline(shard) {
        return;
    }
    let has_other = partition.leader().is_ok_and(|it| it.isr().len() > 1);
    if !has_other || partition.is_offline() {
        return;
    }
    let advice = match hanging_for < UNWRITABLE_TIMEOUT {
        true => "free space on the disk",
        false => "its write hangs, check the disk",
    };
    tracing::error!(
        partition = %partition.name(),
        unwritable_for_s = unwritable_for.as_secs(),
        "the partition cannot be written here, so another broker is to lead it: {advice}"
    );
    shard.node.offline.add(partition.key);
    if shard.node.kraft_broker().is_some() {
        partition.delay_fetching(FETCH_DELAY);
    }
    shard.step_down(partition);
    partition.reject_unwritten();
}

/// Ends the offline state of the partitions for which the controller has noticed it: they can follow.
/// Those of a deleted topic can then be deleted. A write that hangs has to end first.
///
/// A KRaft broker does that in `cluster/inter_broker/controller_client/offline_replicas`.
pub fn follow_next_leaders(shard: &Rc<Shard>) {
    if shard.node.kraft_broker().is_some() {
        return;
    }
    for key in shard.node.offline.keys() {
        let Some(partition) = shard.partition(&key).filter(|it| !it.is_offline()) else {
            continue;
        };
        if partition.waits_for_disk() {
            continue;
        }
        let image = shard.image();
        let published = key.state_in(&image);
        if published.is_none_or(|it| it.leader_epoch > partition.leader_epoch()) {
            shard.node.offline.remove(&key);
        }
    }
}

/// Whether there is a controller that can be told of an offline replica.
fn can_report_offline(shard: &Shard) -> bool {
    match shard.node.metadata_mode {
        MetadataMode::Standalone | MetadataMode::KraftController(_) => false,
        // During a migration the KRaft controller ignores offline replicas of brokers in ZooKeeper mode.
        MetadataMode::ZooKeeper(_) => shard.node.kraft_control().is_none(),
        MetadataMode::Kraft(_) => replica_directories::are_recorded(&shard.image()),
    }
}
