//! Files: positioned reads and syncs that do not block the calling thread. Those that may wait for the device run on the
//! threads of its file system, which all runtimes share. Writes are in `write`.
//!
//! Must not know segments or partitions. A [`File`] is shared, may be used on any thread with a
//! runtime, and has no position. The caller should have at most one write in flight per file: more
//! gain nothing, since the kernel locks the inode, and occupy workers.

use crate::buffer::PooledBuffer;
use crate::descriptor::SharedFd;
use crate::disk::{DiskCallKind, MountedFileSystem};
use crate::file_system::{self, FileSystemIoStrategy};
use crate::page_cache;
use crate::read_ahead::{READ_BYTES_MIN, Readers};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl, fdatasync, fstat, ftruncate};
use rustix::io::{Errno, pread};
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

pub use crate::file_system::{DIRECT_BLOCK_BYTES, RingOrInlineWriteMode, prefer_inline_writes};
pub use crate::write::FileWrite;

/// The flag for opening a file whose writes include an `fdatasync`. That of rustix is `O_SYNC`, which also syncs its times.
pub const O_DSYNC: i32 = libc::O_DSYNC;

/// Bytes per read in [`File::load_into_cache`].
const LOAD_BYTES: u64 = 256 << 10;

/// An open file whose reads, writes and syncs do not block the calling thread.
#[derive(Clone, Debug)]
pub struct File {
    pub(crate) descriptor: SharedFd,
    pub(crate) access: FileSystemIoStrategy,
}

#[derive(Debug, Default)]
pub(crate) struct CacheState {
    /// The page cache never contains the file's pages, not even after a read.
    never_cached: AtomicBool,
    /// It has contained some, so those that are missing after a read were evicted.
    was_cached: AtomicBool,
    readers: Mutex<Readers>,
}

impl File {
    /// Converts a file of the standard library. Blocking, like opening it.
    pub fn from_std(file: std::fs::File) -> Self {
        let disk = MountedFileSystem::of_file(&file);
        let descriptor = SharedFd::on_disk(file.into(), disk);
        keep_access_time(&descriptor);
        let access = file_system::of(&descriptor);
        Self { descriptor, access }
    }

    /// The file system that contains the file.
    #[inline]
    pub fn disk(&self) -> MountedFileSystem {
        self.descriptor.disk().expect("a file has a disk")
    }

    /// Whether its file system is known to suit blocks that are reserved beyond its end, and to free the unused ones
    /// when the file is truncated.
    pub fn gains_by_reserving(&self) -> bool {
        self.access.gains_by_reserving
    }

    /// Whether its file system is known to take large appends with `O_DIRECT` beside those through the page cache.
    pub fn gains_by_direct_writes(&self) -> bool {
        self.access.gains_by_direct_writes
    }

    /// Overrides the write path chosen for the file system.
    pub fn with_write_path(mut self, write_path: RingOrInlineWriteMode) -> Self {
        self.access.write_path = write_path;
        self
    }

    /// Appends exactly `len` bytes to `buffer`, which grows if necessary. `UnexpectedEof` if the
    /// file ends before.
    pub async fn read_exact_at(
        &self,
        mut buffer: PooledBuffer,
        len: usize,
        position: u64,
    ) -> (io::Result<()>, PooledBuffer) {
        buffer.reserve(len);
        let into = &mut buffer.spare_mut()[..len];
        // The read below reports an error.
        let mut done = self.try_read_at(into, position).ok().flatten().unwrap_or(0);
        buffer.advance(done);
        if done == len {
            return (Ok(()), buffer);
        }
        let descriptor = self.descriptor.clone();
        let read_rest = move || {
            while done < len {
                let into = &mut buffer.spare_mut()[..len - done];
                match pread(&descriptor, into, position + done as u64) {
                    Ok(0) => return (Err(io::ErrorKind::UnexpectedEof.into()), buffer),
                    Ok(bytes) => {
                        buffer.advance(bytes);
                        done += bytes;
                    }
                    Err(Errno::INTR) => {}
                    Err(errno) => return (Err(errno.into()), buffer),
                }
            }
            (Ok(()), buffer)
        };
        self.disk().offload(DiskCallKind::Read, read_rest).await
    }

    /// Reads from the page cache without blocking. `None` if the data is not cached, and perhaps if
    /// the file ends before.
    pub fn try_read_at(&self, into: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        if self.descriptor.is_being_truncated()
            || !page_cache::has_pages(&self.descriptor, position, into.len() as u64)
        {
            return Ok(None);
        }
        page_cache::read_without_waiting(&self.descriptor, into, position)
    }

    /// Whether all of the range is in the page cache, so that `sendfile` or a read of it does not
    /// wait for the disk.
    pub fn is_cached(&self, position: u64, len: u64) -> bool {
        page_cache::is_cached(&self.descriptor, position, len)
    }

    /// Loads the range into the page cache without blocking the thread. Returns false if the file
    /// is never cached (ZFS, DAX, FUSE without a cache), which is remembered, or is being truncated.
    pub(crate) async fn ensure_cached(&self, position: u64, len: u64) -> io::Result<bool> {
        let cache = self.descriptor.cache();
        if cache.never_cached.load(Ordering::Relaxed) || self.descriptor.is_being_truncated() {
            return Ok(false);
        }
        let mut is_cached = self.is_cached(position, len);
        if !is_cached {
            let descriptor = self.descriptor.clone();
            let load = move || page_cache::load(&descriptor, position..position + len);
            self.disk().offload(DiskCallKind::Read, load).await;
            is_cached = self.is_cached(position, len);
        }
        if !is_cached {
            self.load_into_cache(position, len).await?;
            is_cached = self.is_cached(position, len);
        }
        if !cache.was_cached.load(Ordering::Relaxed) {
            cache.was_cached.store(is_cached, Ordering::Relaxed);
            cache.never_cached.store(!is_cached, Ordering::Relaxed);
        }
        Ok(is_cached)
    }

    /// Runs a blocking `call` that truncates the file. Meanwhile runtimes leave all reads to helper threads: even one of
    /// cached pages may start readahead, which waits for the truncation, and that may wait for the device.
    pub fn truncate_with<T>(&self, call: impl FnOnce() -> T) -> T {
        self.descriptor.truncate_with(call)
    }

    /// Announces a read. If it is not cached, it and what follows it are loaded in the background (`read_ahead`).
    pub fn read_ahead(&self, position: u64, len: u64) {
        if len < READ_BYTES_MIN || self.descriptor.cache().never_cached.load(Ordering::Relaxed) {
            return;
        }
        // Nothing is missing beyond the end of the file.
        let is_cached = |range: &Range<u64>| {
            let has = |end: u64| {
                page_cache::has_pages(
                    &self.descriptor,
                    range.start,
                    end.saturating_sub(range.start),
                )
            };
            has(range.end) || self.len().is_ok_and(|end| end < range.end && has(end))
        };
        let mut readers = self
            .descriptor
            .cache()
            .readers
            .lock()
            .expect("lock poisoned");
        if let Some(step) = readers.on_read(position..position + len, is_cached) {
            let descriptor = self.descriptor.clone();
            self.disk().start(DiskCallKind::ReadAhead, move || {
                page_cache::evict(&descriptor, step.drop);
                page_cache::load(&descriptor, step.load);
            });
        }
    }

    /// Waits until no write holds the lock that reads need on XFS. A write keeps it while it waits for
    /// the disk, and `sendfile` would block the thread as long.
    pub(crate) async fn wait_for_read_lock(&self, position: u64) -> io::Result<()> {
        while self.access.reads_lock && page_cache::would_wait(&self.descriptor, position) {
            self.load_into_cache(position, 1).await?;
        }
        Ok(())
    }

    /// Loads the range into the page cache without blocking the thread.
    pub async fn load_into_cache(&self, position: u64, len: u64) -> io::Result<()> {
        let descriptor = self.descriptor.clone();
        let load = move || {
            let mut unused = vec![0; LOAD_BYTES.min(len) as usize];
            for at in (position..position + len).step_by(LOAD_BYTES as usize) {
                let bytes = LOAD_BYTES.min(position + len - at) as usize;
                pread(&descriptor, &mut unused[..bytes], at)?;
            }
            Ok(())
        };
        self.disk().offload(DiskCallKind::Read, load).await
    }

    /// Makes the contents durable, and the metadata needed to read them.
    pub async fn fdatasync(&self) -> io::Result<()> {
        let sync = |file: &SharedFd| Ok(fdatasync(file)?);
        self.call(DiskCallKind::Sync, sync).await
    }

    /// Starts the writeback of the range, so that dirty pages do not accumulate. Does not make it
    /// durable.
    pub async fn sync_range(&self, offset: u64, len: u32) -> io::Result<()> {
        let (offset, flags) = (position_for_call(offset)?, libc::SYNC_FILE_RANGE_WRITE);
        let start = move |file: &SharedFd| page_cache::write_back(file, offset, len.into(), flags);
        self.call(DiskCallKind::Sync, start).await
    }

    /// Sets the length.
    pub async fn truncate(&self, len: u64) -> io::Result<()> {
        let truncate = move |file: &SharedFd| Ok(ftruncate(file, len)?);
        self.call(DiskCallKind::Write, truncate).await
    }

    /// The file's length. Does not block, since the inode is in memory.
    pub fn len(&self) -> io::Result<u64> {
        Ok(fstat(self)?.st_size as u64)
    }

    /// Whether the file is empty.
    pub fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Another descriptor of the same open file, for code outside the runtime.
    pub fn try_clone_std(&self) -> io::Result<std::fs::File> {
        Ok(self.as_fd().try_clone_to_owned()?.into())
    }

    /// Makes a system call on a helper thread, which holds the descriptor meanwhile.
    async fn call(
        &self,
        kind: DiskCallKind,
        call: impl FnOnce(&SharedFd) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let descriptor = self.descriptor.clone();
        self.disk().offload(kind, move || call(&descriptor)).await
    }
}

impl AsFd for File {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

/// Otherwise the first `sendfile` after each write changes the inode, and may wait for the journal.
/// Only the file's owner may set this.
fn keep_access_time(descriptor: &SharedFd) {
    if let Ok(flags) = fcntl_getfl(descriptor) {
        let _ = fcntl_setfl(descriptor, flags | OFlags::NOATIME);
    }
}

pub(crate) fn position_for_call(position: u64) -> io::Result<libc::off_t> {
    libc::off_t::try_from(position).map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))
}
