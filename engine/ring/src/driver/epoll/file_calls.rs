//! Writes to files, which may wait for a disk, and so run on helper threads.
//!
//! The threads are those of the file's disk. The writes of a turn to one disk are run by one thread
//! and returned together. The memory of a call stays in its operation's slot until the result was
//! taken, even if the future was dropped.

use super::socket::result_or_errno;
use crate::descriptor::SharedFd;
use crate::disk::{DiskCallKind, MountedFileSystem};
use crate::driver::syscall::Syscall;
use crate::in_flight::IoOperationKey;
use rustix::event::{EventfdFlags, eventfd};
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// Maximum number of writes that one thread makes before it returns their results.
const WRITES_PER_JOB_MAX: usize = 128;

/// The calls on files of one runtime.
pub(super) struct EpollFileSyscallDispatcher {
    /// The writes of this turn.
    writes: Vec<(MountedFileSystem, Vec<BlockingFileSyscall>)>,
    results: Arc<EpollFileSyscallResults>,
}

/// The results of helper threads for one runtime.
struct EpollFileSyscallResults {
    completions: Mutex<Vec<(IoOperationKey, i32)>>,
    /// Whether the eventfd was written since the results were taken.
    has_signalled: AtomicBool,
    eventfd: OwnedFd,
}

/// A call for a helper thread.
struct BlockingFileSyscall {
    key: IoOperationKey,
    descriptor: RawFd,
    call: Syscall,
}

// SAFETY: the pointers lead into the operation's slot, which nothing else reads, writes or frees until
// the call completes.
unsafe impl Send for BlockingFileSyscall {}

impl EpollFileSyscallDispatcher {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self {
            writes: Vec::new(),
            results: Arc::new(EpollFileSyscallResults {
                completions: Mutex::default(),
                has_signalled: AtomicBool::new(false),
                eventfd: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
            }),
        })
    }

    /// Adds a write, which begins with [`EpollFileSyscallDispatcher::start_writes`].
    pub(super) fn add(&mut self, key: IoOperationKey, descriptor: &SharedFd, call: Syscall) {
        let file_call = BlockingFileSyscall {
            key,
            descriptor: descriptor.raw(),
            call,
        };
        let disk = descriptor
            .disk()
            .unwrap_or_else(|| MountedFileSystem::of_device(0));
        let mut jobs = self.writes.iter_mut().rev();
        match jobs.find(|(known, _)| *known == disk) {
            Some((_, calls)) if calls.len() < WRITES_PER_JOB_MAX => calls.push(file_call),
            _ => self.writes.push((disk, vec![file_call])),
        }
    }

    /// Starts the writes that were added.
    pub(super) fn start_writes(&mut self) {
        for (disk, calls) in self.writes.drain(..) {
            self.results.collect(disk, calls);
        }
    }

    /// Reports an edge when new results are available. Never read, since edges are enough.
    pub(super) fn eventfd(&self) -> BorrowedFd<'_> {
        self.results.eventfd.as_fd()
    }

    /// Moves the results to `out`.
    pub(super) fn take_completions(&self, out: &mut VecDeque<(IoOperationKey, i32)>) {
        // Cleared before the list is taken: a result after this signals again.
        self.results.has_signalled.store(false, Ordering::SeqCst);
        let mut completions = self.results.completions.lock().expect("lock poisoned");
        out.extend(completions.drain(..));
    }
}

impl EpollFileSyscallResults {
    /// Makes the calls on one helper thread, and adds their results.
    fn collect(self: &Arc<Self>, disk: MountedFileSystem, calls: Vec<BlockingFileSyscall>) {
        let results = self.clone();
        disk.start(DiskCallKind::Write, move || {
            let execute_one = |it: BlockingFileSyscall| (it.key, execute(it.descriptor, it.call));
            results.add(calls.into_iter().map(execute_one).collect());
        });
    }

    fn add(&self, completions: Vec<(IoOperationKey, i32)>) {
        self.completions
            .lock()
            .expect("lock poisoned")
            .extend(completions);
        if !self.has_signalled.swap(true, Ordering::SeqCst) {
            let _ = rustix::io::write(&self.eventfd, &1u64.to_ne_bytes());
        }
    }
}

/// Makes the call and waits until it is finished.
fn execute(descriptor: RawFd, call: Syscall) -> i32 {
    let Syscall::Write {
        vectors,
        count,
        position,
    } = call
    else {
        unreachable!("{call:?} is for a socket")
    };
    loop {
        // SAFETY: all pointers lead into the operation's slot, which holds what they point to, and
        // the descriptor, until the result has been taken.
        let returned = unsafe { libc::pwritev(descriptor, vectors, count as i32, position as i64) };
        let outcome = result_or_errno(returned);
        if outcome != -libc::EINTR {
            return outcome;
        }
    }
}
