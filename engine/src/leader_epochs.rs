//! The start offset of each leader epoch of a log (KIP-101, KIP-279).
//!
//! Pure: the caller writes changes to `leader-epoch-checkpoint`. Invariant: epochs and start
//! offsets both increase from entry to entry.

use crate::directory::checkpoint::EpochStart;
use protocol::ids::{LeaderEpoch, Offset};
use std::ops::Range;

/// The end of an epoch's records, as returned by OffsetForLeaderEpoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderEpochEnd {
    /// The largest known epoch that is not above the requested one; the requested one itself if its
    /// records and all earlier ones were deleted.
    pub leader_epoch: LeaderEpoch,
    /// The offset after that epoch's last record.
    pub end_offset: Offset,
}

/// The epochs of one log, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderEpochCache {
    starts: Vec<EpochStart>,
}

impl LeaderEpochCache {
    /// Loads a checkpoint's entries one by one, so that wrongly ordered ones are dropped.
    pub(crate) fn from_checkpoint(entries: &[EpochStart]) -> Self {
        let mut epochs = Self::default();
        for entry in entries {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        epochs
    }

    /// Sets the start of an epoch. Removes entries that contradict it. Returns whether anything
    /// changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start_offset: Offset) -> bool {
        if epoch.0 < 0 || start_offset.0 < 0 {
            return false;
        }
        let last = self.starts.last();
        if last.is_some_and(|last| last.epoch == epoch && start_offset >= last.start_offset) {
            return false;
        }
        let contradicts = |e: &EpochStart| e.epoch >= epoch || e.start_offset >= start_offset;
        while self.starts.last().is_some_and(contradicts) {
            self.starts.pop();
        }
        self.starts.push(EpochStart {
            epoch,
            start_offset,
        });
        true
    }

    /// Adds those of `earlier` that precede the first entry of a log with these offsets. Returns whether anything changed.
    pub(crate) fn prepend(
        &mut self,
        earlier: &[(LeaderEpoch, Offset)],
        offsets: Range<Offset>,
    ) -> bool {
        let before = std::mem::take(self);
        let first = before.starts().next();
        let (latest, end) = first.unwrap_or((LeaderEpoch(i32::MAX), offsets.end));
        let earlier = earlier
            .iter()
            .filter(|(epoch, start)| *epoch <= latest && *start < end);
        for (epoch, start) in earlier.copied().chain(before.starts()) {
            self.assign(epoch, start);
        }
        self.truncate_from_start(offsets.start);
        *self != before
    }

    /// Removes epochs that start at or after `end`. Returns whether anything changed.
    pub(crate) fn truncate_from_end(&mut self, end: Offset) -> bool {
        let before = self.starts.len();
        self.starts.retain(|e| e.start_offset < end);
        self.starts.len() != before
    }

    /// Removes the epochs from an unflushed batch on, if they give its offsets to another epoch. The checkpoint may still
    /// list an epoch whose records never came, or were lost. A batch's epoch has no checksum, so one that falls is ignored.
    pub(crate) fn remove_outdated(&mut self, epoch: LeaderEpoch, first: Offset, last: Offset) {
        let differs = |at| self.epoch_of(at).is_some_and(|it| it != epoch);
        if (differs(first) || differs(last)) && self.epoch_of(Offset(first.0 - 1)) <= Some(epoch) {
            self.truncate_from_end(first);
        }
    }

    /// Removes epochs that ended before `start`, and lets the epoch that contains `start` begin
    /// there. Returns whether anything changed.
    pub(crate) fn truncate_from_start(&mut self, start: Offset) -> bool {
        let removed = self.starts.partition_point(|e| e.start_offset <= start);
        let Some(last) = removed.checked_sub(1) else {
            return false;
        };
        if last == 0 && self.starts[0].start_offset == start {
            return false;
        }
        self.starts[last].start_offset = start;
        self.starts.drain(..last);
        true
    }

    /// Removes epochs that start at or before `offset`.
    pub(crate) fn remove_through(&mut self, offset: Offset) {
        self.starts.retain(|e| e.start_offset > offset);
    }

    pub(crate) fn clear(&mut self) {
        self.starts.clear();
    }

    /// Every entry, oldest first.
    pub(crate) fn entries(&self) -> &[EpochStart] {
        &self.starts
    }

    /// The same as pairs.
    pub(crate) fn starts(&self) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.starts.iter().map(|it| (it.epoch, it.start_offset))
    }

    pub(crate) fn latest(&self) -> Option<LeaderEpoch> {
        self.starts.last().map(|last| last.epoch)
    }

    /// The epoch of the record at an offset.
    pub(crate) fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.starts.partition_point(|e| e.start_offset <= offset);
        Some(self.starts[after.checked_sub(1)?].epoch)
    }

    /// Where `epoch` ends, for a follower or consumer with records of it; `None` if this log does
    /// not know. The latest epoch ends at the end of the log.
    ///
    /// With epochs 2 from offset 10 and 5 from offset 30: 1 ends at 10 (returned as 1), 2, 3 and 4
    /// end at 30 (returned as 2), 5 ends at the log's end, and 6 is unknown.
    pub(crate) fn end_of(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<LeaderEpochEnd> {
        if epoch.0 < 0 {
            return None;
        }
        if self.latest() == Some(epoch) {
            return Some(LeaderEpochEnd {
                leader_epoch: epoch,
                end_offset: log_end,
            });
        }
        let after = self.starts.partition_point(|e| e.epoch <= epoch);
        let end_offset = self.starts.get(after)?.start_offset;
        let leader_epoch = after
            .checked_sub(1)
            .map_or(epoch, |at| self.starts[at].epoch);
        Some(LeaderEpochEnd {
            leader_epoch,
            end_offset,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochCache {
        let mut epochs = LeaderEpochCache::default();
        for &(epoch, start) in entries {
            epochs.assign(LeaderEpoch(epoch), Offset(start));
        }
        epochs
    }

    fn pairs(epochs: &LeaderEpochCache) -> Vec<(i32, i64)> {
        epochs
            .entries()
            .iter()
            .map(|e| (e.epoch.0, e.start_offset.0))
            .collect()
    }

    fn end(epochs: &LeaderEpochCache, epoch: i32) -> Option<(i32, i64)> {
        let end = epochs.end_of(LeaderEpoch(epoch), Offset(100))?;
        Some((end.leader_epoch.0, end.end_offset.0))
    }

    #[test]
    fn an_epoch_ends_where_the_next_one_starts() {
        let known = epochs(&[(2, 10), (5, 30)]);
        assert_eq!(end(&known, -1), None);
        assert_eq!(end(&known, 1), Some((1, 10)));
        assert_eq!(end(&known, 2), Some((2, 30)));
        assert_eq!(end(&known, 4), Some((2, 30)));
        assert_eq!(end(&known, 5), Some((5, 100)));
        assert_eq!(end(&known, 6), None);
        assert_eq!(end(&LeaderEpochCache::default(), 0), None);
        assert_eq!(known.epoch_of(Offset(9)), None);
        assert_eq!(known.epoch_of(Offset(29)), Some(LeaderEpoch(2)));
        assert_eq!(known.epoch_of(Offset(30)), Some(LeaderEpoch(5)));
    }

    #[test]
    fn a_new_start_removes_contradicting_entries() {
        let mut known = epochs(&[(1, 0), (2, 10), (3, 20)]);
        assert!(
            !known.assign(LeaderEpoch(3), Offset(25)),
            "the epoch started already"
        );
        assert!(!known.assign(LeaderEpoch(-1), Offset(25)));
        assert!(known.assign(LeaderEpoch(3), Offset(15)));
        assert_eq!(pairs(&known), [(1, 0), (2, 10), (3, 15)]);
        assert!(known.assign(LeaderEpoch(4), Offset(10)));
        assert_eq!(pairs(&known), [(1, 0), (4, 10)]);
        assert!(known.assign(LeaderEpoch(0), Offset(50)));
        assert_eq!(pairs(&known), [(0, 50)]);
    }

    #[test]
    fn both_ends_are_truncated() {
        let mut known = epochs(&[(1, 0), (2, 10), (3, 20)]);
        assert!(known.truncate_from_start(Offset(15)));
        assert_eq!(pairs(&known), [(2, 15), (3, 20)]);
        assert!(!known.truncate_from_start(Offset(15)));
        assert!(!known.truncate_from_start(Offset(3)));
        assert!(known.truncate_from_end(Offset(20)));
        assert!(!known.truncate_from_end(Offset(20)));
        assert_eq!(pairs(&known), [(2, 15)]);
    }

    proptest! {
        #[test]
        fn epochs_and_offsets_always_increase(
            entries in proptest::collection::vec((-1..20i32, -1..50i64), 0..40),
            start in 0..60i64,
            end in 0..60i64,
        ) {
            let mut known = epochs(&entries);
            known.truncate_from_end(Offset(end));
            known.truncate_from_start(Offset(start));
            let rising = |w: &[EpochStart]| {
                w[0].epoch < w[1].epoch && w[0].start_offset < w[1].start_offset
            };
            prop_assert!(known.entries().windows(2).all(rising), "{:?}", known);
            prop_assert_eq!(&LeaderEpochCache::from_checkpoint(known.entries()), &known);
        }
    }
}
