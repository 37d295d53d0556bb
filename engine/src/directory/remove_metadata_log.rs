//! Removes a broker's copy of the metadata log. Blocking.

use std::io;

use protocol::ids::PartitionIndex;

use crate::directory::partition_name::TopicPartition;
use crate::directory::{LogDirectory, METADATA_TOPIC};

impl LogDirectory {
    /// Removes the metadata log, which must exist and be closed.
    pub fn remove_metadata_log(&self) -> io::Result<()> {
        self.remove_closed_log(&TopicPartition::new(METADATA_TOPIC, PartitionIndex(0)))
    }
}
