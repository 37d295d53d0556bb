//! Zeroes after the active segment's end, for a log that is flushed a little at a time. Pure.
//!
//! A sync that finds the file's length and blocks unchanged writes only the data, not the inode and its extents
//! (8,000 bytes at the end of an ext4 file take 0.18 ms, over zeroes 0.10 ms). Meanwhile the file is longer than its
//! batches. Closing the segment cuts the zeroes off, and so does recovery.

use bytes::Bytes;
use std::ops::Range;

/// For larger flushes, zeroes cost more than they save.
pub(crate) const SMALL_FLUSH_BYTES_MAX: u64 = 32 << 10;
pub(crate) const ZEROES_AHEAD_MAX: u64 = 256 << 10;
/// Zeroes end at a block boundary of the file system: filling the last block costs nothing.
const BLOCK_BYTES: u64 = 4096;

/// The source of all writes of zeroes.
pub(crate) static ZEROES: [u8; (ZEROES_AHEAD_MAX + BLOCK_BYTES) as usize] =
    [0; (ZEROES_AHEAD_MAX + BLOCK_BYTES) as usize];

/// How far the active segment has zeroes.
#[derive(Clone, Debug)]
pub(crate) struct ZeroesAhead {
    opened_at: u64,
    zeroed_to: u64,
    /// What the last flush wrote; `None` before the first flush.
    flush_bytes: Option<u64>,
}

impl ZeroesAhead {
    /// For a segment whose next write is at `end`.
    pub(crate) fn new(end: u64) -> Self {
        Self {
            opened_at: end,
            zeroed_to: end,
            flush_bytes: None,
        }
    }

    /// The range to fill now that the segment ends at `end`; `None` if enough is left. `end_max` is where the segment
    /// will be closed. The range counts as filled even if that fails: writes succeed without it.
    pub(crate) fn due(&mut self, end: u64, end_max: u64) -> Option<Range<u64>> {
        if !self.are_wanted() {
            return None;
        }
        let ahead = ((end - self.opened_at) / 4).min(ZEROES_AHEAD_MAX);
        let from = end.max(self.zeroed_to);
        let to = (end + ahead).next_multiple_of(BLOCK_BYTES).min(end_max);
        if from - end > ahead / 2 || from >= to {
            return None;
        }
        self.zeroed_to = to;
        Some(from..to)
    }

    pub(crate) fn are_wanted(&self) -> bool {
        matches!(self.flush_bytes, Some(..=SMALL_FLUSH_BYTES_MAX))
    }

    /// A flush of `bytes` is starting.
    pub(crate) fn on_flush(&mut self, bytes: u64) {
        self.flush_bytes = Some(bytes);
    }
}

/// The zeroes for a range returned by [`ZeroesAhead::due`].
pub(crate) fn zeroes(range: &Range<u64>) -> Bytes {
    Bytes::from_static(&ZEROES[..(range.end - range.start) as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeroes_ahead_of_small_flushes_are_limited() {
        let (opened_at, end_max) = (5_000, 20_000_000);
        let mut ahead = ZeroesAhead::new(opened_at);
        let (mut zeroed_to, mut times, mut changes_length) = (opened_at, 0, 0);
        for end in (opened_at + 1100..=end_max).step_by(1100) {
            changes_length += u32::from(end > zeroed_to);
            let written = end - opened_at;
            if let Some(range) = ahead.due(end, end_max) {
                assert!(range.start >= zeroed_to && range.start >= end && range.end <= end_max);
                let ahead_max = (written / 4).min(ZEROES_AHEAD_MAX) + BLOCK_BYTES;
                assert!(range.end - end <= ahead_max);
                assert_eq!(zeroes(&range).len() as u64, range.end - range.start);
                (zeroed_to, times) = (range.end, times + 1);
            }
            ahead.on_flush(1100);
        }
        assert!(changes_length < 5, "{changes_length} of 18,177 flushes");
        assert!((100..250).contains(&times), "{times} writes of zeroes");
    }

    #[test]
    fn only_small_flushes_get_zeroes() {
        let mut ahead = ZeroesAhead::new(0);
        ahead.on_flush(SMALL_FLUSH_BYTES_MAX + 1);
        assert_eq!(ahead.due(SMALL_FLUSH_BYTES_MAX + 1, 1 << 30), None);
        ahead.on_flush(1000);
        let end = 40_000;
        assert_eq!(ahead.due(end, 1 << 30), Some(end..53_248));
    }
}
