//! The driver for io_uring: submits operations to the kernel once a turn.
//!
//! Handles overload: a full submission queue is submitted early, a full completion queue is emptied
//! first.
//!
//! Each ring registers the CPUs of its workers, since the kernel's default ignores `taskset`.

mod chains;

use super::IoDriverWaitTimeout;
use super::syscall::Syscall;
use crate::affinity;
use crate::descriptor::SharedFd;
use crate::in_flight::IoOperationKey;
use crate::uring_setup::{UringSetupError, UringTaskWorkMode, set_up};
use chains::WriteQueues;
use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, Probe, opcode, squeue};
use std::collections::VecDeque;
use std::os::fd::RawFd;
use std::time::Instant;

/// `user_data` of cancellations and heads of chains, whose result is ignored.
const IGNORED: u64 = u64::MAX;
/// `user_data` of the read of the notifier.
const NOTIFIER: u64 = u64::MAX - 1;
/// A head and one operation.
const CHAIN_ENTRIES_MIN: usize = 2;
/// The limit of the kernel's workers for files. Its default, four for each core, could be used up by
/// one disk; `chains` limits them for each disk instead.
const WORKERS_MAX: u32 = 16_384;
/// `IORING_RECVSEND_POLL_FIRST`: a receive waits for bytes before its first attempt.
const POLL_FIRST: u16 = 1;

pub(super) struct UringDriver {
    ring: IoUring,
    supports_poll_first: bool,
    chains: WriteQueues,
    /// Results that needed no operation of the ring.
    immediate: VecDeque<(IoOperationKey, i32)>,
    /// Operations that did not fit into the queue because the kernel accepts no more until its
    /// completions are taken; submitted first, in order.
    backlog: VecDeque<squeue::Entry>,
    notifier: RawFd,
    notifier_armed: bool,
    /// Buffer for reading the notifier; on the heap, since the driver may move.
    notifier_count: Box<u64>,
}

impl UringDriver {
    pub(super) fn new(
        entries: u32,
        best: UringTaskWorkMode,
        notifier: RawFd,
    ) -> Result<Self, UringSetupError> {
        let ring = set_up(entries.max(CHAIN_ENTRIES_MIN as u32), entries * 8, best)?;
        // 0 keeps the limit of the workers for sockets. Before Linux 5.15 the call is missing.
        let _ = ring
            .submitter()
            .register_iowq_max_workers(&mut [WORKERS_MAX, 0]);
        let driver = Self {
            supports_poll_first: supports_poll_first(&ring),
            ring,
            chains: WriteQueues::default(),
            immediate: VecDeque::new(),
            backlog: VecDeque::new(),
            notifier,
            notifier_armed: false,
            notifier_count: Box::new(0),
        };
        driver.confine_workers();
        Ok(driver)
    }

    /// Workers do not inherit the affinity of their thread. The kernel gives them all cores of the machine or of
    /// the control group, also those that `taskset` has taken from the process.
    pub(super) fn confine_workers(&self) {
        if let Ok(cores) = affinity::shared_cores() {
            // If this fails, they keep the kernel's default.
            let _ = (self.ring.submitter()).register_iowq_aff(&affinity::set_of(&cores));
        }
    }

    pub(super) fn submit(&mut self, key: IoOperationKey, descriptor: &SharedFd, call: Syscall) {
        let entry = entry(Fd(descriptor.raw()), call, self.supports_poll_first);
        let entry = entry.user_data(key.user_data());
        match descriptor.disk() {
            Some(disk) => self.chains.add(disk, key, entry),
            None => self.push(entry),
        }
    }

    /// An operation on a file continues if it was submitted.
    pub(super) fn cancel(&mut self, key: IoOperationKey, descriptor: &SharedFd) {
        if descriptor.disk().is_none() {
            self.push_cancel(key.user_data());
        } else if self.chains.remove(key) {
            self.immediate.push_back((key, -libc::ECANCELED));
        }
    }

    /// Submits queued operations, and waits if no completion is available.
    pub(super) fn enter(&mut self, wait: IoDriverWaitTimeout) {
        self.arm_notifier();
        self.push_backlog();
        self.push_chains();
        let is_behind = !self.backlog.is_empty() || self.chains.has_next();
        let ready = self.completions() > 0 || is_behind;
        if !ready || !self.ring.submission().is_empty() {
            self.hand_over(if ready { IoDriverWaitTimeout::No } else { wait });
        }
    }

    /// Number of available completions.
    pub(super) fn completions(&mut self) -> usize {
        self.immediate.len() + self.ring.completion().len()
    }

    /// The next completion, unless it is for the driver itself.
    pub(super) fn next_completion(&mut self) -> Option<(IoOperationKey, i32)> {
        if let Some(outcome) = self.immediate.pop_front() {
            return Some(outcome);
        }
        let entry = self.ring.completion().next()?;
        match entry.user_data() {
            IGNORED => None,
            NOTIFIER => {
                self.notifier_armed = false;
                None
            }
            key => {
                let key = IoOperationKey::from_user_data(key);
                self.chains.on_completion(key);
                Some((key, entry.result()))
            }
        }
    }

    /// Cancels the read of the notifier.
    pub(super) fn cancel_notifier(&mut self) {
        if self.notifier_armed {
            self.push_cancel(NOTIFIER);
        }
    }

    /// As [`enter`](Self::enter), but without reading the notifier again.
    pub(super) fn enter_at_end(&mut self, deadline: Instant) {
        self.push_backlog();
        match self.immediate.is_empty() {
            true => self.hand_over(IoDriverWaitTimeout::Until(deadline)),
            false => self.hand_over(IoDriverWaitTimeout::No),
        }
    }

    pub(super) fn has_notifier(&self) -> bool {
        self.notifier_armed
    }

    /// Leaks the memory that the kernel has not released.
    pub(super) fn release_notifier(&mut self) {
        std::mem::forget(std::mem::take(&mut self.notifier_count));
    }

    fn push_cancel(&mut self, user_data: u64) {
        let cancel = opcode::AsyncCancel::new(user_data).build();
        self.push(cancel.user_data(IGNORED));
    }

    fn push(&mut self, entry: squeue::Entry) {
        if self.backlog.is_empty() {
            if self.try_push(&entry) {
                return;
            }
            self.hand_over(IoDriverWaitTimeout::No);
            if self.try_push(&entry) {
                return;
            }
        }
        self.backlog.push_back(entry);
    }

    fn try_push(&mut self, entry: &squeue::Entry) -> bool {
        // SAFETY: what the entry points to is held in the slab until it completes (the contract
        // of `IoOperationFuture::start`), or is the notifier's count, which lives until the ring has been
        // drained.
        unsafe { self.ring.submission().push(entry) }.is_ok()
    }

    fn push_backlog(&mut self) {
        while let Some(entry) = self.backlog.front() {
            let entry = entry.clone();
            if !self.try_push(&entry) {
                return;
            }
            self.backlog.pop_front();
        }
    }

    /// A chain must be in one submission. Those that do not fit wait for the next turn.
    fn push_chains(&mut self) {
        while self.backlog.is_empty() && self.chains.has_next() {
            let mut queue = self.ring.submission();
            let room = queue.capacity() - queue.len();
            if room < CHAIN_ENTRIES_MIN {
                return;
            }
            // With `SKIP_SUCCESS` on the head, the writes of a chain that the kernel rejects would have no completions.
            let head = opcode::Nop::new().build().user_data(IGNORED);
            self.chains.take_next(room, &head, |entry| {
                // SAFETY: as in `try_push`.
                unsafe { queue.push(&entry) }.expect("the chain fits");
            });
        }
    }

    fn arm_notifier(&mut self) {
        if !self.notifier_armed {
            self.notifier_armed = true;
            let count: *mut u64 = &mut *self.notifier_count;
            let read = opcode::Read::new(Fd(self.notifier), count.cast(), size_of::<u64>() as u32);
            self.push(read.build().user_data(NOTIFIER));
        }
    }

    /// Submits the queue, and waits. Completions stay in the queue.
    fn hand_over(&mut self, wait: IoDriverWaitTimeout) {
        let queued = self.ring.submission().len() as u32;
        let waits = wait != IoDriverWaitTimeout::No;
        let mut flags = EnterFlags::empty();
        if waits || self.ring.submission().cq_overflow() {
            flags |= EnterFlags::GETEVENTS;
        }
        let submitter = self.ring.submitter();
        let entered = if let IoDriverWaitTimeout::Until(deadline) = wait {
            let left = Timespec::from(deadline.saturating_duration_since(Instant::now()));
            let args = SubmitArgs::new().timespec(&left);
            flags |= EnterFlags::EXT_ARG;
            // SAFETY: the flags say that the argument is of the extended kind, which it is, and
            // it lives through the call.
            unsafe { submitter.enter(queued, 1, flags.bits(), Some(&args)) }
        } else {
            // SAFETY: there is no argument.
            unsafe {
                submitter.enter::<libc::sigset_t>(queued, u32::from(waits), flags.bits(), None)
            }
        };
        match entered {
            Ok(_) => {}
            Err(error) => match error.raw_os_error() {
                // Timeout, signal, or the kernel is short of memory or needs its completions taken
                // first, which the caller does next.
                Some(libc::ETIME | libc::EINTR | libc::EAGAIN | libc::EBUSY | libc::ENOMEM) => {}
                _ => panic!("io_uring_enter failed: {error}; the ring is unusable"),
            },
        }
    }
}

/// The flag cannot be probed. It is from Linux 5.19, and the operation that is probed from 6.0 has it too.
fn supports_poll_first(ring: &IoUring) -> bool {
    let mut probe = Probe::new();
    ring.submitter().register_probe(&mut probe).is_ok() && probe.is_supported(opcode::SendZc::CODE)
}

fn entry(fd: Fd, call: Syscall, supports_poll_first: bool) -> squeue::Entry {
    match call {
        Syscall::Accept { name, len } => opcode::Accept::new(fd, name, len)
            .flags(libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK)
            .build(),
        Syscall::Connect { name, len } => opcode::Connect::new(fd, name, len).build(),
        Syscall::Receive {
            into,
            len,
            expects_wait,
        } => {
            let polls_first = expects_wait && supports_poll_first;
            let flags = if polls_first { POLL_FIRST } else { 0 };
            opcode::Recv::new(fd, into, len).ioprio(flags).build()
        }
        Syscall::WaitReady { events } => opcode::PollAdd::new(fd, events as u32).build(),
        Syscall::Write {
            vectors,
            count: 1,
            position,
        } => {
            // SAFETY: the caller of `IoOperationFuture::start` holds the vectors.
            let only = unsafe { *vectors };
            opcode::Write::new(fd, only.iov_base.cast(), only.iov_len as u32)
                .offset(position)
                .build()
        }
        Syscall::Write {
            vectors,
            count,
            position,
        } => opcode::Writev::new(fd, vectors, count)
            .offset(position)
            .build(),
    }
}
