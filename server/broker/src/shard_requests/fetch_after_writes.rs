//! Lets a consumer's fetch that was woken wait for the rest of the produce request that woke it.
//!
//! The shards end their writes at slightly different times. A fetch that returned after the first would be sent
//! again for each of the others.

use std::rc::Rc;

use super::fetch_records::{FetchShardRequest, ReadAttempt};
use crate::partition::Partition;
use crate::shard::Shard;

impl FetchShardRequest {
    /// A partition whose write is to end before the read. Those of a turn end together.
    pub(super) fn awaited_write(&self, shard: &Shard) -> Option<Rc<Partition>> {
        if self.attempt == ReadAttempt::First || self.follower.is_some() {
            return None;
        }
        let mut partitions = self
            .partitions
            .iter()
            .filter_map(|it| shard.partition(&it.key));
        partitions.rfind(|it| it.commits_by_write())
    }
}
