//! Opens the log directories of a broker in KRaft mode. All must be formatted for it, as in Kafka, so that a disk
//! which is not mounted is not taken for a new one. A directory that cannot be read is offline.
//!
//! A broker that was migrated from ZooKeeper keeps version 0 of `meta.properties`, which its way back needs.
//!
//! All functions block on the disk. Nothing is changed if the directories do not belong together.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use config::ServerConfig;
use engine::config::LogConfig;
use engine::directory::{LogDirectory, LogDirectoryError};
use engine::log::Log;
use engine::metadata_log_files::discard;
use engine::{KraftBrokerRunCheckpoint, LogOpenError, MetadataLogPresenceOnDisk, TopicPartition};
use protocol::ids::{BrokerEpoch, PartitionIndex, Uuid};
use protocol::topic_name;

use super::locate_metadata_log::{LogDirLayoutError, LogDirsScanResult, ScannedLogDir};
use super::missing_logs::FailedLogOpensToRetry;
use super::open_standalone::{claim, survey};
use super::retention_file::RetentionFile;
use super::{LogDirectories, LogDirectoriesError};
use crate::clock;
use crate::entropy::random_uuid;

/// Why the directories are not those of this broker.
#[derive(Debug, thiserror::Error)]
pub enum KraftLogDirError {
    #[error(
        "No `meta.properties` with a cluster id found in {path} ({found}). Nothing was changed. Is a disk \
         not mounted? If the directory is new, format it: chiplog storage format --config FILE \
         --cluster-id {} --ignore-formatted. Before you format a controller's directory, read docs/recover.md",
        .cluster_id.as_deref().unwrap_or("ID")
    )]
    NotFormatted {
        path: String,
        found: String,
        /// That of the other directories.
        cluster_id: Option<String>,
    },
    #[error(
        "{0}. Nothing was changed. Restore the file from a copy, or take that of another log directory \
         of this broker without the line directory.id"
    )]
    DamagedIdentity(String),
    #[error(
        "{first} and {second} have the same directory.id {id}. Nothing was changed. Remove that line \
         from the meta.properties that is a copy"
    )]
    SameDirectoryId {
        first: String,
        second: String,
        id: Uuid,
    },
    #[error(
        "the directory of the metadata log is needed, but {0}. Repair it, or set metadata.log.dir to \
         another formatted directory: the broker fetches the log again"
    )]
    MetadataDirectoryUnusable(String),
    #[error(
        "{first} and {second} both have a copy of the metadata log. Nothing was changed. Move \
         __cluster_metadata-0 out of one of them"
    )]
    TwoMetadataLogs { first: String, second: String },
    #[error(
        "this controller's metadata log is damaged before its end: {0}. Nothing was changed. Recovery would remove \
         records that it has acknowledged: if the other voters have a leader, run \
         `chiplog storage recover-quorum --config FILE --discard-log`"
    )]
    DamagedVoterLog(String),
    #[error(
        "{0} has been used, but this controller's metadata log __cluster_metadata-0 is missing there. Nothing was \
         changed, since its settings name no second controller. Put it back. If another voter has the log, run \
         `chiplog storage recover-quorum --config FILE --discard-log`"
    )]
    MissingVoterLog(String),
}

/// The locked directories of a starting broker in KRaft mode.
pub struct KraftLogDirOpener {
    directories: LogDirectories,
    cluster_id: String,
    /// The index of the directory with the metadata log.
    metadata: usize,
}

impl KraftLogDirOpener {
    /// Checks and locks the directories, and gives an id to those that have none.
    pub fn begin(config: &ServerConfig) -> Result<Self, LogDirectoriesError> {
        let survey = survey(config);
        let (cluster_id, of_metadata) = survey.check_formatted()?;
        let with_log = &survey.directories[of_metadata];
        let is_log_lost = config.is_kraft_controller() && check_log_of_voter(with_log, config)?;
        // As the only voter, a standalone node continues its log. Other static voters would not know it.
        let voters = config.kraft.iter().flat_map(|it| &it.voters);
        if !config.is_kraft_controller() || voters.count() > 1 {
            survey.reject_standalone_metadata_log()?;
        }
        LogDirectory::replay_all(&config.log_dirs);
        let (mut all, mut ids) = (Vec::new(), Vec::new());
        let (mut metadata, mut for_partitions) = (0, 0);
        for (n, found) in survey.directories.iter().enumerate() {
            match open(found, config, &cluster_id) {
                Ok((directory, id)) => {
                    if n == of_metadata {
                        metadata = all.len();
                    }
                    for_partitions += usize::from(n < survey.log_dirs);
                    all.push(directory);
                    ids.push(id);
                }
                Err(
                    error @ (LogDirectoriesError::Directory(LogDirectoryError::Io { .. })
                    | LogDirectoriesError::Io { .. }),
                ) if n != of_metadata => tracing::error!(
                    directory = found.name(),
                    %error,
                    "could not use a log directory; its partitions are offline"
                ),
                Err(error) => return Err(error),
            }
        }
        if for_partitions == 0 {
            return Err(LogDirLayoutError::NoneUsable(survey.describe()).into());
        }
        if is_log_lost {
            discard::replace_missing(&with_log.path).map_err(io_error(with_log))?;
        }
        let last_ids = all
            .iter()
            .filter_map(|it| KraftBrokerRunCheckpoint::directory_id(it.path()));
        let directories = LogDirectories {
            former_ids: last_ids.filter(|id| !ids.contains(id)).collect(),
            ids,
            loads: Mutex::new(vec![0; all.len()]),
            metadata: Some(metadata),
            for_partitions,
            incomplete: for_partitions < survey.log_dirs,
            absent: Vec::new(),
            missing: FailedLogOpensToRetry::default(),
            vanished: Default::default(),
            replicas: Default::default(),
            requested: Mutex::default(),
            cordoned: Mutex::default(),
            all,
        };
        Ok(Self {
            directories,
            cluster_id,
            metadata,
        })
    }

    /// Leaves a stopped controller with an empty metadata log. Returns where the files are, if there were any.
    pub fn discard_metadata_log(
        config: &ServerConfig,
    ) -> Result<Option<PathBuf>, LogDirectoriesError> {
        let survey = survey(config);
        let with_log = &survey.directories[survey.check_formatted()?.1];
        let _locked = LogDirectory::open_among(&with_log.path, &config.log_dirs)?;
        match with_log.found().map(|it| &it.metadata_log) {
            Some(MetadataLogPresenceOnDisk::None) => {
                discard::replace_missing(&with_log.path).map(|()| None)
            }
            _ => discard::move_aside(&with_log.path, clock::now_ms().0).map(Some),
        }
        .map_err(io_error(with_log))
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub fn directories(&self) -> &LogDirectories {
        &self.directories
    }

    pub fn metadata_directory_id(&self) -> Uuid {
        self.directories.ids[self.metadata]
    }

    /// The broker epoch with which all directories were closed cleanly; [`BrokerEpoch::NONE`] if one was not, or
    /// is offline.
    pub fn previous_broker_epoch(&self) -> BrokerEpoch {
        let directories = &self.directories;
        let for_partitions = directories.all[..directories.for_partitions].iter();
        let mut epochs = for_partitions.map(LogDirectory::clean_shutdown_epoch);
        let first = epochs.next().flatten();
        let is_common = !directories.incomplete && epochs.all(|other| other == first);
        first.filter(|_| is_common).unwrap_or(BrokerEpoch::NONE)
    }

    /// The id and the path of each directory, with the broker epoch of its marker if it was closed cleanly.
    pub fn clean_shutdown_epochs(
        &self,
    ) -> impl Iterator<Item = (Uuid, &Path, Option<BrokerEpoch>)> {
        let all = self.directories.ids.iter().zip(&self.directories.all);
        all.map(|(id, it)| {
            let epoch = it.clean_shutdown_epoch().unwrap_or(BrokerEpoch::NONE);
            (*id, it.path(), it.was_clean().then_some(epoch))
        })
    }

    /// Opens the copy of the metadata log, or creates it.
    pub fn open_metadata_log(&self, config: Arc<LogConfig>) -> Result<Log, LogOpenError> {
        let partition = &TopicPartition::new(topic_name::CLUSTER_METADATA, PartitionIndex(0));
        let directory = &self.directories.all[self.metadata];
        let log = match directory.open_log(partition, config.clone(), clock::now_ms())? {
            Some(log) => log,
            None => {
                directory.create_log(partition, Uuid::METADATA_TOPIC, config, clock::now_ms())?
            }
        };
        RetentionFile::compare(self.directories.without_failed(), log.log_end_offset());
        Ok(log)
    }

    /// Ends a start that has not loaded any other log. Opening the metadata log has removed the marker of a
    /// clean shutdown, without which the next start would recover all logs beside it.
    ///
    /// `metadata_log` is `None` if nothing was appended to it, and it was dropped.
    pub fn abandon(self, metadata_log: Option<Log>) -> io::Result<()> {
        metadata_log.map(Log::close).transpose()?;
        let directory = &self.directories.all[self.metadata];
        let epoch = directory.clean_shutdown_epoch();
        match directory.was_clean() {
            true => directory.mark_clean(epoch.unwrap_or(BrokerEpoch::NONE)),
            false => Ok(()),
        }
    }

    pub fn finish(self) -> LogDirectories {
        self.directories
    }
}

fn io_error(directory: &ScannedLogDir) -> impl FnOnce(io::Error) -> LogDirectoriesError {
    let path = directory.path.clone();
    |source| LogDirectoriesError::Io { path, source }
}

/// Returns whether the log is gone, and can be fetched again. A damaged one may be the best that is left.
fn check_log_of_voter(
    directory: &ScannedLogDir,
    config: &ServerConfig,
) -> Result<bool, KraftLogDirError> {
    let has_peers = config
        .kraft
        .iter()
        .any(|it| it.voters.len().max(it.bootstrap_servers.len()) > 1);
    let left_by_a_run = [
        KraftBrokerRunCheckpoint::path(&directory.path),
        directory.path.join(".kafka_cleanshutdown"),
    ];
    match directory.found().map(|it| &it.metadata_log) {
        Some(MetadataLogPresenceOnDisk::Damaged(reason)) => {
            Err(KraftLogDirError::DamagedVoterLog(reason.clone()))
        }
        Some(MetadataLogPresenceOnDisk::None) if left_by_a_run.iter().any(|it| it.exists()) => {
            match has_peers {
                true => Ok(true),
                false => Err(KraftLogDirError::MissingVoterLog(directory.name())),
            }
        }
        _ => Ok(false),
    }
}

/// Locks a directory, and returns it with its id.
fn open(
    found: &ScannedLogDir,
    config: &ServerConfig,
    cluster_id: &str,
) -> Result<(LogDirectory, Uuid), LogDirectoriesError> {
    let Some(identity) = found.identity() else {
        let (path, source) = (found.path.clone(), io::Error::other(found.describe()));
        return Err(LogDirectoriesError::Io { path, source });
    };
    let mut directory = LogDirectory::open_among(&found.path, &config.log_dirs)?;
    directory.keep_strays_restorable();
    let id = identity.directory_id.unwrap_or_else(random_uuid);
    claim(
        &directory,
        identity.version,
        config.node_id,
        cluster_id,
        Some(id),
    )?;
    Ok((directory, id))
}

impl LogDirsScanResult {
    pub(super) fn paths(&self) -> Vec<PathBuf> {
        self.directories.iter().map(|it| it.path.clone()).collect()
    }

    /// Returns the cluster id, and the index of the directory for the metadata log.
    fn check_formatted(&self) -> Result<(String, usize), LogDirectoriesError> {
        self.reject_overlaps()?;
        let cluster_id = match self.common_cluster_id() {
            Err(LogDirLayoutError::DamagedIdentity(reason)) => {
                return Err(KraftLogDirError::DamagedIdentity(reason).into());
            }
            found => found?,
        };
        let has_no_cluster = |it: &&ScannedLogDir| {
            it.contents.is_ok() && it.identity().is_none_or(|found| found.cluster_id.is_none())
        };
        if let Some(directory) = self.directories.iter().find(has_no_cluster) {
            return Err(KraftLogDirError::NotFormatted {
                path: directory.name(),
                found: self.describe().0,
                cluster_id,
            }
            .into());
        }
        let cluster_id =
            cluster_id.ok_or_else(|| LogDirLayoutError::NoneUsable(self.describe()))?;
        self.reject_copied_identities()?;
        Ok((cluster_id, self.directory_for_metadata_log()?))
    }

    fn reject_copied_identities(&self) -> Result<(), KraftLogDirError> {
        let id_of = |directory: &ScannedLogDir| directory.identity()?.directory_id;
        for (n, second) in self.directories.iter().enumerate() {
            let mut earlier = self.directories[..n].iter();
            if let Some(id) = id_of(second)
                && let Some(first) = earlier.find(|first| id_of(first) == Some(id))
            {
                let (first, second) = (first.name(), second.name());
                return Err(KraftLogDirError::SameDirectoryId { first, second, id });
            }
        }
        Ok(())
    }

    /// The directory that has the metadata log, even if the settings name another; otherwise theirs.
    fn directory_for_metadata_log(&self) -> Result<usize, KraftLogDirError> {
        let wanted = self.metadata_log_dir.unwrap_or(0);
        let mut with_log = self.directories.iter().enumerate().filter(|(_, it)| {
            let found = it.found();
            found.is_some_and(|found| found.metadata_log != MetadataLogPresenceOnDisk::None)
        });
        match (with_log.next(), with_log.next()) {
            (Some((_, first)), Some((_, second))) => Err(KraftLogDirError::TwoMetadataLogs {
                first: first.name(),
                second: second.name(),
            }),
            (Some((n, directory)), None) => {
                if n != wanted {
                    tracing::warn!(
                        "the metadata log is in {} and is used there; to move it to {}, stop the \
                         broker and move the directory __cluster_metadata-0",
                        directory.name(),
                        self.directories[wanted].name()
                    );
                }
                Ok(n)
            }
            (None, _) => match &self.directories[wanted] {
                directory if directory.contents.is_ok() => Ok(wanted),
                directory => Err(KraftLogDirError::MetadataDirectoryUnusable(
                    directory.describe(),
                )),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use engine::MetaPropertiesVersion;

    use super::super::locate_metadata_log::tests::survey;
    use super::*;

    #[test]
    fn only_formatted_directories_of_this_broker_are_used() {
        let check = |directories: &[&str]| {
            let mut found = survey(directories);
            for (n, directory) in (100..).zip(&mut found.directories) {
                if let Ok(Some(contents)) = &mut directory.contents
                    && let Some(Ok(identity)) = &mut contents.identity
                {
                    identity.directory_id = Some(Uuid([n; 16]));
                }
            }
            found.check_formatted().map_err(|error| error.to_string())
        };
        for (directories, metadata) in [
            (&["id"][..], 0),
            (&["zk t-0", "id"], 0),
            (&["id cut", "unreadable"], 0),
            (&["id", "id metadata"], 1),
        ] {
            assert_eq!(check(directories), Ok(("c".to_owned(), metadata)));
        }
        for (directories, expected) in [
            (&["absent"][..], "--cluster-id ID"),
            (&["id metadata", ""], "found in /b"),
            (&["t-0", "id"], "--cluster-id c "),
            (&["node-2"], "/a belongs to node 2"),
            (&["id", "cluster-d"], "/b to cluster d"),
            (&["damaged"], "without the line directory.id"),
            (
                &["unreadable", "id"],
                "the directory of the metadata log is needed",
            ),
            (&["unreadable"], "no log directory can be used"),
            (&["id metadata", "id begun"], "both have a copy"),
        ] {
            let rejection = check(directories).unwrap_err();
            assert!(rejection.contains(expected), "{directories:?}: {rejection}");
        }
        let copied = survey(&["id", "id"]).check_formatted().unwrap_err();
        assert!(
            copied.to_string().contains("the same directory.id"),
            "{copied}"
        );
    }

    #[test]
    fn the_only_voter_does_not_start_without_the_log_that_it_had() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        fs::write(
            path.join("meta.properties"),
            "version=1\nnode.id=1\ncluster.id=c\n",
        )
        .unwrap();
        let config = ServerConfig::local([
            ("process.roles", "controller"),
            ("node.id", "1"),
            ("controller.listener.names", "C"),
            ("listeners", "C://a:1"),
            ("controller.quorum.voters", "1@a:1"),
            ("log.dirs", path.to_str().unwrap()),
        ]);
        let begin = || KraftLogDirOpener::begin(config.as_ref().unwrap());
        begin()
            .unwrap()
            .finish()
            .mark_clean(BrokerEpoch(7))
            .unwrap();
        let refusal = begin().err().unwrap().to_string();
        assert!(refusal.contains("is missing there"), "{refusal}");
        fs::create_dir(path.join("__cluster_metadata-0")).unwrap();
        assert!(begin().is_ok());
    }

    fn open_in(path: &Path) -> KraftLogDirOpener {
        let config = ServerConfig::local([("node.id", "1"), ("log.dirs", path.to_str().unwrap())]);
        KraftLogDirOpener::begin(&config.unwrap()).unwrap()
    }

    #[test]
    fn an_abandoned_start_keeps_the_identity_and_the_clean_shutdown() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        fs::write(
            path.join("meta.properties"),
            "version=0\nbroker.id=1\ncluster.id=c\n",
        )
        .unwrap();
        let opener = open_in(path);
        let id = opener.metadata_directory_id();
        assert_eq!(opener.previous_broker_epoch(), BrokerEpoch::NONE);
        opener.finish().mark_clean(BrokerEpoch(7)).unwrap();

        let opener = open_in(path);
        let log = opener.open_metadata_log(Arc::default()).unwrap();
        assert!(!path.join(".kafka_cleanshutdown").exists());
        opener.abandon(Some(log)).unwrap();

        let opener = open_in(path);
        assert_eq!(opener.previous_broker_epoch(), BrokerEpoch(7));
        assert_eq!(opener.metadata_directory_id(), id);
        let identity = opener.directories.all[0].identity().unwrap();
        assert_eq!(identity.version, MetaPropertiesVersion::V0);
    }
}
