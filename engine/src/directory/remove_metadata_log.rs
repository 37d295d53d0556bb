//! Removes a broker's copy of the metadata log. Blocking.

use std::io;

use protocol::ids::PartitionIndex;

use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::{LogDirectory, METADATA_TOPIC};
use crate::disk;
use crate::disk::atomic_file::sync_directory;

impl LogDirectory {
    /// Removes the metadata log, which must exist and be closed. It is renamed first, so that a crash leaves
    /// no part of it under its name.
    pub fn remove_metadata_log(&self) -> io::Result<()> {
        let partition = TopicPartition::new(METADATA_TOPIC, PartitionIndex(0));
        let name = partition.new_directory_name(PartitionDirectoryKind::Deleted);
        let renamed = self.path().join(name);
        disk::rename(&self.directory_of(&partition), &renamed)?;
        sync_directory(self.path())?;
        disk::remove_tree(&renamed)
    }
}
