//! The system calls that a driver can make, independent of the interface.
//!
//! Pointers refer to memory in the operation's slot (see `in_flight`), which also holds the
//! descriptor.

use crate::descriptor::SharedFd;
use crate::disk::DiskCallKind;
use crate::page_cache;

/// One call, with the arguments of the system call that it represents.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Syscall {
    /// `accept4(2)`: the new socket is in non-blocking mode.
    Accept {
        name: *mut libc::sockaddr,
        len: *mut libc::socklen_t,
    },
    /// `fallocate(2)`.
    Allocate { mode: i32, offset: u64, len: u64 },
    /// `connect(2)`.
    Connect {
        name: *const libc::sockaddr,
        len: libc::socklen_t,
    },
    /// `pread(2)`.
    Read {
        into: *mut u8,
        len: u32,
        position: u64,
    },
    /// `recv(2)`.
    Receive {
        into: *mut u8,
        len: u32,
        /// The socket probably has no bytes yet, so that a first attempt would fail.
        expects_wait: bool,
    },
    /// `fdatasync(2)`.
    SyncData,
    /// `poll(2)`: waits until the descriptor is ready for `events` or has failed.
    WaitReady { events: libc::c_short },
    /// `pwritev(2)`.
    Write {
        vectors: *const libc::iovec,
        count: u32,
        position: u64,
    },
    /// `sync_file_range(2)`, which starts the writeback.
    WriteBack { offset: u64, len: u32 },
}

impl Syscall {
    /// The kind of a call on a file.
    pub(crate) fn work(&self) -> DiskCallKind {
        match self {
            Self::Write { .. } => DiskCallKind::Write,
            Self::SyncData | Self::Allocate { .. } | Self::WriteBack { .. } => DiskCallKind::Sync,
            _ => DiskCallKind::Read,
        }
    }
}

/// The result of a read whose data is all in the page cache; `None` for calls that may block.
///
/// A short result does not show the end of the file: Linux 5.9 and 5.10 may return 0 for data that is
/// not cached.
pub(super) fn read_if_cached(descriptor: &SharedFd, call: Syscall) -> Option<i32> {
    let Syscall::Read {
        into,
        len,
        position,
    } = call
    else {
        return None;
    };
    // The kernel would start to load missing pages on this thread, which may block it.
    if descriptor.is_being_truncated() || !page_cache::has_pages(descriptor, position, len.into()) {
        return None;
    }
    let vector = libc::iovec {
        iov_base: into.cast(),
        iov_len: len as usize,
    };
    let position = libc::off_t::try_from(position).ok()?;
    // SAFETY: the vector describes memory that the operation's slot holds.
    let got = unsafe { libc::preadv2(descriptor.raw(), &vector, 1, position, libc::RWF_NOWAIT) };
    (got == len as isize).then_some(got as i32)
}
