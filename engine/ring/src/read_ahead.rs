//! Loads a file into the page cache ahead of readers that go through it in order, and drops it behind them.
//!
//! Without the first, a response waits for the device once for each of its files. Without the second, one reader of
//! old data replaces everything that the others need. Only what was loaded here is dropped.

use std::ops::Range;

/// Smaller reads are left to the kernel's readahead.
pub(crate) const READ_BYTES_MIN: u64 = 64 << 10;
/// How far is loaded ahead of a reader. It begins at nothing, and grows with what the reader has read in order.
const AHEAD_BYTES_MAX: u64 = 8 << 20;
/// This much stays behind a reader: sockets still refer to it, and another reader may follow closely.
const KEPT_BYTES: u64 = 8 << 20;
/// The page cache drops only whole folios.
const FOLIO_BYTES_MAX: u64 = 2 << 20;
/// The number of readers that are followed in one file.
const READERS_MAX: usize = 4;

/// The readers of one file that have met data which was not cached. Pure.
#[derive(Debug, Default)]
pub(crate) struct Readers(Vec<Reader>);

#[derive(Debug)]
struct Reader {
    start: u64,
    dropped_to: u64,
    position: u64,
    loaded_to: u64,
}

/// What a helper thread is to do.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) drop: Range<u64>,
    pub(crate) load: Range<u64>,
}

impl Readers {
    /// A reader is about to send `read`.
    pub(crate) fn on_read(
        &mut self,
        read: Range<u64>,
        is_cached: impl Fn(&Range<u64>) -> bool,
    ) -> Option<Step> {
        let continues = |it: &Reader| (it.position..=it.loaded_to).contains(&read.start);
        let start = read.start;
        let mut reader = match self.0.iter().position(continues) {
            Some(at) => self.0.remove(at),
            None if is_cached(&read) => return None,
            None => Reader {
                start,
                dropped_to: start,
                position: start,
                loaded_to: start,
            },
        };
        let step = reader.advance(read, is_cached);
        self.0.truncate(READERS_MAX - 1);
        self.0.insert(0, reader);
        step
    }
}

impl Reader {
    fn advance(
        &mut self,
        read: Range<u64>,
        is_cached: impl Fn(&Range<u64>) -> bool,
    ) -> Option<Step> {
        self.position = read.start;
        let ahead = (2 * (read.start - self.start)).min(AHEAD_BYTES_MAX);
        if self.loaded_to >= read.end + ahead / 2 {
            return None;
        }
        let load = self.loaded_to..read.end + ahead;
        self.loaded_to = load.end;
        if is_cached(&load) {
            self.dropped_to = load.end;
            return None;
        }
        let behind = read.start.saturating_sub(KEPT_BYTES);
        let drop = self.dropped_to..self.dropped_to.max(behind - behind % FOLIO_BYTES_MAX);
        self.dropped_to = drop.end;
        Some(Step { drop, load })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn only_cold_data_is_loaded_ahead_and_dropped_behind() {
        let (mut readers, mut loaded, mut dropped) = (Readers::default(), 0, 0);
        for at in (0..200).map(|it| it * MIB) {
            if (2 * MIB..100 * MIB).contains(&at) {
                assert!(loaded >= at + MIB, "at {at}");
            }
            if let Some(step) = readers.on_read(at..at + MIB, |it| it.start >= 100 * MIB) {
                assert_eq!((step.load.start, step.drop.start), (loaded, dropped));
                (loaded, dropped) = (step.load.end, step.drop.end);
                assert!(loaded <= at + MIB + AHEAD_BYTES_MAX && dropped <= at);
            }
        }
        assert!((80 * MIB..100 * MIB).contains(&dropped));
    }

    #[test]
    fn random_reads_load_only_their_bytes() {
        let mut readers = Readers::default();
        for at in [50, 10, 90, 30, 70, 20].map(|it| it * MIB) {
            let (drop, load) = (at..at, at..at + MIB);
            assert_eq!(
                readers.on_read(load.clone(), |_| false),
                Some(Step { drop, load })
            );
        }
        assert_eq!(readers.0.len(), READERS_MAX);
    }
}
