//! Allocates blocks of producer ids to brokers. Ids that a broker has not used when it stops are
//! lost, so that no id is used twice.

use std::ops::Range;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId};

use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::image::MetadataImage;
use crate::record::{MetadataRecord, ProducerIdsRecord};

/// The number of ids in a block.
pub const BLOCK_SIZE: i64 = 1000;

/// A restore skips this many ids, since the former cluster had producers of which the bucket has no record.
pub const RESTORE_GAP: i64 = 1_000_000_000;

/// Whether a topic was restored since the block of `id` was allocated. Its log may know another producer by that id.
pub fn precedes_restore(image: &MetadataImage, id: i64) -> bool {
    image.next_producer_id().0.saturating_sub(id) >= RESTORE_GAP
}

/// Allocates the next block to a broker.
pub fn next_block(
    image: &MetadataImage,
    broker: BrokerId,
    epoch: BrokerEpoch,
) -> Result<MetadataRecordsAndResponse<Range<i64>>, ApiError> {
    let first = image.next_producer_id().0;
    let Some(next) = first.checked_add(BLOCK_SIZE) else {
        return Err(ApiError::new(
            ErrorCode::UnknownServerError,
            "Exhausted all producerIds as the next block's end producerId \
             has exceeded the int64 type limit",
        ));
    };
    let record = MetadataRecord::ProducerIds(ProducerIdsRecord {
        broker_id: broker.0,
        broker_epoch: epoch.0,
        next_producer_id: next,
    });
    Ok(MetadataRecordsAndResponse {
        records: vec![record],
        outcome: first..next,
    })
}
