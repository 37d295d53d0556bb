//! The table that says which shard owns a partition. Every produce and fetch reads it.
//!
//! A table is a value: each shard holds a clone, and reads it without a lock or an atomic operation. Clones share
//! their chunks, so all shards together need the memory of one table, and a change copies only the chunks that
//! it touches.

use std::sync::Arc;

use crate::state::integer_hash_map::TrustedKeyMap;
use crate::state::partition_key::TopicIdPartition;

/// With 200,000 partitions, a new topic copies about 800 entries.
const CHUNKS: usize = 256;
/// This number of a topic's consecutive partitions is in one chunk.
const PARTITIONS_IN_A_RUN: u64 = 1024;

type PartitionOwnerTableChunk = TrustedKeyMap<TopicIdPartition, u32>;

/// The numbers of the shards that own the replicas of this node.
#[derive(Clone)]
pub struct PartitionOwnerTable(Arc<[Arc<PartitionOwnerTableChunk>; CHUNKS]>);

impl Default for PartitionOwnerTable {
    fn default() -> PartitionOwnerTable {
        let empty = Arc::<PartitionOwnerTableChunk>::default();
        PartitionOwnerTable(Arc::new(std::array::from_fn(|_| empty.clone())))
    }
}

impl PartitionOwnerTable {
    pub(super) fn insert(&mut self, key: TopicIdPartition, shard: usize) {
        let shard = u32::try_from(shard).expect("num.shards has 32 bits");
        self.chunk_mut(&key).insert(key, shard);
    }

    pub(super) fn remove(&mut self, key: &TopicIdPartition) {
        let chunk = self.chunk_mut(key);
        chunk.remove(key);
        if chunk.len() < chunk.capacity() / 4 {
            chunk.shrink_to_fit();
        }
    }

    /// `None` if the node has no replica of the partition.
    pub fn shard_of(&self, key: &TopicIdPartition) -> Option<usize> {
        self.0[chunk_of(key)].get(key).map(|shard| *shard as usize)
    }

    /// Whether neither table has changed since one was cloned from the other.
    pub fn is_same(&self, other: &PartitionOwnerTable) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn chunk_mut(&mut self, key: &TopicIdPartition) -> &mut PartitionOwnerTableChunk {
        Arc::make_mut(&mut Arc::make_mut(&mut self.0)[chunk_of(key)])
    }
}

fn chunk_of(key: &TopicIdPartition) -> usize {
    let run = key.partition.0 as u64 / PARTITIONS_IN_A_RUN;
    (key.topic_number().wrapping_add(run) % CHUNKS as u64) as usize
}

#[cfg(test)]
mod tests {
    use protocol::ids::{PartitionIndex, Uuid};

    use super::*;

    fn key(topic: u128, partition: i32) -> TopicIdPartition {
        let id = topic.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        TopicIdPartition::new(Uuid(id.to_be_bytes()), PartitionIndex(partition))
    }

    #[test]
    fn a_change_copies_one_small_chunk_and_leaves_clones_unchanged() {
        let small_topics = (1..=20_000).map(|topic| key(topic, 0));
        let large_topic = (0..20_000).map(|partition| key(0, partition));
        let mut table = PartitionOwnerTable::default();
        for key in small_topics.chain(large_topic) {
            table.insert(key, 3);
        }
        for new in [key(0, 20_000), key(20_001, 0), key(1, i32::MAX), key(1, -1)] {
            let before = table.clone();
            assert!(table.is_same(&before));
            table.insert(new, 5);
            assert!(!table.is_same(&before));
            assert_eq!(
                (before.shard_of(&new), table.shard_of(&new)),
                (None, Some(5))
            );
            let chunks = table.0.iter().zip(before.0.iter());
            let copied: Vec<_> = chunks.filter(|(a, b)| !Arc::ptr_eq(a, b)).collect();
            assert_eq!(copied.len(), 1);
            assert!(copied[0].0.len() < 2 * PARTITIONS_IN_A_RUN as usize);
        }
    }

    #[test]
    fn removed_partitions_free_their_memory() {
        let keys = || (0..5000).map(|partition| key(1, partition));
        let mut table = PartitionOwnerTable::default();
        keys().for_each(|key| table.insert(key, 1));
        keys().for_each(|key| table.remove(&key));
        assert!(keys().all(|key| table.shard_of(&key).is_none()));
        let capacity: usize = table.0.iter().map(|chunk| chunk.capacity()).sum();
        assert!(capacity < 50, "room for {capacity}");
    }
}
