//! Checks which parts of a file are in the page cache, since a `sendfile` of other parts would
//! block, and loads and drops them.
//!
//! `cachestat(2)` (6.5 and newer) counts the cached pages of a range. On older kernels, single
//! bytes are read without blocking. Neither works on overlayfs, which containers without a volume
//! use: there the pages belong to the underlying file. A map of the range uses those pages too, so
//! `mincore(2)` reports them. It costs ten times as much, so it is used last.
//!
//! Only one byte or page is checked in each part that readahead loads as a whole. This detects
//! ranges that were never read or were evicted, but may miss a single evicted page.

use crate::descriptor::SharedFd;
use crate::file::position_for_call;
use memmap2::MmapOptions;
use rustix::fs::{Advice, fadvise, sendfile};
use rustix::io::{Errno, ReadWriteFlags, pread, preadv2};
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// The kernel's default readahead window.
const READAHEAD_BYTES: u64 = 128 << 10;

#[repr(C)]
struct CachestatSyscallRange {
    offset: u64,
    len: u64,
}

#[repr(C)]
#[derive(Default)]
struct CachestatSyscallResult {
    cached: u64,
    dirty: u64,
    writeback: u64,
    evicted: u64,
    recently_evicted: u64,
}

/// cachestat's number, the same on all architectures.
const SYS_CACHESTAT: libc::c_long = 451;
/// Set when the kernel or a sandbox does not support cachestat.
static NO_CACHESTAT: AtomicBool = AtomicBool::new(false);

/// Whether all of the range is in the page cache, and loaded.
pub(crate) fn is_cached(descriptor: &SharedFd, position: u64, len: u64) -> bool {
    if len == 0 {
        return true;
    }
    let pages = pages_of(position, len);
    match cache_stat(descriptor, position, len) {
        None => is_cached_by_probing(descriptor, position, len),
        Some(stat) if stat.cached == 0 => is_cached_in_map(descriptor, position, len),
        Some(stat) if stat.cached < pages => false,
        Some(stat) if stat.dirty >= pages => true,
        // Pages that readahead is still loading are counted too. It loads them in order.
        Some(_) => is_cached_by_probing(descriptor, position + len - 1, 1),
    }
}

/// Whether a read of the range has no page to load. True if that is not known: kernels without
/// cachestat load nothing for a read with RWF_NOWAIT.
pub(crate) fn has_pages(descriptor: &SharedFd, position: u64, len: u64) -> bool {
    if len == 0 {
        return true;
    }
    match cache_stat(descriptor, position, len) {
        None => true,
        Some(stat) if stat.cached == 0 => is_cached_in_map(descriptor, position, len),
        Some(stat) => stat.cached >= pages_of(position, len),
    }
}

/// Loads a range without copying it, and waits for that. `POSIX_FADV_WILLNEED` would use single pages in place of
/// large folios, and five times the CPU time. Errors are left to the read that follows.
pub(crate) fn load(descriptor: &SharedFd, range: Range<u64>) {
    let Ok(sink) = std::fs::File::options().write(true).open("/dev/null") else {
        return;
    };
    advise(descriptor, &range, Advice::Sequential);
    let (mut offset, len) = (range.start, range.end - range.start);
    let _ = sendfile(sink, descriptor, Some(&mut offset), len as usize);
}

/// Drops the clean pages of a range. Blocking.
pub(crate) fn evict(descriptor: &SharedFd, range: Range<u64>) {
    advise(descriptor, &range, Advice::DontNeed);
}

fn advise(descriptor: &SharedFd, range: &Range<u64>, advice: Advice) {
    // A length of 0 would mean the rest of the file.
    if let Some(len) = NonZeroU64::new(range.end.saturating_sub(range.start)) {
        let _ = fadvise(descriptor, range.start, Some(len), advice);
    }
}

/// The number of pages that a range touches.
fn pages_of(position: u64, len: u64) -> u64 {
    (position + len - 1) / page_bytes() - position / page_bytes() + 1
}

/// The page size of this kernel: 4 KiB, or up to 64 KiB on arm64.
pub(crate) fn page_bytes() -> u64 {
    static BYTES: OnceLock<u64> = OnceLock::new();
    // SAFETY: sysconf takes no pointers.
    *BYTES.get_or_init(|| unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as u64)
}

fn cache_stat(descriptor: &SharedFd, position: u64, len: u64) -> Option<CachestatSyscallResult> {
    if NO_CACHESTAT.load(Ordering::Relaxed) {
        return None;
    }
    let range = CachestatSyscallRange {
        offset: position,
        len,
    };
    let mut stat = CachestatSyscallResult::default();
    // SAFETY: both structures are laid out as the kernel's and live through the call.
    let rc = unsafe { libc::syscall(SYS_CACHESTAT, descriptor.raw(), &range, &mut stat, 0) };
    if rc != 0 {
        NO_CACHESTAT.store(true, Ordering::Relaxed);
    }
    (rc == 0).then_some(stat)
}

fn is_cached_by_probing(descriptor: &SharedFd, position: u64, len: u64) -> bool {
    let mut byte = [0];
    let mut places = probe_positions(position, len);
    places.all(|at| matches!(read_without_waiting(descriptor, &mut byte, at), Ok(Some(_))))
        || is_cached_in_map(descriptor, position, len)
}

fn is_cached_in_map(descriptor: &SharedFd, position: u64, len: u64) -> bool {
    let start = position / page_bytes() * page_bytes();
    let bytes = (position + len - start) as usize;
    // Its pages are never read.
    let Ok(map) = MmapOptions::new()
        .offset(start)
        .len(bytes)
        .map_raw_read_only(descriptor.raw())
    else {
        return false;
    };
    probe_positions(position, len).all(|at| {
        let mut page = 0;
        let within = (at - start) / page_bytes() * page_bytes();
        // SAFETY: the page is in the mapping, and the kernel writes one byte a page.
        let rc =
            unsafe { libc::mincore(map.as_mut_ptr().add(within as usize).cast(), 1, &mut page) };
        rc == 0 && page & 1 == 1
    })
}

/// The first byte of the range, the first byte of each further readahead window, and the last byte.
fn probe_positions(position: u64, len: u64) -> impl Iterator<Item = u64> {
    let last = position + len - 1;
    let next = move |at: &u64| {
        (*at < last).then(|| last.min((at / READAHEAD_BYTES + 1) * READAHEAD_BYTES))
    };
    std::iter::successors(Some(position), next)
}

/// Whether a read at this position would wait now.
pub(crate) fn would_wait(descriptor: &SharedFd, position: u64) -> bool {
    read_nowait(descriptor, &mut [0], position) == Err(Errno::AGAIN)
}

/// Reads from the page cache; `None` if the data is not cached, and at the end of the file.
pub(crate) fn read_without_waiting(
    descriptor: &SharedFd,
    into: &mut [u8],
    position: u64,
) -> io::Result<Option<usize>> {
    match read_nowait(descriptor, into, position) {
        Err(Errno::AGAIN) => Ok(None),
        // A file system without non-blocking reads, such as overlayfs.
        Err(Errno::OPNOTSUPP) => {
            let is_cached =
                !into.is_empty() && is_cached_in_map(descriptor, position, into.len() as u64);
            let read = is_cached.then(|| pread(descriptor, into, position));
            Ok(read.transpose()?)
        }
        // Linux 5.9 and 5.10 may return this for data that is not cached.
        Ok(0) => Ok(None),
        read => Ok(Some(read?)),
    }
}

fn read_nowait(descriptor: &SharedFd, into: &mut [u8], position: u64) -> Result<usize, Errno> {
    // The kernel would take -1 for the descriptor's own position.
    position_for_call(position).map_err(|_| Errno::INVAL)?;
    let vectors = &mut [IoSliceMut::new(into)];
    preadv2(descriptor, vectors, position, ReadWriteFlags::NOWAIT)
}

/// Writes the changed pages of a file to its device, and drops all its pages. This commits no journal, which
/// appends to other files might wait for, so the file is not durable yet. Blocks.
pub fn write_back_and_evict(file: &std::fs::File) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    write_back(file, 0, 0, flags)?;
    let _ = fadvise(file, 0, None, Advice::DontNeed);
    Ok(())
}

/// `sync_file_range(2)`. A length of 0 is the rest of the file.
pub(crate) fn write_back(file: impl AsFd, offset: i64, len: i64, flags: u32) -> io::Result<()> {
    // SAFETY: the call takes no pointers.
    match unsafe { libc::sync_file_range(file.as_fd().as_raw_fd(), offset, len, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: u64 = 1 << 20;

    /// A file whose pages are all dirty, so that the kernel does not evict them.
    fn written_file() -> (tempfile::NamedTempFile, SharedFd) {
        let mut file = tempfile::NamedTempFile::new_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        io::Write::write_all(&mut file, &vec![7; BYTES as usize]).unwrap();
        let descriptor = SharedFd::new(file.reopen().unwrap().into());
        (file, descriptor)
    }

    #[test]
    fn every_method_detects_cached_pages() {
        let (_file, descriptor) = written_file();
        for probe in [is_cached, is_cached_by_probing, is_cached_in_map] {
            assert!(probe(&descriptor, 0, BYTES));
            assert!(probe(&descriptor, BYTES - 1, 1));
        }
    }

    #[test]
    fn a_map_detects_pages_that_were_never_read() {
        let (file, descriptor) = written_file();
        file.as_file().set_len(64 * BYTES).unwrap();
        assert!(!is_cached_in_map(&descriptor, 0, 64 * BYTES));
        assert!(!is_cached_in_map(&descriptor, 63 * BYTES, 1));
    }

    #[test]
    fn evicted_pages_are_not_reported_as_cached() {
        for probe in [is_cached, is_cached_by_probing] {
            let (file, descriptor) = written_file();
            file.as_file().sync_all().unwrap();
            fadvise(file.as_file(), 0, None, Advice::DontNeed).unwrap();
            // The kernel may ignore the advice, and a probing read starts to load the pages.
            assert!(!probe(&descriptor, 0, BYTES) || is_cached_in_map(&descriptor, 0, BYTES));
        }
    }
}
