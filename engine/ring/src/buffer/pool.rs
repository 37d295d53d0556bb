//! The unused memory of a thread, and the count of its memory in use.
//!
//! A block dropped on another thread returns to the pool of the thread that allocated it. Otherwise
//! memory would accumulate in writing threads, while receiving threads allocate new memory.

use super::CLASS_BYTES;
use super::memory::RawBufferAllocation;
use std::cell::{Cell, RefCell};
use std::ptr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

/// What released memory is filled with in debug builds.
pub const POISON: u8 = 0xDD;

const DEFAULT_LIMIT_BYTES: usize = 256 << 20;
const DEFAULT_CACHED_BYTES_MAX: usize = 64 << 20;

/// The memory and state of a buffer. Boxed once and reused as a whole.
pub(super) struct PooledBufferBlock {
    pub(super) memory: RawBufferAllocation,
    /// Start of the contents.
    pub(super) start: usize,
    /// End of the contents.
    pub(super) filled: usize,
    home: &'static BufferPoolState,
}

/// The counters of a pool, and the list of blocks returned by other threads. One is leaked for each
/// thread that ever used a buffer, since buffers may outlive threads. Aligned to two cache lines, since
/// its thread writes it for every buffer.
#[repr(align(128))]
struct BufferPoolState {
    /// Changed only by the owning thread, so without atomic read-modify-write instructions.
    in_use_here_bytes: AtomicUsize,
    /// The bytes that other threads have returned, modulo 2^64. The sum of both counters is the
    /// number of bytes in use.
    in_use_elsewhere_bytes: AtomicUsize,
    limit_bytes: AtomicUsize,
    cached_bytes_max: AtomicUsize,
    returned: Mutex<BuffersReturnedByOtherThreads>,
}

#[derive(Default)]
struct BuffersReturnedByOtherThreads {
    #[allow(
        clippy::vec_box,
        reason = "blocks move between lists, buffers and operations"
    )]
    blocks: Vec<Box<PooledBufferBlock>>,
    bytes: usize,
    closed: bool,
}

/// The unused memory of this thread.
struct ThreadLocalFreeBufferCache {
    home: &'static BufferPoolState,
    #[allow(
        clippy::vec_box,
        reason = "blocks move between lists, buffers and operations"
    )]
    classes: [Vec<Box<PooledBufferBlock>>; CLASS_BYTES.len()],
    cached_bytes: usize,
}

thread_local! {
    /// The calling thread's account, once it exists.
    static HOME: Cell<*const BufferPoolState> = const { Cell::new(ptr::null()) };
    static LOCAL: RefCell<ThreadLocalFreeBufferCache> = RefCell::new(ThreadLocalFreeBufferCache::new());
}

/// The counters of the calling thread's pool.
#[derive(Clone, Copy)]
pub struct BufferPoolCounters(&'static BufferPoolState);

/// The calling thread's pool.
#[inline]
pub fn pool() -> BufferPoolCounters {
    BufferPoolCounters(LOCAL.with_borrow(|local| local.home))
}

impl BufferPoolCounters {
    /// Bytes of buffers taken on this thread and not returned, frozen ones included.
    #[inline]
    pub fn in_use_bytes(&self) -> usize {
        let here = self.0.in_use_here_bytes.load(Ordering::Relaxed);
        here.wrapping_add(self.0.in_use_elsewhere_bytes.load(Ordering::Relaxed))
    }

    /// The limit for bytes in use: at or above it, the caller should stop accepting work.
    #[inline]
    pub fn limit_bytes(&self) -> usize {
        self.0.limit_bytes.load(Ordering::Relaxed)
    }

    /// Whether the limit is reached.
    #[inline]
    pub fn is_over_limit(&self) -> bool {
        self.in_use_bytes() >= self.limit_bytes()
    }

    pub(crate) fn limit_to(&self, limit_bytes: usize, cached_bytes_max: usize) {
        self.0.limit_bytes.store(limit_bytes, Ordering::Relaxed);
        self.0
            .cached_bytes_max
            .store(cached_bytes_max, Ordering::Relaxed);
    }

    #[cfg(test)]
    pub(super) fn cached_bytes(&self) -> usize {
        LOCAL.with_borrow(|local| local.cached_bytes)
    }
}

/// Counts other memory, such as a response in a `Vec`, as in use by the pool of the thread that
/// created this, until it is dropped on any thread.
pub struct MemoryCharge {
    home: &'static BufferPoolState,
    bytes: usize,
}

impl MemoryCharge {
    /// Counts `bytes` as in use.
    pub fn new(bytes: usize) -> Self {
        let BufferPoolCounters(home) = pool();
        home.account(bytes);
        Self { home, bytes }
    }

    /// Changes the number of counted bytes.
    pub fn resize(&mut self, bytes: usize) {
        self.home.account(bytes.wrapping_sub(self.bytes));
        self.bytes = bytes;
    }

    /// Number of counted bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// An empty block of `capacity` bytes: an unused one of this thread, or a new one.
pub(super) fn take(capacity: usize) -> Box<PooledBufferBlock> {
    LOCAL.with_borrow_mut(|local| {
        local.home.account(capacity);
        let home = local.home;
        local.take(capacity).unwrap_or_else(|| {
            Box::new(PooledBufferBlock {
                memory: RawBufferAllocation::new(capacity),
                start: 0,
                filled: 0,
                home,
            })
        })
    })
}

/// Whether this thread has an unused block of `capacity` bytes.
pub(super) fn has(capacity: usize) -> bool {
    LOCAL.with_borrow_mut(|local| {
        local.collect_returned();
        class_index(capacity).is_some_and(|class| !local.classes[class].is_empty())
    })
}

/// Returns memory to its pool, or frees it if the pool is full or its thread has ended.
pub(super) fn give_back(mut block: Box<PooledBufferBlock>) {
    let home = block.home;
    home.account(block.memory.len().wrapping_neg());
    (block.start, block.filled) = (0, 0);
    if cfg!(debug_assertions) {
        block.memory.bytes_mut().fill(POISON);
    }
    if !ptr::eq(HOME.get(), home) {
        return home.accept(block);
    }
    // If this thread is ending, its pool is already dropped, and the memory is freed with the
    // closure.
    let _ = LOCAL.try_with(|local| local.borrow_mut().keep(block));
}

impl PooledBufferBlock {
    /// Grows mapped memory in place.
    pub(super) fn grow(&mut self, capacity: usize) {
        self.home.account(capacity - self.memory.len());
        self.memory.grow(capacity);
    }
}

fn class_index(capacity: usize) -> Option<usize> {
    CLASS_BYTES.iter().position(|&class| class == capacity)
}

impl BufferPoolState {
    /// Adds `bytes`, modulo 2^64, to the bytes in use.
    fn account(&self, bytes: usize) {
        if ptr::eq(HOME.get(), self) {
            let here = self.in_use_here_bytes.load(Ordering::Relaxed);
            self.in_use_here_bytes
                .store(here.wrapping_add(bytes), Ordering::Relaxed);
        } else {
            self.in_use_elsewhere_bytes
                .fetch_add(bytes, Ordering::Relaxed);
        }
    }

    fn accept(&self, block: Box<PooledBufferBlock>) {
        let mut returned = self.returned();
        let bytes = returned.bytes + block.memory.len();
        let fits = bytes <= self.cached_bytes_max.load(Ordering::Relaxed);
        if !returned.closed && fits && class_index(block.memory.len()).is_some() {
            returned.bytes = bytes;
            returned.blocks.push(block);
        }
    }

    fn returned(&self) -> MutexGuard<'_, BuffersReturnedByOtherThreads> {
        self.returned.lock().expect("lock poisoned")
    }
}

impl ThreadLocalFreeBufferCache {
    fn new() -> Self {
        let home = Box::leak(Box::new(BufferPoolState {
            in_use_here_bytes: AtomicUsize::new(0),
            in_use_elsewhere_bytes: AtomicUsize::new(0),
            limit_bytes: AtomicUsize::new(DEFAULT_LIMIT_BYTES),
            cached_bytes_max: AtomicUsize::new(DEFAULT_CACHED_BYTES_MAX),
            returned: Mutex::default(),
        }));
        HOME.set(home);
        Self {
            home,
            classes: Default::default(),
            cached_bytes: 0,
        }
    }

    fn take(&mut self, capacity: usize) -> Option<Box<PooledBufferBlock>> {
        let class = class_index(capacity)?;
        if self.classes[class].is_empty() {
            self.collect_returned();
        }
        let block = self.classes[class].pop()?;
        self.cached_bytes -= capacity;
        Some(block)
    }

    /// A full pool frees blocks of the class that has most bytes. Otherwise those of a burst of large frames would
    /// stay forever, and every later buffer would be new.
    fn keep(&mut self, block: Box<PooledBufferBlock>) {
        let Some(class) = class_index(block.memory.len()) else {
            return;
        };
        self.cached_bytes += block.memory.len();
        self.classes[class].push(block);
        while self.cached_bytes > self.home.cached_bytes_max.load(Ordering::Relaxed) {
            let classes = self.classes.iter_mut().zip(CLASS_BYTES);
            let fullest = classes.max_by_key(|(blocks, bytes)| blocks.len() * bytes);
            let (blocks, bytes) = fullest.expect("there are classes");
            blocks.pop();
            self.cached_bytes -= bytes;
        }
    }

    fn collect_returned(&mut self) {
        let blocks = {
            let mut returned = self.home.returned();
            returned.bytes = 0;
            std::mem::take(&mut returned.blocks)
        };
        blocks.into_iter().for_each(|block| self.keep(block));
    }
}

impl Drop for ThreadLocalFreeBufferCache {
    fn drop(&mut self) {
        let mut returned = self.home.returned();
        returned.closed = true;
        returned.blocks.clear();
    }
}
