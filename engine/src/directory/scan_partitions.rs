//! Reads what a log directory's files say about its partitions, before the logs are opened. Used
//! for a directory that comes without cluster metadata.
//!
//! Blocking. Reads small files only.

use crate::directory::contents::names_in;
use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::{CLEANED, LogDirectory, METADATA_TOPIC, checkpoint, partition_files};
use crate::disk;
use protocol::ids::{LeaderEpoch, Uuid};
use std::io;
use std::path::PathBuf;

/// A partition found in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOnDisk {
    /// Topic and index.
    pub partition: TopicPartition,
    /// Its topic's id; Kafka before 2.8 did not write it.
    pub topic_id: Option<Uuid>,
    /// The latest leader epoch in its checkpoint. After a crash its records may have a later one.
    pub leader_epoch: Option<LeaderEpoch>,
    /// A cleaner has compacted it.
    pub compacted: bool,
}

impl LogDirectory {
    /// The partitions with a directory here, without the metadata log. Reads no files.
    pub fn partitions(&self) -> io::Result<Vec<TopicPartition>> {
        let logs = self.logs_of(PartitionDirectoryKind::Current)?;
        Ok(logs.into_iter().map(|(partition, _)| partition).collect())
    }

    /// Like [`LogDirectory::partitions`], with the information from each partition's files.
    pub fn survey(&self) -> io::Result<Vec<PartitionOnDisk>> {
        let cleaned = checkpoint::read_offsets(&self.path().join(CLEANED)).unwrap_or_default();
        let mut found = Vec::new();
        for (partition, path) in self.logs_of(PartitionDirectoryKind::Current)? {
            let epochs = checkpoint::read_epochs(&path.join(partition_files::EPOCHS));
            let latest = epochs.unwrap_or_default().last().map(|entry| entry.epoch);
            found.push(PartitionOnDisk {
                topic_id: partition_files::read_topic_id(&path)?,
                leader_epoch: latest,
                compacted: cleaned.contains_key(&partition),
                partition,
            });
        }
        Ok(found)
    }

    /// The directories of this kind, without the metadata log, sorted by partition.
    pub(crate) fn logs_of(
        &self,
        wanted: PartitionDirectoryKind,
    ) -> io::Result<Vec<(TopicPartition, PathBuf)>> {
        let mut found = Vec::new();
        for name in names_in(self.path())? {
            if let Some((partition, kind)) = TopicPartition::from_directory_name(&name)
                && kind == wanted
                && &*partition.topic != METADATA_TOPIC
                && disk::is_directory(&self.path().join(&name))?
            {
                found.push((partition, self.path().join(name)));
            }
        }
        found.sort();
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::PartitionIndex;

    #[test]
    fn partitions_are_described_by_their_files() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let dirs = [
            "t-0",
            "t-1",
            "__cluster_metadata-0",
            "u-0.9a9a-delete",
            "notes",
        ];
        for name in dirs {
            std::fs::create_dir(at(name)).unwrap();
        }
        let id = Uuid([3; 16]);
        partition_files::write_topic_id(&at("t-0"), id).unwrap();
        std::fs::write(at("t-0/leader-epoch-checkpoint"), "0\n2\n0 0\n4 17\n").unwrap();
        std::fs::write(at(CLEANED), "0\n1\nt 1 5\n").unwrap();
        let found = LogDirectory::open(directory.path())
            .unwrap()
            .survey()
            .unwrap();
        let partition = |index| TopicPartition::new("t", PartitionIndex(index));
        let expected = [
            PartitionOnDisk {
                partition: partition(0),
                topic_id: Some(id),
                leader_epoch: Some(LeaderEpoch(4)),
                compacted: false,
            },
            PartitionOnDisk {
                partition: partition(1),
                topic_id: None,
                leader_epoch: None,
                compacted: true,
            },
        ];
        assert_eq!(found, expected);
    }
}
