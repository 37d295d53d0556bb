//! Handles log directories that fail while the node runs: their partitions are marked offline, and
//! a node that cannot continue without them exits.

use std::rc::Rc;

use crate::shard::{METADATA_SHARD, Shard};

/// Marks the partitions of log directories that failed since the last call. Writers get the error from the
/// engine at once; this covers all other users. `known` is the number of failed directories at the last call.
///
/// If all directories have failed, or the metadata log's, the process exits without further disk
/// access, as Kafka does.
pub fn check(shard: &Rc<Shard>, known: &mut usize) {
    let directories = &shard.node.directories;
    let failed = directories.failed_count();
    if failed == *known {
        return;
    }
    *known = failed;
    for partition in shard.partitions() {
        if partition.is_offline() {
            shard.node.offline.add(partition.key);
            partition.wake_watches();
        }
    }
    if shard.id == METADATA_SHARD
        && let Some(reason) = directories.fatal_failure()
    {
        tracing::error!("[KafkaServer id={}] ends: {reason}", shard.node.broker_id.0);
        std::process::exit(1);
    }
}
