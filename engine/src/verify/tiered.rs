//! Reads what the directory of a tiered log has about the records before its first segment. No local batch shows
//! their epochs and open transactions, so a check and a repair begin with them.

use super::Partition;
use crate::directory::{checkpoint, partition_files};
use crate::disk::error::if_valid;
use crate::leader_epochs::LeaderEpochCache;
use crate::producers::table::ProducerStateTable;
use crate::tiered::snapshots;
use std::io;

impl Partition {
    /// The producers at the local start; none if all records are local, or the snapshot is damaged.
    pub(crate) fn remote_producers(&self) -> io::Result<ProducerStateTable> {
        if !self.has_remote_part() {
            return Ok(ProducerStateTable::default());
        }
        Ok(snapshots::read(&self.path, self.start())?.unwrap_or_default())
    }

    /// The epochs before the local start. A broker takes lost ones from the metadata of the remote segments.
    pub(crate) fn remote_epochs(&self) -> io::Result<LeaderEpochCache> {
        let stored = checkpoint::read_epochs(&self.path.join(partition_files::EPOCHS));
        let mut stored = if_valid(stored)?.unwrap_or_default();
        stored.retain(|it| self.has_remote_part() && it.start_offset < self.start());
        Ok(LeaderEpochCache::from_checkpoint(&stored))
    }
}
