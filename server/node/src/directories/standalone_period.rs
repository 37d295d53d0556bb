//! Finds what a broker of a ZooKeeper cluster wrote while it ran as a standalone node. That period began with
//! the creation of the metadata log, and ends when the metadata log is renamed.
//!
//! All functions block on the disk.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use engine::directory::LogDirectory;
use engine::{MetadataLogPresenceOnDisk, TopicPartition};
use protocol::ids::{Offset, PartitionIndex};
use protocol::topic_name;

use super::locate_metadata_log::{LogDirLayoutError, ScannedLogDir};
use super::{LogDirectories, LogDirectoriesError, at};

/// The metadata log that a standalone period left in the directories of a broker in ZooKeeper mode.
pub struct LeftoverStandaloneMetadataLog {
    /// Its log directory.
    directory: PathBuf,
    /// Whether it has records, without which no client was served.
    was_used: bool,
}

/// The period in which a broker of a ZooKeeper cluster ran standalone, and where it began in each log.
pub struct ZkBrokerStandaloneRunOffsets {
    metadata: LeftoverStandaloneMetadataLog,
    /// `None` if no client was served.
    written_before: Option<HashMap<TopicPartition, Offset>>,
}

impl LeftoverStandaloneMetadataLog {
    /// The metadata log of a directory, if it has one.
    pub(super) fn of(directory: &ScannedLogDir) -> Option<LeftoverStandaloneMetadataLog> {
        let files = &directory.found()?.metadata_log;
        (*files != MetadataLogPresenceOnDisk::None).then(|| LeftoverStandaloneMetadataLog {
            directory: directory.path.clone(),
            was_used: *files != MetadataLogPresenceOnDisk::Empty,
        })
    }
}

impl ZkBrokerStandaloneRunOffsets {
    /// An offset below which a log has only records of the cluster. It may be lower than the first record
    /// that was written standalone, and higher than the log's end.
    pub fn shared_below(&self, partition: &TopicPartition) -> Offset {
        match &self.written_before {
            Some(offsets) => offsets.get(partition).copied().unwrap_or(Offset::ZERO),
            None => Offset(i64::MAX),
        }
    }
}

impl LogDirectories {
    /// Finds out which records are older than the metadata log. Must be called before the logs are loaded.
    pub fn standalone_period(
        &self,
        metadata: LeftoverStandaloneMetadataLog,
    ) -> Result<ZkBrokerStandaloneRunOffsets, LogDirectoriesError> {
        let began = self.in_directory(&metadata.directory, LogDirectory::metadata_log_began)?;
        let mut written_before = HashMap::new();
        if let Some(began) = began {
            for directory in &self.all {
                for partition in directory.partitions().map_err(at(directory.path()))? {
                    let offset = directory.written_before(&partition, began);
                    written_before.insert(partition, offset.map_err(at(directory.path()))?);
                }
            }
        }
        Ok(ZkBrokerStandaloneRunOffsets {
            written_before: metadata.was_used.then_some(written_before),
            metadata,
        })
    }

    /// Returns an error unless all logs were loaded: one that is opened later would not be checked.
    pub fn require_all_logs(&self) -> Result<(), LogDirectoriesError> {
        match self.are_complete() {
            true => Ok(()),
            false => Err(LogDirLayoutError::IncompleteReturn.into()),
        }
    }

    /// Renames the metadata log to `-stray`, once the logs fit the cluster.
    pub fn end_standalone_period(
        &self,
        time: ZkBrokerStandaloneRunOffsets,
    ) -> Result<(), LogDirectoriesError> {
        let log = TopicPartition::new(topic_name::CLUSTER_METADATA, PartitionIndex(0));
        self.in_directory(&time.metadata.directory, |it| it.rename_stray(&log))
    }

    /// `metadata.log.dir` may be none of the log directories.
    pub(super) fn in_directory<T>(
        &self,
        path: &Path,
        call: impl FnOnce(&LogDirectory) -> std::io::Result<T>,
    ) -> Result<T, LogDirectoriesError> {
        let done = match self.all.iter().find(|it| it.path() == path) {
            Some(directory) => call(directory),
            None => call(&LogDirectory::open(path)?),
        };
        done.map_err(at(path))
    }
}
