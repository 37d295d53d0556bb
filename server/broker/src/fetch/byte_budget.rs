//! Limits the size of a fetch response (KIP-74).
//!
//! The shards return what each partition could send if it were the only one. The limits are applied
//! here, in the order of the request, so that the response does not depend on the number of shards.
//!
//! Invariant: since version 3 no partition's records begin with an incomplete batch.

use crate::shard_requests::fetch_records::FirstBatch;

/// The remaining part of a fetch's `max.bytes`.
pub(super) struct FetchByteBudget {
    left_bytes: u32,
    first_batch: FirstBatch,
    has_records: bool,
}

impl FetchByteBudget {
    pub(super) fn new(max_bytes: u32, first_batch: FirstBatch) -> FetchByteBudget {
        FetchByteBudget {
            left_bytes: max_bytes,
            first_batch,
            has_records: false,
        }
    }

    /// Returns how many of the next partition's `bytes` are sent. `max_bytes` is its own limit.
    ///
    /// Example: of 100 bytes, three partitions with batches of 60 bytes take 60, 0 and 0, and a
    /// fourth with batches of 30 bytes 40: a whole batch, and the beginning of the next.
    pub(super) fn take(&mut self, bytes: u32, first_batch_bytes: u32, max_bytes: u32) -> u32 {
        let limit = self.left_bytes.min(max_bytes);
        let allowed = match self.first_batch {
            FirstBatch::Limited => limit,
            FirstBatch::Whole if !self.has_records => limit.max(first_batch_bytes),
            FirstBatch::Whole if limit < first_batch_bytes => 0,
            FirstBatch::Whole => limit,
        };
        let taken = bytes.min(allowed);
        self.has_records |= taken > 0;
        self.left_bytes = self.left_bytes.saturating_sub(taken);
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes sent of partitions with 1,000 bytes each, in batches of the given sizes.
    fn taken(
        max_bytes: u32,
        partition_max_bytes: u32,
        first_batch: FirstBatch,
        batches: &[u32],
    ) -> Vec<u32> {
        let mut allowance = FetchByteBudget::new(max_bytes, first_batch);
        let take = |batch: &u32| allowance.take(1000, *batch, partition_max_bytes);
        batches.iter().map(take).collect()
    }

    #[test]
    fn only_the_first_partition_with_records_exceeds_the_limits() {
        let whole = FirstBatch::Whole;
        assert_eq!(taken(100, 500, whole, &[60, 60, 30]), [100, 0, 0]);
        assert_eq!(taken(100, 60, whole, &[60, 60, 30]), [60, 0, 40]);
        assert_eq!(taken(100, 500, whole, &[200, 60, 30]), [200, 0, 0]);
        assert_eq!(taken(500, 100, whole, &[200, 101, 100]), [200, 0, 100]);
        assert_eq!(taken(500, 0, whole, &[200, 101, 100]), [200, 0, 0]);
        assert_eq!(taken(0, 500, whole, &[200, 1, 1]), [200, 0, 0]);
    }

    #[test]
    fn the_first_versions_have_hard_limits() {
        let limited = FirstBatch::Limited;
        assert_eq!(taken(500, 100, limited, &[200, 60, 100]), [100, 100, 100]);
        assert_eq!(taken(150, 100, limited, &[200, 60, 100]), [100, 50, 0]);
    }

    #[test]
    fn partitions_without_records_do_not_count_as_first() {
        let mut allowance = FetchByteBudget::new(10, FirstBatch::Whole);
        let taken = [0, 20, 20].map(|bytes| allowance.take(bytes, bytes, 10));
        assert_eq!(taken, [0, 20, 0]);
    }
}
