//! The key by which all shards know a partition.

use std::hash::{Hash, Hasher};

use controller::image::{MetadataImage, PartitionImage};
use controller::replica_directories::AssignedDirectory;
use protocol::ids::{PartitionIndex, Uuid};

/// Identifies a partition on all shards. A topic that is deleted and created again gets a new id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicIdPartition {
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
}

impl TopicIdPartition {
    pub fn new(topic_id: Uuid, partition: PartitionIndex) -> TopicIdPartition {
        TopicIdPartition {
            topic_id,
            partition,
        }
    }

    /// The partition in an image, if that has it.
    pub fn state_in(self, image: &MetadataImage) -> Option<&PartitionImage> {
        image.topic_by_id(self.topic_id)?.partition(self.partition)
    }

    /// The entry for the metadata which says that this node's replica is in `directory`.
    pub fn assigned_to(self, directory: Uuid) -> AssignedDirectory {
        let (topic, index) = (self.topic_id, self.partition);
        AssignedDirectory {
            partition: controller::partition_change::TopicIdPartition { topic, index },
            directory,
        }
    }

    /// A number that all partitions of a topic share.
    #[inline]
    pub fn topic_number(&self) -> u64 {
        let [high, low] = [0, 8].map(|at| {
            let half = self.topic_id.0[at..at + 8].try_into();
            u64::from_be_bytes(half.expect("eight bytes"))
        });
        high ^ low.rotate_left(32)
    }
}

/// Hashed as one integer, for `integer_hash_map`: topic ids are random.
impl Hash for TopicIdPartition {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let partition = self.partition.0 as u64;
        state.write_u64(self.topic_number().wrapping_add(partition));
    }
}
