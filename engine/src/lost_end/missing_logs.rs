//! A log whose whole directory is gone, although a checkpoint shows that it had records.
//!
//! Blocking, and before the logs are loaded. It gets an empty directory that notes the loss.

use super::{Extent, LostEnd, power_loss};
use crate::directory::LogDirectory;
use crate::directory::contents::partition_names;
use crate::{TopicPartition, disk};
use protocol::ids::Offset;
use std::io;

impl LogDirectory {
    /// The partitions that have a directory of any kind here. That of a deleted or stray log explains a checkpoint.
    pub fn partitions_of_any_kind(&self) -> io::Result<Vec<TopicPartition>> {
        Ok(partition_names(self.path())?.map(|it| it.0).collect())
    }

    /// For a partition that has no directory on the node. Returns whether the checkpoints here show a loss.
    pub fn note_missing_log(&self, partition: &TopicPartition) -> io::Result<bool> {
        let found = self.initial_checkpoint(partition)?;
        let reached = found.recovery_point.max(found.high_watermark);
        let Some(reached) = reached.filter(|it| *it > Offset::ZERO) else {
            return Ok(false);
        };
        // The first flush makes the directory durable.
        let was_synced = found.recovery_point > Some(Offset::ZERO);
        let extent = if self.was_clean() {
            Extent::Known
        } else if !was_synced && power_loss::is_possible(self.path()) {
            Extent::Unsynced
        } else {
            Extent::Unknown
        };
        let log = self.path().join(partition.to_string());
        disk::make_directories(&log)?;
        LostEnd { reached, extent }.note(&log)?;
        Ok(true)
    }
}
