//! Names the last in-sync replicas of a starting KRaft broker whose log directory is an older copy.
//!
//! A broker removes the marker of a clean shutdown before it is unfenced. So a marker with an older epoch than that of
//! the last registration that served with the directory was put back. Without a marker, or if a snapshot has replaced
//! the records of that registration, nothing is found.
//!
//! The replicas are still elected, as in Kafka. The evidence lasts for one start, and after that start the newer
//! directory looks restored too, so a partition could not wait for it.

use controller::image::{MetadataImage, RegisteredBroker};
use controller::replica_directories::directory_of;
use protocol::ids::{BrokerId, Uuid};

use super::lost_logs::NAMED_MAX;
use crate::directories::KraftLogDirOpener;

/// `served` is the last registration of this broker that is known to have been unfenced.
pub(super) fn report(opener: &KraftLogDirOpener, image: &MetadataImage, served: &RegisteredBroker) {
    // The markers of ZooKeeper mode have epochs of another kind.
    if served.is_migrating_zk_broker {
        return;
    }
    for (id, path, closed) in opener.clean_shutdown_epochs() {
        if closed >= served.epoch || !served.log_dirs.contains(&id) {
            continue;
        }
        for names in last_in_sync_replicas(image, served.id, id).chunks(NAMED_MAX) {
            tracing::error!(
                directory = %path.display(),
                "the log directory is an older copy: it was closed in broker epoch {closed}, but the broker has \
                 served in epoch {}. Its replicas {} were the last in sync. They lead without the records written \
                 since, and their followers delete those. Keep a copy of any newer directory",
                served.epoch,
                names.join(", ")
            );
        }
    }
}

fn last_in_sync_replicas(image: &MetadataImage, me: BrokerId, directory: Uuid) -> Vec<String> {
    let mut names = Vec::new();
    for topic in image.topics() {
        for (index, state) in &topic.partitions {
            if state.isr == [me] && directory_of(state, me) == Some(directory) {
                names.push(format!("{}-{}", topic.name, index.0));
            }
        }
    }
    names
}
