//! Renames the logs that a KRaft broker has set aside back, when the metadata assigns their replicas to it again:
//! after it has run under a quorum that was formatted again or restored. Empty logs would otherwise take their place.
//!
//! All functions block on the disk. They are called at startup, before the logs are loaded.

use std::collections::HashSet;
use std::io;

use controller::MetadataImage;
use controller::replica_directories::directory_of;
use engine::TopicPartition;
use engine::directory::LogDirectory;
use protocol::ids::{BrokerId, Uuid};

use super::{LogDirectories, LogDirectoriesError, at};

/// A stray log of a replica that the metadata assigns to this broker.
struct StrayLogOfAssignedReplica {
    partition: TopicPartition,
    topic_id: Uuid,
    /// The index of its directory.
    directory: usize,
    /// The directory of the replica in the metadata.
    recorded: Option<Uuid>,
}

impl LogDirectories {
    /// Restores the stray logs of `me`'s replicas that have no log. `is_own` says which logs are kept, given their
    /// topic id.
    pub fn restore_strays(
        &mut self,
        image: &MetadataImage,
        me: BrokerId,
        is_own: &dyn Fn(&TopicPartition, Option<Uuid>) -> bool,
    ) -> Result<(), LogDirectoriesError> {
        let mut strays = self.strays_of_assigned_replicas(image, me);
        if strays.is_empty() {
            return Ok(());
        }
        let (mut present, mut is_complete) = (HashSet::new(), !self.is_one_unavailable());
        for directory in &self.all {
            let here = partitions_with_logs(directory, is_own);
            is_complete &= here.is_ok();
            present.extend(here.unwrap_or_default());
        }
        let is_recorded =
            |stray: &StrayLogOfAssignedReplica| stray.recorded == Some(self.ids[stray.directory]);
        strays.sort_by_key(|stray| !is_recorded(stray));
        let mut chosen = vec![Vec::new(); self.all.len()];
        for stray in strays {
            // A directory that is unavailable or was removed may have a newer log.
            let has_no_newer =
                is_complete && stray.recorded.is_none_or(|id| self.ids.contains(&id));
            if (is_recorded(&stray) || has_no_newer) && present.insert(stray.partition.clone()) {
                chosen[stray.directory].push((stray.partition, stray.topic_id));
            }
        }
        for (directory, strays) in self.all.iter_mut().zip(chosen) {
            if !strays.is_empty() {
                let restored = directory.restore_strays(&strays);
                restored.map_err(at(directory.path()))?;
            }
        }
        Ok(())
    }

    /// A replica that a reassignment adds is left out: it is copied from the leader.
    fn strays_of_assigned_replicas(
        &self,
        image: &MetadataImage,
        me: BrokerId,
    ) -> Vec<StrayLogOfAssignedReplica> {
        let mut found = Vec::new();
        for (n, directory) in self.all.iter().enumerate() {
            // A directory that cannot be read is handled when its logs are loaded.
            for (topic_id, index) in directory.restorable_strays().unwrap_or_default() {
                if let Some(topic) = image.topic_by_id(topic_id)
                    && let Some(state) = topic.partition(index)
                    && state.replicas.contains(&me)
                    && !state.adding.contains(&me)
                {
                    found.push(StrayLogOfAssignedReplica {
                        partition: TopicPartition::new(&topic.name, index),
                        topic_id,
                        directory: n,
                        recorded: directory_of(state, me),
                    });
                }
            }
        }
        found
    }
}

/// Sets the logs of other topics aside, and returns the partitions that have a log or the copy of a move.
fn partitions_with_logs(
    directory: &LogDirectory,
    is_own: &dyn Fn(&TopicPartition, Option<Uuid>) -> bool,
) -> io::Result<Vec<TopicPartition>> {
    directory.rename_strays(&|partition, id| !is_own(partition, id))?;
    let mut partitions = directory.partitions()?;
    let copies = directory.future_logs()?.into_iter();
    let copies = copies.filter(|copy| is_own(&copy.partition, copy.topic_id));
    partitions.extend(copies.map(|copy| copy.partition));
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::sync::Arc;

    use config::ServerConfig;
    use controller::MetadataRecord;
    use controller::image::DIRECTORY_UNASSIGNED;
    use controller::record::{PartitionRecord, TopicRecord};
    use protocol::ids::{Offset, PartitionIndex};

    use super::*;
    use crate::directories::KraftLogDirOpener;

    const FORMER: Uuid = Uuid([1; 16]);
    const OTHER: Uuid = Uuid([2; 16]);

    /// Opens the directory under metadata whose topic `t` has this id, and whose replica is recorded in `directory`.
    /// Returns it with the topic id of the log `t-0`.
    fn start(path: &Path, topic_id: Uuid, directory: Uuid) -> (LogDirectories, Option<Uuid>) {
        let (mut image, name) = (MetadataImage::new("c"), "t".into());
        let topic = MetadataRecord::Topic(TopicRecord { name, topic_id });
        let partition = MetadataRecord::Partition(PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1],
            directories: vec![directory],
            ..Default::default()
        });
        for record in [topic, partition] {
            image.apply(&record).unwrap();
        }
        let config = ServerConfig::local([("node.id", "1"), ("log.dirs", path.to_str().unwrap())]);
        let mut directories = KraftLogDirOpener::begin(&config.unwrap()).unwrap().finish();
        let is_own = |_: &TopicPartition, id: Option<Uuid>| id == Some(topic_id);
        let restored = directories.restore_strays(&image, BrokerId(1), &is_own);
        restored.unwrap();
        let checked = directories.reject_duplicates(&|partition, id| !is_own(partition, id));
        checked.unwrap();
        let found = directories.topic_ids(&[false]).pop().map(|(_, id)| id);
        (directories, found)
    }

    #[test]
    fn a_log_returns_with_its_topic_and_without_the_checkpoints_of_another() {
        let place = tempfile::tempdir().unwrap();
        let (path, partition) = (place.path(), TopicPartition::new("t", PartitionIndex(0)));
        let identity = "version=1\nnode.id=1\ncluster.id=c\n";
        fs::write(path.join("meta.properties"), identity).unwrap();
        for topic_id in [FORMER, OTHER] {
            let (directories, found) = start(path, topic_id, DIRECTORY_UNASSIGNED);
            assert_eq!(found, None);
            let log = directories.create_log(&partition, topic_id, Arc::default());
            log.unwrap().close().unwrap();
            let log_starts = [(partition.clone(), Offset(7))];
            let written = directories.all[0].write_log_start_offsets(&log_starts);
            written.unwrap();
        }
        let removed_directory = Uuid([9; 16]);
        assert_eq!(start(path, FORMER, removed_directory).1, None);
        for topic_id in [FORMER, FORMER, OTHER] {
            let (directories, found) = start(path, topic_id, DIRECTORY_UNASSIGNED);
            assert_eq!(found, Some(topic_id));
            let checkpoint = directories.all[0].initial_checkpoint(&partition).unwrap();
            assert_eq!(checkpoint.log_start, None);
        }
    }
}
