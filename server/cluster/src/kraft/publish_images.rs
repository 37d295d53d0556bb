//! Publishes the images of the quorum's committed records to the shards, and reports how far those have got.
//!
//! Images that arrive meanwhile are skipped: roles follow from the difference between any two.

mod hashed_partitions;

use std::rc::Rc;
use std::sync::Arc;

use broker::shard::Shard;

use crate::metadata::committed_image_feed::CommittedMetadataImageFeed;
use crate::metadata::publish::publish_image;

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
            image = hashed_partitions::keep(&image, committed.clone());
        }
        publish_image(&shard, image, newest.offset).await;
        status.set_installed_offset(newest.offset);
    }
}

#[cfg(test)]
mod tests;
