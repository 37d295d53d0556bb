//! The partitions whose log is unavailable: its log directory is offline, or it could not be opened.
//! Clients get KAFKA_STORAGE_ERROR, and metadata shows no leader (KIP-112).
//!
//! Shared by all shards. Usually empty; the check is one atomic load.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use protocol::ids::Uuid;

use crate::partition::TopicIdAndPartitionIndex;

/// The partitions of the node whose log is unavailable.
#[derive(Default)]
pub struct OfflinePartitions {
    changes: AtomicU64,
    keys: Mutex<HashSet<TopicIdAndPartitionIndex>>,
}

impl OfflinePartitions {
    pub fn add(&self, key: TopicIdAndPartitionIndex) {
        let mut keys = self.lock();
        let is_new = keys.insert(key);
        self.changes.fetch_add(is_new.into(), Ordering::Release);
    }

    /// Removes a partition whose log is available again.
    pub fn remove(&self, key: &TopicIdAndPartitionIndex) {
        let was_offline = self.lock().remove(key);
        self.changes
            .fetch_add(was_offline.into(), Ordering::Release);
    }

    /// How often a partition went offline or came back.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    pub fn keys(&self) -> Vec<TopicIdAndPartitionIndex> {
        if self.changes() == 0 {
            return Vec::new();
        }
        self.lock().iter().copied().collect()
    }

    /// Removes the partitions of a deleted topic.
    pub fn remove_topic(&self, topic_id: Uuid) {
        if self.changes() > 0 {
            self.lock().retain(|key| key.topic_id != topic_id);
        }
    }

    pub fn contains(&self, key: &TopicIdAndPartitionIndex) -> bool {
        self.changes() > 0 && self.lock().contains(key)
    }

    fn lock(&self) -> MutexGuard<'_, HashSet<TopicIdAndPartitionIndex>> {
        self.keys.lock().expect("lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::PartitionIndex;

    #[test]
    fn a_partition_is_offline_until_it_is_deleted() {
        let key = |partition| TopicIdAndPartitionIndex {
            topic_id: Uuid::METADATA_TOPIC,
            partition: PartitionIndex(partition),
        };
        let offline = OfflinePartitions::default();
        offline.remove_topic(Uuid::METADATA_TOPIC);
        assert!(!offline.contains(&key(0)));
        offline.add(key(0));
        assert!(offline.contains(&key(0)) && !offline.contains(&key(1)));
        offline.add(key(1));
        offline.remove(&key(1));
        assert_eq!(offline.keys(), [key(0)]);
        offline.remove_topic(Uuid::METADATA_TOPIC);
        assert!(!offline.contains(&key(0)));
    }
}
