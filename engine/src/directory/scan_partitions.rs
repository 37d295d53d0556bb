//! Reads what a log directory's files say about its partitions, before the logs are opened. Used
//! for a directory that comes without cluster metadata.
//!
//! Blocking. Reads small files only.

use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::{CLEANED, LogDirectory, METADATA_TOPIC, checkpoint, partition_files};
use crate::disk;
use protocol::ids::{LeaderEpoch, Uuid};
use std::fs::DirEntry;
use std::io;

/// A partition found in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOnDisk {
    /// Topic and index.
    pub partition: TopicPartition,
    /// Its topic's id; Kafka before 2.8 did not write it.
    pub topic_id: Option<Uuid>,
    /// The latest leader epoch with records.
    pub leader_epoch: Option<LeaderEpoch>,
    /// A cleaner has compacted it.
    pub compacted: bool,
}

impl LogDirectory {
    /// The partitions with a directory here, without the metadata log. Reads no files.
    pub fn partitions(&self) -> io::Result<Vec<TopicPartition>> {
        let mut found = Vec::new();
        for entry in disk::list(self.path())? {
            found.extend(partition_of(&entry, PartitionDirectoryKind::Current)?);
        }
        found.sort();
        Ok(found)
    }

    /// Like [`LogDirectory::partitions`], with the information from each partition's files.
    pub fn survey(&self) -> io::Result<Vec<PartitionOnDisk>> {
        let cleaned = checkpoint::read_offsets(&self.path().join(CLEANED)).unwrap_or_default();
        let mut found = Vec::new();
        for entry in disk::list(self.path())? {
            let Some(partition) = partition_of(&entry, PartitionDirectoryKind::Current)? else {
                continue;
            };
            let epochs = checkpoint::read_epochs(&entry.path().join(partition_files::EPOCHS));
            let latest = epochs.unwrap_or_default().last().map(|entry| entry.epoch);
            found.push(PartitionOnDisk {
                topic_id: partition_files::read_topic_id(&entry.path())?,
                leader_epoch: latest,
                compacted: cleaned.contains_key(&partition),
                partition,
            });
        }
        found.sort_by(|a, b| a.partition.cmp(&b.partition));
        Ok(found)
    }
}

/// The partition of an entry that is a directory of this kind, unless it is the metadata log.
pub(crate) fn partition_of(
    entry: &DirEntry,
    wanted: PartitionDirectoryKind,
) -> io::Result<Option<TopicPartition>> {
    let name = entry.file_name();
    match name.to_str().and_then(TopicPartition::from_directory_name) {
        Some((partition, kind)) if kind == wanted && &*partition.topic != METADATA_TOPIC => {
            Ok(disk::is_directory(&entry.path())?.then_some(partition))
        }
        _ => Ok(None),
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
