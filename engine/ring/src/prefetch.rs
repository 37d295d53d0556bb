//! Begins to load memory into the CPU's cache, without waiting for it.
//!
//! Between two appends to a partition, the kernel's work and other partitions evict its state. Code that then follows
//! pointers waits for one cache line after the other, although a CPU can load about ten at a time.
//!
//! These are only hints: they accept any address, and change no result. They do nothing on other CPUs than x86-64.

const LINE_BYTES: usize = 64;

/// Loads all of the value at an address.
#[inline]
pub fn value<T>(at: *const T) {
    bytes(at.cast(), size_of::<T>());
}

/// Loads the value of an `Rc` or `Arc`, and the two reference counts before it.
#[inline]
pub fn shared<T>(at: *const T) {
    let counts = 2 * size_of::<usize>();
    bytes(
        at.cast::<u8>().wrapping_sub(counts),
        counts + size_of::<T>(),
    );
}

/// Loads the last element of a list, and the place of the next one.
#[inline]
pub fn end<T>(last: Option<&T>) {
    if let Some(last) = last {
        bytes(std::ptr::from_ref(last).cast(), 2 * size_of::<T>());
    }
}

/// Takes the last of some unused values, and loads the one that is taken next.
#[inline]
pub fn pop<T>(unused: &mut Vec<Box<T>>) -> Option<Box<T>> {
    if let [.., next, _] = &unused[..] {
        value(&**next);
    }
    unused.pop()
}

/// Loads `len` bytes.
#[inline]
pub fn bytes(start: *const u8, len: usize) {
    for number in 0..len.div_ceil(LINE_BYTES) {
        line(start.wrapping_add(number * LINE_BYTES));
    }
    line(start.wrapping_add(len.saturating_sub(1)));
}

#[inline]
pub(crate) fn line(at: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch accepts any address, and every x86-64 CPU has it.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(at.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = at;
}
