//! The driver for threads without io_uring: socket calls are tried when epoll reports the socket as
//! ready, and calls on files run on helper threads.
//!
//! A socket is registered once, edge-triggered, and its readiness is stored (see `socket`). So a
//! receive on an empty socket needs no system call, and a waiting one is tried as soon as an edge
//! is reported. Results are returned once a turn, like those of a ring.

mod file_calls;
mod socket;

use super::IoDriverWaitTimeout;
use super::syscall::Syscall;
use crate::descriptor::SharedFd;
use crate::in_flight::IoOperationKey;
use file_calls::EpollFileSyscallDispatcher;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::ioctl_fionbio;
use socket::{EpollSocket, error_of};
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Maximum number of events per turn; the next turn gets the rest.
const EVENTS_MAX: usize = 256;
/// Event data for the notifier, which only ends a wait.
const NOTIFIER: u64 = u64::MAX;
/// Event data for results of helper threads.
const FILE_CALLS_COMPLETED: u64 = u64::MAX - 1;

pub(super) struct EpollDriver {
    epoll: OwnedFd,
    events: Vec<libc::epoll_event>,
    /// Indexed by the number of the descriptor.
    sockets: Vec<Option<EpollSocket>>,
    file_calls: EpollFileSyscallDispatcher,
    completions: VecDeque<(IoOperationKey, i32)>,
}

impl EpollDriver {
    pub(super) fn new(notifier: BorrowedFd<'_>) -> io::Result<Self> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let file_calls = EpollFileSyscallDispatcher::new()?;
        register(&epoll, notifier, EventFlags::IN, NOTIFIER)?;
        let completed = file_calls.eventfd();
        register(&epoll, completed, EventFlags::IN, FILE_CALLS_COMPLETED)?;
        Ok(Self {
            epoll,
            events: Vec::with_capacity(EVENTS_MAX),
            sockets: Vec::new(),
            file_calls,
            completions: VecDeque::new(),
        })
    }

    pub(super) fn submit(&mut self, key: IoOperationKey, descriptor: &SharedFd, call: Syscall) {
        let outcome = match call {
            Syscall::Connect { .. } => self.connect(key, descriptor, call),
            Syscall::Accept { .. } | Syscall::Receive { .. } | Syscall::WaitReady { .. } => {
                self.try_or_park(key, descriptor, call)
            }
            Syscall::Write { .. } => return self.file_calls.add(key, descriptor, call),
        };
        self.completions.extend(outcome.map(|result| (key, result)));
    }

    /// A call that waits for its socket ends with ECANCELED; a call on a helper thread continues.
    pub(super) fn cancel(&mut self, key: IoOperationKey, descriptor: &SharedFd) {
        let socket = self.sockets.get_mut(descriptor.raw() as usize);
        if let Some(Some(socket)) = socket
            && socket.unpark(key)
        {
            self.completions.push_back((key, -libc::ECANCELED));
        }
    }

    /// Stops watching a socket for which no call waits. The next call registers it again.
    pub(super) fn forget(&mut self, descriptor: &SharedFd) {
        let place = self.sockets.get_mut(descriptor.raw() as usize);
        let is_idle = |socket: &mut EpollSocket| socket.is(descriptor) && !socket.has_parked();
        if place.and_then(|it| it.take_if(is_idle)).is_some() {
            // It cannot fail for a descriptor that is registered.
            let _ = epoll::delete(&self.epoll, descriptor);
        }
    }

    /// Processes events, and waits for them if no result is available.
    pub(super) fn enter(&mut self, wait: IoDriverWaitTimeout) {
        self.file_calls.start_writes();
        let wait = if self.completions.is_empty() {
            wait
        } else {
            IoDriverWaitTimeout::No
        };
        wait_for_events(&self.epoll, &mut self.events, wait);
        for n in 0..self.events.len() {
            let event = self.events[n];
            match event.u64 {
                NOTIFIER => {}
                FILE_CALLS_COMPLETED => self.file_calls.take_completions(&mut self.completions),
                number => {
                    if let Some(Some(socket)) = self.sockets.get_mut(number as usize) {
                        socket.on_events(event.events, &mut self.completions);
                    }
                }
            }
        }
    }

    pub(super) fn completions(&self) -> usize {
        self.completions.len()
    }

    pub(super) fn next_completion(&mut self) -> Option<(IoOperationKey, i32)> {
        self.completions.pop_front()
    }

    /// Returns the result of the call, or stores the call until its socket is ready.
    fn try_or_park(
        &mut self,
        key: IoOperationKey,
        descriptor: &SharedFd,
        call: Syscall,
    ) -> Option<i32> {
        match self.socket(descriptor) {
            Ok(socket) => socket.try_or_park(key, call),
            Err(error) => Some(error_of(&error)),
        }
    }

    /// Registers the socket only after the connect has started: epoll would report it as hung up
    /// before.
    fn connect(
        &mut self,
        key: IoOperationKey,
        descriptor: &SharedFd,
        call: Syscall,
    ) -> Option<i32> {
        match socket::begin_connect(descriptor, call) {
            Some(outcome) => Some(outcome),
            None => self.try_or_park(key, descriptor, call),
        }
    }

    fn socket(&mut self, descriptor: &SharedFd) -> io::Result<&mut EpollSocket> {
        let number = descriptor.raw() as usize;
        if self.sockets.len() <= number {
            self.sockets.resize_with(number + 1, || None);
        }
        let place = &mut self.sockets[number];
        let known = place.take_if(|socket| !socket.is(descriptor)).is_none() && place.is_some();
        if !known {
            ioctl_fionbio(descriptor, true)?;
            let events = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP;
            register(&self.epoll, descriptor, events, number as u64)?;
        }
        Ok(place.get_or_insert_with(|| EpollSocket::new(descriptor)))
    }
}

/// Makes `epoll` report `data` each time `descriptor` becomes ready for `events`.
fn register(
    epoll: &OwnedFd,
    descriptor: impl AsFd,
    events: EventFlags,
    data: u64,
) -> io::Result<()> {
    let (data, edges) = (EventData::new_u64(data), events | EventFlags::ET);
    Ok(epoll::add(epoll, descriptor, data, edges)?)
}

/// Set to false when the kernel (before 5.11) or a sandbox denies `epoll_pwait2`.
static HAS_NANOSECONDS: AtomicBool = AtomicBool::new(true);
/// The number of epoll_pwait2, the same on all architectures.
const SYS_EPOLL_PWAIT2: libc::c_long = 441;

fn wait_for_events(
    epoll: &OwnedFd,
    events: &mut Vec<libc::epoll_event>,
    wait: IoDriverWaitTimeout,
) {
    events.clear();
    let left = match wait {
        IoDriverWaitTimeout::No => Some(Duration::ZERO),
        IoDriverWaitTimeout::Until(deadline) => {
            Some(deadline.saturating_duration_since(Instant::now()))
        }
        IoDriverWaitTimeout::Forever => None,
    };
    let precise =
        matches!(wait, IoDriverWaitTimeout::Until(_)) && HAS_NANOSECONDS.load(Ordering::Relaxed);
    let got = match left {
        Some(left) if precise => wait_nanoseconds(epoll, events, left),
        _ => wait_milliseconds(epoll, events, left),
    };
    match got {
        // SAFETY: the kernel has filled `count` events, at most the capacity.
        Ok(count) => unsafe { events.set_len(count) },
        Err(error) => match error.raw_os_error() {
            Some(libc::EINTR) => {}
            Some(libc::ENOSYS | libc::EPERM) if precise => {
                HAS_NANOSECONDS.store(false, Ordering::Relaxed);
            }
            _ => panic!("epoll_wait failed: {error}; the thread cannot continue"),
        },
    }
}

fn wait_nanoseconds(
    epoll: &OwnedFd,
    events: &mut Vec<libc::epoll_event>,
    left: Duration,
) -> io::Result<usize> {
    let left = libc::timespec {
        tv_sec: left.as_secs() as libc::time_t,
        tv_nsec: left.subsec_nanos().into(),
    };
    // SAFETY: the buffer has the given capacity, the time lives through the call, and no
    // signal mask is given.
    let got = unsafe {
        libc::syscall(
            SYS_EPOLL_PWAIT2,
            epoll.as_raw_fd(),
            events.as_mut_ptr(),
            EVENTS_MAX,
            &raw const left,
            std::ptr::null::<libc::sigset_t>(),
            0,
        )
    };
    usize::try_from(got).map_err(|_| io::Error::last_os_error())
}

/// Rounds the time up to milliseconds; `None` waits forever.
fn wait_milliseconds(
    epoll: &OwnedFd,
    events: &mut Vec<libc::epoll_event>,
    left: Option<Duration>,
) -> io::Result<usize> {
    let milliseconds = left.map_or(-1, |left| {
        i32::try_from(left.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX)
    });
    let room = EVENTS_MAX as i32;
    // SAFETY: the buffer has the given capacity.
    let got =
        unsafe { libc::epoll_wait(epoll.as_raw_fd(), events.as_mut_ptr(), room, milliseconds) };
    usize::try_from(got).map_err(|_| io::Error::last_os_error())
}
