//! Records in the metadata which log directory holds each replica of this node (KIP-858). The
//! directory is chosen after the partition is created, and logs may be moved by hand while the node
//! is down.

use std::rc::Rc;

use controller::image;
use controller::replica_directories::{self, AssignedDirectory};
use controller::standalone_partition_change::TopicIdPartition;
use engine::log::Log;
use protocol::ids::BrokerId;

use crate::directories::LogDirectories;
use crate::metadata::change::ChangeMetadata;
use crate::partition::PartitionKey;
use crate::shard::{METADATA_SHARD, Shard};

/// Returns the directory of a replica if the metadata names another one or none.
pub fn unreported_directory(
    node: BrokerId,
    directories: &LogDirectories,
    key: PartitionKey,
    recorded: &image::PartitionImage,
    log: &Log,
) -> Option<AssignedDirectory> {
    let directory = directories.id_of(log);
    let is_recorded = replica_directories::directory_of(recorded, node) == Some(directory);
    (!is_recorded && !directory.is_zero()).then_some(AssignedDirectory {
        partition: TopicIdPartition {
            topic: key.topic_id,
            index: key.partition,
        },
        directory,
    })
}

/// Records the directories in the metadata, without waiting for it.
pub fn report_directories(shard: &Rc<Shard>, assigned: Vec<AssignedDirectory>) {
    if assigned.is_empty() || shard.node.zk_broker().is_some() {
        return; // Metadata in ZooKeeper has no log directories.
    }
    let node = shard.node.broker_id;
    let change =
        ChangeMetadata::new(move |image| Ok(replica_directories::assign(image, node, &assigned)));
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
