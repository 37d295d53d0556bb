//! Allocates all memory of a virtual machine before the measurement.
//!
//! A hypervisor allocates a guest's memory page by page, when the guest first writes to it. On the
//! development machine this costs 3 CPU-seconds per GB, so a broker that fills new page cache would
//! pay five times the usual cost of a write. All free memory is therefore written to and freed
//! once, and again before each run as much as the run will use.

use crate::machine::memory_kib;

/// Memory that is not touched, so that nothing is evicted.
const LEAVE_KIB: u64 = 1024 * 1024;
/// The size of an allocation.
const CHUNK_BYTES: usize = 64 * 1024 * 1024;

/// Writes to almost all free memory, and frees it.
pub fn touch_free() {
    let bytes = free_bytes();
    eprintln!("touching {} MiB of free memory", bytes / 1024 / 1024);
    touch(bytes);
}

/// Writes to up to `bytes_max` bytes of free memory. A guest that reports free pages returns them
/// to its hypervisor within seconds.
pub fn touch_again(bytes_max: u64) {
    touch(free_bytes().min(bytes_max));
}

fn touch(bytes: u64) {
    let touched: Vec<Vec<u8>> = (0..bytes / CHUNK_BYTES as u64)
        .map(|_| vec![1; CHUNK_BYTES])
        .collect();
    // Prevents the compiler from removing the writes.
    std::hint::black_box(&touched);
}

fn free_bytes() -> u64 {
    memory_kib("MemFree").saturating_sub(LEAVE_KIB) * 1024
}
