//! The partitions whose log is unavailable: its log directory is offline, or it could not be opened.
//! Clients get KAFKA_STORAGE_ERROR, and metadata shows no leader (KIP-112).
//!
//! Shared by all shards. Usually empty; the check is one atomic load.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use protocol::ids::Uuid;

use crate::state::partition_key::TopicIdPartition;

/// The partitions of the node whose log is unavailable.
#[derive(Default)]
pub struct OfflinePartitions {
    changes: AtomicU64,
    keys: Mutex<HashMap<TopicIdPartition, Cause>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The log is retried.
    Unavailable,
    /// The node cannot serve the topic, whatever the state of the log.
    Refused,
}

impl OfflinePartitions {
    pub fn add(&self, key: TopicIdPartition) {
        let mut keys = self.lock();
        let is_new = !keys.contains_key(&key);
        keys.entry(key).or_insert(Cause::Unavailable);
        self.changes.fetch_add(is_new.into(), Ordering::Release);
    }

    /// Keeps a partition offline until [`Self::end_refusal`].
    pub fn refuse(&self, key: TopicIdPartition) {
        let is_new = self.lock().insert(key, Cause::Refused).is_none();
        self.changes.fetch_add(is_new.into(), Ordering::Release);
    }

    /// The partition stays offline, and comes back as after a failure of its log.
    pub fn end_refusal(&self, key: &TopicIdPartition) {
        if let Some(cause) = self.lock().get_mut(key) {
            *cause = Cause::Unavailable;
        }
    }

    pub fn is_refused(&self, key: &TopicIdPartition) -> bool {
        self.changes() > 0 && self.lock().get(key) == Some(&Cause::Refused)
    }

    /// Removes a partition whose log is available again, unless it is refused.
    pub fn remove(&self, key: &TopicIdPartition) {
        let was_offline = !self.is_refused(key) && self.lock().remove(key).is_some();
        self.changes
            .fetch_add(was_offline.into(), Ordering::Release);
    }

    /// How often a partition went offline or came back.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    pub fn is_empty(&self) -> bool {
        self.changes() == 0 || self.lock().is_empty()
    }

    pub fn keys(&self) -> Vec<TopicIdPartition> {
        if self.changes() == 0 {
            return Vec::new();
        }
        self.lock().keys().copied().collect()
    }

    /// Removes the partitions of a deleted topic.
    pub fn remove_topic(&self, topic_id: Uuid) {
        if self.changes() > 0 {
            self.lock().retain(|key, _| key.topic_id != topic_id);
        }
    }

    pub fn contains(&self, key: &TopicIdPartition) -> bool {
        self.changes() > 0 && self.lock().contains_key(key)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<TopicIdPartition, Cause>> {
        self.keys.lock().expect("lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::PartitionIndex;

    #[test]
    fn a_partition_is_offline_until_it_is_deleted() {
        let key = |partition| TopicIdPartition {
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
