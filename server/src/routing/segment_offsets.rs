//! Finds the base offsets of segments by age (ListOffsets version 0) on the shard that owns the
//! partitions.

use std::rc::Rc;

use engine::OffsetQuery;
use protocol::error::ErrorCode;
use protocol::ids::Offset;

use crate::clock;
use crate::partition::PartitionKey;
use crate::partition::kafka_error;
use crate::shard::Shard;
use crate::shard::mail::{AnswerSender, Question};

/// One partition of a ListOffsets request of version 0.
pub struct SegmentsPart {
    pub key: PartitionKey,
    /// The requested segments.
    pub query: OffsetQuery,
    /// The maximum number of offsets.
    pub count_max: usize,
}

/// One request's partitions on one shard. The response has the offsets of each, newest first.
pub struct SegmentsQuestion {
    pub parts: Vec<SegmentsPart>,
}

impl Question for SegmentsQuestion {
    type Answer = Vec<Result<Vec<Offset>, ErrorCode>>;

    fn serve(self, shard: &Rc<Shard>, done: AnswerSender<Self::Answer>) {
        let shard = shard.clone();
        ring::spawn(async move {
            let mut answers = Vec::with_capacity(self.parts.len());
            for part in self.parts {
                answers.push(find(&shard, part).await);
            }
            done.put(answers);
        });
    }
}

async fn find(shard: &Shard, part: SegmentsPart) -> Result<Vec<Offset>, ErrorCode> {
    let partition = shard
        .partition(&part.key)
        .ok_or(ErrorCode::NotLeaderOrFollower)?;
    let high_watermark = partition.leader()?.high_watermark();
    let segments = partition.log()?.segment_offsets();
    let (query, count_max, now) = (part.query, part.count_max, clock::now_ms());
    let disk = partition.log()?.disk();
    let look_up = move || segments.run_blocking(query, now, count_max);
    let found = disk.offload(ring::Work::Lookup, look_up).await;
    let mut found = found.map_err(|error| kafka_error::of_io(&error))?;
    // Consumers cannot read beyond the high watermark, which takes the place of later offsets.
    if found.first().is_some_and(|first| *first > high_watermark) {
        found.retain(|offset| *offset <= high_watermark);
        found.insert(0, high_watermark);
    }
    Ok(found)
}
