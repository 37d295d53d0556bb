//! A shared file descriptor: closed when the last file, stream or operation in flight is dropped.
//!
//! A queued operation names its descriptor by number. If the number were closed and reused before
//! the kernel starts the operation, it would affect another file. Therefore every operation in
//! flight holds a `SharedFd`.

use crate::disk::MountedFileSystem;
use crate::file::CacheState;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, Weak};

#[derive(Clone, Debug)]
pub(crate) struct SharedFd(Arc<CloseOnDropFd>);

/// Closes the descriptor when it is dropped.
#[derive(Debug)]
pub(crate) struct CloseOnDropFd {
    /// `None` only while this is dropped.
    fd: Option<OwnedFd>,
    disk: Option<MountedFileSystem>,
    /// The number of calls of [`crate::file::File::truncate_with`] in progress.
    truncations: AtomicU32,
    /// Of a file that is read. It is here so that a clone of the file changes only one reference count.
    cache: OnceLock<Box<CacheState>>,
}

impl SharedFd {
    /// A descriptor whose calls never wait for a disk.
    pub(crate) fn new(fd: OwnedFd) -> Self {
        Self::of(fd, None)
    }

    /// The descriptor of a file.
    pub(crate) fn on_disk(fd: OwnedFd, disk: MountedFileSystem) -> Self {
        Self::of(fd, Some(disk))
    }

    fn of(fd: OwnedFd, disk: Option<MountedFileSystem>) -> Self {
        Self(Arc::new(CloseOnDropFd {
            fd: Some(fd),
            disk,
            truncations: AtomicU32::new(0),
            cache: OnceLock::new(),
        }))
    }

    pub(crate) fn cache(&self) -> &CacheState {
        self.0.cache.get_or_init(Box::default)
    }

    #[inline]
    pub(crate) fn raw(&self) -> RawFd {
        self.as_fd().as_raw_fd()
    }

    #[inline]
    pub(crate) fn disk(&self) -> Option<MountedFileSystem> {
        self.0.disk
    }

    pub(crate) fn truncate_with<T>(&self, call: impl FnOnce() -> T) -> T {
        self.0.truncations.fetch_add(1, Ordering::SeqCst);
        let result = call();
        self.0.truncations.fetch_sub(1, Ordering::SeqCst);
        result
    }

    pub(crate) fn is_being_truncated(&self) -> bool {
        self.0.truncations.load(Ordering::SeqCst) > 0
    }

    /// A reference that does not keep the descriptor open.
    pub(crate) fn downgrade(&self) -> Weak<CloseOnDropFd> {
        Arc::downgrade(&self.0)
    }

    /// Whether `name` refers to this descriptor, not to an earlier one with the same number.
    pub(crate) fn is(&self, name: &Weak<CloseOnDropFd>) -> bool {
        std::ptr::eq(Arc::as_ptr(&self.0), name.as_ptr())
    }
}

impl AsFd for SharedFd {
    #[inline]
    fn as_fd(&self) -> BorrowedFd<'_> {
        let fd = self.0.fd.as_ref().expect("open until it is dropped");
        fd.as_fd()
    }
}

impl Drop for CloseOnDropFd {
    fn drop(&mut self) {
        if let Some(disk) = self.disk {
            disk.release(self.fd.take());
        }
    }
}
