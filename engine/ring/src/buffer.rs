//! Pooled buffers for received data. Their memory is reused, and its amount has one limit for a group of threads.
//!
//! A new page costs a page fault and zeroing, about as much as copying into it twice, so memory is
//! kept and reused. A [`PooledBuffer`] is uniquely owned and grows only as bytes arrive.
//! [`PooledBuffer::freeze`] turns it into shared [`Bytes`]; when the last clone is dropped, on any
//! thread, the memory returns to the pool it came from.
//!
//! Invariants:
//! - `start <= filled <= capacity`; all memory up to the capacity is initialised.
//! - A pool keeps at most its limit of unused bytes. Bytes in use are counted, but not rejected: the
//!   server checks [`pool`] and stops reading from sockets while it is over its limit. A [`MemoryCharge`]
//!   counts other memory held for a request.
//! - In debug builds, returned memory is overwritten with [`POISON`], so that tests detect late
//!   accesses by the kernel or a slice.

use bytes::Bytes;
use std::ops::{Deref, DerefMut};

mod aligned;
mod free_blocks;
mod group;
mod memory;
mod pool;
#[cfg(test)]
mod tests;

pub use aligned::{AlignedBuffer, aligned};
pub use group::PoolGroup;
use pool::PooledBufferBlock;
pub(crate) use pool::join;
pub use pool::{BufferPoolCounters, MemoryCharge, POISON, pool, report_use};

/// The sizes of pooled blocks. A buffer grows from one to the next, at most four-fold, so that an
/// incomplete frame uses at most a small multiple of the bytes received.
const CLASS_BYTES: [usize; 11] = [
    4 << 10,
    16 << 10,
    32 << 10,
    64 << 10,
    128 << 10,
    256 << 10,
    512 << 10,
    1 << 20,
    2 << 20,
    4 << 20,
    8 << 20,
];

/// Uniquely owned memory that is filled at the end and consumed from the front.
///
/// Dereferences to the bytes that are filled and not consumed. The size of a pointer, since it is
/// moved often, through futures and the slab of operations.
#[derive(Default)]
pub struct PooledBuffer(Option<Box<PooledBufferBlock>>);

impl PooledBuffer {
    /// An empty buffer without memory; the first use allocates some.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty buffer with at least `bytes` of capacity (rounded up to a pooled size).
    pub fn with_capacity(bytes: usize) -> Self {
        Self(Some(pool::take(class_at_least(bytes))))
    }

    /// Marks `bytes` of the spare capacity as filled.
    ///
    /// # Panics
    /// If there is less spare capacity.
    #[inline]
    pub fn advance(&mut self, bytes: usize) {
        let spare = self.spare_bytes();
        assert!(bytes <= spare, "advanced by {bytes} of {spare}");
        if let Some(block) = &mut self.0 {
            block.filled += bytes;
        }
    }

    /// Drops `bytes` from the front without moving the rest.
    ///
    /// # Panics
    /// If fewer are filled.
    pub fn consume(&mut self, bytes: usize) {
        assert!(bytes <= self.len(), "consumed {bytes} of {}", self.len());
        if let Some(block) = &mut self.0 {
            block.start += bytes;
            if block.start == block.filled {
                (block.start, block.filled) = (0, 0);
            }
        }
    }

    /// Removes the contents and keeps the memory.
    pub fn clear(&mut self) {
        self.consume(self.len());
    }

    /// Keeps only the first `bytes` of the contents.
    pub fn truncate(&mut self, bytes: usize) {
        if let Some(block) = &mut self.0 {
            block.filled = block.filled.min(block.start.saturating_add(bytes));
        }
    }

    /// Appends `bytes`, growing as needed.
    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        self.reserve(bytes.len());
        self.spare_mut()[..bytes.len()].copy_from_slice(bytes);
        self.advance(bytes.len());
    }

    /// Grows to the next size if the buffer is full. Space of consumed bytes is reused first.
    #[inline]
    pub fn make_room(&mut self) {
        if self.spare_bytes() == 0 {
            self.reserve(1);
        }
    }

    /// Makes room for `bytes` more bytes. Only for trusted lengths: for a length read from a
    /// socket, use [`make_room`](Self::make_room) as the bytes arrive.
    pub fn reserve(&mut self, bytes: usize) {
        if self.spare_bytes() >= bytes {
            return;
        }
        let capacity = class_at_least(self.len() + bytes);
        match &mut self.0 {
            None => *self = Self::with_capacity(capacity),
            Some(block) if block.start > 0 && capacity <= block.memory.len() => {
                let contents = block.start..block.filled;
                block.memory.bytes_mut().copy_within(contents, 0);
                block.filled -= block.start;
                block.start = 0;
            }
            Some(block)
                if block.start == 0 && block.memory.grows_in_place() && !pool::has(capacity) =>
            {
                block.grow(capacity)
            }
            Some(_) => {
                let mut grown = Self::with_capacity(capacity);
                grown.extend_from_slice(self);
                *self = grown;
            }
        }
    }

    /// The memory behind the contents. Initialised, but with data of earlier uses.
    #[inline]
    pub fn spare_mut(&mut self) -> &mut [u8] {
        match &mut self.0 {
            Some(block) => &mut block.memory.bytes_mut()[block.filled..],
            None => &mut [],
        }
    }

    /// Bytes that fit without growing.
    #[inline]
    pub fn spare_bytes(&self) -> usize {
        self.0
            .as_ref()
            .map_or(0, |block| block.memory.len() - block.filled)
    }

    /// Bytes of memory behind this buffer.
    #[inline]
    pub fn capacity(&self) -> usize {
        self.0.as_ref().map_or(0, |block| block.memory.len())
    }

    /// Converts the contents to shared bytes. The memory returns to its pool with the last clone or
    /// slice.
    pub fn freeze(self) -> Bytes {
        if self.is_empty() {
            Bytes::new()
        } else {
            Bytes::from_owner(self)
        }
    }

    /// Converts the first `bytes` to shared bytes and keeps the rest in a new buffer. The rest is
    /// copied, so call this when a frame is complete and little of the next one has arrived.
    ///
    /// # Panics
    /// If fewer are filled.
    pub fn split_frozen(&mut self, bytes: usize) -> Bytes {
        assert!(bytes <= self.len(), "split at {bytes} of {}", self.len());
        let rest = &self[bytes..];
        let mut next = Self::new();
        if !rest.is_empty() {
            next.extend_from_slice(rest);
        }
        let mut front = std::mem::replace(self, next);
        front.truncate(bytes);
        front.freeze()
    }
}

impl Deref for PooledBuffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Some(block) => &block.memory.bytes()[block.start..block.filled],
            None => &[],
        }
    }
}

impl DerefMut for PooledBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        match &mut self.0 {
            Some(block) => &mut block.memory.bytes_mut()[block.start..block.filled],
            None => &mut [],
        }
    }
}

impl std::fmt::Debug for PooledBuffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Buffer({} of {} bytes)", self.len(), self.capacity())
    }
}

impl Drop for PooledBuffer {
    #[inline]
    fn drop(&mut self) {
        if let Some(block) = self.0.take() {
            pool::give_back(block);
        }
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// The capacity of a buffer for `bytes`: a pooled size, or above the largest the next power of two.
pub fn class_at_least(bytes: usize) -> usize {
    let class = CLASS_BYTES.iter().find(|&&class| class >= bytes);
    class.copied().unwrap_or_else(|| bytes.next_power_of_two())
}
