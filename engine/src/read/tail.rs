//! The last writes of a log, for readers that take small slices at its end. They get the memory that was written
//! (`append/copies`), so a response is sent with one system call. Each slice of a file would take three.
//!
//! A log has a tail only while it has such readers. Owned by `segment/active_file`.
//!
//! Invariants: the writes are consecutive, and each has whole batches. Below the segment's end their bytes are those of
//! the file. Later ones are of a write that is in flight or has failed.

use crate::append::copies::{self, CHUNK_BYTES, CopyId};
use crate::log::Log;
use crate::read::LogReadRange;
use crate::read::slice_batches::SliceBatch;
use bytes::Bytes;
use protocol::ids::Position;
use smallvec::SmallVec;
use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::Range;

/// From about half of this size on, a slice costs as little from the file.
const TAIL_BYTES_MAX: u32 = 32 << 10;
const _: () = assert!(TAIL_BYTES_MAX as usize <= CHUNK_BYTES);
/// After a read this many bytes are kept, so that the next read of that reader finds all it lacks.
const KEPT_AFTER_READ: u32 = 4 * TAIL_BYTES_MAX;

#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The place of each copy in the file, oldest first.
    writes: VecDeque<(Range<Position>, CopyId)>,
    /// What is left of [`KEPT_AFTER_READ`].
    wanted_bytes: Cell<u32>,
}

/// Consecutive batches in memory. The fields are those of a [`crate::LogSlice`].
#[derive(Clone, Debug, Default)]
pub struct TailSlice {
    pub(super) pieces: SmallVec<[Bytes; 1]>,
    pub(super) len: u32,
    /// Size of the first batch; may exceed the length.
    pub first_batch_bytes: u32,
    /// Number of bytes that the log has for this reader without a size limit.
    pub available_bytes: u32,
}

impl Log {
    /// What [`Log::read`] would return, if there is nothing to read, or the batches are few and recent, or pending.
    pub fn read_tail(&self, from: &LogReadRange) -> Option<TailSlice> {
        if from.offset < self.local_start_offset() || from.offset > self.log_end {
            return None;
        }
        let file = &self.segments.active.file;
        if from.offset >= from.upper_bound.min(self.log_end) {
            file.tail().wanted_bytes.set(KEPT_AFTER_READ);
            return Some(TailSlice::default());
        }
        self.read_kept(from).or_else(|| self.read_pending(from))
    }

    fn read_kept(&self, from: &LogReadRange) -> Option<TailSlice> {
        let (file, found) = (&self.segments.active.file, self.find_recent(from)?);
        if file.end() - found.bytes.start > TAIL_BYTES_MAX {
            return None;
        }
        file.tail().wanted_bytes.set(KEPT_AFTER_READ);
        Some(TailSlice {
            len: found.bytes.end - found.bytes.start,
            pieces: file.tail().pieces(found.bytes)?,
            first_batch_bytes: found.first_batch_bytes,
            available_bytes: found.available_bytes,
        })
    }
}

impl Tail {
    /// Whether a write of up to `bytes` is to be kept.
    pub(crate) fn wants(&self, bytes: usize) -> bool {
        bytes <= self.wanted_bytes.get().min(TAIL_BYTES_MAX) as usize
    }

    /// Adds the copies of a write that is about to begin. Without any, no earlier write can be read either.
    pub(crate) fn add(&mut self, mut position: Position, copies: &[Bytes]) {
        if copies.is_empty() || self.writes.back().is_some_and(|it| it.0.end != position) {
            self.writes.clear();
        }
        for copy in copies {
            let place = position..position + copy.len() as u32;
            position = place.end;
            self.wanted_bytes.update(|it| it - copy.len() as u32);
            let is_old = |it: &mut (Range<Position>, _)| position - it.0.end > 2 * TAIL_BYTES_MAX;
            while self.writes.pop_front_if(is_old).is_some() {}
            self.writes.push_back((place, copies::keep(copy.clone())));
        }
    }

    pub(crate) fn prefetch(&self) {
        ring::prefetch::end(self.writes.back());
        ring::prefetch::end(self.writes.front());
    }

    fn pieces(&self, mut wanted: Range<Position>) -> Option<SmallVec<[Bytes; 1]>> {
        // Most readers want the last write.
        let first = self
            .writes
            .iter()
            .rposition(|it| it.0.start <= wanted.start)?;
        let (mut writes, mut pieces) = (self.writes.range(first..), SmallVec::new());
        while !wanted.is_empty() {
            let (place, id) = writes.next().filter(|it| it.0.end > wanted.start)?;
            let end = place.end.min(wanted.end);
            let part = (wanted.start - place.start) as usize..(end - place.start) as usize;
            pieces.push(copies::slice(*id, part)?);
            wanted.start = end;
        }
        Some(pieces)
    }
}

impl TailSlice {
    /// Number of bytes.
    pub fn len(&self) -> u32 {
        self.len
    }

    /// Whether there is nothing to read.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Keeps only these bytes.
    pub fn narrow(&mut self, kept: Range<u32>) {
        let (mut start, mut end) = (kept.start as usize, kept.end as usize);
        self.pieces.retain(|piece| {
            let len = piece.len();
            piece.truncate(end);
            bytes::Buf::advance(piece, start.min(piece.len()));
            (start, end) = (start.saturating_sub(len), end.saturating_sub(len));
            !piece.is_empty()
        });
        self.len = self.pieces.iter().map(|it| it.len() as u32).sum();
    }

    /// The batches, up to the first that is incomplete.
    pub fn batches(&self) -> impl Iterator<Item = SliceBatch> {
        let mut next = 0;
        self.pieces.iter().flat_map(move |piece| {
            let start = next;
            next += piece.len() as u32;
            SliceBatch::all(piece).map(move |it| SliceBatch {
                bytes: start + it.bytes.start..start + it.bytes.end,
                ..it
            })
        })
    }

    /// The bytes, in order.
    #[inline]
    pub fn into_pieces(self) -> impl Iterator<Item = Bytes> {
        self.pieces.into_iter()
    }
}
