//! Inspects a configured log directory before it is locked or changed.
//!
//! Blocking; only reads.

use crate::directory::meta_properties::MetaProperties;
use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::{METADATA_TOPIC, lock, meta_properties};
use crate::disk;
use crate::disk::error::if_found;
use crate::metadata_log_files::integrity::{self, MetadataLogIntegrity};
use std::io;
use std::path::{Path, PathBuf};

/// The state of a metadata log's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataLogPresenceOnDisk {
    /// Its directory does not exist.
    None,
    /// Its directory has no records.
    Empty,
    /// It has records or snapshots.
    Used,
    /// Records that existed are damaged or missing, for this reason.
    Damaged(String),
}

/// What a log directory contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirectoryContentsSummary {
    /// The path with symbolic links resolved.
    pub real_path: PathBuf,
    /// The owner according to `meta.properties`, or the reason why that file is invalid; `None` if
    /// it does not exist.
    pub identity: Option<Result<MetaProperties, String>>,
    /// It has a lock file: a node has used it.
    pub was_used: bool,
    /// The state of the metadata log.
    pub metadata_log: MetadataLogPresenceOnDisk,
    /// The names of partition directories with records, including stray and future ones.
    pub partitions: Vec<String>,
}

impl LogDirectoryContentsSummary {
    /// Inspects a path; `None` if it does not exist.
    pub fn read(path: &Path) -> io::Result<Option<Self>> {
        let Some(names) = if_found(names_in(path))? else {
            return Ok(None);
        };
        let mut partitions = Vec::new();
        for name in names {
            let parsed = TopicPartition::from_directory_name(&name);
            let holds_records = parsed.is_some_and(|(partition, kind)| {
                kind != PartitionDirectoryKind::Deleted && &*partition.topic != METADATA_TOPIC
            });
            if holds_records && disk::is_directory(&path.join(&name))? {
                partitions.push(name);
            }
        }
        partitions.sort();
        let identity = match MetaProperties::read(path) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                Some(Err(error.to_string()))
            }
            read => read?.map(Ok),
        };
        Ok(Some(Self {
            real_path: disk::resolve(path)?,
            identity,
            was_used: disk::exists(&path.join(lock::FILE))?,
            metadata_log: metadata_log_files(path)?,
            partitions,
        }))
    }

    /// Whether the directory was never a log directory, as far as its content shows. Lock file,
    /// checkpoints without logs and foreign files do not count.
    pub fn is_empty(&self) -> bool {
        self.identity.is_none()
            && self.metadata_log == MetadataLogPresenceOnDisk::None
            && self.partitions.is_empty()
    }
}

/// Path of the file with the owner, `meta.properties`.
pub fn identity_file(directory: &Path) -> PathBuf {
    directory.join(meta_properties::FILE)
}

/// The names in a directory, without those that are not UTF-8.
pub(crate) fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    let entries = disk::list(directory)?.into_iter();
    Ok(entries
        .flat_map(|it| it.file_name().into_string())
        .collect())
}

/// What the names in a log directory stand for, whether they are directories or not.
pub(crate) fn partition_names(
    directory: &Path,
) -> io::Result<impl Iterator<Item = (TopicPartition, PartitionDirectoryKind)> + use<>> {
    let names = names_in(directory)?.into_iter();
    Ok(names.filter_map(|it| TopicPartition::from_directory_name(&it)))
}

fn metadata_log_files(path: &Path) -> io::Result<MetadataLogPresenceOnDisk> {
    if !disk::is_directory(&super::preview::metadata_log(path))? {
        return Ok(MetadataLogPresenceOnDisk::None);
    }
    Ok(match integrity::check(path)? {
        MetadataLogIntegrity::Empty => MetadataLogPresenceOnDisk::Empty,
        MetadataLogIntegrity::Complete => MetadataLogPresenceOnDisk::Used,
        MetadataLogIntegrity::Damaged(reason) => MetadataLogPresenceOnDisk::Damaged(reason),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_are_reported_without_changes() {
        let place = tempfile::tempdir().unwrap();
        let at = |name: &str| place.path().join(name);
        let read = || LogDirectoryContentsSummary::read(&at("data")).unwrap();
        assert_eq!(read(), None);
        for name in ["data", "data/lost+found", "data/t-0.9a-delete"] {
            std::fs::create_dir(at(name)).unwrap();
        }
        for file in [".lock", "replication-offset-checkpoint", "notes-2024"] {
            std::fs::write(at("data").join(file), "").unwrap();
        }
        let empty = read().unwrap();
        assert!(empty.is_empty() && empty.was_used, "{empty:?}");
        assert_eq!(
            empty.real_path,
            place.path().canonicalize().unwrap().join("data")
        );

        let metadata = at("data/__cluster_metadata-0");
        std::fs::create_dir(&metadata).unwrap();
        std::fs::write(metadata.join("00000000000000000000.log"), "").unwrap();
        assert_eq!(
            read().unwrap().metadata_log,
            MetadataLogPresenceOnDisk::Empty
        );
        let snapshot = metadata.join("00000000000000000007-0000000001.checkpoint");
        std::fs::write(snapshot, "").unwrap();
        assert_eq!(
            read().unwrap().metadata_log,
            MetadataLogPresenceOnDisk::Used
        );
        for name in ["data/t-1", "data/t-0.9a-stray", "data/u-0.9a-future"] {
            std::fs::create_dir(at(name)).unwrap();
        }
        assert_eq!(
            read().unwrap().partitions,
            ["t-0.9a-stray", "t-1", "u-0.9a-future"]
        );
        std::fs::write(at("data/meta.properties"), "").unwrap();
        let damaged = read().unwrap().identity.unwrap().unwrap_err();
        assert!(damaged.contains("data/meta.properties"), "{damaged}");
    }
}
