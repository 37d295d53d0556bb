//! Opens the log directories of a broker in ZooKeeper mode. They contain no metadata, and their
//! `meta.properties` has version 0, as that of a Kafka broker with ZooKeeper.
//!
//! All functions block on the disk. Nothing is changed if the directories do not belong to the cluster.

use std::sync::Mutex;

use config::ServerConfig;
use controller::zk_broker::LastSeenZkClusterAndCounter;
use engine::directory::{LogDirectory, LogDirectoryError};
use engine::{MetaProperties, MetaPropertiesVersion, MetadataLogPresenceOnDisk};
use protocol::ids::BrokerId;

use super::last_seen_zk_state;
use super::locate_metadata_log::{LogDirLayoutError, LogDirsScanResult, ScannedLogDir};
use super::missing_logs::FailedLogOpensToRetry;
use super::open_standalone::{claim, survey};
use super::{LeftoverStandaloneMetadataLog, LogDirectories, LogDirectoriesError};
use crate::entropy::random_uuid;

/// Opens the directories of a starting broker in ZooKeeper mode, before it has an id.
pub struct ZkModeLogDirOpener {
    survey: LogDirsScanResult,
    /// The id in `meta.properties`.
    found: Option<BrokerId>,
    /// The directories once they are locked.
    locked: Vec<Result<LogDirectory, LogDirectoryError>>,
    /// Whether the broker registers with a KRaft quorum, which knows directories by their ids.
    is_migrating: bool,
    /// The indexes of the directories with a copy of such a quorum's metadata log.
    quorum_copies: Vec<usize>,
}

impl ZkModeLogDirOpener {
    /// Reads the contents of all directories, and checks that they belong to ZooKeeper's cluster. If it has none,
    /// they must not belong to any.
    pub fn begin(
        config: &ServerConfig,
        cluster_id: Option<&str>,
    ) -> Result<Self, LogDirectoriesError> {
        let mut survey = survey(config);
        let settings = config.zookeeper.as_ref();
        let is_migrating = settings.is_some_and(|it| it.migration.is_some());
        let quorum_copies = survey.take_quorum_copies(is_migrating);
        let found = survey.identity_in(cluster_id, settings.and_then(|it| it.broker_id))?;
        // Otherwise a `metadata.log.dir` of its own is not used.
        if is_migrating || !quorum_copies.is_empty() {
            for directory in &survey.directories[survey.log_dirs..] {
                directory.check_owner(cluster_id, found)?;
            }
        }
        Ok(ZkModeLogDirOpener {
            survey,
            found,
            locked: Vec::new(),
            is_migrating,
            quorum_copies,
        })
    }

    /// Whether the broker has followed a KRaft quorum since its last start with ZooKeeper alone.
    pub fn has_quorum_copy(&self) -> bool {
        !self.quorum_copies.is_empty()
    }

    /// The cluster that the configured directories name, if one does.
    pub fn cluster_id(config: &ServerConfig) -> Option<String> {
        let survey = survey(config);
        let mut directories = survey.directories.iter();
        directories.find_map(|it| it.identity()?.cluster_id.clone())
    }

    /// The id that the broker had before, if there is one.
    pub fn broker_id(&self) -> Option<BrokerId> {
        self.found
    }

    /// The metadata log, if the broker has run as a standalone node since it was last in the cluster.
    pub fn standalone_metadata_log(
        &self,
        cluster_id: &str,
    ) -> Option<LeftoverStandaloneMetadataLog> {
        let was_member = self.survey.has_zookeeper_identity();
        let mut of_cluster = self.survey.directories.iter().filter(|it| {
            let own = it.identity().and_then(|found| found.cluster_id.as_ref());
            was_member && own.is_none_or(|id| id == cluster_id)
        });
        of_cluster.find_map(LeftoverStandaloneMetadataLog::of)
    }

    /// What the broker last saw in the ZooKeeper of this cluster.
    pub fn last_seen(&self, cluster_id: &str) -> Option<LastSeenZkClusterAndCounter> {
        let directories = self.survey.directories[..self.survey.log_dirs].iter();
        let existing = directories.filter(|directory| directory.found().is_some());
        last_seen_zk_state::read(existing.map(|directory| &*directory.path), cluster_id)
    }

    /// Creates and locks the directories. Fails if another process uses one, if a journal is away, or if none can be used.
    pub fn lock(&mut self) -> Result<(), LogDirectoriesError> {
        LogDirectory::replay_all(&self.survey.paths());
        for found in &self.survey.directories[..self.survey.log_dirs] {
            match LogDirectory::open_among(&found.path, &self.survey.paths()) {
                failed @ Err(LogDirectoryError::Io { .. }) if self.survey.log_dirs > 1 => {
                    self.locked.push(failed)
                }
                opened => self.locked.push(Ok(opened?)),
            }
        }
        match self.locked.iter().any(Result::is_ok) {
            true => Ok(()),
            false => Err(LogDirLayoutError::NoneUsable(self.survey.describe()).into()),
        }
    }

    /// Writes `meta.properties` where it is missing in the locked directories. One that cannot be
    /// used is skipped, unless it is the only one. Deletes the copy of a quorum's metadata log.
    pub fn finish(
        self,
        cluster_id: &str,
        id: BrokerId,
    ) -> Result<LogDirectories, LogDirectoriesError> {
        let mut all = Vec::new();
        let mut ids = Vec::new();
        for (found, opened) in self.survey.directories.iter().zip(self.locked) {
            let opened = opened.map_err(LogDirectoriesError::from);
            let claimed = opened.and_then(|directory| {
                // The id of the directory is only written if the file has one, or for a migration.
                let own = directory.identity().and_then(|found| found.directory_id);
                let own = own.or_else(|| self.is_migrating.then(random_uuid));
                claim(&directory, MetaPropertiesVersion::V0, id, cluster_id, own)?;
                Ok((directory, own.unwrap_or_else(random_uuid)))
            });
            match claimed {
                Ok((directory, directory_id)) => {
                    all.push(directory);
                    ids.push(directory_id);
                }
                Err(
                    error @ (LogDirectoriesError::Directory(LogDirectoryError::Io { .. })
                    | LogDirectoriesError::Io { .. }),
                ) if self.survey.log_dirs > 1 => tracing::error!(
                    directory = found.name(),
                    %error,
                    "could not use a log directory; its partitions are offline"
                ),
                Err(error) => return Err(error),
            }
        }
        if all.is_empty() {
            return Err(LogDirLayoutError::NoneUsable(self.survey.describe()).into());
        }
        let directories = LogDirectories {
            ids,
            loads: Mutex::new(vec![0; all.len()]),
            metadata: None,
            for_partitions: all.len(),
            incomplete: all.len() < self.survey.log_dirs,
            absent: Vec::new(),
            missing: FailedLogOpensToRetry::default(),
            vanished: Default::default(),
            former_ids: Vec::new(),
            replicas: Default::default(),
            requested: Mutex::default(),
            cordoned: Mutex::default(),
            all,
        };
        for n in self.quorum_copies {
            directories.delete_quorum_copy(&self.survey.directories[n].path)?;
        }
        // Without a count, an older ZooKeeper is not refused.
        if directories.have_no_count() {
            directories.expect_older_metadata();
        }
        Ok(directories)
    }
}

impl LogDirsScanResult {
    /// Returns the broker id in the directories, which must belong to the cluster, and to the broker
    /// with the configured id if there is one.
    fn identity_in(
        &self,
        cluster_id: Option<&str>,
        configured: Option<BrokerId>,
    ) -> Result<Option<BrokerId>, LogDirLayoutError> {
        self.reject_overlaps()?;
        let mut known = configured;
        // Such a node has kept the id of its cluster, and may return to it.
        let was_member = self.has_zookeeper_identity();
        for directory in &self.directories[..self.log_dirs] {
            let Some(found) = directory.found() else {
                continue;
            };
            let identity = directory.checked_identity()?;
            let is_standalone = identity.is_some_and(|it| it.version == MetaPropertiesVersion::V1)
                || !matches!(found.metadata_log, MetadataLogPresenceOnDisk::None);
            if is_standalone && !was_member {
                return Err(LogDirLayoutError::StandaloneNode(directory.name()));
            }
            known = directory.check_owner(cluster_id, known)?;
        }
        Ok(known)
    }
}

impl ScannedLogDir {
    /// Checks that the directory belongs to no other cluster, and to no other broker than `known`. Returns the id of
    /// the broker.
    fn check_owner(
        &self,
        cluster_id: Option<&str>,
        known: Option<BrokerId>,
    ) -> Result<Option<BrokerId>, LogDirLayoutError> {
        let Some(identity) = self.checked_identity()? else {
            return Ok(known);
        };
        check_cluster(self, identity, cluster_id)?;
        match (identity.node_id, known) {
            (Some(found), Some(node)) if found != node => Err(LogDirLayoutError::OtherNode {
                path: self.name(),
                found,
                cluster: cluster_id.unwrap_or("(new)").to_owned(),
                node,
            }),
            (found, _) => Ok(known.or(found)),
        }
    }
}

fn check_cluster(
    directory: &ScannedLogDir,
    identity: &MetaProperties,
    cluster_id: Option<&str>,
) -> Result<(), LogDirLayoutError> {
    let Some(found) = identity.cluster_id.clone() else {
        return Ok(());
    };
    let path = directory.name();
    match cluster_id.map(str::to_owned) {
        Some(cluster) if cluster == found => Ok(()),
        Some(cluster) => Err(LogDirLayoutError::OtherZooKeeperCluster {
            path,
            found,
            cluster,
        }),
        None => Err(LogDirLayoutError::EmptyZooKeeper { path, found }),
    }
}

#[cfg(test)]
mod tests {
    use super::super::locate_metadata_log::tests::survey;
    use super::*;

    #[test]
    fn directories_of_others_are_refused() {
        let identity = |directories: &[&str], configured: Option<i32>| {
            let found = survey(directories).identity_in(Some("c"), configured.map(BrokerId));
            found
                .map(|id| id.map(|id| id.0))
                .map_err(|rejection| rejection.to_string())
        };
        assert_eq!(identity(&["", "absent"], None), Ok(None));
        assert_eq!(identity(&["", "lock zk t-0"], None), Ok(Some(1)));
        assert_eq!(identity(&["t-0", "unreadable"], Some(1)), Ok(Some(1)));
        assert_eq!(identity(&["id", "zk metadata"], None), Ok(Some(1)));
        for (directories, configured, expected) in [
            (&["id"][..], 1, "/a belongs to a standalone node"),
            (&["", "id metadata"], 1, "/b belongs to a standalone node"),
            (
                &["zk"],
                2,
                "/a belongs to node 1 of cluster c, not to node 2",
            ),
            (&["damaged"], 1, "no version"),
        ] {
            let rejection = identity(directories, Some(configured)).unwrap_err();
            assert!(rejection.contains(expected), "{rejection}");
        }
        let other = survey(&["zk"]).identity_in(Some("d"), None).unwrap_err();
        let expected = "/a belongs to cluster c, but zookeeper.connect leads to cluster d";
        assert!(other.to_string().contains(expected), "{other}");
        let empty = survey(&["zk"]).identity_in(None, None).unwrap_err();
        assert!(
            matches!(empty, LogDirLayoutError::EmptyZooKeeper { .. }),
            "{empty}"
        );
        assert_eq!(survey(&["t-0"]).identity_in(None, None), Ok(None));
    }
}
