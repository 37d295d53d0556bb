//! Keeps groups and transactional ids in their partitions when an internal topic gets more. Kafka's brokers do so
//! until they are restarted, and all brokers must name the same coordinator.

use std::sync::Arc;

use controller::MetadataImage;
use protocol::topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};

/// Returns `image` with the numbers of partitions that were in use `before`. It is only copied if a topic has grown.
pub(super) fn keep(before: &MetadataImage, mut image: Arc<MetadataImage>) -> Arc<MetadataImage> {
    for name in [CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE] {
        let Some(former) = before.topic(name) else {
            continue;
        };
        let kept = before
            .hashed_partitions(name)
            .unwrap_or(former.partitions.len());
        let count = image.topic_by_id(former.id).map(|it| it.partitions.len());
        if kept > 0 && count.is_some_and(|count| count > kept) {
            Arc::make_mut(&mut image).set_hashed_partitions(name, kept);
        }
    }
    image
}

#[cfg(test)]
mod tests {
    use controller::MetadataRecord;
    use controller::record::{PartitionRecord, TopicRecord};
    use protocol::ids::Uuid;

    use super::*;

    fn image(id: u8, partitions: i32) -> Arc<MetadataImage> {
        let (mut image, topic_id) = (MetadataImage::new("cluster"), Uuid([id; 16]));
        let name = CONSUMER_OFFSETS.into();
        image
            .apply(&MetadataRecord::Topic(TopicRecord { name, topic_id }))
            .unwrap();
        for partition_id in 0..partitions {
            let partition = PartitionRecord {
                partition_id,
                topic_id,
                replicas: vec![1],
                ..Default::default()
            };
            image.apply(&MetadataRecord::Partition(partition)).unwrap();
        }
        Arc::new(image)
    }

    #[test]
    fn groups_stay_in_their_partitions_until_the_topic_is_created_again() {
        let mut before = image(1, 2);
        for (next, expected) in [
            (image(1, 2), None),
            (image(1, 3), Some(2)),
            (image(1, 5), Some(2)),
            (image(2, 7), None),
        ] {
            before = keep(&before, next);
            assert_eq!(before.hashed_partitions(CONSUMER_OFFSETS), expected);
        }
    }
}
