//! A file mapped for reading, where unreadable pages cause an error instead of ending the process.
//!
//! If a page cannot be loaded (failing disk, truncated file), the kernel sends SIGBUS to the thread
//! that accesses it. The signal handler replaces the map by zeroes and lets the thread continue,
//! and [`MappedFile::read`] then returns an error instead of the result. A SIGBUS anywhere else ends
//! the process as usual.
//!
//! Invariant: the bytes of a map are only accessed in [`MappedFile::read`].

use crate::disk::MountedFileSystem;
use crate::page_cache::page_bytes;
use memmap2::{Mmap, MmapOptions};
use std::cell::Cell;
use std::fs::File;
use std::hint::black_box;
use std::io;
use std::mem::ManuallyDrop;
use std::ptr;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering, compiler_fence};

/// The smallest page size of any machine.
const PAGE_BYTES_MIN: usize = 4096;

/// The beginning of a file, mapped for reading. The file may be closed.
#[derive(Debug)]
pub struct MappedFile {
    pages: ManuallyDrop<Mmap>,
    disk: MountedFileSystem,
    /// A page could not be read, and the map was replaced by zeroes.
    broken: AtomicBool,
}

thread_local! {
    /// The map that this thread reads.
    static READING: Cell<*const MappedFile> = const { Cell::new(ptr::null()) };
}

impl MappedFile {
    /// Maps the first `len` bytes of a file and reads them ahead, which may wait for the disk.
    pub fn new(file: &File, len: usize) -> io::Result<Self> {
        static HANDLER: Once = Once::new();
        HANDLER.call_once(handle_bus_errors);
        // Some file systems do not support shared maps, and a read-only map can be private.
        // SAFETY: the file is not written to below `len`; where it is all the same, entries are wrong, and any
        // bytes are valid. The handler covers a truncation.
        let pages = unsafe { MmapOptions::new().len(len).map_copy_read_only(file)? };
        let map = Self {
            disk: MountedFileSystem::of_file(file),
            pages: ManuallyDrop::new(pages),
            broken: AtomicBool::new(false),
        };
        map.load()?;
        Ok(map)
    }

    /// Loads the pages that are not in memory, which may wait for the disk.
    pub fn load(&self) -> io::Result<()> {
        // MAP_POPULATE would retry a page of a failing disk forever.
        self.read(|bytes| {
            for page in bytes.chunks(PAGE_BYTES_MIN) {
                black_box(page[0]);
            }
        })
    }

    /// Whether all pages are in memory, so that [`MappedFile::read`] does not wait for the disk.
    pub fn is_loaded(&self) -> bool {
        let mut pages = [0; 1024];
        let page_bytes = page_bytes() as usize;
        let step = pages.len() * page_bytes;
        self.pages.chunks(step).all(|range| {
            let (start, bytes) = (range.as_ptr().cast_mut(), range.len());
            // SAFETY: the range is in the mapping, and `pages` has a byte for each of its pages.
            let rc = unsafe { libc::mincore(start.cast(), bytes, pages.as_mut_ptr()) };
            let pages = &pages[..bytes.div_ceil(page_bytes)];
            rc != 0 || pages.iter().all(|page| page & 1 == 1)
        })
    }

    /// Returns the result of `inspect`, which gets the bytes. An error if some of them could not be
    /// read; `inspect` then saw zeroes. Blocks while evicted pages are loaded.
    pub fn read<T>(&self, inspect: impl FnOnce(&[u8]) -> T) -> io::Result<T> {
        let outer = READING.replace(self);
        // The handler runs on this thread, and must see the value set before the first access.
        compiler_fence(Ordering::SeqCst);
        let found = inspect(&self.pages);
        compiler_fence(Ordering::SeqCst);
        READING.set(outer);
        match self.is_broken() {
            true => Err(io::Error::from_raw_os_error(libc::EIO)),
            false => Ok(found),
        }
    }

    /// Whether a page could not be read: the file must be mapped again.
    pub fn is_broken(&self) -> bool {
        self.broken.load(Ordering::SeqCst)
    }
}

impl Drop for MappedFile {
    fn drop(&mut self) {
        // SAFETY: the field is not used again.
        let pages = unsafe { ManuallyDrop::take(&mut self.pages) };
        self.disk.release(pages);
    }
}

fn handle_bus_errors() {
    // SAFETY: sigaction is plain data for which zeroes are valid; the handler has the signature that
    // SA_SIGINFO requires, and makes no call that a handler may not.
    let rc = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = on_bus_error as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigaction(libc::SIGBUS, &action, ptr::null_mut())
    };
    assert_eq!(rc, 0, "setting a SIGBUS handler succeeds");
}

extern "C" fn on_bus_error(
    signal: libc::c_int,
    info: *mut libc::siginfo_t,
    _context: *mut libc::c_void,
) {
    // SAFETY: the map that is being read lives until `read` returns, on this very thread, and
    // nothing else is in the range that is replaced.
    let replaced = unsafe {
        READING.get().as_ref().is_some_and(|map| {
            let (start, at) = (map.pages.as_ptr() as usize, (*info).si_addr() as usize);
            // Set before the replacement, so that every thread that sees zeroes also sees the flag.
            (start..start + map.pages.len()).contains(&at) && {
                map.broken.store(true, Ordering::SeqCst);
                let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED;
                let start = map.pages.as_ptr().cast_mut().cast();
                libc::mmap(start, map.pages.len(), libc::PROT_READ, flags, -1, 0)
                    != libc::MAP_FAILED
            }
        })
    };
    if !replaced {
        // SAFETY: both may be called in a handler. The signal comes again once this returns.
        unsafe {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;

    use super::*;

    #[test]
    fn evicted_pages_are_detected_and_loaded_again() {
        const BYTES: usize = 5 << 20;
        let mut file = tempfile::tempfile_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        io::Write::write_all(&mut file, &vec![7; BYTES]).unwrap();
        file.sync_all().unwrap();
        let map = MappedFile::new(&file, BYTES).unwrap();
        assert!(map.is_loaded());
        // SAFETY: the pages of a read-only mapping are loaded again when they are read.
        unsafe {
            libc::madvise(
                map.pages.as_ptr().cast_mut().cast(),
                BYTES,
                libc::MADV_DONTNEED,
            );
            libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED);
        }
        assert!(!map.is_loaded());
        map.load().unwrap();
        assert!(map.is_loaded());
    }

    #[test]
    fn an_unreadable_page_breaks_only_its_map() {
        const BYTES: usize = 1 << 20;
        let files = [(); 2].map(|()| tempfile::tempfile().unwrap());
        let [map, other] = files.each_ref().map(|file| {
            file.set_len(BYTES as u64).unwrap();
            MappedFile::new(file, BYTES).unwrap()
        });
        let last = |bytes: &[u8]| bytes[BYTES - 1];
        assert_eq!(map.read(last).unwrap(), 0);
        files[0].set_len(1).unwrap();
        let error = map
            .read(|bytes| (last(bytes), other.read(last).unwrap()))
            .unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::EIO));
        assert!(map.is_broken() && map.read(|_| ()).is_err());
        assert_eq!(other.read(last).unwrap(), 0);
    }
}
