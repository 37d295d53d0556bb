//! The node's log directories (`log.dirs`). They are shared by all shards. A new
//! log goes to the directory with the fewest partitions.
//!
//! All functions block on the disk: they are called at startup, at shutdown, and through
//! `ring::offload`.
//!
//! No log is created beside one that cannot be seen, since a disk that is not mounted comes back with its records.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use controller::adopt_logs::PartitionFoundInLogDir;
use engine::config::LogConfig;
use engine::directory::{LogDirectory, LogDirectoryError, LogDirectoryLoadResult, LogLoadOptions};
use engine::log::Log;
use engine::{LogOpenError, MetaPropertiesVersion, TopicPartition};
use protocol::ids::{BrokerEpoch, LeaderEpoch, Offset, Uuid};

use crate::clock;

mod cordons;
pub mod disk_stalls;
mod empty_duplicates;
mod future_logs;
mod last_seen_zk_state;
mod last_store;
pub mod load_progress;
mod locate_metadata_log;
mod log_identity;
mod lost_ends;
mod missing_directories;
mod missing_logs;
mod open_kraft;
mod open_standalone;
mod open_zk;
mod quorum_copy;
mod reject_standalone_start;
mod replica_conditions;
mod restore_strays;
pub(crate) mod retention_file;
mod standalone_or_kraft;
mod standalone_period;
mod state_by_path;
mod vanished_directories;

use load_progress::LogLoadCounters;
use locate_metadata_log::LogDirLayoutError;
pub use lost_ends::Copies;
use missing_logs::FailedLogOpensToRetry;
use open_kraft::KraftLogDirError;
pub use open_kraft::KraftLogDirOpener;
pub use open_standalone::StandaloneLogDirOpener;
pub use open_zk::ZkModeLogDirOpener;
pub use quorum_copy::MigrationMetadataLog;
use replica_conditions::IncompleteOrStaleReplicaTracker;
pub use replica_conditions::LocalReplicaStateAtStartup;
use standalone_or_kraft::StandaloneOrKraftLogDirError;
pub use standalone_period::{LeftoverStandaloneMetadataLog, ZkBrokerStandaloneRunOffsets};
pub use state_by_path::{LogDirDescription, LogDirStatus};
use vanished_directories::VanishedLogDirCauses;

/// Why the log directories cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogDirectoriesError {
    #[error(transparent)]
    Directory(#[from] LogDirectoryError),
    /// A file in a directory cannot be read or written.
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "{partition} has logs in {} and in {}: move the wrong one away and start again",
        first.display(), second.display()
    )]
    Duplicate {
        partition: TopicPartition,
        first: PathBuf,
        second: PathBuf,
    },
    #[error(transparent)]
    Rejected(#[from] LogDirLayoutError),
    #[error(transparent)]
    Kraft(#[from] KraftLogDirError),
    #[error(transparent)]
    OtherMode(#[from] StandaloneOrKraftLogDirError),
}

/// Adds the path of a directory to an error.
fn at(path: &Path) -> impl FnOnce(io::Error) -> LogDirectoriesError {
    let path = path.to_owned();
    move |source| LogDirectoriesError::Io { path, source }
}

/// The entries of a log in the checkpoint files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionCheckpointOffsets {
    pub partition: TopicPartition,
    /// The id of its log directory.
    pub directory: Uuid,
    /// Everything below this offset is flushed.
    pub recovery_point: Offset,
    /// The log start offset, if it differs from the first segment's.
    pub log_start: Option<Offset>,
    /// Everything below this offset is committed.
    pub high_watermark: Offset,
    /// Everything below this offset is compacted.
    pub cleaned_to: Option<Offset>,
}

/// The log directories in use. The default has none, like a KRaft controller.
#[derive(Default)]
pub struct LogDirectories {
    all: Vec<LogDirectory>,
    ids: Vec<Uuid>,
    /// The ids that directories had before they were formatted again over their logs.
    former_ids: Vec<Uuid>,
    /// The number of partitions in each.
    loads: Mutex<Vec<usize>>,
    /// The one with the metadata log; `None` in ZooKeeper mode.
    metadata: Option<usize>,
    /// The number of directories that hold partitions. They come first; another may hold the
    /// metadata log.
    for_partitions: usize,
    /// Whether a configured directory could not be opened, or a directory is missing in the
    /// configuration.
    incomplete: bool,
    /// The ids of missing directories that have replicas.
    absent: Vec<Uuid>,
    missing: FailedLogOpensToRetry,
    vanished: VanishedLogDirCauses,
    replicas: IncompleteOrStaleReplicaTracker,
    /// The requested directories of partitions that do not exist yet.
    requested: Mutex<HashMap<TopicPartition, Uuid>>,
    /// The ids of the directories of `cordoned.log.dirs`.
    cordoned: Mutex<Vec<Uuid>>,
}

impl LogDirectories {
    /// The ids of all directories, including missing ones that may return.
    pub fn ids(&self) -> Vec<Uuid> {
        let all = self.ids.iter().chain(&self.absent);
        all.copied().collect()
    }

    /// The partitions of a former ZooKeeper broker; `None` if the directories do not belong to one.
    /// A partition in several directories is returned once, with the first of them.
    pub fn of_zookeeper_broker(
        &self,
    ) -> Result<Option<Vec<PartitionFoundInLogDir>>, LogDirectoriesError> {
        if !self.has_zookeeper_identity() {
            return Ok(None);
        }
        // Finished moves count. Others are resolved when there is metadata.
        self.resolve_futures(&|_, _| false, &|_| None);
        let mut found = BTreeMap::new();
        for (directory, id) in self.all.iter().zip(&self.ids) {
            for one in directory.survey().map_err(at(directory.path()))? {
                let TopicPartition { topic, partition } = one.partition;
                let key = (topic.to_string(), partition);
                found.entry(key).or_insert_with(|| PartitionFoundInLogDir {
                    topic: topic.to_string(),
                    topic_id: one.topic_id,
                    partition,
                    leader_epoch: one.leader_epoch.unwrap_or(LeaderEpoch(0)),
                    compacted: one.compacted,
                    directory: *id,
                });
            }
        }
        Ok(Some(found.into_values().collect()))
    }

    /// Loads all logs except the metadata log, and recovers them after an unclean shutdown. Logs
    /// for which `is_stray` returns true, given their topic id, are renamed first. `copies` decides what becomes
    /// of a log that is shorter than it was.
    pub fn load(
        &self,
        threads: usize,
        is_stray: &dyn Fn(&TopicPartition, Option<Uuid>) -> bool,
        copies: &dyn Fn(&TopicPartition) -> Copies,
        config: &(dyn Fn(&str) -> Arc<LogConfig> + Sync),
        progress: &LogLoadCounters,
    ) -> Result<HashMap<TopicPartition, Log>, LogDirectoriesError> {
        progress.set_total(self.reject_duplicates(is_stray)?);
        let mut logs = HashMap::new();
        for (n, directory) in self.all.iter().enumerate() {
            let options = LogLoadOptions {
                threads,
                now: clock::now_ms(),
                config,
            };
            let renamed = directory.rename_strays(is_stray);
            let loaded =
                renamed.and_then(|()| directory.load_logs_counted(&options, &progress.finished));
            let mut loaded = loaded.or_else(|source| {
                let path = directory.path().to_owned();
                directory.health().fail(&source.to_string());
                if self.fatal_failure().is_some() {
                    return Err(LogDirectoriesError::Io { path, source });
                }
                tracing::error!(
                    directory = %path.display(),
                    error = %source,
                    "log directory is offline"
                );
                Ok(LogDirectoryLoadResult::default())
            })?;
            lost_ends::settle_all(directory, &mut loaded, copies);
            for (path, error) in loaded.failed {
                tracing::error!(
                    log = %path.display(),
                    %error,
                    "could not open a log; its partition is offline; retrying"
                );
                let name = path.file_name().and_then(|name| name.to_str());
                if let Some((partition, _)) = name.and_then(TopicPartition::from_directory_name) {
                    self.missing
                        .add_unopened(partition.clone(), n, copies(&partition));
                }
            }
            self.loads()[n] += loaded.logs.len();
            for log in loaded.logs {
                let partition = log.topic_partition().clone();
                if is_stray(&partition, log.topic_id()) {
                    continue; // Renaming it failed.
                }
                logs.insert(partition, log);
            }
        }
        progress.finish_all();
        Ok(logs)
    }

    /// The ids of the directories that can hold partitions.
    pub fn usable_ids(&self) -> Vec<Uuid> {
        let usable = (0..self.for_partitions).filter(|n| self.is_usable(*n));
        usable.map(|n| self.ids[n]).collect()
    }

    /// The ids of the directories that failed since they were opened.
    pub fn failed_ids(&self) -> Vec<Uuid> {
        let failed = (0..self.all.len()).filter(|n| !self.is_usable(*n));
        failed.map(|n| self.ids[n]).collect()
    }

    /// The number of directories that failed since they were opened.
    pub fn failed_count(&self) -> usize {
        let failed = |directory: &&LogDirectory| directory.health().failure().is_some();
        self.all.iter().filter(failed).count()
    }

    /// Why the node cannot continue: the directory of the metadata log failed, or all directories.
    pub fn fatal_failure(&self) -> Option<String> {
        if let Some(metadata) = self.metadata.map(|n| &self.all[n])
            && let Some(reason) = metadata.health().failure()
        {
            let path = metadata.path().display();
            return Some(format!(
                "{path}, the directory of the metadata log, failed: {reason}"
            ));
        }
        let is_one_left = (0..self.for_partitions).any(|n| self.is_usable(n));
        (!is_one_left).then(|| "every log directory has failed".to_owned())
    }

    /// Whether all directories and all logs in them could be opened.
    pub fn are_complete(&self) -> bool {
        let is_open = |n| self.is_usable(n) && !self.missing.has_unopened(n);
        !self.incomplete && (0..self.all.len()).all(is_open)
    }

    /// Whether the directory with this id has failed.
    pub fn has_failed(&self, directory: Uuid) -> bool {
        self.index_of(directory).is_some_and(|n| !self.is_usable(n))
    }

    pub(crate) fn has_zookeeper_identity(&self) -> bool {
        let mut identities = self.all.iter().filter_map(LogDirectory::identity);
        identities.any(|it| it.version == MetaPropertiesVersion::V0)
    }

    fn index_of(&self, directory: Uuid) -> Option<usize> {
        self.ids.iter().position(|id| *id == directory)
    }

    /// The path of one of the node's directories.
    pub fn path_of(&self, directory: Uuid) -> &Path {
        self.all[self.index_of_own(directory)].path()
    }

    /// Whether a directory had this id in the last run, and has another one now.
    pub fn is_former_id(&self, id: Uuid) -> bool {
        self.former_ids.contains(&id)
    }

    /// To be called when the node serves. Until then a further start must find the same losses.
    pub async fn forget_journal_losses(self: Arc<Self>) {
        for n in (0..self.all.len()).filter(|n| self.all[*n].health().journals.have_losses()) {
            let this = self.clone();
            let forget = move || this.all[n].health().journals.forget_losses();
            if let Err(error) = self
                .disk_at(n)
                .offload(ring::DiskCallKind::Slow, forget)
                .await
            {
                tracing::warn!(%error, "could not remove a file; the next start takes its log for incomplete again");
            }
        }
    }

    /// Decides which directories may have journals, before their logs are loaded. Blocking.
    pub fn configure_journals(&self, config: &config::ServerConfig) {
        let usable = (0..self.for_partitions).filter(|n| self.is_usable(*n));
        let usable = Vec::from_iter(usable.map(|n| &self.all[n]));
        engine::journal::configure(&usable, config.log_dirs.len(), config.journal);
    }

    /// Removes the journals, after all logs are closed. Blocking.
    pub fn stop_journals(&self) {
        engine::journal::stop(&self.all);
    }

    /// The state of the directory with this index.
    pub fn health_at(&self, n: usize) -> &engine::LogDirectoryHealth {
        self.all[n].health()
    }

    /// The index of a directory whose id does not come from a client.
    fn index_of_own(&self, directory: Uuid) -> usize {
        let n = self.index_of(directory);
        n.expect("the id is one of the node's directories")
    }

    fn index_holding(&self, log: &Log) -> Option<usize> {
        let parent = log.directory().parent();
        self.all.iter().position(|it| Some(it.path()) == parent)
    }

    fn loads(&self) -> MutexGuard<'_, Vec<usize>> {
        self.loads.lock().expect("lock poisoned")
    }

    fn is_usable(&self, n: usize) -> bool {
        self.all[n].health().failure().is_none()
    }

    /// Creates an empty log in the requested directory, or in the one with the fewest partitions; in a cordoned
    /// one only if all are. A directory entry of the same name belongs to another log, and is renamed first.
    pub fn create_log(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: Arc<LogConfig>,
    ) -> Result<Log, LogOpenError> {
        let created = self.create_in_least_loaded(partition, topic_id, config);
        self.missing.creation_ended(partition, topic_id, &created);
        created
    }

    fn create_in_least_loaded(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: Arc<LogConfig>,
    ) -> Result<Log, LogOpenError> {
        for n in (0..self.all.len()).filter(|n| self.is_usable(*n)) {
            let renamed = self.all[n].rename_stray(partition);
            renamed.map_err(|source| LogOpenError::Io {
                path: self.all[n].path().join(partition.to_string()),
                source,
            })?;
        }
        self.missing.forget(partition);
        let cordoned = self.cordoned_ids();
        let is_cordoned = |n: &usize| cordoned.contains(&self.ids[*n]);
        let requested = self.take_requested(partition).filter(|n| !is_cordoned(n));
        let n = {
            let mut loads = self.loads();
            let usable = (0..self.for_partitions).filter(|n| self.is_usable(*n));
            let chosen = requested
                .or_else(|| usable.min_by_key(|n| (is_cordoned(n), self.is_stalled(*n), loads[*n])))
                .or(self.metadata)
                .unwrap_or(0);
            loads[chosen] += 1;
            chosen
        };
        let created = self.all[n].create_log(partition, topic_id, config, clock::now_ms());
        if created.is_err() {
            self.loads()[n] -= 1;
        }
        created
    }

    /// Closes the log of a topic that no longer exists, and renames it to `-stray`.
    pub fn set_aside(&self, log: Log) -> io::Result<()> {
        let (id, partition) = (self.id_of(&log), log.topic_partition().clone());
        log.close()?;
        self.forget(id);
        let n = self.index_of(id);
        n.map_or(Ok(()), |n| self.all[n].rename_stray(&partition))
    }

    /// Updates the number of partitions after a log in this directory was deleted.
    pub fn forget(&self, directory: Uuid) {
        if let Some(n) = self.index_of(directory) {
            let mut loads = self.loads();
            loads[n] = loads[n].saturating_sub(1);
        }
    }

    /// The checkpoint entries of a log at this time.
    pub fn checkpoint_of(&self, log: &Log, high_watermark: Offset) -> PartitionCheckpointOffsets {
        PartitionCheckpointOffsets {
            partition: log.topic_partition().clone(),
            directory: self.id_of(log),
            recovery_point: log.recovery_point(),
            log_start: log.checkpointed_start(),
            high_watermark,
            cleaned_to: log.cleaned_to(),
        }
    }

    /// The id of the directory with the metadata log, if there is one.
    pub fn metadata_id(&self) -> Option<Uuid> {
        Some(self.ids[self.metadata?])
    }

    /// The id of the directory that holds a log.
    pub fn id_of(&self, log: &Log) -> Uuid {
        self.index_holding(log).map_or(Uuid::ZERO, |n| self.ids[n])
    }

    /// The high watermark of a log in `replication-offset-checkpoint` at startup, if there was one.
    pub fn initial_high_watermark(&self, log: &Log) -> Option<Offset> {
        if !self.replicas.trusts_high_watermark(log.topic_partition()) {
            return None;
        }
        let directory = &self.all[self.index_holding(log)?];
        let found = directory.initial_checkpoint(log.topic_partition());
        found.ok()?.high_watermark // No disk access: the log is open.
    }

    /// Writes the checkpoint files of all directories.
    pub fn write_checkpoints(&self, logs: &[PartitionCheckpointOffsets]) -> io::Result<()> {
        let mut ids = self.ids.iter();
        ids.try_for_each(|id| self.write_checkpoints_in(*id, logs))
    }

    /// Writes the checkpoint files of the directory with the id `of`, unless it has failed.
    pub fn write_checkpoints_in(
        &self,
        of: Uuid,
        logs: &[PartitionCheckpointOffsets],
    ) -> io::Result<()> {
        let Some(n) = self.index_of(of).filter(|n| self.is_usable(*n)) else {
            return Ok(());
        };
        let (directory, unopened) = (&self.all[n], self.unopened_checkpoints(n)?);
        let offsets = |offset: fn(&PartitionCheckpointOffsets) -> Option<Offset>| -> Vec<_> {
            let here = logs.iter().filter(|log| log.directory == of);
            let entry =
                |log: &PartitionCheckpointOffsets| Some((log.partition.clone(), offset(log)?));
            here.chain(&unopened).filter_map(entry).collect()
        };
        // A log start raises the recovery point without a sync, so only the start explains a log that ends below it.
        directory.write_log_start_offsets(&offsets(|log| log.log_start))?;
        directory.write_recovery_points(&offsets(|log| Some(log.recovery_point)))?;
        directory.write_high_watermarks(&offsets(|log| Some(log.high_watermark)))?;
        directory.write_cleaned(&offsets(|log| log.cleaned_to))
    }

    /// The unchanged checkpoints of logs that could not be opened.
    fn unopened_checkpoints(&self, n: usize) -> io::Result<Vec<PartitionCheckpointOffsets>> {
        let checkpoint = |partition: TopicPartition| {
            let found = self.all[n].initial_checkpoint(&partition)?;
            Ok(PartitionCheckpointOffsets {
                partition,
                directory: self.ids[n],
                recovery_point: found.recovery_point.unwrap_or(Offset::ZERO),
                log_start: found.log_start,
                high_watermark: found.high_watermark.unwrap_or(Offset::ZERO),
                cleaned_to: found.cleaned_to,
            })
        };
        let unopened = self.missing.unopened_in(n);
        unopened.into_iter().map(checkpoint).collect()
    }

    /// Marks the directories as shut down cleanly, as the last step of a shutdown. Directories that
    /// failed are not marked, nor those with a log that could not be opened: that log is still
    /// unchecked.
    pub fn mark_clean(&self, epoch: BrokerEpoch) -> io::Result<()> {
        (0..self.all.len())
            .filter(|n| self.is_usable(*n) && !self.missing.has_unopened(*n))
            .try_for_each(|n| self.all[n].mark_clean(epoch))
    }
}
