//! The unused memory of a thread, and its part in the count of its `group`'s memory in use.
//!
//! A block dropped on another thread returns to the pool of the thread that allocated it. Otherwise
//! memory would accumulate in writing threads, while receiving threads allocate new memory.

use super::free_blocks::{Block, FreeBlocks, class_index};
use super::group::{Group, PoolGroup};
use super::memory::RawBufferAllocation;
use std::cell::{Cell, RefCell};
use std::ptr;
use std::sync::atomic::{AtomicIsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};

/// What released memory is filled with in debug builds.
pub const POISON: u8 = 0xDD;

/// The memory and state of a buffer. Boxed once and reused as a whole.
pub(super) struct PooledBufferBlock {
    pub(super) memory: RawBufferAllocation,
    /// Start of the contents.
    pub(super) start: usize,
    /// End of the contents.
    pub(super) filled: usize,
    home: &'static BufferPoolState,
}

/// The counter of a pool, and the list of blocks returned by other threads. One is leaked for each
/// thread that ever used a buffer, since buffers may outlive threads. Aligned to two cache lines, since
/// its thread writes it for every buffer.
#[repr(align(128))]
struct BufferPoolState {
    group: &'static Group,
    /// What the thread has taken less what it has freed, since it last added to the group's count. Changed
    /// only by that thread, so without atomic read-modify-write instructions.
    unreported_bytes: AtomicIsize,
    returned: Mutex<BuffersReturnedByOtherThreads>,
}

#[derive(Default)]
struct BuffersReturnedByOtherThreads {
    blocks: Vec<Block>,
    bytes: usize,
    closed: bool,
}

/// The unused memory of this thread.
struct ThreadLocalFreeBufferCache {
    home: &'static BufferPoolState,
    unused: FreeBlocks,
}

thread_local! {
    /// The calling thread's account, while it exists.
    static HOME: Cell<Option<&'static BufferPoolState>> = const { Cell::new(None) };
    static LOCAL: RefCell<ThreadLocalFreeBufferCache> =
        RefCell::new(ThreadLocalFreeBufferCache::new(PoolGroup::new(1)));
}

/// The memory of a thread's [`PoolGroup`], as that thread sees it.
#[derive(Clone, Copy)]
pub struct BufferPoolCounters(&'static BufferPoolState);

/// The calling thread's pool.
#[inline]
pub fn pool() -> BufferPoolCounters {
    BufferPoolCounters(LOCAL.with_borrow(|local| local.home))
}

/// The buffers that the calling thread takes from now on count for `group`.
pub(crate) fn join(group: PoolGroup) {
    LOCAL.with_borrow_mut(|local| *local = ThreadLocalFreeBufferCache::new(group));
}

/// Adds the calling thread's latest changes to the count that the other threads of its group see.
pub fn report_use() {
    pool().0.report();
}

impl BufferPoolCounters {
    /// Bytes of buffers that the group's threads have taken and not returned, frozen ones included.
    #[inline]
    pub fn in_use_bytes(&self) -> usize {
        let bytes = self.0.group.reported_bytes() + self.0.unreported_bytes.load(Relaxed);
        bytes.max(0) as usize
    }

    /// The limit for bytes in use: at or above it, the caller should stop accepting work.
    #[inline]
    pub fn limit_bytes(&self) -> usize {
        self.0.group.limit_bytes.load(Relaxed)
    }

    /// The limit divided by the group's threads, to size what each of them keeps for itself.
    pub fn share_bytes(&self) -> usize {
        self.limit_bytes() / self.0.group.threads
    }

    /// Whether half of the limit is in use. Whatever takes memory only to be faster must then do without.
    #[inline]
    pub fn is_scarce(&self) -> bool {
        self.in_use_bytes() >= self.limit_bytes() / 2
    }

    /// Whether the limit is reached.
    #[inline]
    pub fn is_over_limit(&self) -> bool {
        self.in_use_bytes() >= self.limit_bytes()
    }

    pub(crate) fn limit_to(&self, limit_bytes: usize, cached_bytes_max: usize) {
        self.0.group.limit_to(limit_bytes, cached_bytes_max);
    }

    #[cfg(test)]
    pub(super) fn cached_bytes(&self) -> usize {
        LOCAL.with_borrow(|local| local.unused.bytes)
    }
}

impl std::fmt::Debug for BufferPoolCounters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (in_use, limit) = (self.in_use_bytes(), self.limit_bytes());
        write!(f, "Pool({in_use} of {limit} bytes)")
    }
}

/// Counts other memory, such as a response in a `Vec`, as in use by the group of the thread that
/// created this, until it is dropped on any thread.
pub struct MemoryCharge {
    home: &'static BufferPoolState,
    bytes: usize,
}

impl MemoryCharge {
    /// Counts `bytes` as in use.
    pub fn new(bytes: usize) -> Self {
        let BufferPoolCounters(home) = pool();
        home.account(bytes as isize);
        Self { home, bytes }
    }

    /// Changes the number of counted bytes.
    pub fn resize(&mut self, bytes: usize) {
        self.home.account(bytes as isize - self.bytes as isize);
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

/// An empty block of `capacity` bytes: an unused one of this thread or of its group, or a new one.
pub(super) fn take(capacity: usize) -> Block {
    LOCAL.with_borrow_mut(|local| {
        let home = local.home;
        home.account(capacity as isize);
        if !local.unused.has(capacity) {
            local.collect_returned();
        }
        if let Some(mut block) = (local.unused.take(capacity)).or_else(|| home.group.take(capacity))
        {
            block.home = home;
            return block;
        }
        Box::new(PooledBufferBlock {
            memory: RawBufferAllocation::new(capacity),
            start: 0,
            filled: 0,
            home,
        })
    })
}

/// Whether this thread has an unused block of `capacity` bytes.
pub(super) fn has(capacity: usize) -> bool {
    LOCAL.with_borrow_mut(|local| {
        local.collect_returned();
        local.unused.has(capacity)
    })
}

/// Returns memory to its pool, or to its group if the pool is full or its thread has ended.
pub(super) fn give_back(mut block: Block) {
    let home = block.home;
    home.account(-(block.memory.len() as isize));
    (block.start, block.filled) = (0, 0);
    if cfg!(debug_assertions) {
        block.memory.bytes_mut().fill(POISON);
    }
    if !home.is_own() {
        return home.accept(block);
    }
    // If this thread is ending, its pool is already dropped, and the memory is freed with the
    // closure.
    let _ = LOCAL.try_with(|local| local.borrow_mut().keep(block));
}

impl PooledBufferBlock {
    /// Grows mapped memory in place.
    pub(super) fn grow(&mut self, capacity: usize) {
        self.home.account((capacity - self.memory.len()) as isize);
        self.memory.grow(capacity);
    }
}

impl BufferPoolState {
    /// Adds to the bytes in use of this pool's group: through the calling thread's counter, if it is a member.
    fn account(&self, bytes: isize) {
        let Some(own) = HOME.get().filter(|own| ptr::eq(own.group, self.group)) else {
            return self.group.add(bytes);
        };
        let unreported = own.unreported_bytes.load(Relaxed) + bytes;
        own.unreported_bytes.store(unreported, Relaxed);
        if unreported.unsigned_abs() >= self.group.step_bytes.load(Relaxed) {
            own.report();
        }
    }

    /// On the pool's own thread.
    fn report(&self) {
        self.group.add(self.unreported_bytes.load(Relaxed));
        self.unreported_bytes.store(0, Relaxed);
    }

    fn accept(&self, block: Block) {
        let mut returned = self.returned();
        let bytes = returned.bytes + block.memory.len();
        let fits = bytes <= self.group.own_cached_bytes_max.load(Relaxed);
        if returned.closed || !fits || class_index(block.memory.len()).is_none() {
            drop(returned);
            return self.group.keep(block);
        }
        returned.bytes = bytes;
        returned.blocks.push(block);
    }

    fn is_own(&self) -> bool {
        HOME.get().is_some_and(|own| ptr::eq(own, self))
    }

    fn returned(&self) -> MutexGuard<'_, BuffersReturnedByOtherThreads> {
        self.returned.lock().expect("lock poisoned")
    }
}

impl ThreadLocalFreeBufferCache {
    fn new(PoolGroup(group): PoolGroup) -> Self {
        let home: &BufferPoolState = Box::leak(Box::new(BufferPoolState {
            group,
            unreported_bytes: AtomicIsize::new(0),
            returned: Mutex::default(),
        }));
        HOME.set(Some(home));
        let unused = FreeBlocks::default();
        Self { home, unused }
    }

    fn keep(&mut self, block: Block) {
        let group = self.home.group;
        let bytes_max = group.own_cached_bytes_max.load(Relaxed);
        self.unused.keep(block, bytes_max, |it| group.keep(it));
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
        self.home.report();
        if self.home.is_own() {
            HOME.set(None);
        }
        let mut returned = self.home.returned();
        returned.closed = true;
        returned.blocks.clear();
    }
}
