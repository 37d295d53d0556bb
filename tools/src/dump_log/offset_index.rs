//! Prints offset indexes (`.index`), and compares them with their logs.

use std::cmp::Ordering;
use std::io::Write;
use std::path::Path;

use super::batch_line::last_offset;
use super::fatal_error::{DumpLogFatalError, DumpResult};
use super::index_file::DumpedIndexFile;
use super::mismatches::DumpLogIndexAndOffsetMismatches;
use super::segment_file::DumpedSegmentFile;
use super::{DumpLogOptions, absolute, sibling};

/// Each entry has a relative offset and a position of four bytes each.
const ENTRY_BYTES: usize = 8;
/// The last entries, which are searched first.
const WARM_ENTRIES: usize = 8192 / ENTRY_BYTES;

/// The entries of a `.index` file, in memory.
pub struct DumpedOffsetIndex(DumpedIndexFile<ENTRY_BYTES>);

/// An entry of the index, which refers to a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DumpedOffsetIndexEntry {
    /// The last offset of the batch.
    pub offset: i64,
    /// The position of the batch in the log.
    pub position: i32,
}

impl DumpedOffsetIndex {
    pub fn open(path: &Path) -> DumpResult<Self> {
        Ok(Self(DumpedIndexFile::open(path)?))
    }

    fn entry(&self, at: usize) -> DumpedOffsetIndexEntry {
        let [a, b, c, d, e, f, g, h] = *self.0.entry(at);
        let relative = i32::from_be_bytes([a, b, c, d]);
        let position = i32::from_be_bytes([e, f, g, h]);
        DumpedOffsetIndexEntry {
            offset: self.0.base_offset.wrapping_add(relative.into()),
            position,
        }
    }

    /// Returns the used entries. The file of an active segment has unused ones at the end.
    fn written(&self) -> impl Iterator<Item = DumpedOffsetIndexEntry> + '_ {
        let is_written = |at: &usize| *at == 0 || self.entry(*at).offset != self.0.base_offset;
        let written = (0..self.0.entries()).take_while(is_written);
        written.map(|at| self.entry(at))
    }

    /// Returns the position of the last entry at or below `offset`, or 0 if there is none. Uses
    /// Kafka's algorithm, so that the result is the same for damaged indexes.
    pub fn position_of(&self, offset: i64) -> i32 {
        let entries = self.0.entries();
        if entries == 0 {
            return 0;
        }
        let first_warm = (entries - 1).saturating_sub(WARM_ENTRIES);
        if self.entry(first_warm).offset < offset {
            return self.search(first_warm, entries - 1, offset);
        }
        if self.entry(0).offset > offset {
            return 0;
        }
        self.search(0, first_warm, offset)
    }

    fn search(&self, mut low: usize, mut high: usize, offset: i64) -> i32 {
        while low < high {
            let middle = (low + high).div_ceil(2);
            let entry = self.entry(middle);
            match entry.offset.cmp(&offset) {
                Ordering::Greater => high = middle - 1,
                Ordering::Less => low = middle,
                Ordering::Equal => return entry.position,
            }
        }
        self.entry(low).position
    }

    fn sanity_check(&self, path: &Path) -> DumpResult {
        let path = absolute(path);
        let last = self.entry(self.0.entries() - 1).offset;
        if last < self.0.base_offset {
            return Err(DumpLogFatalError::corrupt_index(format!(
                "Corrupt index found, index file {} has non-zero size but the last offset is \
                 {last} which is less than the base offset {}",
                path.display(),
                self.0.base_offset
            )));
        }
        if !self.0.has_complete_entries() {
            return Err(DumpLogFatalError::corrupt_index(format!(
                "Index file {} is corrupt, found {} bytes which is neither positive nor a \
                 multiple of {ENTRY_BYTES}",
                path.display(),
                self.0.len()
            )));
        }
        Ok(())
    }
}

/// Prints an index and compares it with its log.
pub fn dump(
    path: &Path,
    options: &DumpLogOptions,
    out: &mut dyn Write,
    mismatches: &mut DumpLogIndexAndOffsetMismatches,
) -> DumpResult {
    let log = DumpedSegmentFile::open(&sibling(path, "log"))?;
    let index = DumpedOffsetIndex::open(path)?;
    if index.0.entries() == 0 {
        writeln!(out, "{} is empty.", path.display())?;
        return Ok(());
    }
    if options.index_sanity_check {
        index.sanity_check(path)?;
        writeln!(out, "{} passed sanity check.", path.display())?;
        return Ok(());
    }
    for entry in index.written() {
        let position = log.check_position(entry.position)?;
        let end = position + options.max_message_size.max(0) as u64;
        let Some(batch) = log.batch_at(position, end)? else {
            return Err(DumpLogFatalError::bare("java.util.NoSuchElementException"));
        };
        let found = last_offset(&batch)?;
        if found != entry.offset {
            mismatches.index_offset(path, entry.offset, found);
        }
        if !options.verify_index_only {
            writeln!(out, "offset: {} position: {}", entry.offset, entry.position)?;
        }
    }
    Ok(())
}
