//! The file `chiplog.replicas`: what a ZooKeeper-mode broker must know about its replicas after a
//! restart. It exists only while it has entries, and Kafka ignores it.
//!
//! Blocking.

use crate::directory::LogDirectory;
use crate::directory::partition_name::TopicPartition;
use crate::disk::atomic_file;
use protocol::ids::{Offset, PartitionIndex};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io;

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaCompletenessCheckpoint {
    /// Logs that were found incomplete, which no controller knows yet.
    pub incomplete: BTreeSet<TopicPartition>,
    /// Logs that were created for a reassignment that has not ended.
    pub adding: BTreeSet<TopicPartition>,
    /// The ends of the logs in all directories, after a clean shutdown. Operators remove Kafka's checkpoints.
    pub closed: BTreeMap<TopicPartition, Offset>,
}

impl ReplicaCompletenessCheckpoint {
    /// The name of the file.
    pub const FILE: &str = "chiplog.replicas";

    fn parse(text: &str) -> Option<Self> {
        let mut checkpoint = Self::default();
        for line in text.lines() {
            let mut words = line.split(' ');
            let (kind, topic, index) = (words.next()?, words.next()?, words.next()?);
            let partition = TopicPartition::new(topic, PartitionIndex(index.parse().ok()?));
            match kind {
                "incomplete" => checkpoint.incomplete.extend([partition]),
                "adding" => checkpoint.adding.extend([partition]),
                "closed" => {
                    let end = Offset(words.next()?.parse().ok()?);
                    checkpoint.closed.insert(partition, end);
                }
                _ => return None,
            }
        }
        Some(checkpoint)
    }
}

impl LogDirectory {
    /// Reads the file; the checkpoint is empty if there is none.
    pub fn read_replica_checkpoint(&self) -> io::Result<ReplicaCompletenessCheckpoint> {
        let text = atomic_file::read(&self.path().join(ReplicaCompletenessCheckpoint::FILE))?;
        let checkpoint = ReplicaCompletenessCheckpoint::parse(&text.unwrap_or_default());
        checkpoint.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it is damaged"))
    }

    /// Replaces the file, or removes it if the checkpoint is empty; both durably.
    pub fn write_replica_checkpoint(
        &self,
        checkpoint: &ReplicaCompletenessCheckpoint,
    ) -> io::Result<()> {
        let mut text = String::new();
        let (incomplete, adding) = (&checkpoint.incomplete, &checkpoint.adding);
        for (name, list) in [("incomplete", incomplete), ("adding", adding)] {
            for TopicPartition { topic, partition } in list {
                writeln!(text, "{name} {topic} {partition}").expect("writing to a string succeeds");
            }
        }
        for (TopicPartition { topic, partition }, end) in &checkpoint.closed {
            writeln!(text, "closed {topic} {partition} {end}")
                .expect("writing to a string succeeds");
        }
        let path = self.path().join(ReplicaCompletenessCheckpoint::FILE);
        if text.is_empty() {
            atomic_file::remove(&path)?;
            return atomic_file::sync_directory(self.path());
        }
        atomic_file::replace(&path, text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_exists_only_while_it_has_entries() {
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join(ReplicaCompletenessCheckpoint::FILE);
        let directory = LogDirectory::open(place.path()).unwrap();
        let some = ReplicaCompletenessCheckpoint {
            incomplete: [TopicPartition::new("a-b", PartitionIndex(1))].into(),
            adding: [TopicPartition::new("c", PartitionIndex(0))].into(),
            closed: [(TopicPartition::new("c", PartitionIndex(0)), Offset(7))].into(),
        };
        let none = ReplicaCompletenessCheckpoint::default();
        for checkpoint in [&none, &some, &none] {
            directory.write_replica_checkpoint(checkpoint).unwrap();
            assert_eq!(&directory.read_replica_checkpoint().unwrap(), checkpoint);
            assert_eq!(file.exists(), *checkpoint == some);
        }
        std::fs::write(file, "adding c\n").unwrap();
        assert!(directory.read_replica_checkpoint().is_err());
    }
}
