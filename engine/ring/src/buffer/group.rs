//! What the pools of several threads share: one limit for their memory in use, and the unused blocks that exceed a
//! thread's own part.
//!
//! A thread adds to the shared count only when its own has changed by a step, so small requests write no shared cache line.
//! Invariant: the count is wrong by less than a step for each other thread, which is at most 1/32 of the limit in all.

use std::sync::Mutex;
use std::sync::atomic::{AtomicIsize, AtomicUsize, Ordering::Relaxed};

use super::free_blocks::{Block, FreeBlocks};

const DEFAULT_LIMIT_BYTES: usize = 256 << 20;
const DEFAULT_CACHED_BYTES_MAX: usize = 64 << 20;
const STEP_BYTES_MAX: usize = 256 << 10;
/// Smaller blocks are not worth a lock, since the heap reuses them well.
const SHARED_BLOCK_BYTES_MIN: usize = 256 << 10;

/// Threads whose buffers have one limit. It is never freed, since buffers may outlive threads.
#[derive(Clone, Copy, Debug)]
pub struct PoolGroup(pub(super) &'static Group);

#[derive(Debug)]
pub(super) struct Group {
    pub(super) threads: usize,
    pub(super) limit_bytes: AtomicUsize,
    pub(super) step_bytes: AtomicUsize,
    /// The limit of each of a thread's two lists of unused blocks.
    pub(super) own_cached_bytes_max: AtomicUsize,
    shared_cached_bytes_max: AtomicUsize,
    in_use_bytes: Aligned<AtomicIsize>,
    unused: Aligned<Mutex<FreeBlocks>>,
}

/// Has two cache lines to itself.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Aligned<T>(T);

impl PoolGroup {
    /// A group for this number of threads, which join it with [`crate::RuntimeOptions::buffer_group`].
    pub fn new(threads: usize) -> PoolGroup {
        let group = Group {
            threads,
            limit_bytes: AtomicUsize::default(),
            step_bytes: AtomicUsize::default(),
            own_cached_bytes_max: AtomicUsize::default(),
            shared_cached_bytes_max: AtomicUsize::default(),
            in_use_bytes: Aligned::default(),
            unused: Aligned::default(),
        };
        group.limit_to(DEFAULT_LIMIT_BYTES, DEFAULT_CACHED_BYTES_MAX);
        PoolGroup(Box::leak(Box::new(group)))
    }
}

impl Group {
    pub(super) fn limit_to(&self, limit_bytes: usize, cached_bytes_max: usize) {
        let (own, shared) = match self.threads {
            1 => (cached_bytes_max, 0),
            threads => (cached_bytes_max / 4 / threads, cached_bytes_max / 2),
        };
        let step = STEP_BYTES_MAX.min(limit_bytes / 32 / self.threads);
        self.limit_bytes.store(limit_bytes, Relaxed);
        self.step_bytes.store(step, Relaxed);
        self.own_cached_bytes_max.store(own, Relaxed);
        self.shared_cached_bytes_max.store(shared, Relaxed);
    }

    pub(super) fn add(&self, bytes: isize) {
        self.in_use_bytes.0.fetch_add(bytes, Relaxed);
    }

    /// Negative if a thread has reported what it has freed before another has reported taking it.
    #[inline]
    pub(super) fn reported_bytes(&self) -> isize {
        self.in_use_bytes.0.load(Relaxed)
    }

    pub(super) fn take(&self, capacity: usize) -> Option<Block> {
        let take = || self.unused.0.lock().expect("lock poisoned").take(capacity);
        self.shares(capacity).then(take)?
    }

    /// Keeps a block for which its thread has no room, or frees it.
    pub(super) fn keep(&self, block: Block) {
        if self.shares(block.memory.len()) {
            // They are unmapped after the lock is released.
            let mut surplus = Vec::new();
            let bytes_max = self.shared_cached_bytes_max.load(Relaxed);
            let mut unused = self.unused.0.lock().expect("lock poisoned");
            unused.keep(block, bytes_max, |it| surplus.push(it));
        }
    }

    fn shares(&self, capacity: usize) -> bool {
        self.threads > 1 && capacity >= SHARED_BLOCK_BYTES_MIN
    }
}
