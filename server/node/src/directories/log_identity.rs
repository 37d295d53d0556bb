//! Checks that each partition has one log, and each log the id of its topic.
//!
//! All functions block on the disk: they are called at startup and through `ring::offload`.

use std::collections::HashMap;
use std::path::PathBuf;

use engine::TopicPartition;
use engine::log::Log;
use protocol::ids::Uuid;

use super::{LogDirectories, LogDirectoriesError};

impl LogDirectories {
    /// Returns an error if a partition has logs in two directories: as in Kafka the operator has to
    /// choose. It is called before any log is opened. A directory that cannot be read is handled
    /// when its logs are loaded. Returns the number of logs.
    pub(super) fn reject_duplicates(
        &self,
        is_stray: &dyn Fn(&TopicPartition, Option<Uuid>) -> bool,
    ) -> Result<usize, LogDirectoriesError> {
        let mut found: HashMap<TopicPartition, PathBuf> = HashMap::new();
        for directory in &self.all {
            let renamed = directory.rename_strays(is_stray);
            let partitions = renamed.and_then(|()| directory.partitions());
            for partition in partitions.unwrap_or_default() {
                let second = directory.path().join(partition.to_string());
                if let Some(first) = found.insert(partition.clone(), second.clone()) {
                    return Err(LogDirectoriesError::Duplicate {
                        partition,
                        first,
                        second,
                    });
                }
            }
        }
        Ok(found.len())
    }

    /// The topic ids in the logs, as far as they can be read.
    pub fn topic_ids(&self, older_copies: &[bool]) -> Vec<(TopicPartition, Uuid)> {
        // An older copy may have the logs of a deleted topic.
        let directories = self.all.iter().zip(older_copies);
        let current = directories.filter(|(_, is_older)| !**is_older);
        let surveys = current.filter_map(|(directory, _)| directory.survey().ok());
        let ids = surveys.flatten().map(|log| (log.partition, log.topic_id));
        ids.filter_map(|(name, id)| Some((name, id?))).collect()
    }

    /// Writes the topic id of a log that has none, after a crash or an upgrade from an older Kafka.
    /// Directories of a ZooKeeper broker are not changed, since their topics may have other ids.
    pub fn restore_topic_id(&self, log: &mut Log, topic_id: Uuid) {
        if log.topic_id().is_some() || topic_id.is_zero() || self.has_zookeeper_identity() {
            return;
        }
        match log.restore_topic_id(topic_id) {
            Ok(()) => tracing::warn!(
                log = %log.directory().display(),
                "restored the missing topic id of a log from the metadata"
            ),
            Err(error) => tracing::error!(
                log = %log.directory().display(),
                %error,
                "could not write the topic id of a log; retrying at the next start"
            ),
        }
    }
}
