//! The last batches of a log and their positions in the active segment, so that reads near the end
//! of the log need no file access.
//!
//! Pure, owned by the log. Invariant: the entries are consecutive in the file, up to its end.

use protocol::ids::{Offset, Position};
use std::collections::VecDeque;

/// Maximum number of batches.
pub(crate) const BATCHES_MAX: usize = 256;

/// A batch's offsets and position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecentBatchPosition {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) position: Position,
    pub(crate) bytes: u32,
}

/// The last batches of the active segment, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentBatches {
    batches: VecDeque<RecentBatchPosition>,
}

impl RecentBatchPosition {
    fn end(&self) -> Position {
        self.position + self.bytes
    }
}

impl RecentBatches {
    /// Adds a batch written at the end.
    pub(crate) fn push(&mut self, batch: RecentBatchPosition) {
        let last = self.batches.back();
        let consecutive = last.is_none_or(|last| {
            last.end() == batch.position && last.last_offset < batch.base_offset
        });
        assert!(consecutive, "{batch:?} does not follow {last:?}");
        if self.batches.len() == BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
    }

    pub(crate) fn prefetch(&self) {
        ring::prefetch::end(self.batches.back());
    }

    /// The first batch that ends at or after `offset`; `None` if it does not exist or may be older
    /// than the stored ones.
    pub(crate) fn batch_with(&self, offset: Offset) -> Option<&RecentBatchPosition> {
        // Most readers want the last one, and a search would load much memory.
        let last = self.batches.back()?;
        if (last.base_offset..=last.last_offset).contains(&offset) {
            return Some(last);
        }
        if offset < self.batches.front()?.base_offset {
            return None;
        }
        self.batches
            .get(self.batches.partition_point(|b| b.last_offset < offset))
    }

    /// The end of the last batch that ends at or before `position`; `None` if no stored batch does.
    pub(crate) fn boundary_before(&self, position: Position) -> Option<Position> {
        let after = self.batches.partition_point(|b| b.end() <= position);
        Some(self.batches[after.checked_sub(1)?].end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(at: u32) -> RecentBatchPosition {
        let base_offset = Offset(i64::from(at) * 10);
        RecentBatchPosition {
            base_offset,
            last_offset: base_offset + 7,
            position: Position(at * 100),
            bytes: 100,
        }
    }

    #[test]
    fn batches_are_found_by_offset_and_position() {
        let mut tail = RecentBatches::default();
        assert_eq!(tail.batch_with(Offset(0)), None);
        assert_eq!(tail.boundary_before(Position(1000)), None);
        let count = BATCHES_MAX as u32 + 10;
        for at in 0..count {
            tail.push(batch(at));
        }
        assert_eq!(tail.batch_with(Offset(99)), None, "dropped");
        assert_eq!(tail.batch_with(Offset(100)), Some(&batch(10)));
        assert_eq!(tail.batch_with(Offset(107)), Some(&batch(10)));
        assert_eq!(
            tail.batch_with(Offset(108)),
            Some(&batch(11)),
            "the next batch after a gap"
        );
        assert_eq!(
            tail.batch_with(Offset(i64::from(count) * 10)),
            None,
            "beyond the end"
        );
        assert_eq!(tail.boundary_before(Position(1000)), None);
        assert_eq!(tail.boundary_before(Position(1099)), None);
        assert_eq!(tail.boundary_before(Position(1100)), Some(Position(1100)));
        assert_eq!(tail.boundary_before(Position(1199)), Some(Position(1100)));
    }
}
