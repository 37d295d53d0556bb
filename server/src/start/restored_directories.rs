//! Keeps a KRaft broker from starting where it would be elected with logs from a backup. Its followers would delete
//! the committed records that the backup lacks.
//!
//! | The directory was put back if | because |
//! |---|---|
//! | its marker of a clean shutdown is older than the last registration that served | a broker removes the marker before it is unfenced |
//! | it has no marker, and the copy of the metadata log lacks that registration or its controlled shutdown | the broker has fetched those records |
//!
//! A backup from a run that ended with a crash is not found here. Only `compare_replicas` protects the followers
//! then, which cannot keep a partition from taking new records while they are down.
//!
//! The whole start is refused: once the broker was unfenced, the newer directory would look restored too.

use std::path::{Path, PathBuf};

use controller::image::{MetadataImage, RegisteredBroker};
use controller::replica_directories::directory_of;
use engine::log::Log;
use engine::metadata_log_files::unverified_end;
use protocol::ids::{Offset, Uuid};

use super::lost_logs::NAMED_MAX;
use crate::directories::KraftLogDirOpener;
use crate::kraft::observer::ServedBrokerRegistration;

/// A log directory from an earlier time has last in-sync replicas, whose followers may have newer records.
#[derive(Debug, thiserror::Error)]
#[error(
    "the log directory {path} is an older copy: {evidence}. It has the last in-sync replicas of {count} partitions \
     ({names}), whose followers would delete their newer records. No partition's log was changed. If this is the \
     directory that you want, remove {file}. Otherwise put the newer directory back, or give these partitions other \
     leaders with `chiplog leader-election --election-type unclean`"
)]
pub(super) struct RestoredLogDirError {
    path: String,
    evidence: String,
    file: String,
    count: usize,
    names: String,
}

/// Where the copy of the metadata log ended before the broker fetched anything.
pub(super) struct MetadataLogEndAtStart {
    directory: PathBuf,
    /// `None` if that shows nothing.
    end: Option<Offset>,
}

/// The partitions of which a directory has the last in-sync replica.
#[derive(Default)]
struct LastInSyncPartitionNames {
    with_followers: Vec<String>,
    unreplicated: Vec<String>,
}

impl MetadataLogEndAtStart {
    /// Keeps the end for later attempts, since this one fetches the rest of the log.
    pub(super) fn record(opener: &KraftLogDirOpener, log: &Log) -> Self {
        let (directory, end) = (log.directory().to_owned(), log.log_end_offset());
        let has_no_marker = opener.clean_shutdown_epochs().any(|(.., it)| it.is_none());
        let stored = has_no_marker.then(|| {
            unverified_end::read_or_write(&directory, end).unwrap_or_else(|error| {
                tracing::warn!(%error, "could not record where the metadata log ends");
                end
            })
        });
        // An empty copy was removed, to be fetched again.
        let end = stored.filter(|end| *end > Offset::ZERO);
        Self { directory, end }
    }

    /// The start has accepted the directories.
    pub(super) fn forget(self) {
        if let Err(error) = unverified_end::remove(&self.directory) {
            tracing::warn!(%error, "could not remove a file; the next start may take the logs for a backup");
        }
    }
}

/// `last` is the last registration of this broker that is known to have been unfenced.
pub(super) fn check(
    opener: &KraftLogDirOpener,
    image: &MetadataImage,
    last: &ServedBrokerRegistration,
    copy: &MetadataLogEndAtStart,
) -> Result<(), RestoredLogDirError> {
    let served = &last.registration;
    // The markers of ZooKeeper mode have epochs of another kind.
    if served.is_migrating_zk_broker {
        return Ok(());
    }
    for (id, path, closed) in opener.clean_shutdown_epochs() {
        let (evidence, file) = match (closed, copy.end) {
            (Some(closed), _) if closed.0 >= 0 && closed < served.epoch => (
                format!(
                    "it was closed in broker epoch {closed}, but the broker has served in epoch {}",
                    served.epoch
                ),
                path.join(".kafka_cleanshutdown"),
            ),
            (None, Some(end)) if end <= last.ran_at => (
                format!(
                    "its metadata log ended at offset {end}, but the broker still ran at offset {}",
                    last.ran_at
                ),
                unverified_end::path(&copy.directory),
            ),
            _ => continue,
        };
        if served.log_dirs.contains(&id) {
            refuse_or_report(last_in_sync(image, served, id), path, evidence, &file)?;
        }
    }
    Ok(())
}

fn refuse_or_report(
    found: LastInSyncPartitionNames,
    directory: &Path,
    evidence: String,
    file: &Path,
) -> Result<(), RestoredLogDirError> {
    if let Some(names) = found.with_followers.chunks(NAMED_MAX).next() {
        return Err(RestoredLogDirError {
            path: directory.display().to_string(),
            evidence,
            file: file.display().to_string(),
            count: found.with_followers.len(),
            names: names.join(", "),
        });
    }
    for names in found.unreplicated.chunks(NAMED_MAX) {
        tracing::error!(
            directory = %directory.display(),
            "the log directory is an older copy: {evidence}. {} have no other replica, and lack any records that \
             were written since. Keep a copy of any newer directory",
            names.join(", ")
        );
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
