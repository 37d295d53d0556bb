//! Buffers that are counted until the last slice of them is dropped, on whichever thread.
//!
//! They are mapped, so that the system gets freed memory back. Some of the usual size are kept, since new
//! pages cost more than the copy into them.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use memmap2::MmapMut;
use tokio::sync::Notify;

use crate::{ErrorKind, Result, lock};

/// The usual unit of reading and writing: the default of a consumer's `max.partition.fetch.bytes`.
pub(crate) const BLOCK_BYTES: usize = 1 << 20;
const PAGE_BYTES: usize = 4096;
/// With room for a batch of the default `max.message.bytes`, and the offset that follows it.
const USUAL_BYTES: usize = BLOCK_BYTES + PAGE_BYTES;
/// This also limits the number of buffers.
const BUFFER_BYTES_MIN: usize = 32 << 10;

pub(crate) struct Memory {
    used_bytes: AtomicUsize,
    spare: Mutex<Vec<MmapMut>>,
    spare_max: usize,
    /// Notified when a buffer is dropped.
    pub freed: Notify,
}

/// Its content is undefined until it is filled.
pub(crate) struct Buffer {
    map: Option<MmapMut>,
    len: usize,
    memory: Arc<Memory>,
}

impl Memory {
    pub fn new(spare_bytes_max: usize) -> Arc<Memory> {
        Arc::new(Memory {
            used_bytes: AtomicUsize::new(0),
            spare: Mutex::default(),
            spare_max: spare_bytes_max / USUAL_BYTES,
            freed: Notify::new(),
        })
    }

    /// The memory that a buffer of this length takes.
    pub fn size_of(len: usize) -> usize {
        match len {
            0 => 0,
            _ if (BLOCK_BYTES / 2..USUAL_BYTES).contains(&len) => USUAL_BYTES,
            _ => len.next_multiple_of(PAGE_BYTES).max(BUFFER_BYTES_MIN),
        }
    }

    /// The caller keeps to its limit.
    pub fn allocate(self: &Arc<Self>, len: usize) -> Result<Buffer> {
        let size = Self::size_of(len);
        let mut map = (size == USUAL_BYTES)
            .then(|| lock(&self.spare).pop())
            .flatten();
        if map.is_none() && size > 0 {
            let failed =
                |error| ErrorKind::Busy.because(format!("no memory for {size} bytes: {error}"));
            map = Some(MmapMut::map_anon(size).map_err(failed)?);
        }
        self.used_bytes.fetch_add(size, Relaxed);
        let memory = self.clone();
        Ok(Buffer { map, len, memory })
    }

    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Relaxed)
    }

    /// Frees the spare buffers if none is in use.
    pub fn release_if_idle(&self) {
        if self.used_bytes() == 0 {
            let _freed_without_lock = std::mem::take(&mut *lock(&self.spare));
        }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.map.as_deref().unwrap_or_default()[..self.len]
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        &mut self.map.as_deref_mut().unwrap_or_default()[..self.len]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let size = Memory::size_of(self.len);
        if size == USUAL_BYTES {
            let mut spare = lock(&self.memory.spare);
            if spare.len() < self.memory.spare_max {
                spare.extend(self.map.take());
            }
        }
        self.map = None;
        self.memory.used_bytes.fetch_sub(size, Relaxed);
        self.memory.freed.notify_one();
    }
}
