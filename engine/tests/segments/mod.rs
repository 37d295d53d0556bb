//! Counts a log's segments through the interface that the server uses.

use engine::ListOffsetsQuery;
use engine::log::Log;
use protocol::ids::TimestampMs;

/// Counts the segments as ListOffsets version 0 lists them. The log's end is listed as modified
/// `now`, so a query for an earlier time leaves it out.
pub fn segment_count(log: &Log) -> usize {
    let query = ListOffsetsQuery::At(TimestampMs(i64::MAX - 1));
    let now = TimestampMs(i64::MAX);
    let bases = log.segment_offsets().run_blocking(query, now, usize::MAX);
    bases.expect("the active segment exists").len()
}
