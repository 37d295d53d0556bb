//! The last batches of a log and their positions in the active segment, so that reads near the end
//! of the log need no file access.
//!
//! Pure, owned by the log. Invariant: the entries are consecutive in the file, up to its end.

use crate::append::copies::Kept;
use protocol::ids::{Offset, Position};
use std::collections::vec_deque::{Iter, VecDeque};

/// Maximum number of batches.
pub(crate) const BATCHES_MAX: usize = 256;
/// Most readers want one of the last few batches, and a binary search would load much memory.
const SEARCHED_FROM_END: usize = 8;

/// A batch's offsets and position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecentBatchPosition {
    pub(crate) last_offset: Offset,
    pub(crate) last_offset_delta: i32,
    pub(crate) position: Position,
    pub(crate) bytes: u32,
    /// Its copy in memory (`read/tail`).
    pub(crate) kept: Option<Kept>,
}

/// The last batches of the active segment, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentBatches {
    batches: VecDeque<RecentBatchPosition>,
}

impl RecentBatchPosition {
    fn base_offset(&self) -> Offset {
        self.last_offset - i64::from(self.last_offset_delta)
    }

    fn end(&self) -> Position {
        self.position + self.bytes
    }
}

impl RecentBatches {
    /// Adds a batch written at the end.
    pub(crate) fn push(&mut self, batch: RecentBatchPosition) {
        let last = self.batches.back();
        let consecutive = last.is_none_or(|last| {
            last.end() == batch.position && last.last_offset < batch.base_offset()
        });
        assert!(consecutive, "{batch:?} does not follow {last:?}");
        if self.batches.len() == BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
    }

    /// The first batch that ends at or after `offset`; `None` if it does not exist or may be older
    /// than the stored ones.
    pub(crate) fn batch_with(&self, offset: Offset) -> Option<&RecentBatchPosition> {
        self.since(offset)?.next()
    }

    /// That batch and all later ones.
    pub(crate) fn since(&self, offset: Offset) -> Option<Iter<'_, RecentBatchPosition>> {
        let begins_by = |it: &RecentBatchPosition| it.base_offset() <= offset;
        let last_few = self.batches.len().saturating_sub(SEARCHED_FROM_END);
        let at = match self.batches.range(last_few..).rposition(begins_by) {
            Some(at) => last_few + at,
            None => self.batches.partition_point(begins_by).checked_sub(1)?,
        };
        let is_in_gap = self.batches[at].last_offset < offset;
        Some(self.batches.range(at + usize::from(is_in_gap)..))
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
        RecentBatchPosition {
            last_offset: Offset(i64::from(at) * 10 + 7),
            last_offset_delta: 7,
            position: Position(at * 100),
            bytes: 100,
            kept: None,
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
        for offset in 100..count * 10 {
            // The last two offsets of each ten are a gap.
            let expected = Some((offset + 2) / 10).filter(|it| *it < count).map(batch);
            assert_eq!(tail.batch_with(Offset(offset.into())).copied(), expected);
        }
        assert_eq!(tail.boundary_before(Position(1000)), None);
        assert_eq!(tail.boundary_before(Position(1099)), None);
        assert_eq!(tail.boundary_before(Position(1100)), Some(Position(1100)));
        assert_eq!(tail.boundary_before(Position(1199)), Some(Position(1100)));
    }
}
