//! Space prepared ahead of the active segment's end, so that writes and flushes are cheaper.
//!
//! Blocks, for a busy log (`reserve_blocks`). Reserving holds the file's lock, so it is done seldom and in large
//! steps, and not at all in a segment that was prepared whole (`next_segment`).
//!
//! Zeroes, for a log that is flushed a little at a time: a sync that finds the file's length and
//! blocks unchanged writes only the data, not the inode and its extents (8,000 bytes at the end of
//! an ext4 file take 0.18 ms, over zeroes 0.10 ms). Meanwhile the file is longer than its batches.
//!
//! Closing the segment cuts the zeroes off, and its flush releases the blocks; recovery does both. Pure.

use bytes::Bytes;
use std::ops::Range;

/// The bytes that are reserved for each that was written lately (`write_rate`): enough for about a minute.
pub(crate) const RESERVED_PER_RECENT_BYTE: u64 = 8;
/// For larger flushes, zeroes cost more than they save.
pub(crate) const SMALL_FLUSH_BYTES_MAX: u64 = 32 << 10;
pub(crate) const ZEROES_AHEAD_MAX: u64 = 256 << 10;
/// Zeroes end at a block boundary of the file system: filling the last block costs nothing.
const BLOCK_BYTES: u64 = 4096;

/// The source of all writes of zeroes.
pub(crate) static ZEROES: [u8; (ZEROES_AHEAD_MAX + BLOCK_BYTES) as usize] =
    [0; (ZEROES_AHEAD_MAX + BLOCK_BYTES) as usize];

/// A range of the file to prepare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PreallocationRange {
    Blocks(Range<u64>),
    Zeroes(Range<u64>),
    /// The blocks after the end are given back instead.
    Release,
}

/// How far the active segment is prepared.
#[derive(Clone, Debug)]
pub(crate) struct PreparedSpace {
    opened_at: u64,
    reserved_to: u64,
    zeroed_to: u64,
    /// What the last flush wrote; `None` before the first flush.
    flush_bytes: Option<u64>,
}

impl PreparedSpace {
    /// For a segment whose next write is at `end`.
    pub(crate) fn new(end: u64) -> Self {
        Self {
            opened_at: end,
            reserved_to: end,
            zeroed_to: end,
            flush_bytes: None,
        }
    }

    /// The file was created with blocks for this many bytes.
    pub(crate) fn set_reserved(&mut self, bytes: u64) {
        self.reserved_to = bytes;
    }

    pub(crate) fn has_blocks_after(&self, end: u64) -> bool {
        self.reserved_to > end
    }

    /// The range to prepare now that the segment ends at `end`; `None` if enough is left. `end_max`
    /// is where the segment will be closed. The range counts as prepared from now on, even if the
    /// file system then returns an error: writes succeed without it.
    pub(crate) fn due(
        &mut self,
        end: u64,
        end_max: u64,
        recent_bytes: u64,
    ) -> Option<PreallocationRange> {
        let written = end - self.opened_at;
        if matches!(self.flush_bytes, Some(..=SMALL_FLUSH_BYTES_MAX)) {
            let ahead = (written / 4).min(ZEROES_AHEAD_MAX);
            let from = end.max(self.zeroed_to);
            let to = (end + ahead).next_multiple_of(BLOCK_BYTES).min(end_max);
            if from - end > ahead / 2 || from >= to {
                return None;
            }
            self.zeroed_to = to;
            return Some(PreallocationRange::Zeroes(from..to));
        }
        let from = end.max(self.reserved_to);
        let to = (end + recent_bytes * RESERVED_PER_RECENT_BYTE).min(end_max);
        if from - end > recent_bytes / 4 || from >= to {
            return None;
        }
        self.reserved_to = to;
        Some(PreallocationRange::Blocks(from..to))
    }

    /// A flush of `bytes` is starting.
    pub(crate) fn on_flush(&mut self, bytes: u64) {
        self.flush_bytes = Some(bytes);
    }

    /// A write failed, and the file may have been truncated to `end`: nothing beyond it counts as
    /// prepared.
    pub(crate) fn cut_back(&mut self, end: u64) {
        *self = Self::new(end);
    }
}

/// The zeroes for a range returned by [`PreparedSpace::due`].
pub(crate) fn zeroes(range: &Range<u64>) -> Bytes {
    Bytes::from_static(&ZEROES[..(range.end - range.start) as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_blocks_are_limited_and_never_overlap() {
        let (mut reserve, opened_at, end_max) =
            (PreparedSpace::new(5_000_000), 5_000_000, 200_000_000);
        let (mut reserved_to, mut times) = (opened_at, 0);
        for end in (opened_at..=end_max).step_by(70_001) {
            let written = end - opened_at;
            if let Some(ahead) = reserve.due(end, end_max, written.min(5 << 20)) {
                let PreallocationRange::Blocks(range) = ahead else {
                    panic!("nothing was flushed");
                };
                assert!(range.start >= reserved_to.min(end_max) && range.start >= end);
                assert!(range.end <= end_max && range.end - end <= (8 * written).min(40 << 20));
                (reserved_to, times) = (range.end, times + 1);
            } else if written > 2 << 20 {
                assert!(
                    reserved_to > end || end_max - end < 70_001,
                    "no gap at {end}"
                );
            }
        }
        assert!((5..12).contains(&times), "{times} calls of the kernel");
    }

    #[test]
    fn zeroes_ahead_of_small_flushes_are_limited() {
        let (opened_at, end_max) = (5_000, 20_000_000);
        let mut reserve = PreparedSpace::new(opened_at);
        let (mut zeroed_to, mut times, mut changes_length) = (opened_at, 0, 0);
        for end in (opened_at + 1100..=end_max).step_by(1100) {
            changes_length += u32::from(end > zeroed_to);
            let written = end - opened_at;
            if let Some(ahead) = reserve.due(end, end_max, 0) {
                let PreallocationRange::Zeroes(range) = ahead else {
                    assert_eq!(end, opened_at + 1100, "nothing was flushed");
                    continue;
                };
                assert!(range.start >= zeroed_to && range.start >= end && range.end <= end_max);
                let ahead_max = (written / 4).min(ZEROES_AHEAD_MAX) + BLOCK_BYTES;
                assert!(range.end - end <= ahead_max);
                assert_eq!(zeroes(&range).len() as u64, range.end - range.start);
                (zeroed_to, times) = (range.end, times + 1);
            }
            reserve.on_flush(1100);
        }
        assert!(changes_length < 5, "{changes_length} of 18,177 flushes");
        assert!((100..250).contains(&times), "{times} writes of zeroes");
    }

    #[test]
    fn large_flushes_get_no_zeroes_and_a_cut_discards_them() {
        let mut reserve = PreparedSpace::new(0);
        reserve.on_flush(SMALL_FLUSH_BYTES_MAX + 1);
        assert_eq!(reserve.due(SMALL_FLUSH_BYTES_MAX + 1, 1 << 30, 0), None);
        reserve.on_flush(1000);
        let end = 40_000;
        assert_eq!(
            reserve.due(end, 1 << 30, 0),
            Some(PreallocationRange::Zeroes(end..53_248))
        );
        reserve.cut_back(end);
        assert_eq!(reserve.due(end, 1 << 30, 0), None);
        reserve.on_flush(0);
        assert_eq!(
            reserve.due(end, 1 << 30, 0),
            Some(PreallocationRange::Zeroes(end..40_960))
        );
    }
}
