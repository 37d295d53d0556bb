//! The memory into which a thread copies small batches, one after another for all its logs. A batch is copied once:
//! its write and its readers (`read/tail`) take slices of that copy.
//!
//! The copies that readers may want are kept for a while, and logs know them only by their numbers. So a quiet log holds
//! no memory, and the limit does not depend on the number of logs.
//!
//! Invariant: a chunk counts as the thread's memory for requests until its last slice is dropped.

use bytes::{Bytes, BytesMut};
use ring::buffer::{MemoryCharge, pool};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

/// No copy is larger.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;
/// The limit of the chunks with kept copies, unless that is more than a sixteenth of the memory for requests.
const KEPT_BYTES_MAX: usize = 8 << 20;
/// The number of unused chunks that are not freed at once.
const SPARE_CHUNKS: usize = 4;
/// During a longer copy the CPU loads ahead by itself.
const PREFETCHED_BYTES_MAX: usize = 4096;

thread_local! {
    static COPIES: RefCell<Copies> = RefCell::new(Copies::new());
}

/// Identifies a kept copy. Other threads do not find it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CopyId(u64);

struct Copies {
    current: Option<Chunk>,
    /// The full chunks with kept copies, oldest first, each with the number after its last copy.
    full: VecDeque<(Chunk, u64)>,
    /// These are reused when writes and responses have dropped their slices.
    released: VecDeque<Chunk>,
    kept: VecDeque<Bytes>,
    /// The number of the first of `kept`.
    first: u64,
    /// The number after the last copy when [`expire_copies`] was last called.
    end_at_expiry: u64,
}

struct Chunk {
    /// Has the bytes that were added since the last [`take`].
    rest: BytesMut,
    _counted: MemoryCharge,
}

/// Adds parts to the copy that [`take`] returns. If they do not fit behind it, it is taken first, and returned.
pub(crate) fn add(parts: [&[u8]; 2]) -> Option<Bytes> {
    COPIES.with_borrow_mut(|copies| {
        let bytes = parts[0].len() + parts[1].len();
        let has_room = |it: &Chunk| it.rest.capacity() - it.rest.len() >= bytes;
        let mut before = None;
        if let Some(mut full) = copies.current.take_if(|it| !has_room(it)) {
            before = full.take();
            copies.close(full);
        }
        let released = &mut copies.released;
        let chunk = copies.current.get_or_insert_with(|| Chunk::reuse(released));
        parts.iter().for_each(|it| chunk.rest.extend_from_slice(it));
        // The next copy is probably as large, and kept chunks have long left the CPU's cache.
        let next = chunk.rest.spare_capacity_mut();
        ring::prefetch::bytes(
            next.as_ptr().cast(),
            next.len().min(bytes).min(PREFETCHED_BYTES_MAX),
        );
        before
    })
}

/// The bytes that were added since the last call, if there are any.
pub(crate) fn take() -> Option<Bytes> {
    COPIES.with_borrow_mut(|copies| copies.current.as_mut()?.take())
}

/// Keeps a copy for readers.
pub(crate) fn keep(copy: Bytes) -> CopyId {
    COPIES.with_borrow_mut(|copies| {
        copies.kept.push_back(copy);
        CopyId(copies.end() - 1)
    })
}

/// A part of a kept copy, unless newer ones have taken its place.
pub(crate) fn slice(id: CopyId, range: std::ops::Range<usize>) -> Option<Bytes> {
    COPIES.with_borrow(|copies| {
        let index = usize::try_from(id.0.checked_sub(copies.first)?).ok()?;
        Some(copies.kept.get(index)?.slice(range))
    })
}

/// Frees the calling thread's memory for copies that a burst of writes has needed. To be called when writes have ended.
pub fn free_written_copies() {
    COPIES.with_borrow_mut(|copies| {
        let released = &mut copies.released;
        while released.len() > SPARE_CHUNKS && released.pop_front_if(Chunk::reclaim).is_some() {}
    });
}

/// Drops the copies that the calling thread had kept before the last call, and frees all unused memory. To be called
/// periodically.
pub fn expire_copies() {
    COPIES.with_borrow_mut(|copies| {
        let end = copies.end();
        let expired = std::mem::replace(&mut copies.end_at_expiry, end);
        copies.drop_before(expired);
        if copies.kept.is_empty() {
            copies.released.extend(copies.current.take());
        }
        copies.released.retain_mut(|it| !it.reclaim());
    });
}

impl Copies {
    fn new() -> Copies {
        static THREADS: AtomicU64 = AtomicU64::new(0);
        let first = THREADS.fetch_add(1, Ordering::Relaxed) << 48;
        Copies {
            current: None,
            full: VecDeque::new(),
            released: VecDeque::new(),
            kept: VecDeque::new(),
            first,
            end_at_expiry: first,
        }
    }

    fn end(&self) -> u64 {
        self.first + self.kept.len() as u64
    }

    fn close(&mut self, chunk: Chunk) {
        let end = self.end();
        if end == self.full.back().map_or(self.first, |(_, end)| *end) {
            return self.released.push_back(chunk);
        }
        self.full.push_back((chunk, end));
        let chunks_max = KEPT_BYTES_MAX.min(pool().limit_bytes() / 16) / CHUNK_BYTES;
        if self.full.len() > chunks_max {
            self.drop_before(self.full[0].1);
        }
    }

    fn drop_before(&mut self, end: u64) {
        self.kept.drain(..end.saturating_sub(self.first) as usize);
        self.first = self.first.max(end);
        while let Some((chunk, _)) = self.full.pop_front_if(|it| it.1 <= end) {
            self.released.push_back(chunk);
        }
    }
}

impl Chunk {
    fn reuse(released: &mut VecDeque<Chunk>) -> Chunk {
        for _ in 0..released.len().min(SPARE_CHUNKS) {
            match released.pop_front_if(Chunk::reclaim) {
                Some(unused) => return unused,
                // A client that does not read its response may hold that one for long.
                None => released.rotate_left(1),
            }
        }
        Chunk {
            rest: BytesMut::with_capacity(CHUNK_BYTES),
            _counted: MemoryCharge::new(CHUNK_BYTES),
        }
    }

    fn take(&mut self) -> Option<Bytes> {
        (!self.rest.is_empty()).then(|| self.rest.split().freeze())
    }

    /// Makes it empty, unless one of its slices exists.
    fn reclaim(&mut self) -> bool {
        self.rest.try_reclaim(CHUNK_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(bytes: usize) -> Bytes {
        assert!(add([&[1], &vec![2; bytes - 1]]).is_none());
        take().unwrap()
    }

    #[test]
    fn memory_is_limited_and_counted_until_its_last_slice_is_dropped() {
        let first = keep(copy(1000));
        let response = slice(first, 0..10).unwrap();
        let mut last = first;
        for _ in 0..3 * KEPT_BYTES_MAX / 1000 {
            last = keep(copy(1000));
        }
        assert!(slice(first, 0..1).is_none());
        assert!(pool().in_use_bytes() <= KEPT_BYTES_MAX + SPARE_CHUNKS * CHUNK_BYTES);
        expire_copies();
        assert_eq!(slice(last, 0..2).unwrap(), [1, 2][..]);
        expire_copies();
        assert!(slice(last, 0..2).is_none());
        assert_eq!((pool().in_use_bytes(), response[0]), (CHUNK_BYTES, 1));
        drop(response);
        expire_copies();
        assert_eq!(pool().in_use_bytes(), 0);
    }

    #[test]
    fn copies_without_readers_are_freed_after_their_writes() {
        let writes: Vec<_> = (0..1000).map(|_| copy(4000)).collect();
        assert!(pool().in_use_bytes() > 4_000_000);
        drop(writes);
        free_written_copies();
        assert_eq!(pool().in_use_bytes(), (SPARE_CHUNKS + 1) * CHUNK_BYTES);
    }
}
