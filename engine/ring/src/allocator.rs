//! A global allocator that lets a runtime's thread reuse the small blocks that it has freed.
//!
//! glibc keeps seven freed blocks of each size up to 1 KiB for a thread. A shard has more requests in progress
//! than that, and larger ones, so most allocations would search the heap. That gets slower as the heap gets
//! more holes, for example after 10,000 ACLs were created.
//!
//! Invariant: every block comes from the system's allocator, with the layout of its size class if it has one.
//! Any thread can therefore free it, or keep it.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr;
use std::time::Duration;

/// The alignment of cached blocks, and the difference between two size classes.
const ALIGN_BYTES: usize = 16;
/// The smallest class. The sizes are those to which glibc rounds, so they take no more memory.
const SMALLEST_BYTES: usize = 24;
/// Up to about 8 KiB.
const CLASSES: usize = 512;
/// How often a thread frees all of its blocks. Those of a large request lie far apart, and would otherwise stay
/// in use for small ones.
pub(crate) const RELEASE_INTERVAL: Duration = Duration::from_secs(1);
/// A thread that has more frees all of its blocks at once.
const CACHED_BYTES_MAX: usize = 512 * 1024;

/// For `#[global_allocator]`. Threads without a runtime use the system's allocator for every block.
///
/// Its methods are not inline, since the program's own crate is optimised for size.
#[derive(Debug)]
pub struct CachingAllocator;

/// The freed blocks of a thread. It has no destructor, which could allocate.
struct AllocatorThreadFreeLists {
    is_enabled: Cell<bool>,
    bytes: Cell<usize>,
    /// The last freed block of each class, or null. Each block begins with the address of the one before it.
    last: [Cell<*mut u8>; CLASSES],
}

thread_local! {
    static FREED: AllocatorThreadFreeLists = const {
        AllocatorThreadFreeLists {
            is_enabled: Cell::new(false),
            bytes: Cell::new(0),
            last: [const { Cell::new(ptr::null_mut()) }; CLASSES],
        }
    };
}

/// Lets the calling thread keep blocks, until [`stop_caching`].
pub(crate) fn start_caching() {
    FREED.with(|freed| freed.is_enabled.set(true));
}

/// Frees the blocks of the calling thread.
pub(crate) fn release_cached() {
    FREED.with(AllocatorThreadFreeLists::release_all);
}

/// Frees the blocks of the calling thread, which keeps no more.
pub(crate) fn stop_caching() {
    FREED.with(|freed| freed.is_enabled.set(false));
    release_cached();
}

#[inline]
fn class_of(size: usize, align: usize) -> Option<usize> {
    let class = size.saturating_sub(SMALLEST_BYTES).div_ceil(ALIGN_BYTES);
    (class < CLASSES && align <= ALIGN_BYTES).then_some(class)
}

#[inline]
fn layout_of(class: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and the size of a class is small.
    unsafe { Layout::from_size_align_unchecked(SMALLEST_BYTES + class * ALIGN_BYTES, ALIGN_BYTES) }
}

impl AllocatorThreadFreeLists {
    #[inline]
    fn pop(&self, class: usize) -> Option<*mut u8> {
        let block = Some(self.last[class].get()).filter(|block| !block.is_null())?;
        // SAFETY: the list owns the block, and `push` has written an address there.
        let next = unsafe { block.cast::<*mut u8>().read() };
        self.last[class].set(next);
        self.bytes.update(|bytes| bytes - layout_of(class).size());
        Some(block)
    }

    /// # Safety
    /// `block` is of this class, and nothing uses it any more.
    #[inline]
    unsafe fn push(&self, class: usize, block: *mut u8) {
        if self.bytes.get() > CACHED_BYTES_MAX {
            self.release_all();
        }
        let before = self.last[class].replace(block);
        // SAFETY: the block is ours, aligned, and larger than an address.
        unsafe { block.cast::<*mut u8>().write(before) };
        self.bytes.update(|bytes| bytes + layout_of(class).size());
    }

    #[cold]
    fn release_all(&self) {
        for class in 0..CLASSES {
            while let Some(block) = self.pop(class) {
                // SAFETY: the system's allocator has returned it for this layout.
                unsafe { System.dealloc(block, layout_of(class)) };
            }
        }
    }
}

// SAFETY: a block of a class is at least as large and as aligned as any layout of that class. It is either in
// one list or in use, and the system's allocator gets it back with the layout that it was allocated with.
unsafe impl GlobalAlloc for CachingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let class = class_of(layout.size(), layout.align());
        let cached = class.and_then(|class| FREED.with(|freed| freed.pop(class)));
        // SAFETY: neither layout has the size zero.
        cached.unwrap_or_else(|| unsafe { System.alloc(class.map_or(layout, layout_of)) })
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        FREED.with(|freed| match class_of(layout.size(), layout.align()) {
            // SAFETY: the caller gives up a block that was allocated for this layout.
            Some(class) if freed.is_enabled.get() => unsafe { freed.push(class, block) },
            // SAFETY: as above.
            class => unsafe { System.dealloc(block, class.map_or(layout, layout_of)) },
        });
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the size is not zero, and a block that is returned has at least that size.
        unsafe {
            if class_of(layout.size(), layout.align()).is_none() {
                return System.alloc_zeroed(layout);
            }
            let block = self.alloc(layout);
            if !block.is_null() {
                block.write_bytes(0, layout.size());
            }
            block
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        let [old, new] = [layout.size(), new_size].map(|size| class_of(size, layout.align()));
        // SAFETY: the caller owns the block, and promises that the new size is valid with its alignment. Two
        // blocks in use do not overlap.
        unsafe {
            if old.is_none() && new.is_none() {
                return System.realloc(block, layout, new_size);
            }
            if old == new {
                return block;
            }
            let moved = self.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(block, layout.size().min(new_size));
                self.dealloc(block, layout);
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use test_rng::Rng;

    use super::*;

    fn cached_bytes() -> usize {
        FREED.with(|freed| freed.bytes.get())
    }

    #[test]
    fn a_freed_block_is_kept_only_while_the_thread_has_a_runtime() {
        let layout = Layout::new::<[u8; 2000]>();
        // SAFETY: each block is freed once, with its layout.
        unsafe {
            CachingAllocator.dealloc(CachingAllocator.alloc(layout), layout);
            assert_eq!(cached_bytes(), 0);
            let runtime = crate::Runtime::new(crate::RuntimeOptions::default()).unwrap();
            let block = CachingAllocator.alloc(layout);
            CachingAllocator.dealloc(block, layout);
            assert_eq!(cached_bytes(), 2008);
            assert_eq!((CachingAllocator.alloc(layout), cached_bytes()), (block, 0));
            CachingAllocator.dealloc(block, layout);
            drop(runtime);
        }
        assert_eq!(cached_bytes(), 0);
    }

    #[test]
    fn blocks_keep_their_contents_and_the_cache_its_limit() {
        let mut rng = Rng::scrambled(1);
        let size = |rng: &mut Rng| {
            let max = rng.one_of(&[50, 9000, 20_000]);
            1 + rng.below(max)
        };
        let mut blocks: Vec<(*mut u8, Layout, u8)> = Vec::new();
        start_caching();
        for step in 0..20_000 {
            // SAFETY: each block is used within its size, and freed once with its layout.
            unsafe {
                let has = |block: *mut u8, size: usize, byte: u8| {
                    std::slice::from_raw_parts(block, size) == vec![byte; size]
                };
                let (block, layout) = if blocks.is_empty() || step % 2000 < 700 && step < 18_000 {
                    let layout = Layout::from_size_align(size(&mut rng), 1 << rng.below(7));
                    let layout = layout.unwrap();
                    let block = CachingAllocator.alloc_zeroed(layout);
                    assert!(has(block, layout.size(), 0));
                    (block, layout)
                } else {
                    let (block, old, byte) = blocks.swap_remove(rng.below(blocks.len()));
                    assert!(has(block, old.size(), byte));
                    if step % 3 > 0 {
                        CachingAllocator.dealloc(block, old);
                        continue;
                    }
                    let new = Layout::from_size_align(size(&mut rng), old.align()).unwrap();
                    let block = CachingAllocator.realloc(block, old, new.size());
                    assert!(has(block, old.size().min(new.size()), byte));
                    (block, new)
                };
                assert!(block.addr().is_multiple_of(layout.align()));
                block.write_bytes(step as u8, layout.size());
                blocks.push((block, layout, step as u8));
            }
            assert!(cached_bytes() <= CACHED_BYTES_MAX + layout_of(CLASSES).size());
        }
        stop_caching();
    }
}
