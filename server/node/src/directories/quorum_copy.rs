//! The copy of a KRaft quorum's metadata log in the directories of a broker in ZooKeeper mode, from a migration.
//!
//! As in Kafka it is deleted at each start, so that a migration can be repeated with new controllers. It must not be
//! taken for the log of a standalone period, whose records are in no other replica. Blocks on the disk.

use std::path::Path;
use std::sync::Arc;

use config::ServerConfig;
use engine::directory::LogDirectory;
use engine::log::Log;
use engine::{
    MetaPropertiesVersion, MetadataLogPresenceOnDisk, QuorumStateFileContents, TopicPartition,
};
use protocol::ids::{LeaderEpoch, PartitionIndex, Uuid};
use protocol::topic_name;

use super::locate_metadata_log::{LogDirsScanResult, ScannedLogDir};
use super::open_standalone::claim;
use super::{LogDirectories, LogDirectoriesError, at};
use crate::clock;
use crate::entropy::random_uuid;

/// An empty copy of the metadata log, for a migrating broker.
pub struct MigrationMetadataLog {
    pub log: Log,
    pub directory_id: Uuid,
    /// The locked `metadata.log.dir`, if that is none of the log directories.
    pub own_directory: Option<LogDirectory>,
}

impl LogDirsScanResult {
    /// Returns the indexes of the directories with a copy, and describes them as they are without it.
    ///
    /// A migrating broker may have been formatted in KRaft mode, and then takes the way back with the others.
    pub(super) fn take_quorum_copies(&mut self, is_migrating: bool) -> Vec<usize> {
        let all = 0..self.directories.len();
        let copies: Vec<_> = all.filter(|n| has_copy(&self.directories[*n])).collect();
        if !is_migrating && !self.has_zookeeper_identity() {
            return Vec::new();
        }
        for (n, directory) in self.directories.iter_mut().enumerate() {
            let Ok(Some(found)) = &mut directory.contents else {
                continue;
            };
            if copies.contains(&n) {
                found.metadata_log = MetadataLogPresenceOnDisk::None;
            }
            if is_migrating
                && !copies.is_empty()
                && let Some(Ok(identity)) = &mut found.identity
            {
                identity.version = MetaPropertiesVersion::V0;
            }
        }
        copies
    }
}

impl LogDirectories {
    /// Creates the copy in `metadata.log.dir`, which gets a `meta.properties` for the first start in KRaft mode.
    pub fn create_migration_log(
        &self,
        config: &ServerConfig,
        cluster_id: &str,
    ) -> Result<MigrationMetadataLog, LogDirectoriesError> {
        let path = config
            .metadata_log_dir
            .as_ref()
            .unwrap_or(&config.log_dirs[0]);
        let create = |directory: &LogDirectory| {
            let settings = Arc::new(config.metadata_log.log_config());
            let (name, id) = (metadata_partition(), Uuid::METADATA_TOPIC);
            let created = directory.create_log(&name, id, settings, clock::now_ms());
            let log = created.map_err(std::io::Error::other).map_err(at(path))?;
            // So that it is known as a copy, also if no controller ever responds.
            let state = QuorumStateFileContents {
                voted: None,
                version: 0,
                leader: None,
                leader_epoch: LeaderEpoch(0),
                voters: Vec::new(),
            };
            state.write(log.directory()).map_err(at(path))?;
            Ok::<_, LogDirectoriesError>(log)
        };
        let real_path = path.canonicalize().ok();
        let is_same = |it: &LogDirectory| it.path().canonicalize().ok() == real_path;
        if let Some(n) = real_path.as_ref().and(self.all.iter().position(is_same)) {
            return Ok(MigrationMetadataLog {
                log: create(&self.all[n])?,
                directory_id: self.ids[n],
                own_directory: None,
            });
        }
        let directory = LogDirectory::open(path)?;
        let known = directory.identity().and_then(|it| it.directory_id);
        let directory_id = known.unwrap_or_else(random_uuid);
        let (version, id) = (MetaPropertiesVersion::V0, Some(directory_id));
        claim(&directory, version, config.node_id, cluster_id, id)?;
        Ok(MigrationMetadataLog {
            log: create(&directory)?,
            directory_id,
            own_directory: Some(directory),
        })
    }

    /// Deletes the copy in a log directory or in `metadata.log.dir`.
    pub(super) fn delete_quorum_copy(&self, path: &Path) -> Result<(), LogDirectoriesError> {
        tracing::info!(directory = %path.display(), "deleting the copy of a KRaft quorum's metadata log");
        self.in_directory(path, LogDirectory::remove_metadata_log)
    }
}

/// Whether the directory has a metadata log that its node has only observed. A standalone node records itself as the
/// leader before it writes a record.
fn has_copy(directory: &ScannedLogDir) -> bool {
    let Some(me) = directory.identity().and_then(|it| it.node_id) else {
        return false;
    };
    let state = quorum_state_in(directory);
    state.is_some_and(|it| it.leader != Some(me) && !it.voters.contains(&me))
}

/// The `quorum-state` of the directory's metadata log, if it can be read.
pub(super) fn quorum_state_in(directory: &ScannedLogDir) -> Option<QuorumStateFileContents> {
    let log = directory.path.join(metadata_partition().to_string());
    QuorumStateFileContents::read(&log).ok().flatten()
}

fn metadata_partition() -> TopicPartition {
    TopicPartition::new(topic_name::CLUSTER_METADATA, PartitionIndex(0))
}

#[cfg(test)]
mod tests {
    use protocol::ids::BrokerId;

    use super::*;
    use crate::directories::ZkModeLogDirOpener;

    const MIGRATION: [(&str, &str); 5] = [
        ("zookeeper.connect", "a:2181"),
        ("broker.id", "1"),
        ("zookeeper.metadata.migration.enable", "true"),
        ("controller.quorum.voters", "100@a:9093"),
        ("controller.listener.names", "CONTROLLER"),
    ];

    fn open(config: &ServerConfig) -> (bool, bool, LogDirectories) {
        let mut opener = ZkModeLogDirOpener::begin(config, Some("c")).unwrap();
        opener.lock().unwrap();
        let was_standalone = opener.standalone_metadata_log("c").is_some();
        let has_copy = opener.has_quorum_copy();
        let directories = opener.finish("c", BrokerId(1)).unwrap();
        (has_copy, was_standalone, directories)
    }

    #[test]
    fn a_copy_is_deleted_and_a_standalone_log_is_not() {
        for (leader, is_copy) in [(100, true), (1, false)] {
            let directory = tempfile::tempdir().unwrap();
            let log_dirs = [("log.dirs", directory.path().to_str().unwrap())];
            let config = |keys: usize| {
                ServerConfig::local(log_dirs.into_iter().chain(MIGRATION.into_iter().take(keys)))
                    .unwrap()
            };
            let (_, _, directories) = open(&config(5));
            let ids = directories.ids();
            let created = directories.create_migration_log(&config(5), "c").unwrap();
            assert_eq!(ids, [created.directory_id]);
            let log = created.log.directory().to_owned();
            let state = QuorumStateFileContents {
                voted: None,
                version: 1,
                leader: Some(BrokerId(leader)),
                leader_epoch: LeaderEpoch(1),
                voters: Vec::new(),
            };
            state.write(&log).unwrap();
            drop((created, directories));

            let (has_copy, was_standalone, directories) = open(&config(2));
            assert_eq!((has_copy, was_standalone), (is_copy, !is_copy));
            assert_eq!(log.exists(), !is_copy);
            assert_eq!(directories.ids(), ids, "the id is in meta.properties");
        }
    }
}
