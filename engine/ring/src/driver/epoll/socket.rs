//! The readiness of one socket, as reported by epoll, and the calls that wait for it.
//!
//! Invariant: a socket counts as readable or writable from an edge on until a call finds that it is
//! not. An edge in between is reported again, so none is missed; a wrong one only costs a call that
//! would block.

use crate::descriptor::{CloseOnDropFd, SharedFd};
use crate::driver::syscall::Syscall;
use crate::in_flight::IoOperationKey;
use rustix::io::ioctl_fionbio;
use std::collections::VecDeque;
use std::io;
use std::os::fd::RawFd;
use std::sync::Weak;

pub(super) struct EpollSocket {
    /// The descriptor, since the number of a closed one is reused.
    owner: Weak<CloseOnDropFd>,
    number: RawFd,
    is_readable: bool,
    is_writable: bool,
    /// The peer has closed its side, or the socket has failed. It then stays readable.
    has_ended: bool,
    /// Waiting calls, in order.
    parked: Vec<(IoOperationKey, Syscall)>,
}

impl EpollSocket {
    /// A socket without reported events.
    pub(super) fn new(descriptor: &SharedFd) -> Self {
        Self {
            owner: descriptor.downgrade(),
            number: descriptor.raw(),
            is_readable: false,
            is_writable: false,
            has_ended: false,
            parked: Vec::new(),
        }
    }

    /// Whether this is the state of `descriptor`.
    pub(super) fn is(&self, descriptor: &SharedFd) -> bool {
        descriptor.is(&self.owner)
    }

    /// Returns the result of the call, or stores the call until the socket is ready.
    pub(super) fn try_or_park(&mut self, key: IoOperationKey, call: Syscall) -> Option<i32> {
        let outcome = self.attempt(call);
        if outcome.is_none() {
            self.parked.push((key, call));
        }
        outcome
    }

    pub(super) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Removes a waiting call. Returns whether it existed.
    pub(super) fn unpark(&mut self, key: IoOperationKey) -> bool {
        let before = self.parked.len();
        self.parked.retain(|(parked, _)| *parked != key);
        self.parked.len() < before
    }

    /// Processes reported events and tries the waiting calls.
    pub(super) fn on_events(
        &mut self,
        events: u32,
        completions: &mut VecDeque<(IoOperationKey, i32)>,
    ) {
        let has = |flags: i32| events & flags as u32 != 0;
        self.has_ended |= has(libc::EPOLLRDHUP | libc::EPOLLHUP | libc::EPOLLERR);
        self.is_readable |= self.has_ended || has(libc::EPOLLIN);
        self.is_writable |= has(libc::EPOLLOUT | libc::EPOLLHUP | libc::EPOLLERR);
        let mut parked = std::mem::take(&mut self.parked);
        parked.retain(|(key, call)| {
            let outcome = self.attempt(*call);
            completions.extend(outcome.map(|result| (*key, result)));
            outcome.is_none()
        });
        self.parked = parked;
    }

    /// Makes the call if the socket may be ready. `None` if it is not.
    fn attempt(&mut self, call: Syscall) -> Option<i32> {
        match call {
            Syscall::Receive { into, len, .. } => self.receive(into, len),
            Syscall::Accept { name, len } => self.accept(name, len),
            Syscall::Connect { .. } => self.is_writable.then(|| self.connected()),
            Syscall::WaitReady { events } => self.poll(events),
            _ => unreachable!("{call:?} is not for a socket"),
        }
    }

    fn receive(&mut self, into: *mut u8, len: u32) -> Option<i32> {
        if !self.is_readable {
            return None;
        }
        let flags = libc::MSG_DONTWAIT;
        // SAFETY: the slot of the operation holds the memory until it completes.
        let got = unsafe { libc::recv(self.number, into.cast(), len as usize, flags) };
        let outcome = result_or_errno(got);
        // A short read empties the socket, and epoll reports the next data.
        let emptied = (0..len as i32).contains(&outcome) && !self.has_ended;
        if emptied || outcome == -libc::EAGAIN {
            self.is_readable = false;
        }
        (outcome != -libc::EAGAIN).then_some(outcome)
    }

    fn accept(&mut self, name: *mut libc::sockaddr, len: *mut libc::socklen_t) -> Option<i32> {
        if !self.is_readable {
            return None;
        }
        let flags = libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
        // SAFETY: the slot of the operation holds the address until it completes.
        let outcome =
            result_or_errno(unsafe { libc::accept4(self.number, name, len, flags) } as isize);
        if outcome == -libc::EAGAIN {
            self.is_readable = false;
            return None;
        }
        Some(outcome)
    }

    /// The result of a connect that made the socket writable.
    fn connected(&self) -> i32 {
        let mut error: libc::c_int = 0;
        let mut len = size_of::<libc::c_int>() as libc::socklen_t;
        // SAFETY: the error is an int, as its length says, and both live through the call.
        let rc = unsafe {
            libc::getsockopt(
                self.number,
                libc::SOL_SOCKET,
                libc::SO_ERROR,
                (&raw mut error).cast(),
                &mut len,
            )
        };
        match result_or_errno(rc as isize) {
            0 => -error,
            failed => failed,
        }
    }

    /// Polls the kernel instead of using the stored state, since the caller has just found the
    /// socket full.
    fn poll(&self, events: libc::c_short) -> Option<i32> {
        let mut wanted = libc::pollfd {
            fd: self.number,
            events,
            revents: 0,
        };
        // SAFETY: one structure, which lives through the call.
        match result_or_errno(unsafe { libc::poll(&mut wanted, 1, 0) } as isize) {
            0 => None,
            failed @ ..0 => Some(failed),
            _ => Some(wanted.revents.into()),
        }
    }
}

/// Starts to connect. `None`: the socket becomes writable when the connect has finished.
pub(super) fn begin_connect(descriptor: &SharedFd, call: Syscall) -> Option<i32> {
    let Syscall::Connect { name, len } = call else {
        unreachable!("{call:?} is not a connect")
    };
    if let Err(errno) = ioctl_fionbio(descriptor, true) {
        return Some(-errno.raw_os_error());
    }
    // SAFETY: the slot of the operation holds the name until it completes.
    match result_or_errno(unsafe { libc::connect(descriptor.raw(), name, len) } as isize) {
        failed if failed == -libc::EINPROGRESS => None,
        outcome => Some(outcome),
    }
}

/// Converts a return value to the format of a ring: the result, or the negative errno.
pub(super) fn result_or_errno(returned: isize) -> i32 {
    if returned < 0 {
        error_of(&io::Error::last_os_error())
    } else {
        returned as i32
    }
}

pub(super) fn error_of(error: &io::Error) -> i32 {
    -error.raw_os_error().unwrap_or(libc::EIO)
}
