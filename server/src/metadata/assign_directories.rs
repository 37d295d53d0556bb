//! Records in the metadata which log directory holds each replica of this node (KIP-858). The
//! directory is chosen after the partition is created, and logs may be moved by hand while the node
//! is down.

use std::rc::Rc;

use controller::image;
use controller::replica_directories::{self, AssignedDirectory, directory_of};
use engine::log::Log;

use crate::metadata::change::MetadataChangeShardRequest;
use crate::node::SharedNodeState;
use crate::partition::TopicIdAndPartitionIndex;
use crate::shard::{METADATA_SHARD, Shard};

/// Returns the directory of a replica if the metadata names another one or none.
pub fn unreported_directory(
    node: &SharedNodeState,
    key: TopicIdAndPartitionIndex,
    recorded: &image::PartitionImage,
    log: &Log,
) -> Option<AssignedDirectory> {
    let directory = node.directories.id_of(log);
    let is_recorded = directory_of(recorded, node.broker_id) == Some(directory);
    (!is_recorded && !directory.is_zero()).then(|| key.assigned_to(directory))
}

/// Records the directories in the metadata, without waiting for it.
pub fn report_directories(shard: &Rc<Shard>, assigned: Vec<AssignedDirectory>) {
    if assigned.is_empty() || shard.node.zk_broker().is_some() {
        return; // Metadata in ZooKeeper has no log directories.
    }
    let node = shard.node.broker_id;
    let change = MetadataChangeShardRequest::new(move |image| {
        Ok(replica_directories::assign(image, node, &assigned))
    });
    let recorded = shard.send_request(METADATA_SHARD, change);
    ring::spawn(async move {
        if let Err(rejection) = recorded.await {
            tracing::warn!(
                error = rejection.code.name(),
                "could not record the log directories of new partitions in the cluster's metadata; retrying \
                 at the next start"
            );
        }
    });
}
