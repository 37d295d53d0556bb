//! An index of the active segment: the newest entries are in memory, older ones in the file.
//!
//! Owned by the log, so by one core. Uses no files and causes no page faults: entries that are not
//! in the file yet are returned as bytes, written by the caller, and then marked as stored.
//!
//! Invariants: `tail_from <= stored <= len()`; the tail is empty only if the index is; entries
//! below `tail_from` are in the file.

use crate::index::entry::{IndexEntry, is_valid};

/// Number of newest entries that stay in memory after they were written. They serve nearly all
/// look-ups, which are near the end of the log.
pub(crate) const WARM_ENTRIES: usize = 512;

/// The file grows by whole pages. A write into a part of one would first have to read it, if it was evicted.
pub(crate) const PAGE_BYTES: usize = 4096;

const _: () = assert!(WARM_ENTRIES > 0);

/// Entries to be written to the index's file.
#[derive(Debug)]
pub(crate) struct PendingIndexEntries {
    /// Position in the file.
    pub(crate) position: u64,
    /// The encoded entries.
    pub(crate) bytes: Vec<u8>,
}

/// An index of the active segment, with its newest entries in memory.
#[derive(Debug)]
pub(crate) struct ActiveSegmentIndex<E> {
    entries_max: usize,
    stored: usize,
    tail_from: usize,
    tail: Vec<E>,
}

impl<E: IndexEntry> ActiveSegmentIndex<E> {
    /// An index without entries, and an empty file.
    pub(crate) fn new(index_bytes_max: u32) -> Self {
        Self {
            entries_max: index_bytes_max as usize / E::BYTES,
            stored: 0,
            tail_from: 0,
            tail: Vec::new(),
        }
    }

    /// Loads a file's content; `None` if it is not a valid index.
    pub(crate) fn from_file(content: &[u8], index_bytes_max: u32) -> Option<Self> {
        if !is_valid::<E>(content) {
            return None;
        }
        let stored = content.len() / E::BYTES;
        let tail_from = stored.saturating_sub(WARM_ENTRIES);
        let tail = content[tail_from * E::BYTES..]
            .chunks_exact(E::BYTES)
            .map(E::decode)
            .collect();
        Some(Self {
            entries_max: index_bytes_max as usize / E::BYTES,
            stored,
            tail_from,
            tail,
        })
    }

    pub(crate) fn push(&mut self, entry: E) {
        let last = self.tail.last();
        let follows = last.is_none_or(|last| entry.may_follow(last));
        assert!(follows, "index entry {entry:?} cannot follow {last:?}");
        self.tail.push(entry);
    }

    /// The missing entries that satisfy `below`, up to the last one that ends a page.
    pub(crate) fn pending_pages(&self, below: impl Fn(&E) -> bool) -> PendingIndexEntries {
        let count = self.tail_from + self.tail.partition_point(below);
        self.pending_below(Self::in_whole_pages(count).max(self.stored))
    }

    pub(crate) fn has_pending_page(&self) -> bool {
        Self::in_whole_pages(self.len()) > self.stored
    }

    fn in_whole_pages(count: usize) -> usize {
        count - count % (PAGE_BYTES >> E::BYTES.trailing_zeros())
    }

    /// All entries missing in the file.
    pub(crate) fn pending(&self) -> PendingIndexEntries {
        self.pending_below(self.len())
    }

    fn pending_below(&self, end: usize) -> PendingIndexEntries {
        let mut bytes = Vec::with_capacity((end - self.stored) * E::BYTES);
        for entry in &self.tail[self.stored - self.tail_from..end - self.tail_from] {
            entry.encode(&mut bytes);
        }
        PendingIndexEntries {
            position: (self.stored * E::BYTES) as u64,
            bytes,
        }
    }

    /// The entries in memory, encoded as in the file.
    pub(crate) fn encode_memory(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.tail.len() * E::BYTES);
        self.tail.iter().for_each(|entry| entry.encode(&mut bytes));
        bytes
    }

    /// Marks entries as written, and drops the oldest ones from memory.
    pub(crate) fn mark_stored(&mut self, pending: &PendingIndexEntries) {
        let stored = (pending.position as usize + pending.bytes.len()) / E::BYTES;
        assert!(
            stored >= self.stored && stored <= self.len(),
            "stored {stored} entries"
        );
        self.stored = stored;
        let surplus = self.tail.len().saturating_sub(WARM_ENTRIES);
        let evicted = surplus.min(self.stored - self.tail_from);
        self.tail.drain(..evicted);
        self.tail_from += evicted;
    }

    pub(crate) fn len(&self) -> usize {
        self.tail_from + self.tail.len()
    }

    pub(crate) fn entries_max(&self) -> usize {
        self.entries_max
    }

    pub(crate) fn set_bytes_max(&mut self, index_bytes_max: u32) {
        self.entries_max = index_bytes_max as usize / E::BYTES;
    }

    pub(crate) fn last(&self) -> Option<E> {
        self.tail.last().copied()
    }

    /// Size of the entries that are only in the file.
    pub(crate) fn bytes_only_in_file(&self) -> usize {
        self.tail_from * E::BYTES
    }

    /// The entries in memory that satisfy `below`; `None` if the last such entry may be only in the file. Entries must be
    /// partitioned by `below`.
    pub(crate) fn entries_while(&self, below: impl Fn(&E) -> bool) -> Option<&[E]> {
        let count = self.tail.partition_point(below);
        (count > 0 || self.tail_from == 0).then(|| &self.tail[..count])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::entry::OffsetIndexEntry;
    use proptest::prelude::*;
    use protocol::ids::Position;

    fn entry(at: u32) -> OffsetIndexEntry {
        OffsetIndexEntry {
            relative_offset: at * 10,
            position: Position(at * 100),
        }
    }

    fn apply(file: &mut Vec<u8>, pending: &PendingIndexEntries) {
        file.resize(
            file.len()
                .max(pending.position as usize + pending.bytes.len()),
            0,
        );
        file[pending.position as usize..][..pending.bytes.len()].copy_from_slice(&pending.bytes);
    }

    proptest! {
        #[test]
        fn memory_and_file_together_hold_every_entry(
            steps in proptest::collection::vec((1..700u32, any::<bool>()), 1..12),
            target in 0..60_000u32,
        ) {
            let mut index = ActiveSegmentIndex::<OffsetIndexEntry>::new(10 << 20);
            let (mut file, mut count) = (Vec::new(), 0);
            for (added, store) in steps {
                for _ in 0..added {
                    count += 1;
                    index.push(entry(count));
                }
                if store {
                    let pending = index.pending_pages(|_| true);
                    apply(&mut file, &pending);
                    index.mark_stored(&pending);
                    prop_assert_eq!(file.len() % PAGE_BYTES, 0);
                    prop_assert!(index.tail.len() <= WARM_ENTRIES);
                }
                prop_assert_eq!(index.len(), count as usize);
                prop_assert_eq!(index.last(), Some(entry(count)));
                let expected = (1..=count).rev().map(entry).find(|e| e.relative_offset <= target);
                match index.entries_while(|e| e.relative_offset <= target) {
                    None => {
                        let in_file = &file[..index.bytes_only_in_file()];
                        let position = crate::index::entry::floor_position(in_file, target);
                        prop_assert_eq!(position, expected.map_or(Position(0), |e| e.position));
                    }
                    Some(found) => {
                        prop_assert_eq!(found.last().copied(), expected);
                        prop_assert!(found.is_sorted_by(|before, it| it.may_follow(before)));
                    }
                }
            }
            apply(&mut file, &index.pending());
            let reloaded = ActiveSegmentIndex::<OffsetIndexEntry>::from_file(&file, 10 << 20).unwrap();
            prop_assert_eq!(reloaded.len(), index.len());
            prop_assert_eq!(reloaded.last(), index.last());
            prop_assert!(reloaded.pending().bytes.is_empty());
        }
    }

    #[test]
    fn a_damaged_file_is_refused() {
        assert!(ActiveSegmentIndex::<OffsetIndexEntry>::from_file(&[0; 7], 1024).is_none());
        assert!(ActiveSegmentIndex::<OffsetIndexEntry>::from_file(&[0; 16], 1024).is_none());
        assert_eq!(
            ActiveSegmentIndex::<OffsetIndexEntry>::from_file(&[], 1024)
                .unwrap()
                .entries_max(),
            128
        );
    }
}
