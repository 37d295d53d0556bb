//! Recognises and removes a log that has no record, without opening it. Blocking.

use std::io;

use protocol::ids::{Offset, PartitionIndex};

use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::{LogDirectory, METADATA_TOPIC};
use crate::disk;
use crate::disk::atomic_file::sync_directory;
use crate::segment::file_name::{SegmentFileKind, SegmentFileName};

impl LogDirectory {
    /// Whether the log of a partition ends at offset 0 and contains no directory, which may be a log that was moved
    /// into it.
    pub fn has_empty_log(&self, partition: &TopicPartition) -> io::Result<bool> {
        for entry in disk::list(&self.directory_of(partition))? {
            let found = disk::metadata(&entry.path())?;
            let file = entry.file_name().to_str().and_then(SegmentFileName::parse);
            let segment = file.filter(|file| file.kind == SegmentFileKind::Log);
            let is_used =
                segment.is_some_and(|it| found.len() > 0 || it.base_offset > Offset::ZERO);
            if is_used || disk::is_directory(&entry.path())? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Removes a log, which must exist and be closed. It is renamed first, so that a crash leaves no part of it
    /// under its name.
    pub fn remove_closed_log(&self, partition: &TopicPartition) -> io::Result<()> {
        let name = partition.new_directory_name(PartitionDirectoryKind::Deleted);
        let renamed = self.path().join(name);
        disk::rename(&self.directory_of(partition), &renamed)?;
        sync_directory(self.path())?;
        disk::remove_tree(&renamed)
    }

    /// The same for a broker's copy of the metadata log.
    pub fn remove_metadata_log(&self) -> io::Result<()> {
        self.remove_closed_log(&TopicPartition::new(METADATA_TOPIC, PartitionIndex(0)))
    }
}
