//! Finds the base offsets of segments by age (ListOffsets version 0) on the shard that owns the
//! partitions.

use std::rc::Rc;

use engine::ListOffsetsQuery;
use node::{TopicIdPartition, clock};
use protocol::error::ErrorCode;
use protocol::ids::Offset;

use crate::partition::kafka_error;
use crate::shard::Shard;

/// One partition of a ListOffsets request of version 0.
pub struct SegmentsQuery {
    pub key: TopicIdPartition,
    /// The requested segments.
    pub query: ListOffsetsQuery,
    /// The maximum number of offsets.
    pub count_max: usize,
}

/// Looks up one request's partitions on this shard. Returns the offsets of each, newest first.
pub async fn find_all(
    shard: Rc<Shard>,
    partitions: Vec<SegmentsQuery>,
) -> Vec<Result<Vec<Offset>, ErrorCode>> {
    let mut results = Vec::with_capacity(partitions.len());
    for requested in partitions {
        results.push(find(&shard, requested).await);
    }
    results
}

async fn find(shard: &Shard, requested: SegmentsQuery) -> Result<Vec<Offset>, ErrorCode> {
    let partition = shard.partition(&requested.key);
    let partition = partition.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let high_watermark = partition.leader()?.high_watermark();
    let segments = partition.log()?.segment_offsets();
    let (query, count_max, now) = (requested.query, requested.count_max, clock::now_ms());
    let disk = partition.log()?.disk();
    let look_up = move || segments.run_blocking(query, now, count_max);
    let found = disk.offload(ring::DiskCallKind::Lookup, look_up).await;
    let mut found = found.map_err(|error| kafka_error::of_io(&error))?;
    // Consumers cannot read beyond the high watermark, which takes the place of later offsets.
    if found.first().is_some_and(|first| *first > high_watermark) {
        found.retain(|offset| *offset <= high_watermark);
        found.insert(0, high_watermark);
    }
    Ok(found)
}
