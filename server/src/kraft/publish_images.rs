//! Publishes the images of the quorum's committed records to the shards, and reports how far those have got.
//!
//! Images that arrive meanwhile are skipped: roles follow from the difference between any two.

use std::rc::Rc;
use std::sync::Arc;

use controller::MetadataImage;
use controller::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE};

use crate::metadata::committed_image_feed::CommittedMetadataImageFeed;
use crate::metadata::publish::publish_image;
use crate::shard::Shard;

/// Runs on the metadata shard of a KRaft broker until it closes its connections, and so also during a controlled
/// shutdown. The installed offset must be that of the image with which the shards have started.
pub async fn publish_forever(shard: Rc<Shard>, feed: Arc<CommittedMetadataImageFeed>) {
    let Some(status) = shard.node.kraft_broker() else {
        return;
    };
    let mut committed = shard.image();
    loop {
        let newest = feed.newer_than(status.installed_offset()).await;
        if shard.is_stopping() {
            return;
        }
        let mut image = shard.image();
        if !Arc::ptr_eq(&committed, &newest.image) {
            committed = newest.image;
            image = keep_hashed_partitions(&image, committed.clone());
        }
        publish_image(&shard, image, newest.offset).await;
        status.set_installed_offset(newest.offset);
    }
}

#[cfg(test)]
mod tests;

/// Keeps groups and transactional ids in their partitions when an internal topic gets more. Kafka's brokers do so
/// until they are restarted, and all brokers must name the same coordinator.
fn keep_hashed_partitions(
    before: &MetadataImage,
    mut image: Arc<MetadataImage>,
) -> Arc<MetadataImage> {
    for name in [CONSUMER_OFFSETS, TRANSACTION_STATE] {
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
            before = keep_hashed_partitions(&before, next);
            assert_eq!(before.hashed_partitions(CONSUMER_OFFSETS), expected);
        }
    }
}
