//! Opens the directories of a standalone node at startup, in this order: read the contents of all
//! (`locate_metadata_log`); open those that are not empty; replay the metadata log; find those that are
//! missing (`missing_directories`); then open the empty ones, and write `meta.properties` where it is
//! incomplete.
//!
//! All functions block on the disk. Invariant: a failed start creates no `meta.properties`, unless
//! the metadata log exists.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::{Arc, Mutex};

use config::ServerConfig;
use config::zk_mode_hints::SettingsSuggestingZkMode;
use controller::image::MetadataImage;
use controller::replica_directories::directory_of;
use engine::config::LogConfig;
use engine::directory::{LogDirectory, LogDirectoryError};
use engine::log::Log;
use engine::{
    LogDirectoryContentsSummary, LogOpenError, MetaProperties, MetaPropertiesVersion,
    TopicPartition, identity_file,
};
use protocol::ids::{BrokerId, PartitionIndex, Uuid};
use protocol::topic_name;

use super::locate_metadata_log::{
    LogDirContentsSummaryText, LogDirLayoutError, LogDirsScanResult, MetadataLogLocation,
    ScannedLogDir, summarize,
};
use super::missing_directories::{MissingLogDirCheckInput, ReplicasInMissingDirs, absent};
use super::missing_logs::FailedLogOpensToRetry;
use super::retention_file::{self, RetentionFile};
use super::{LogDirectories, LogDirectoriesError, at};
use crate::clock;
use crate::entropy::random_uuid;

/// Opens the directories of a starting standalone node, before its metadata is known.
pub struct StandaloneLogDirOpener {
    survey: LogDirsScanResult,
    decision: MetadataLogLocation,
    cluster_id: String,
    /// In the order of the scan; `None` if the directory is empty or unusable.
    opened: Vec<Option<LogDirectory>>,
}

impl StandaloneLogDirOpener {
    /// Reads the contents of all directories, and opens and locks those that are not empty.
    pub fn begin(config: &ServerConfig) -> Result<StandaloneLogDirOpener, LogDirectoriesError> {
        let mut survey = survey(config);
        let decision = survey.decide();
        survey.reject_kraft_broker(&decision, &config.values)?;
        let decision = decision?;
        survey.reject_zk_broker(&decision, &SettingsSuggestingZkMode::of(&config.values))?;
        let metadata = survey.directories[decision.metadata].name();
        let known = decision.cluster_id.as_ref().or(config.cluster_id.as_ref());
        let cluster_id = known.map_or_else(|| random_uuid().to_string(), String::clone);
        if let Some(configured) = config.cluster_id.as_ref().filter(|it| **it != cluster_id) {
            tracing::warn!(
                "chiplog.cluster.id is {configured}, but the log directories keep their id {cluster_id}"
            );
        }
        let message = match decision.is_new {
            true => "creating the metadata log",
            false => "opening the metadata log",
        };
        tracing::info!(
            directory = metadata,
            cluster = cluster_id,
            found = %survey.describe(),
            "{message}"
        );
        if let Some(wanted) = survey.metadata_log_dir.filter(|n| *n != decision.metadata) {
            tracing::warn!(
                "metadata.log.dir is {}, but the metadata log is in {metadata} and is used there; \
                 to move it, stop the node and move the directory __cluster_metadata-0",
                survey.directories[wanted].name()
            );
        }
        if decision.metadata < survey.log_dirs {
            survey.directories.truncate(survey.log_dirs);
        }
        let mut opening = StandaloneLogDirOpener {
            opened: survey.directories.iter().map(|_| None).collect(),
            survey,
            decision,
            cluster_id,
        };
        LogDirectory::replay_all(&opening.survey.paths());
        for n in 0..opening.opened.len() {
            if n == opening.decision.metadata || !opening.survey.directories[n].is_empty() {
                opening.open(n)?;
            }
        }
        opening.refuse_a_second_metadata_log()?;
        Ok(opening)
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Opens the metadata log, or creates it.
    pub fn open_metadata_log(&self, config: Arc<LogConfig>) -> Result<Log, LogOpenError> {
        let partition = &TopicPartition::new(topic_name::CLUSTER_METADATA, PartitionIndex(0));
        let directory = self.opened[self.decision.metadata].as_ref();
        let directory = directory.expect("the node does not start without it");
        let log = match directory.open_log(partition, config.clone(), clock::now_ms())? {
            Some(log) => log,
            None => {
                directory.create_log(partition, Uuid::METADATA_TOPIC, config, clock::now_ms())?
            }
        };
        RetentionFile::compare(self.opened.iter().flatten(), log.log_end_offset());
        Ok(log)
    }

    /// Opens the empty directories, unless a directory is missing that one of them may replace, and
    /// writes `meta.properties` where it is incomplete.
    pub fn finish(
        mut self,
        config: &ServerConfig,
        image: &MetadataImage,
    ) -> Result<LogDirectories, LogDirectoriesError> {
        let mut ids = self.directory_ids(image)?;
        let absent = self.absent(config, image, &ids);
        if !absent.is_empty() {
            let what = self.describe_absent(&absent);
            if self.survey.has_zookeeper_identity() {
                // Only topics that are found are adopted: those in the missing directory would be
                // deleted.
                return Err(LogDirLayoutError::Absent(what).into());
            }
            tracing::error!("{what}");
        }
        for n in 0..self.opened.len() {
            let is_new = self.opened[n].is_none() && self.survey.directories[n].is_empty();
            if is_new && absent.is_empty() {
                self.open(n)?;
                ids.insert(n, random_uuid());
            }
        }
        let for_partitions = &self.opened[..self.survey.log_dirs];
        if for_partitions.iter().all(Option::is_none) {
            return Err(LogDirLayoutError::NoneUsable(self.survey.describe()).into());
        }
        let metadata = self.decision.metadata;
        let others = (0..self.opened.len()).filter(|n| *n != metadata);
        for n in std::iter::once(metadata).chain(others) {
            if let Some(directory) = &self.opened[n] {
                let found = directory.identity();
                let version = found.map_or(MetaPropertiesVersion::V1, |it| it.version);
                let (cluster_id, id) = (&self.cluster_id, Some(ids[&n]));
                claim(directory, version, config.node_id, cluster_id, id)?;
            }
        }
        Ok(self.into_directories(&ids, absent))
    }

    fn into_directories(
        self,
        ids: &HashMap<usize, Uuid>,
        absent: ReplicasInMissingDirs,
    ) -> LogDirectories {
        let log_dirs = self.survey.log_dirs;
        let usable: Vec<usize> = (0..self.opened.len())
            .filter(|n| self.opened[*n].is_some())
            .collect();
        let for_partitions = usable.iter().filter(|n| **n < log_dirs).count();
        let metadata = usable.iter().position(|n| *n == self.decision.metadata);
        LogDirectories {
            ids: usable.iter().map(|n| ids[n]).collect(),
            loads: Mutex::new(vec![0; usable.len()]),
            metadata: Some(metadata.expect("the node does not start without it")),
            for_partitions,
            incomplete: for_partitions < log_dirs || !absent.is_empty(),
            absent: absent.ids,
            missing: FailedLogOpensToRetry::default(),
            vanished: Default::default(),
            former_ids: Vec::new(),
            replicas: Default::default(),
            requested: Mutex::default(),
            cordoned: Mutex::default(),
            all: self.opened.into_iter().flatten().collect(),
        }
    }

    /// The directories of a ZooKeeper broker look the same before their first standalone start, and after their metadata log was
    /// moved away.
    fn refuse_a_second_metadata_log(&self) -> Result<(), LogDirLayoutError> {
        if self.decision.is_new
            && self.survey.has_zookeeper_identity()
            && RetentionFile::read(self.opened.iter().flatten())
                .is_some_and(|it| it.is_standalone_zk_broker)
        {
            return Err(LogDirLayoutError::NoMetadataLog(LogDirContentsSummaryText(
                format!(
                    "{}; {} shows that a standalone node has run here. To start without its metadata log, set standalone.zk.broker=false in that file",
                    self.survey.describe(),
                    retention_file::FILE
                ),
            )));
        }
        Ok(())
    }

    /// Opens a directory. If it cannot be read or written it is skipped, unless it is the only one
    /// or that of the metadata log.
    fn open(&mut self, n: usize) -> Result<(), LogDirectoriesError> {
        let is_needed = self.survey.log_dirs == 1 || n == self.decision.metadata;
        match LogDirectory::open_among(&self.survey.directories[n].path, &self.survey.paths()) {
            Ok(directory) => self.opened[n] = Some(directory),
            Err(LogDirectoryError::Io { path, source }) if !is_needed => {
                tracing::error!(
                    directory = %path.display(),
                    error = %source,
                    "could not use a log directory; its partitions are offline"
                );
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Returns the id of each open directory: its own, or else the one that the metadata has for
    /// its replicas. Fails if nothing shows that the logs belong to this cluster.
    fn directory_ids(
        &self,
        image: &MetadataImage,
    ) -> Result<HashMap<usize, Uuid>, LogDirectoriesError> {
        let mut ids: HashMap<usize, Uuid> = HashMap::new();
        let opened = || self.opened.iter().enumerate();
        let opened = || opened().filter_map(|(n, directory)| Some((n, directory.as_ref()?)));
        for (n, directory) in opened() {
            let own = directory.identity().and_then(|it| it.directory_id);
            // A copied meta.properties has the id of the original.
            if let Some(own) = own.filter(|own| !ids.values().any(|known| known == own)) {
                ids.insert(n, own);
            }
        }
        for (n, directory) in opened() {
            if ids.contains_key(&n) {
                continue;
            }
            let survey = directory.survey().map_err(at(directory.path()))?;
            let of_cluster = survey.iter().filter_map(|found| {
                let topic = image.topic(&found.partition.topic)?;
                let state = topic.partition(found.partition.partition)?;
                (found.topic_id == Some(topic.id)).then_some(directory_of(state, self.survey.node))
            });
            let of_cluster: Vec<Option<Uuid>> = of_cluster.collect();
            let recorded = of_cluster.iter().flatten();
            let mut free = recorded.filter(|id| !ids.values().any(|known| known == *id));
            let id = free.next().copied().unwrap_or_else(random_uuid);
            if directory.identity().is_none() && !self.decision.is_new {
                let file = identity_file(directory.path()).display().to_string();
                if n != self.decision.metadata && of_cluster.is_empty() {
                    let found = LogDirContentsSummaryText(self.survey.directories[n].describe());
                    return Err(LogDirLayoutError::UnknownLogs(found).into());
                }
                tracing::warn!(
                    %file,
                    cluster = self.cluster_id,
                    directory = %id,
                    logs = of_cluster.len(),
                    "creating a missing meta.properties: the directory has the metadata log, or \
                     logs of this cluster's topics"
                );
            }
            ids.insert(n, id);
        }
        Ok(ids)
    }

    fn absent(
        &self,
        config: &ServerConfig,
        image: &MetadataImage,
        ids: &HashMap<usize, Uuid>,
    ) -> ReplicasInMissingDirs {
        let mut logs = HashSet::new();
        for directory in self.opened.iter().flatten() {
            // A directory that can no longer be read is handled when its logs are loaded.
            let copies = directory.future_logs().unwrap_or_default();
            logs.extend(copies.into_iter().map(|copy| copy.partition));
            logs.extend(directory.partitions().unwrap_or_default());
        }
        let ids: Vec<Uuid> = ids.values().copied().collect();
        let present = MissingLogDirCheckInput {
            ids: &ids,
            logs: &logs,
            one_is_unknown: self.opened.iter().any(Option::is_none),
            lost: &config.lost_log_dirs,
        };
        absent(image, self.survey.node, &present)
    }

    fn describe_absent(&self, absent: &ReplicasInMissingDirs) -> LogDirContentsSummaryText {
        let unused = self.survey.directories.iter().zip(&self.opened);
        let unused = unused.filter(|(_, opened)| opened.is_none());
        let has_failed = unused.clone().any(|(one, _)| !one.is_empty());
        let (state, remedy) = match has_failed {
            true => (
                "is missing or cannot be used",
                "Remove the cause that an earlier line names",
            ),
            false => ("is missing", "Mount its disk or name it in log.dirs"),
        };
        let unused: Vec<String> = unused.map(|(one, _)| one.describe()).collect();
        let unused = match unused.is_empty() {
            true => "the directory is not in log.dirs".to_owned(),
            false => format!("not used until then: {}", unused.join("; ")),
        };
        let ids: Vec<String> = absent.ids.iter().map(Uuid::to_string).collect();
        let lost = match ids.is_empty() {
            true => "If the directory is new, copy meta.properties into it without the line \
                 directory.id"
                .to_owned(),
            false => format!(
                "If the directory and its records are lost, start once with \
                 --override chiplog.lost.log.dirs={}",
                ids.join(",")
            ),
        };
        LogDirContentsSummaryText(format!(
            "a log directory {state}, and the partitions in it are offline: {} ({unused}). \
             {remedy}, and start again. {lost}",
            summarize(&absent.partitions)
        ))
    }
}

/// Writes the node's identity into a directory where it is missing or incomplete.
pub(super) fn claim(
    directory: &LogDirectory,
    version: MetaPropertiesVersion,
    node: BrokerId,
    cluster_id: &str,
    directory_id: Option<Uuid>,
) -> Result<(), LogDirectoriesError> {
    let identity = directory.identity();
    let others = identity.as_ref().map(|found| found.others.clone());
    let claimed = MetaProperties {
        version,
        node_id: Some(node),
        cluster_id: Some(cluster_id.to_owned()),
        directory_id,
        others: others.unwrap_or_default(),
    };
    if identity.as_ref() == Some(&claimed) {
        return Ok(());
    }
    let written = directory.write_identity(&claimed);
    written.map_err(at(directory.path()))
}

/// Reads the contents of every configured directory.
pub(super) fn survey(config: &ServerConfig) -> LogDirsScanResult {
    let look = |path: &Path| ScannedLogDir {
        path: path.to_owned(),
        contents: LogDirectoryContentsSummary::read(path).map_err(|error| error.to_string()),
    };
    let mut directories: Vec<_> = config.log_dirs.iter().map(|path| look(path)).collect();
    let metadata_log_dir = config.metadata_log_dir.as_ref().map(|path| {
        let configured = look(path);
        let listed = directories.iter().position(|it| it.is_same_as(&configured));
        listed.unwrap_or_else(|| {
            directories.push(configured);
            directories.len() - 1
        })
    });
    LogDirsScanResult {
        node: config.node_id,
        directories,
        log_dirs: config.log_dirs.len(),
        metadata_log_dir,
    }
}
