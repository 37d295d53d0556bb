//! A copy of the last bytes of the active segment, for readers that take small slices at the end of the log.
//!
//! A response with such copies is sent with one system call; each slice of a file would take three. A log has a cache
//! only while it has such readers, and of a size that follows from their slices. Owned by `segment/active_file`.
//!
//! Invariant: below the segment's end its bytes are those of the file. Later ones are of a write that is in flight or
//! has failed.

use crate::log::Log;
use crate::read::log_slice::LogSlice;
use bytes::Bytes;
use protocol::ids::Position;
use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

/// From about half of this size on, a slice costs as little from the file.
pub(crate) const SLICE_BYTES_MAX: u32 = 32 << 10;
/// The limit of all caches of the process. Beyond it readers get slices of files.
pub(crate) const TOTAL_BYTES_MAX: usize = 32 << 20;
/// A cache holds this many times what its readers were behind the end.
const SIZE_FACTOR: usize = 2;

/// The sum of all capacities. It changes only when a cache is created, grows or is dropped.
static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);

#[derive(Debug, Default)]
pub(crate) struct TailCache {
    bytes: VecDeque<u8>,
    /// The position after them.
    end: usize,
    capacity: usize,
    /// The capacity that readers have asked for since [`Log::drop_unused_cache`].
    wanted: Cell<usize>,
}

impl Log {
    /// The bytes of a slice that [`Log::read`] has just returned, if it is small and recent.
    pub fn cached_copy(&self, slice: &LogSlice) -> Option<Vec<u8>> {
        let active = &self.segments.active;
        if slice.segment_end <= active.base_offset {
            return None;
        }
        let behind = u64::from(active.file.end().0) - slice.position;
        if behind > SLICE_BYTES_MAX.into() {
            return None;
        }
        let cache = active.file.cache();
        cache
            .wanted
            .update(|it| it.max(behind as usize * SIZE_FACTOR));
        cache.copy(slice.position as usize, slice.len as usize)
    }

    /// Frees the cache if no reader has asked for it since the last call.
    pub fn drop_unused_cache(&mut self) {
        self.segments.active.file.drop_unused_cache();
    }
}

impl TailCache {
    /// Adds a write that is about to begin.
    pub(crate) fn add(&mut self, position: Position, pieces: &[Bytes]) {
        if self.wanted.get() > self.capacity {
            self.grow(self.wanted.get().next_power_of_two());
        }
        let len: usize = pieces.iter().map(Bytes::len).sum();
        if position.0 as usize != self.end || len > self.capacity {
            self.bytes.clear();
        }
        self.end = position.0 as usize + len;
        if len <= self.capacity {
            self.bytes
                .drain(..(self.bytes.len() + len).saturating_sub(self.capacity));
            pieces.iter().for_each(|it| self.bytes.extend(&it[..]));
        }
    }

    pub(crate) fn drop_if_unused(&mut self) {
        if self.wanted.take() == 0 {
            *self = Self::default();
        }
    }

    fn grow(&mut self, capacity: usize) {
        let add =
            |total| Some(total + capacity - self.capacity).filter(|it| *it <= TOTAL_BYTES_MAX);
        if TOTAL_BYTES
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, add)
            .is_ok()
        {
            self.bytes.reserve_exact(capacity - self.bytes.len());
            self.capacity = capacity;
        }
    }

    fn copy(&self, position: usize, len: usize) -> Option<Vec<u8>> {
        let from = position.checked_sub(self.end - self.bytes.len())?;
        let (to, (older, newer)) = (from + len, self.bytes.as_slices());
        let split = older.len();
        let newer = newer.get(from.saturating_sub(split)..to.saturating_sub(split))?;
        Some([&older[from.min(split)..to.min(split)], newer].concat())
    }
}

impl Drop for TailCache {
    fn drop(&mut self) {
        if self.capacity > 0 {
            TOTAL_BYTES.fetch_sub(self.capacity, Ordering::Relaxed);
        }
    }
}
