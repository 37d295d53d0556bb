//! Reads: find the slice of a segment's file for an offset.
//!
//! Reads near the end of the log, or where an earlier read ended, are served from memory
//! ([`LogRead::Ready`]). Otherwise the read becomes a plan that owns what it needs: the segment's
//! index returns a position before the batch, and a walk over headers finds the batch. The walk
//! does not block while the pages are cached, and uses the ring otherwise. A read never returns
//! more than one segment or records beyond the upper bound.

pub(crate) mod batch_walk;
pub(crate) mod cursors;
pub(crate) mod first_record;
pub(crate) mod log_slice;
pub(crate) mod offset_lookup;
pub(crate) mod pending;
pub(crate) mod recent_batches;
mod search;
pub(crate) mod segment_offsets;
pub(crate) mod slice_batches;
pub(crate) mod tail;
pub(crate) mod unsynced;

use crate::disk;
use crate::disk::error::if_found;
use crate::index::entry::{IndexedPositionWithOffsetBounds, floor, relative_to_search};
use crate::index::mapped::MappedIndex;
use crate::index::repair;
use crate::journal::attachment::Attachment;
use crate::log::Log;
use crate::read::batch_walk::BatchLocation;
use crate::read::cursors::Cursors;
use crate::read::log_slice::LogSlice;
use crate::read::search::{BatchSearchResult, find, find_from};
use crate::segment::file_name;
use crate::segment::file_name::SegmentFileKind::OffsetIndex;
use crate::segment::sealed::SealedSegment;
use protocol::error::ErrorCode;
use protocol::ids::{Offset, Position};
use ring::file::File;
use ring::{DiskCallKind, MountedFileSystem};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Keeps the sum of a position and a length below 2^32.
const REACH_MAX: u32 = u32::MAX >> 1;

/// The range to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogReadRange {
    /// The first requested record. The slice begins with the batch that contains it.
    pub offset: Offset,
    /// Later records are not returned: the high watermark, the last stable offset or the log's end.
    pub upper_bound: Offset,
    /// Maximum number of bytes.
    pub bytes_max: u32,
    /// The first batch is returned even if it is larger.
    pub min_one_batch: bool,
}

/// Why a read is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogReadError {
    /// The offset is not in the log.
    #[error("offset {offset} is not within the log, [{log_start}, {log_end}]")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The log's first offset.
        log_start: Offset,
        /// The offset that the next appended record gets.
        log_end: Offset,
    },
    /// The offset is only in the remote store.
    #[error("offset {offset} is in the remote part of the log, [{log_start}, {local_start})")]
    Tiered {
        /// The requested offset.
        offset: Offset,
        /// The log's first offset.
        log_start: Offset,
        /// The first offset on this disk.
        local_start: Offset,
    },
}

impl LogReadError {
    /// The Kafka error code returned to clients.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::Tiered { .. } => ErrorCode::OffsetMovedToTieredStorage,
        }
    }
}

/// A read of a valid range: its slice is known already, or must be searched for in the file.
#[derive(Debug)]
pub enum LogRead {
    /// The slice was located without file access.
    Ready(LogSlice),
    /// Needs the file.
    Pending(Box<PendingLogRead>),
}

/// A read that searches the file.
#[derive(Debug)]
pub struct PendingLogRead {
    from: LogReadRange,
    log_end: Offset,
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    /// Index of the first segment to search; the number of sealed segments means the active one.
    at: usize,
    active: ActiveSegmentReadView,
    cursors: Arc<Cursors>,
}

/// The active segment as it was when the read was accepted.
#[derive(Debug)]
struct ActiveSegmentReadView {
    base_offset: Offset,
    file: File,
    end: Position,
    unwritten: Option<Arc<Attachment>>,
    offset_index: PathBuf,
    index_in_file: Arc<MappedIndex>,
    index_damaged: Arc<AtomicBool>,
    /// See [`ActiveSegment::start_of`](crate::segment::active::ActiveSegment::start_of).
    start: Option<IndexedPositionWithOffsetBounds>,
    /// Where to start looking for the upper bound.
    bound: Option<IndexedPositionWithOffsetBounds>,
    /// A batch begins here, at most `bytes_max` after `start`.
    boundary: Option<Position>,
}

/// The place of a read in the active segment, found among `recent_batches`.
struct RecentSlice {
    bytes: Range<Position>,
    first_batch_bytes: u32,
    available_bytes: u32,
}

/// One segment during a read.
struct SegmentReadView {
    base: Offset,
    /// Base offset of the next segment, or the log's end.
    next_base: Offset,
    file: File,
    end: Position,
}

impl LogReadRange {
    /// How far a slice that begins at `start` may reach.
    fn reach(&self, start: Position) -> Position {
        start + self.bytes_max.min(REACH_MAX)
    }
}

impl Log {
    /// Plans a read, or serves it from memory.
    pub fn read(&self, from: LogReadRange) -> Result<LogRead, LogReadError> {
        let (offset, log_start, log_end) = (from.offset, self.log_start, self.log_end);
        if offset < log_start || offset > log_end {
            return Err(LogReadError::OffsetOutOfRange {
                offset,
                log_start,
                log_end,
            });
        }
        let local_start = self.local_start_offset();
        if offset < local_start {
            return Err(LogReadError::Tiered {
                offset,
                log_start,
                local_start,
            });
        }
        let from = LogReadRange {
            upper_bound: from.upper_bound.min(log_end),
            ..from
        };
        if offset >= from.upper_bound {
            let file = self.segments.active.file.shared().clone();
            return Ok(LogRead::Ready(LogSlice::empty(file)));
        }
        if let Some(slice) = self
            .read_recent(&from)
            .or_else(|| self.continue_read(&from))
        {
            return Ok(LogRead::Ready(slice));
        }
        Ok(LogRead::Pending(Box::new(self.plan_read(from))))
    }

    fn read_recent(&self, from: &LogReadRange) -> Option<LogSlice> {
        let found = self.find_recent(from)?;
        self.is_in_file(found.bytes.end).then(|| LogSlice {
            file: self.segments.active.file.shared().clone(),
            position: found.bytes.start.0.into(),
            len: found.bytes.end - found.bytes.start,
            first_batch_bytes: found.first_batch_bytes,
            available_bytes: found.available_bytes,
            segment_end: self.log_end,
        })
    }

    fn find_recent(&self, from: &LogReadRange) -> Option<RecentSlice> {
        let active = &self.segments.active;
        let first = active.recent.batch_with(from.offset)?;
        let bound = (from.upper_bound < self.log_end).then_some(from.upper_bound);
        let bound = bound.and_then(|it| active.recent.batch_with(it));
        let limit = bound.map_or(active.file.end(), |it| it.position);
        let available_bytes = limit.0.saturating_sub(first.position.0);
        let mut end = first.position + wanted_bytes(from, first.bytes, available_bytes);
        if end < limit {
            let boundary = active.recent.boundary_before(end);
            end = boundary.filter(|it| *it > first.position).unwrap_or(end);
        }
        Some(RecentSlice {
            bytes: first.position..end,
            first_batch_bytes: first.bytes,
            available_bytes,
        })
    }

    /// Continues where an earlier read ended, if the upper bound is not in this segment.
    fn continue_read(&self, from: &LogReadRange) -> Option<LogSlice> {
        let cursor = self.read_cursors.find(from.offset)?;
        let (base, first) = (cursor.segment, cursor.batch);
        let at = self.segments.floor(from.offset);
        let next_base = self.segments.next_base(at).unwrap_or(self.log_end);
        if from.upper_bound < next_base {
            return None;
        }
        let (active, reach) = (&self.segments.active, from.reach(first.position));
        let (file, end, boundary) = match self.segments.sealed.get(at) {
            Some(it) if it.base_offset == base => {
                (it.open_file()?, it.end, it.boundary_before(reach))
            }
            None if active.base_offset == base && self.is_in_file(reach) => {
                let file = active.file.shared().clone();
                (file, active.file.end(), active.boundary_before(reach))
            }
            _ => return None,
        };
        let view = SegmentReadView {
            base,
            next_base,
            file,
            end,
        };
        let cursors = &self.read_cursors;
        Some(slice_from(from, view, &first, end, boundary, cursors))
    }

    fn plan_read(&self, from: LogReadRange) -> PendingLogRead {
        let active = &self.segments.active;
        let start = active.start_of(from.offset);
        let boundary = start.and_then(|it| active.boundary_before(from.reach(it.position)));
        PendingLogRead {
            from,
            log_end: self.log_end,
            sealed: self.segments.sealed.clone(),
            at: self.segments.floor(from.offset),
            active: ActiveSegmentReadView {
                base_offset: active.base_offset,
                file: active.file.shared().clone(),
                end: active.file.end(),
                unwritten: self.journaling.unwritten(),
                offset_index: file_name::path(&self.directory, active.base_offset, OffsetIndex),
                index_in_file: active.index_in_file.clone(),
                index_damaged: active.index_damaged.clone(),
                start,
                bound: active.start_of(from.upper_bound),
                boundary,
            },
            cursors: self.read_cursors.clone(),
        }
    }
}

impl LogRead {
    /// Searches the segment's file for the first batch and returns the slice that starts there.
    pub async fn run(self) -> io::Result<LogSlice> {
        match self {
            Self::Ready(slice) => Ok(slice),
            Self::Pending(read) => read.run().await,
        }
    }
}

impl PendingLogRead {
    /// Searches the file.
    pub async fn run(mut self) -> io::Result<LogSlice> {
        for at in self.at..=self.sealed.len() {
            if at == self.sealed.len() {
                self.exclude_pending().await?;
            }
            let from = &self.from;
            let view = self.view(at).await?;
            let limit = self.limit(at, &view).await?;
            let Some(first) = self.find_in(at, &view, from.offset).await? else {
                continue;
            };
            let boundary = self.boundary_before(at, from.reach(first.position));
            let cursors = &self.cursors;
            return Ok(slice_from(from, view, &first, limit, boundary, cursors));
        }
        Ok(LogSlice::empty(self.active.file))
    }

    fn disk(&self) -> MountedFileSystem {
        self.active.file.disk()
    }

    async fn view(&self, at: usize) -> io::Result<SegmentReadView> {
        let Some(segment) = self.sealed.get(at) else {
            let active = &self.active;
            return Ok(SegmentReadView {
                base: active.base_offset,
                next_base: self.log_end,
                file: active.file.clone(),
                end: active.end,
            });
        };
        let next = self.sealed.get(at + 1);
        Ok(SegmentReadView {
            base: segment.base_offset,
            next_base: next.map_or(self.active.base_offset, |next| next.base_offset),
            file: segment.file(self.disk()).await?,
            end: segment.end,
        })
    }

    /// The first batch of a segment that ends at or after an offset. Repairs the index if it is
    /// wrong.
    async fn find_in(
        &self,
        at: usize,
        view: &SegmentReadView,
        offset: Offset,
    ) -> io::Result<Option<BatchLocation>> {
        let floor = self.floor(at, offset).await?;
        match find_from(&floor, view, offset).await? {
            BatchSearchResult::Batch(batch) => return Ok(batch),
            BatchSearchResult::IndexMismatch => {}
        }
        let repaired = match self.sealed.get(at) {
            Some(segment) => {
                let segment = segment.clone();
                let repair = move || segment.floor_after_repair_blocking(offset, &floor);
                disk::offload(self.disk(), DiskCallKind::Lookup, repair).await?
            }
            None => {
                repair::mark_damaged(&self.active.index_damaged, &self.active.offset_index);
                IndexedPositionWithOffsetBounds::BEGINNING
            }
        };
        find(&view.file, repaired.position..view.end, |b| {
            b.last_offset >= offset
        })
        .await
    }

    /// The last known batch start at or before `reach`.
    fn boundary_before(&self, at: usize, reach: Position) -> Option<Position> {
        let active = &self.active;
        match self.sealed.get(at) {
            Some(segment) => segment.boundary_before(reach),
            None => (active.boundary).max(active.index_in_file.boundary_before(reach)),
        }
    }

    /// The position up to which the segment may be read.
    async fn limit(&self, at: usize, view: &SegmentReadView) -> io::Result<Position> {
        let bound = self.from.upper_bound;
        if bound >= view.next_base {
            return Ok(view.end);
        }
        let beyond = self.find_in(at, view, bound).await?;
        Ok(beyond.map_or(view.end, |batch| batch.position))
    }

    /// Where a look-up of the read's offset or upper bound starts.
    async fn floor(
        &self,
        at: usize,
        offset: Offset,
    ) -> io::Result<IndexedPositionWithOffsetBounds> {
        let start = match self.sealed.get(at) {
            Some(segment) => return segment.floor(offset, self.disk()).await,
            None if offset == self.from.offset => &self.active.start,
            None => &self.active.bound,
        };
        if let Some(floor) = start {
            return Ok(*floor);
        }
        let index = &self.active.index_in_file;
        if index.loaded_entries().is_none() {
            let (index, path) = (index.clone(), self.active.offset_index.clone());
            let map = move || map_index(&index, &path);
            disk::offload(self.disk(), DiskCallKind::Lookup, map).await?;
        }
        let target = relative_to_search(offset, self.active.base_offset);
        let known = index.entries().map(|it| it.read(|e| floor(e, target)));
        // Without the index the walk starts at the beginning of the segment.
        Ok(known
            .and_then(Result::ok)
            .unwrap_or(IndexedPositionWithOffsetBounds::BEGINNING))
    }
}

/// Maps the part of the active segment's index that is not in memory. If the file is damaged, or
/// missing because the log was moved to another directory, the walk starts at the beginning of the
/// segment, which is slower.
fn map_index(index: &MappedIndex, path: &Path) -> io::Result<()> {
    index.load();
    let mapped = if_found(index.map::<crate::index::entry::OffsetIndexEntry>(path))?;
    if mapped.flatten().is_none() {
        tracing::warn!(index = %path.display(), "an index is damaged; reading without it");
        index.set_rebuilt(Vec::new());
    }
    Ok(())
}

/// Returns the slice that begins with `first`, and stores its end as a cursor.
fn slice_from(
    from: &LogReadRange,
    view: SegmentReadView,
    first: &BatchLocation,
    limit: Position,
    boundary: Option<Position>,
    cursors: &Cursors,
) -> LogSlice {
    let available_bytes = limit.0.saturating_sub(first.position.0);
    let bytes = wanted_bytes(from, first.bytes, available_bytes);
    let mut slice = LogSlice {
        file: view.file,
        position: u64::from(first.position.0),
        len: bytes,
        first_batch_bytes: first.bytes,
        available_bytes,
        segment_end: view.next_base,
    };
    let end = first.position + bytes;
    // End with a complete batch if that loses few bytes: readers discard an incomplete one.
    let boundary = boundary.filter(|b| *b >= first.end() && *b <= end);
    if let Some(boundary) = boundary.filter(|b| end < limit && end - *b <= bytes / 8) {
        slice.len = boundary - first.position;
        cursors.insert(&slice.file, view.base, boundary);
    }
    slice
}

/// Number of bytes to return, starting with a batch.
fn wanted_bytes(from: &LogReadRange, first_bytes: u32, available_bytes: u32) -> u32 {
    let least = if from.min_one_batch { first_bytes } else { 0 };
    from.bytes_max.max(least).min(available_bytes)
}
