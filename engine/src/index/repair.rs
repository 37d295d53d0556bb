//! Verifies index entries against the batches, and rebuilds a segment's indexes.
//!
//! An index has no checksum, and with a flipped bit its entries may still be in order. Therefore
//! each look-up compares the batch it finds with the index entry that it used. On a mismatch it
//! logs a warning and rebuilds the segment's indexes from the batch headers. Blocking, except for
//! the comparison itself ([`crate::index::entry::IndexedPositionWithOffsetBounds`]).
//!
//! Invariant: look-ups are correct even if the index cannot be repaired: they then start at the
//! beginning of the segment.

use crate::disk;
use crate::disk::error::if_valid;
use crate::index::entry::{
    IndexEntry, IndexedPositionWithOffsetBounds, OffsetIndexEntry, TimeIndexEntry, floor_time,
    is_valid, last, relative,
};
use crate::index::indexing_rule::{BatchToIndex, SegmentIndexer};
use crate::index::mapped::MappedIndexEntries;
use crate::read::batch_walk::{BatchLocation, find_blocking};
use crate::segment::file_name::SegmentFileKind;
use crate::segment::file_name::SegmentFileKind::{OffsetIndex, TimeIndex};
use crate::segment::sealed::SealedSegment;
use protocol::ids::{Offset, Position, TimestampMs};
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The content of both indexes of a segment.
#[derive(Clone, Debug)]
pub(crate) struct OffsetAndTimeIndexBuilder {
    pub(crate) rule: SegmentIndexer,
    pub(crate) offsets: Vec<u8>,
    pub(crate) times: Vec<u8>,
}

impl OffsetAndTimeIndexBuilder {
    pub(crate) fn new(base_offset: Offset, interval_bytes: u32) -> Self {
        Self {
            rule: SegmentIndexer::new(base_offset, interval_bytes),
            offsets: Vec::new(),
            times: Vec::new(),
        }
    }

    /// The batch's offsets must be in the segment's range.
    pub(crate) fn add(&mut self, batch: &BatchLocation) {
        let entries = self.rule.add_batch(&BatchToIndex {
            position: batch.position,
            bytes: batch.bytes,
            last_offset: batch.last_offset,
            max_timestamp: batch.max_timestamp,
        });
        entries.offset.inspect(|e| e.encode(&mut self.offsets));
        entries.time.inspect(|e| e.encode(&mut self.times));
    }

    /// Adds the final time entry of a closed segment.
    pub(crate) fn finish(&mut self) {
        let last = self.rule.time_entry();
        last.inspect(|e| e.encode(&mut self.times));
    }

    pub(crate) fn files(&self) -> [(SegmentFileKind, &[u8]); 2] {
        [(OffsetIndex, &self.offsets), (TimeIndex, &self.times)]
    }
}

/// A segment's batches, which index entries are compared with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentReaderForIndexValidation<F> {
    pub(crate) file: F,
    pub(crate) base_offset: Offset,
    pub(crate) end: Position,
}

impl<F: AsFd> SegmentReaderForIndexValidation<F> {
    /// Whether an offset entry leads to the expected batch.
    pub(crate) fn confirms(&self, floor: &IndexedPositionWithOffsetBounds) -> io::Result<bool> {
        if *floor == IndexedPositionWithOffsetBounds::BEGINNING {
            return Ok(true);
        }
        let mut first = None;
        let walked = find_blocking(&self.file, floor.position..self.end, |batch| {
            let is_second = first.is_some();
            first.get_or_insert(*batch);
            // Arbitrary data often looks like a message of an old format, but rarely two messages
            // in a row.
            is_second || batch.header.is_some()
        });
        let first = if_valid(walked)?.and(first);
        Ok(first.is_some_and(|b| floor.is_confirmed_by(b.last_offset, self.base_offset)))
    }

    /// Whether the batch with a time entry's offset has its timestamp; `start` is at or before it.
    pub(crate) fn confirms_time(
        &self,
        entry: &TimeIndexEntry,
        start: Position,
    ) -> io::Result<bool> {
        let offset = self.base_offset + i64::from(entry.relative_offset);
        let found = find_blocking(&self.file, start..self.end, |b| b.last_offset >= offset);
        Ok(if_valid(found)?.flatten().is_some_and(|b| {
            let begins = b.header.map_or(b.last_offset, |header| header.base_offset);
            // For old formats, the start of a message set is unknown.
            (begins <= offset || b.header.is_none()) && b.max_timestamp == entry.timestamp
        }))
    }

    /// Builds the content of both indexes from the batch headers.
    pub(crate) fn build(&self, index_interval_bytes: u32) -> io::Result<OffsetAndTimeIndexBuilder> {
        let mut indexes = OffsetAndTimeIndexBuilder::new(self.base_offset, index_interval_bytes);
        let misplaced = find_blocking(&self.file, Position::ZERO..self.end, |batch| {
            if relative(batch.last_offset, self.base_offset).is_none() {
                return true;
            }
            indexes.add(batch);
            false
        })?;
        if let Some(batch) = misplaced {
            let position = batch.position;
            let what =
                format!("the batch at position {position} has an offset outside of the segment");
            return Err(disk::invalid(&self.file, what));
        }
        indexes.finish();
        let OffsetAndTimeIndexBuilder { offsets, times, .. } = &indexes;
        if !is_valid::<OffsetIndexEntry>(offsets) || !is_valid::<TimeIndexEntry>(times) {
            let what = "the batches' offsets do not increase";
            return Err(disk::invalid(&self.file, what));
        }
        Ok(indexes)
    }
}

/// Marks the active segment's indexes as damaged, and warns once. They are rebuilt when the segment
/// is closed; until then look-ups start at the beginning of the segment.
pub(crate) fn mark_damaged(is_damaged: &AtomicBool, index: &Path) {
    if !is_damaged.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            index = %index.display(),
            "an index is damaged: an entry does not match its batch; the index will be rebuilt \
             when the segment is closed"
        );
    }
}

impl SealedSegment {
    /// Where to start looking for an offset.
    pub(crate) fn floor_position_blocking(
        self: &Arc<Self>,
        offset: Offset,
    ) -> io::Result<Position> {
        let floor = self.floor_blocking(offset)?;
        match self.batches_blocking()?.confirms(&floor)? {
            true => Ok(floor.position),
            false => Ok(self.floor_after_repair_blocking(offset, &floor)?.position),
        }
    }

    /// Like `floor_blocking`, after the batch at `wrong` did not match the index: rebuilds the
    /// index first.
    pub(crate) fn floor_after_repair_blocking(
        self: &Arc<Self>,
        offset: Offset,
        wrong: &IndexedPositionWithOffsetBounds,
    ) -> io::Result<IndexedPositionWithOffsetBounds> {
        let up_to = wrong.up_to.unwrap_or_default();
        let what = format!(
            "the batch at position {} does not end at offset {}",
            wrong.position,
            self.base_offset + i64::from(up_to)
        );
        match self.repair_blocking(OffsetIndex, &what)? {
            true => self.floor_blocking(offset),
            false => Ok(IndexedPositionWithOffsetBounds::BEGINNING),
        }
    }

    /// The last time entry below a timestamp, as an absolute offset, checked against the batches.
    pub(crate) fn floor_time_blocking(
        self: &Arc<Self>,
        target: TimestampMs,
    ) -> io::Result<Option<Offset>> {
        let entry = self.checked_time_blocking(|times| floor_time(times, target))?;
        Ok(entry.map(|e| self.base_offset + i64::from(e.relative_offset)))
    }

    /// The largest timestamp of the segment's records, from the last time entry; none if the index
    /// is empty.
    pub(crate) fn max_timestamp_blocking(self: &Arc<Self>) -> io::Result<TimestampMs> {
        let last = self.checked_time_blocking(last)?;
        Ok(last.map_or(TimestampMs::NONE, |last| last.timestamp))
    }

    /// The entry that `choose` returns, after a check against the batches.
    fn checked_time_blocking(
        self: &Arc<Self>,
        choose: impl Fn(&[u8]) -> Option<TimeIndexEntry>,
    ) -> io::Result<Option<TimeIndexEntry>> {
        let chosen = || self.look_up_blocking(|_, times| times.read(&choose));
        let Some(entry) = chosen()? else {
            return Ok(None);
        };
        let offset = self.base_offset + i64::from(entry.relative_offset);
        let start = self.floor_position_blocking(offset)?;
        if self.batches_blocking()?.confirms_time(&entry, start)? {
            return Ok(Some(entry));
        }
        let what = format!("the batch with offset {offset} has another timestamp");
        match self.repair_blocking(TimeIndex, &what)? {
            true => chosen(),
            false => Ok(None),
        }
    }

    /// Logs the damage and rebuilds both indexes. Returns false if that is impossible.
    fn repair_blocking(self: &Arc<Self>, kind: SegmentFileKind, what: &str) -> io::Result<bool> {
        if self.is_beyond_repair.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let index = self.path(kind);
        tracing::warn!(index = %index.display(), what, "rebuilding a damaged index");
        match self.rebuild_indexes_blocking() {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "cannot rebuild an index: its segment is damaged; reading without it");
                self.is_beyond_repair.store(true, Ordering::Relaxed);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Rebuilds both indexes, in the files and in memory.
    pub(crate) fn rebuild_indexes_blocking(
        self: &Arc<Self>,
    ) -> io::Result<(MappedIndexEntries, MappedIndexEntries)> {
        let indexes = self.batches_blocking()?.build(self.index_interval_bytes)?;
        for (kind, entries) in indexes.files() {
            self.file_state
                .replace(|| crate::disk::atomic_file::replace_derived(&self.path(kind), entries))?;
        }
        Ok(self.set_rebuilt_indexes(indexes.offsets, indexes.times))
    }

    fn batches_blocking(
        self: &Arc<Self>,
    ) -> io::Result<SegmentReaderForIndexValidation<ring::file::File>> {
        Ok(SegmentReaderForIndexValidation {
            file: self.file_blocking()?,
            base_offset: self.base_offset,
            end: self.end,
        })
    }
}
