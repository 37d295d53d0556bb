//! Decides from the contents of the configured directories whether they belong to a cluster, and
//! which one has its metadata log. This comes before any change to them.
//!
//! This file has no disk access. Invariant: a new cluster is created only if nothing indicates an
//! earlier one, so that an unmounted disk is not mistaken for a new one.

use std::fmt;
use std::path::PathBuf;

use engine::{
    LogDirectoryContentsSummary, MetaProperties, MetaPropertiesVersion, MetadataLogPresenceOnDisk,
    TopicPartition,
};
use protocol::ids::BrokerId;

/// The number of partitions that a message names.
const NAMED_MAX: usize = 3;

/// A configured directory and its contents.
#[derive(Clone, Debug)]
pub struct ScannedLogDir {
    pub path: PathBuf,
    /// `None` if the path does not exist; an error if it cannot be read.
    pub contents: Result<Option<LogDirectoryContentsSummary>, String>,
}

/// The configured directories and their contents.
#[derive(Clone, Debug)]
pub struct LogDirsScanResult {
    pub node: BrokerId,
    /// The directories of `log.dirs`, followed by `metadata.log.dir` if that is not one of them.
    pub directories: Vec<ScannedLogDir>,
    /// The number of directories in `log.dirs`.
    pub log_dirs: usize,
    /// The index of `metadata.log.dir`, if it is set.
    pub metadata_log_dir: Option<usize>,
}

/// The directory of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataLogLocation {
    /// The index of the directory.
    pub metadata: usize,
    /// The cluster id, if a directory has it.
    pub cluster_id: Option<String>,
    /// Whether the metadata log has to be created.
    pub is_new: bool,
}

/// Why the node does not start. No directory was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogDirLayoutError {
    #[error("{first} and {second} are the same directory: name it once in log.dirs")]
    SameDirectory { first: String, second: String },
    /// A directory would be mistaken for a partition of the other.
    #[error("{inner} is in {outer}, where its name is that of a partition's log: rename it")]
    Nested { inner: String, outer: String },
    /// `meta.properties` cannot be parsed.
    #[error(
        "{0}. Nothing was changed. Restore the file from a copy. If the directory belongs to this \
         cluster, you can also remove the file: it is created again from the logs"
    )]
    DamagedIdentity(String),
    #[error(
        "{path} belongs to node {found} of cluster {cluster}, not to node {node}: check node.id \
         (broker.id) and log.dirs. Nothing was changed"
    )]
    OtherNode {
        path: String,
        found: BrokerId,
        cluster: String,
        node: BrokerId,
    },
    #[error(
        "{first} belongs to cluster {first_cluster}, {second} to cluster {second_cluster}: check \
         log.dirs. Nothing was changed"
    )]
    OtherCluster {
        first: String,
        first_cluster: String,
        second: String,
        second_cluster: String,
    },
    /// A broker in ZooKeeper mode has no metadata log.
    #[error(
        "{0} belongs to a standalone node, and its topics are not those of the ZooKeeper cluster. \
         Nothing was changed. Remove zookeeper.connect to start the standalone node, or set log.dirs \
         to empty directories to join the cluster"
    )]
    StandaloneNode(String),
    /// A broker of a ZooKeeper cluster has lost its `zookeeper.connect`.
    #[error(
        "zookeeper.connect is not set, but {0}. Nothing was changed. Set zookeeper.connect to start a \
         member of the cluster. To start a standalone node, whose records no cluster gets, set \
         chiplog.standalone=true"
    )]
    MeantAsMember(String),
    /// Logs that were written outside of the cluster have to be checked before they are used in it.
    #[error(
        "this broker has run as a standalone node, and returns to its cluster only when all its logs can \
         be opened. Repair what the errors above name, or move it out of log.dirs"
    )]
    IncompleteReturn,
    #[error(
        "{path} belongs to cluster {found}, but zookeeper.connect leads to cluster {cluster}: check \
         zookeeper.connect, also its path, and log.dirs. Nothing was changed"
    )]
    OtherZooKeeperCluster {
        path: String,
        found: String,
        cluster: String,
    },
    /// A broker does not create another cluster in place of its own.
    #[error(
        "{path} belongs to cluster {found}, but zookeeper.connect leads to a ZooKeeper without a cluster: \
         check zookeeper.connect, also its path, and that ZooKeeper has its data directory. If its data is \
         lost, run `chiplog recover-zookeeper` for each broker. Nothing was changed"
    )]
    EmptyZooKeeper { path: String, found: String },
    /// The operator has to choose.
    #[error(
        "{first} and {second} both have a metadata log (__cluster_metadata-0), but a cluster has \
         only one. Nothing was changed. Move the wrong one out of the log directories; \
         docs/log_directories.md says how to tell them apart"
    )]
    TwoMetadataLogs { first: String, second: String },
    /// Recovery would truncate the log, and the topics recorded after the damage would be lost.
    #[error(
        "the cluster's metadata log is damaged: {0}. Nothing was changed. See \
         docs/log_directories.md for what to do"
    )]
    DamagedMetadataLog(String),
    #[error(
        "no log directory has the cluster's metadata log (__cluster_metadata-0), but there was a \
         cluster: {0}. Nothing was changed. Is a disk not mounted, or a directory missing in \
         log.dirs or metadata.log.dir? If the metadata log is lost, see docs/log_directories.md"
    )]
    NoMetadataLog(LogDirContentsSummaryText),
    /// Each directory of a ZooKeeper broker has a `meta.properties`.
    #[error(
        "these are the log directories of a ZooKeeper broker, and some of them are missing: {0}. \
         Nothing was changed. Is a disk not mounted? If a directory is new, copy meta.properties \
         into it without the line directory.id"
    )]
    IncompleteZooKeeperBroker(LogDirContentsSummaryText),
    /// An unreadable directory may belong to a cluster.
    #[error("{0}. A new cluster is created only if all log directories can be read")]
    Unreadable(LogDirContentsSummaryText),
    /// With a new cluster id the missing directory could never be used again.
    #[error(
        "meta.properties is missing, and the directory with the cluster id may be missing too: \
         {0}. Nothing was changed. Mount its disk, restore the file from a copy, or remove the \
         empty directory from log.dirs for one start"
    )]
    UnknownCluster(LogDirContentsSummaryText),
    /// There are logs of unknown topics, and no `meta.properties`.
    #[error(
        "{0}, but the metadata has none of these logs, so they may belong to another cluster. \
         Nothing was changed in the directory. To use it, move the logs elsewhere"
    )]
    UnknownLogs(LogDirContentsSummaryText),
    /// The topics of a ZooKeeper broker cannot be adopted while a directory is missing.
    #[error("{0}")]
    Absent(LogDirContentsSummaryText),
    #[error("no log directory can be used: {0}")]
    NoneUsable(LogDirContentsSummaryText),
}

/// Names the first entries of a list and the number of others.
pub fn summarize(names: &[String]) -> String {
    match names.len().checked_sub(NAMED_MAX) {
        None | Some(0) => names.join(", "),
        Some(more) => format!("{} and {more} more", names[..NAMED_MAX].join(", ")),
    }
}

/// A description of directories for an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirContentsSummaryText(pub String);

impl fmt::Display for LogDirContentsSummaryText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl LogDirsScanResult {
    /// Decides where the metadata log is.
    pub fn decide(&self) -> Result<MetadataLogLocation, LogDirLayoutError> {
        self.reject_overlaps()?;
        let cluster_id = self.common_cluster_id()?;
        let with = |files: &'static MetadataLogPresenceOnDisk| {
            let directories = self.directories.iter().enumerate();
            directories.filter(move |(_, one)| one.metadata_log() == files)
        };
        for directory in &self.directories {
            if let MetadataLogPresenceOnDisk::Damaged(reason) = directory.metadata_log() {
                return Err(LogDirLayoutError::DamagedMetadataLog(reason.clone()));
            }
        }
        let mut used = with(&MetadataLogPresenceOnDisk::Used);
        if let Some((metadata, first)) = used.next() {
            return match used.next() {
                None if cluster_id.is_none() && self.one_may_be_missing() => {
                    Err(LogDirLayoutError::UnknownCluster(self.describe()))
                }
                None => Ok(MetadataLogLocation {
                    metadata,
                    cluster_id,
                    is_new: false,
                }),
                Some((_, second)) => Err(LogDirLayoutError::TwoMetadataLogs {
                    first: first.name(),
                    second: second.name(),
                }),
            };
        }
        let begun = with(&MetadataLogPresenceOnDisk::Empty)
            .next()
            .map(|(n, _)| n);
        self.refuse_a_lost_metadata_log(begun.is_some())?;
        Ok(MetadataLogLocation {
            metadata: self.metadata_log_dir.or(begun).unwrap_or(0),
            cluster_id,
            is_new: true,
        })
    }

    pub(super) fn has_zookeeper_identity(&self) -> bool {
        let mut directories = self.directories.iter();
        directories.any(ScannedLogDir::is_of_zookeeper)
    }

    /// Whether a directory is empty or unreadable, as if its disk were not mounted.
    fn one_may_be_missing(&self) -> bool {
        self.directories.iter().any(ScannedLogDir::is_empty)
            || self.directories.iter().any(|one| one.contents.is_err())
    }

    /// Describes the contents of each directory.
    pub fn describe(&self) -> LogDirContentsSummaryText {
        let all = self.directories.iter().map(ScannedLogDir::describe);
        LogDirContentsSummaryText(all.collect::<Vec<_>>().join("; "))
    }

    pub(super) fn reject_overlaps(&self) -> Result<(), LogDirLayoutError> {
        for (n, one) in self.directories.iter().enumerate() {
            for other in &self.directories[n + 1..] {
                if one.is_same_as(other) {
                    return Err(LogDirLayoutError::SameDirectory {
                        first: one.name(),
                        second: other.name(),
                    });
                }
                for (inner, outer) in [(one, other), (other, one)] {
                    if inner.is_like_a_partition_of(outer) {
                        return Err(LogDirLayoutError::Nested {
                            inner: inner.name(),
                            outer: outer.name(),
                        });
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the cluster id of the directories, which must all belong to one cluster and to this
    /// node.
    pub(super) fn common_cluster_id(&self) -> Result<Option<String>, LogDirLayoutError> {
        let mut known: Option<(&ScannedLogDir, &str)> = None;
        for directory in &self.directories {
            let Some(identity) = directory.checked_identity()? else {
                continue;
            };
            if let Some(found) = identity.node_id.filter(|found| *found != self.node) {
                return Err(LogDirLayoutError::OtherNode {
                    path: directory.name(),
                    found,
                    cluster: identity.cluster_id.clone().unwrap_or_default(),
                    node: self.node,
                });
            }
            let Some(cluster) = identity.cluster_id.as_deref() else {
                continue;
            };
            match known {
                Some((first, first_cluster)) if first_cluster != cluster => {
                    return Err(LogDirLayoutError::OtherCluster {
                        first: first.name(),
                        first_cluster: first_cluster.to_owned(),
                        second: directory.name(),
                        second_cluster: cluster.to_owned(),
                    });
                }
                _ => known = known.or(Some((directory, cluster))),
            }
        }
        Ok(known.map(|(_, cluster)| cluster.to_owned()))
    }

    /// Checks that there was no metadata log with records. `is_begun` means that an earlier start
    /// was interrupted while it created the log, which explains directories with an identity but no
    /// logs.
    fn refuse_a_lost_metadata_log(&self, is_begun: bool) -> Result<(), LogDirLayoutError> {
        let shows_a_cluster = |directory: &&ScannedLogDir| {
            directory.found().is_some_and(|found| {
                let was_in_a_cluster =
                    directory.version() == Some(MetaPropertiesVersion::V1) && found.was_used;
                !found.partitions.is_empty() || (was_in_a_cluster && !is_begun)
            })
        };
        let mut of_a_cluster = self.directories.iter().filter(shows_a_cluster).peekable();
        let log_dirs = &self.directories[..self.log_dirs];
        if of_a_cluster.peek().is_none() {
            return match log_dirs.iter().any(|directory| directory.contents.is_err()) {
                true => Err(LogDirLayoutError::Unreadable(self.describe())),
                false => Ok(()),
            };
        }
        if !of_a_cluster.all(ScannedLogDir::is_of_zookeeper) {
            return Err(LogDirLayoutError::NoMetadataLog(self.describe()));
        }
        if log_dirs.iter().all(|it| it.version().is_some()) {
            return Ok(());
        }
        let found = self.describe();
        Err(LogDirLayoutError::IncompleteZooKeeperBroker(found))
    }
}

impl ScannedLogDir {
    /// The contents, if the directory exists and can be read.
    pub fn found(&self) -> Option<&LogDirectoryContentsSummary> {
        self.contents.as_ref().ok()?.as_ref()
    }

    /// The directory's `meta.properties`, if it is valid.
    pub fn identity(&self) -> Option<&MetaProperties> {
        self.found()?.identity.as_ref()?.as_ref().ok()
    }

    /// Like [`Self::identity`], but an invalid file is an error.
    pub(super) fn checked_identity(&self) -> Result<Option<&MetaProperties>, LogDirLayoutError> {
        let read = self.found().and_then(|found| found.identity.as_ref());
        let read = read.map(Result::as_ref).transpose();
        read.map_err(|reason| LogDirLayoutError::DamagedIdentity(reason.clone()))
    }

    /// Whether `meta.properties` has the version that brokers with ZooKeeper write.
    pub(super) fn is_of_zookeeper(&self) -> bool {
        self.version() == Some(MetaPropertiesVersion::V0)
    }

    /// Whether the directory can be read and contains nothing of a node.
    pub fn is_empty(&self) -> bool {
        let contents = self.contents.as_ref();
        contents.is_ok_and(|found| {
            found
                .as_ref()
                .is_none_or(LogDirectoryContentsSummary::is_empty)
        })
    }

    /// Whether both paths refer to one directory.
    pub fn is_same_as(&self, other: &ScannedLogDir) -> bool {
        self.real_path() == other.real_path()
    }

    fn version(&self) -> Option<MetaPropertiesVersion> {
        Some(self.identity()?.version)
    }

    fn metadata_log(&self) -> &MetadataLogPresenceOnDisk {
        let found = self.found().map(|found| &found.metadata_log);
        found.unwrap_or(&MetadataLogPresenceOnDisk::None)
    }

    /// The absolute path.
    pub fn name(&self) -> String {
        let path = std::path::absolute(&self.path);
        path.as_deref().unwrap_or(&self.path).display().to_string()
    }

    fn real_path(&self) -> PathBuf {
        let absolute = || std::path::absolute(&self.path).unwrap_or_else(|_| self.path.clone());
        self.found()
            .map_or_else(absolute, |found| found.real_path.clone())
    }

    fn is_like_a_partition_of(&self, outer: &ScannedLogDir) -> bool {
        let path = self.real_path();
        let below = path.strip_prefix(outer.real_path()).ok();
        let first = below.and_then(|below| below.components().next());
        let name = first.and_then(|first| first.as_os_str().to_str());
        name.is_some_and(|name| TopicPartition::from_directory_name(name).is_some())
    }

    /// Describes the contents for an operator.
    pub fn describe(&self) -> String {
        let path = self.name();
        let found = match &self.contents {
            Err(why) => return format!("{path} cannot be used: {why}"),
            Ok(None) => return format!("{path} does not exist"),
            Ok(Some(found)) if found.is_empty() => return format!("{path} is empty"),
            Ok(Some(found)) => found,
        };
        let mut holds = Vec::new();
        if found.metadata_log == MetadataLogPresenceOnDisk::Used {
            holds.push("the metadata log".to_owned());
        }
        if !found.partitions.is_empty() {
            holds.push(summarize(&found.partitions));
        }
        if holds.is_empty() {
            holds.push("no logs".to_owned());
        }
        if found.identity.is_none() {
            holds.push("no meta.properties".to_owned());
        }
        format!("{path} has {}", holds.join(", "))
    }
}

#[cfg(test)]
pub(super) mod tests;
