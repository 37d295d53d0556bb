//! Returns what the checkpoints of a log directory had at start-up.

use std::io;

use super::{LogDirectory, PartitionCheckpoint};
use crate::TopicPartition;

impl LogDirectory {
    /// A partition's checkpoint entries at start-up. They are still valid for a log that was not
    /// opened since.
    pub fn initial_checkpoint(
        &self,
        partition: &TopicPartition,
    ) -> io::Result<PartitionCheckpoint> {
        let found = self.begin_use()?;
        Ok(PartitionCheckpoint {
            recovery_point: found.recovery_points.get(partition).copied(),
            log_start: found.log_starts.get(partition).copied(),
            high_watermark: found.high_watermarks.get(partition).copied(),
            cleaned_to: found.cleaned.get(partition).copied(),
        })
    }

    /// Whether the recovery points and the high watermarks could be read at start-up.
    pub fn has_readable_end_checkpoints(&self) -> bool {
        self.begin_use().is_ok_and(|found| !found.lacks_ends)
    }
}
