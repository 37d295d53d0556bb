//! Keeps a KRaft broker from starting where it would be elected with logs from a backup. Its followers would delete
//! the committed records that the backup lacks.
//!
//! A broker removes the marker of a clean shutdown before it is unfenced. So a marker with an older epoch than that of
//! the last registration that served with the directory was put back. Without a marker, or if a snapshot has replaced
//! the records of that registration, nothing is found here, and only `compare_replicas` protects the followers.
//! That cannot keep a partition from taking new records while they are down.
//!
//! The whole start is refused: once the broker was unfenced, the newer directory would look restored too.

use controller::image::{MetadataImage, RegisteredBroker};
use controller::replica_directories::directory_of;
use protocol::ids::{BrokerEpoch, Uuid};

use super::lost_logs::NAMED_MAX;
use crate::directories::KraftLogDirOpener;

/// A log directory from an earlier run has last in-sync replicas, whose followers may have newer records.
#[derive(Debug, thiserror::Error)]
#[error(
    "the log directory {path} is an older copy: it was closed in broker epoch {closed}, but the broker has served \
     in epoch {served}. It has the last in-sync replicas of {count} partitions ({names}), whose followers would \
     delete their newer records. No partition's log was changed. Put the newer directory back, or give these \
     partitions other leaders with `chiplog leader-election --election-type unclean`. If this is the newest \
     directory, remove .kafka_cleanshutdown from it"
)]
pub(super) struct RestoredLogDirError {
    path: String,
    closed: BrokerEpoch,
    served: BrokerEpoch,
    count: usize,
    names: String,
}

/// The partitions of which a directory has the last in-sync replica.
#[derive(Default)]
struct LastInSyncPartitionNames {
    with_followers: Vec<String>,
    unreplicated: Vec<String>,
}

/// `served` is the last registration of this broker that is known to have been unfenced.
pub(super) fn check(
    opener: &KraftLogDirOpener,
    image: &MetadataImage,
    served: &RegisteredBroker,
) -> Result<(), RestoredLogDirError> {
    // The markers of ZooKeeper mode have epochs of another kind.
    if served.is_migrating_zk_broker {
        return Ok(());
    }
    for (id, path, closed) in opener.clean_shutdown_epochs() {
        if closed >= served.epoch || !served.log_dirs.contains(&id) {
            continue;
        }
        let found = last_in_sync(image, served, id);
        if let Some(names) = found.with_followers.chunks(NAMED_MAX).next() {
            return Err(RestoredLogDirError {
                path: path.display().to_string(),
                closed,
                served: served.epoch,
                count: found.with_followers.len(),
                names: names.join(", "),
            });
        }
        for names in found.unreplicated.chunks(NAMED_MAX) {
            tracing::error!(
                directory = %path.display(),
                "the log directory is an older copy: it was closed in broker epoch {closed}, but the broker has \
                 served in epoch {}. {} have no other replica, and lack the records written since. Keep a copy of \
                 any newer directory",
                served.epoch,
                names.join(", ")
            );
        }
    }
    Ok(())
}

fn last_in_sync(
    image: &MetadataImage,
    me: &RegisteredBroker,
    directory: Uuid,
) -> LastInSyncPartitionNames {
    let mut found = LastInSyncPartitionNames::default();
    for topic in image.topics() {
        for (index, state) in &topic.partitions {
            if state.isr == [me.id] && directory_of(state, me.id) == Some(directory) {
                let names = match state.replicas.len() {
                    1 => &mut found.unreplicated,
                    _ => &mut found.with_followers,
                };
                names.push(format!("{}-{}", topic.name, index.0));
            }
        }
    }
    found
}
