//! A log directory: its owner, its lock, its checkpoints, and the partitions in it.
//!
//! Blocking throughout: for start-up, shutdown and `ring::offload`. Shared by all cores; holds no
//! log. Unknown files are left alone. Invariant: the marker of a clean shutdown exists only while
//! the directory is not in use.

pub(crate) mod checkpoint;
pub(crate) mod contents;
pub(crate) mod cut_segments;
mod deleted_segments;
mod empty_log;
pub mod format;
pub(crate) mod health;
mod initial_checkpoints;
mod last_store;
mod load_logs;
pub(crate) mod lock;
mod log_starts;
pub(crate) mod meta_properties;
mod modification_times;
pub(crate) mod partition_files;
pub(crate) mod partition_name;
pub mod preview;
pub(crate) mod replica_checkpoint;
pub(crate) mod run_checkpoint;
pub(crate) mod scan_partitions;
pub(crate) mod shutdown_marker;
pub(crate) mod space;
pub(crate) mod stray;
pub(crate) mod zookeeper_checkpoint;

use crate::config::LogConfig;
use crate::directory::health::LogDirectoryHealth;
use crate::directory::lock::LogDirectoryLock;
use crate::directory::meta_properties::MetaProperties;
use crate::directory::partition_name::TopicPartition;
use crate::disk;
use crate::disk::atomic_file;
use crate::disk::reserves::{self, Priority, descriptors};
use crate::journal::replay;
use crate::log::Log;
use crate::lost_end::checkpoints::{CheckpointedEnd, Crash};
use crate::open::error::LogOpenError;
use crate::open::load::LogLoadParams;
use protocol::ids::{BrokerEpoch, Offset, TimestampMs, Uuid};
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

pub use load_logs::{LogDirectoryLoadResult, LogLoadOptions};

pub(crate) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
pub(crate) const CLEANED: &str = "cleaner-offset-checkpoint";
pub(crate) const LOG_STARTS: &str = "log-start-offset-checkpoint";
pub(crate) const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
pub(crate) const CHECKPOINTS: [&str; 4] = [RECOVERY_POINTS, CLEANED, LOG_STARTS, HIGH_WATERMARKS];
pub(crate) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// The topic whose log is opened separately, before the others.
pub(crate) const METADATA_TOPIC: &str = "__cluster_metadata";

/// A log directory in use.
#[derive(Debug)]
pub struct LogDirectory {
    path: PathBuf,
    disk: ring::MountedFileSystem,
    identity: Mutex<Option<MetaProperties>>,
    clean: bool,
    clean_shutdown_epoch: Option<BrokerEpoch>,
    keeps_strays_restorable: bool,
    /// Read when the first log is opened, which also removes the marker.
    opened: OnceLock<LogDirectoryCheckpoints>,
    written_starts: Mutex<log_starts::Written>,
    pub(crate) health: Arc<LogDirectoryHealth>,
    lock: LogDirectoryLock,
}

/// The checkpoints as found at start-up.
#[derive(Debug, Default)]
struct LogDirectoryCheckpoints {
    recovery_points: HashMap<TopicPartition, Offset>,
    log_starts: HashMap<TopicPartition, Offset>,
    high_watermarks: HashMap<TopicPartition, Offset>,
    cleaned: HashMap<TopicPartition, Offset>,
    /// A checkpoint of recovery points or compaction was damaged.
    in_doubt: bool,
    /// A checkpoint of recovery points or high watermarks was damaged.
    lacks_ends: bool,
    /// `None` after a clean shutdown.
    crash: Option<Crash>,
}

/// One partition's checkpoint entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionCheckpoint {
    /// Everything below is durable.
    pub recovery_point: Option<Offset>,
    /// The log's first offset, if the log is tiered or starts within a segment.
    pub log_start: Option<Offset>,
    /// Everything below is committed.
    pub high_watermark: Option<Offset>,
    /// Everything below was compacted.
    pub cleaned_to: Option<Offset>,
}

/// Why a log directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogDirectoryError {
    /// Another process uses it.
    #[error("{}: in use by {}; one process at a time may use a log directory", path.display(), holder(*.pid))]
    InUse {
        /// The log directory that could not be locked.
        path: PathBuf,
        /// Its process id, if known.
        pid: Option<i32>,
    },
    /// A partition needs a journal that may be on a disk that is not mounted. The node must not start, since it could
    /// take that mount point for a new directory.
    #[error(transparent)]
    JournalAway(io::Error),
    /// A file could not be read or written.
    #[error("{}", crate::disk::error::naming(path, source))]
    Io {
        /// Path of the file or directory.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

fn holder(pid: Option<i32>) -> String {
    pid.map_or("another process".to_owned(), |pid| {
        format!("the process {pid}")
    })
}

impl LogDirectory {
    /// Creates the directory if it does not exist, locks it, and replays its journals.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, LogDirectoryError> {
        Self::open_among(path, &[])
    }

    /// Replays the journals of `all` log directories of a node at the same time, since each has its own disk. Opening one
    /// afterwards reports what has failed.
    pub fn replay_all(all: &[PathBuf]) {
        let has_journals = |it: &&PathBuf| replay::has_journals(it).unwrap_or(false);
        let paths = Vec::from_iter(all.iter().filter(has_journals));
        // Each replay takes memory, so a small node runs few at a time.
        for some in paths.chunks(ring::cores()).filter(|it| it.len() > 1) {
            std::thread::scope(|scope| {
                for path in some {
                    let thread = std::thread::Builder::new().name("replay".to_owned());
                    let _ = thread.spawn_scoped(scope, move || drop(Self::open_among(*path, all)));
                }
            });
        }
    }

    /// The replay also finds partitions that were moved by hand within `all` log directories. None of their logs may be open.
    pub fn open_among(
        path: impl Into<PathBuf>,
        all: &[PathBuf],
    ) -> Result<Self, LogDirectoryError> {
        let path = path.into();
        let io = |source| LogDirectoryError::Io {
            path: path.clone(),
            source,
        };
        disk::make_directories(&path).map_err(io)?;
        let lock = LogDirectoryLock::take(&path)?;
        let identity = MetaProperties::read(&path).map_err(io)?;
        let read_marker = || shutdown_marker::read(&path.join(CLEAN_SHUTDOWN)).map_err(io);
        if !read_marker()?.0 && space::DiskSpace::of(&path).is_ok_and(|space| space.is_short()) {
            crate::append::reserve_blocks::release_all(&path);
        }
        replay::require_at_start(&path, all).map_err(LogDirectoryError::JournalAway)?;
        replay::replay_at_start(&path, all).map_err(io)?;
        let (clean, clean_shutdown_epoch) = read_marker()?;
        Ok(Self {
            identity: Mutex::new(identity),
            clean,
            clean_shutdown_epoch,
            keeps_strays_restorable: false,
            opened: OnceLock::new(),
            written_starts: Mutex::default(),
            health: Arc::default(),
            disk: ring::MountedFileSystem::holding(&path),
            path,
            lock,
        })
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the lock file was deleted, as it is with the whole directory. A rename does not count.
    pub fn is_lock_deleted(&self) -> io::Result<bool> {
        self.lock.is_deleted()
    }

    /// The file system of the directory.
    pub fn disk(&self) -> ring::MountedFileSystem {
        self.disk
    }

    /// Whether the directory can be used, that is, no failed write or sync has put its files in
    /// doubt.
    pub fn health(&self) -> &LogDirectoryHealth {
        &self.health
    }

    /// The cluster and node that own the directory; `None` if it is new.
    pub fn identity(&self) -> Option<MetaProperties> {
        self.identity.lock().expect("lock poisoned").clone()
    }

    /// Records the owner.
    pub fn write_identity(&self, identity: &MetaProperties) -> io::Result<()> {
        identity.write(&self.path)?;
        *self.identity.lock().expect("lock poisoned") = Some(identity.clone());
        Ok(())
    }

    /// Whether its logs were closed properly by the last process that used it.
    pub fn was_clean(&self) -> bool {
        self.clean
    }

    /// The broker epoch of that process, if it closed its logs properly and recorded one.
    pub fn clean_shutdown_epoch(&self) -> Option<BrokerEpoch> {
        self.clean_shutdown_epoch
    }

    /// Opens a partition's log if it exists.
    pub fn open_log(
        &self,
        partition: &TopicPartition,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<Option<Log>, LogOpenError> {
        let path = self.directory_of(partition);
        if !disk::is_directory(&path).map_err(LogOpenError::at(&path))? {
            return Ok(None);
        }
        self.load_log_at(path, partition, config, now).map(Some)
    }

    /// Creates a partition's log. A failed attempt leaves no files.
    pub fn create_log(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<Log, LogOpenError> {
        let path = self.directory_of(partition);
        self.create_log_at(path, partition, topic_id, config, now)
    }

    pub(crate) fn create_log_at(
        &self,
        path: PathBuf,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<Log, LogOpenError> {
        self.begin_use().map_err(LogOpenError::at(&self.path))?;
        reserves::space::require(self.disk, Priority::of(&partition.topic))
            .and_then(|()| descriptors::require_for_log(&partition.topic))
            .and_then(|()| self.forget_start_of(partition))
            .map_err(LogOpenError::at(&path))?;
        match disk::make_directory(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                return Err(LogOpenError::Exists { path });
            }
            created => created.map_err(LogOpenError::at(&path))?,
        }
        let written = match topic_id.is_zero() {
            true => Ok(()),
            false => partition_files::write_topic_id(&path, topic_id),
        };
        let created = written.map_err(LogOpenError::at(&path)).and_then(|()| {
            Log::load(LogLoadParams {
                directory: path.clone(),
                topic_partition: partition.clone(),
                config,
                log_start: Offset::ZERO,
                is_start_listed: false,
                recovery_point: Offset::ZERO,
                clean: true,
                may_have_gaps: false,
                checkpointed_end: None,
                now,
                health: self.health.clone(),
            })
        });
        // What is left would block the next attempt; it contains no records.
        created.inspect_err(|_| partition_files::remove_unfinished(&path))
    }

    pub(crate) fn load_log_at(
        &self,
        path: PathBuf,
        partition: &TopicPartition,
        config: Arc<LogConfig>,
        now: TimestampMs,
    ) -> Result<Log, LogOpenError> {
        let checkpoints = self.begin_use().map_err(LogOpenError::at(&self.path))?;
        descriptors::require_for_log(&partition.topic).map_err(LogOpenError::at(&path))?;
        let of = |map: &HashMap<TopicPartition, Offset>| {
            map.get(partition).copied().unwrap_or(Offset::ZERO)
        };
        let may_have_gaps = config.cleanup.compact
            || checkpoints.cleaned.contains_key(partition)
            || checkpoints.in_doubt;
        let is_start_listed = checkpoints.log_starts.contains_key(partition);
        let listed = CheckpointedEnd {
            recovery_point: of(&checkpoints.recovery_points),
            high_watermark: of(&checkpoints.high_watermarks),
            may_have_lost_power: false,
        };
        let is_replica =
            path == self.directory_of(partition) && &*partition.topic != METADATA_TOPIC;
        let checkpointed_end = is_replica.then(|| match &checkpoints.crash {
            Some(crash) => listed.after(crash, partition, &path),
            None => listed,
        });
        let mut log = Log::load(LogLoadParams {
            directory: path,
            topic_partition: partition.clone(),
            config,
            log_start: of(&checkpoints.log_starts),
            is_start_listed,
            recovery_point: of(&checkpoints.recovery_points),
            clean: self.clean,
            may_have_gaps,
            checkpointed_end,
            now,
            health: self.health.clone(),
        })?;
        log.is_start_guessed = !is_start_listed && log.has_remote_part();
        log.set_cleaned_to(checkpoints.cleaned.get(partition).copied());
        Ok(log)
    }

    /// The checkpoints at the time when the first log was opened or created. From then on the
    /// directory does not count as cleanly closed, even after a power loss.
    fn begin_use(&self) -> io::Result<&LogDirectoryCheckpoints> {
        if let Some(known) = self.opened.get() {
            return Ok(known);
        }
        let recovery_points = self.read_checkpoint(RECOVERY_POINTS)?;
        let cleaned = self.read_checkpoint(CLEANED)?;
        let high_watermarks = self.read_checkpoint(HIGH_WATERMARKS)?;
        let checkpoints = LogDirectoryCheckpoints {
            lacks_ends: recovery_points.is_none() || high_watermarks.is_none(),
            in_doubt: recovery_points.is_none() || cleaned.is_none(),
            recovery_points: recovery_points.unwrap_or_default(),
            log_starts: self.read_checkpoint(LOG_STARTS)?.unwrap_or_default(),
            high_watermarks: high_watermarks.unwrap_or_default(),
            cleaned: cleaned.unwrap_or_default(),
            crash: (!self.clean).then(|| Crash::of(&self.path)).transpose()?,
        };
        if self.clean {
            atomic_file::remove(&self.path.join(CLEAN_SHUTDOWN))?;
            atomic_file::sync_directory(&self.path)?;
        }
        Ok(self.opened.get_or_init(|| checkpoints))
    }

    /// Returns `None` if the file is damaged, and an error if it cannot be read.
    fn read_checkpoint(&self, file: &str) -> io::Result<Option<HashMap<TopicPartition, Offset>>> {
        match checkpoint::read_offsets(&self.path.join(file)) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "ignoring a damaged checkpoint");
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    fn directory_of(&self, partition: &TopicPartition) -> PathBuf {
        self.path.join(partition.to_string())
    }

    /// Replaces the recovery points of all its partitions.
    pub fn write_recovery_points(&self, points: &[(TopicPartition, Offset)]) -> io::Result<()> {
        checkpoint::write_offsets(&self.path.join(RECOVERY_POINTS), points)
    }

    /// Replaces the cleaner's checkpoint: the end of the compacted part of each partition.
    pub fn write_cleaned(&self, cleaned: &[(TopicPartition, Offset)]) -> io::Result<()> {
        checkpoint::write_offsets(&self.path.join(CLEANED), cleaned)
    }

    /// Replaces the high watermarks of all its partitions.
    pub fn write_high_watermarks(&self, marks: &[(TopicPartition, Offset)]) -> io::Result<()> {
        checkpoint::write_offsets(&self.path.join(HIGH_WATERMARKS), marks)
    }

    /// Marks the directory as cleanly closed. Must be the last step, after all logs were closed and
    /// the checkpoints written. First syncs the file system, since indexes, producer snapshots,
    /// leader epochs and names were not synced with the logs and the next start trusts them without
    /// a check.
    pub fn mark_clean(&self, broker_epoch: BrokerEpoch) -> io::Result<()> {
        disk::sync_file_system(&disk::open_to_read(&self.path)?)?;
        let text = format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}");
        atomic_file::replace(&self.path.join(CLEAN_SHUTDOWN), text.as_bytes())
    }
}
