//! The system calls that a driver can make, independent of the interface.
//!
//! Pointers refer to memory in the operation's slot (see `in_flight`), which also holds the
//! descriptor.

/// One call, with the arguments of the system call that it represents.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Syscall {
    /// `accept4(2)`: the new socket is in non-blocking mode.
    Accept {
        name: *mut libc::sockaddr,
        len: *mut libc::socklen_t,
    },
    /// `connect(2)`.
    Connect {
        name: *const libc::sockaddr,
        len: libc::socklen_t,
    },
    /// `recv(2)`.
    Receive {
        into: *mut u8,
        len: u32,
        /// The socket probably has no bytes yet, so that a first attempt would fail.
        expects_wait: bool,
    },
    /// `poll(2)`: waits until the descriptor is ready for `events` or has failed.
    WaitReady { events: libc::c_short },
    /// `pwritev(2)`.
    Write {
        vectors: *const libc::iovec,
        count: u32,
        position: u64,
    },
}
