//! Handles log directories that fail while the node runs: their partitions are marked offline, a KRaft
//! controller is told, and a node that cannot continue without them exits.

use std::rc::Rc;

use broker::shard::{METADATA_SHARD, Shard};
use controller::replica_directories;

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
            partition.wake_fetches();
            // A fetch session would go on showing the leader a replica that has all records.
            shard.stop_following(&partition);
        }
    }
    if shard.id != METADATA_SHARD {
        return;
    }
    if let Some(reason) = directories.fatal_failure() {
        tracing::error!("[KafkaServer id={}] ends: {reason}", shard.node.broker_id.0);
        logging::output::flush();
        std::process::exit(1);
    }
    let Some(status) = shard.node.kraft_broker() else {
        return;
    };
    if !replica_directories::are_recorded(&shard.image()) {
        let reason = "a log directory has failed. Below metadata.version 3.7-IV2 the controller cannot be \
                      told which replicas it held, and elects other leaders only when the broker stops";
        return status.fail(reason.to_owned());
    }
    for directory in directories.failed_ids() {
        status.add_failed_directory(directory);
    }
}
