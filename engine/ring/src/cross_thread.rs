//! Wakes a thread that may be asleep in the kernel, through an eventfd that its ring reads or its
//! epoll watches. The eventfd is written only if the thread sleeps.
//!
//! A static table maps the number of a runtime to its notifier. Notifiers are reused and never
//! freed, so a waker that outlives its runtime still finds a valid one.
//!
//! Why no wake is lost: the waker pushes the task, sets `pending`, then reads `sleeping`. The
//! sleeper sets `sleeping`, then reads `pending`, then sleeps. All four accesses are SeqCst, so
//! they have a single order, and the thread that reads second sees what the other has set. Either
//! the sleeper sees `pending` and does not sleep, or the waker sees `sleeping` and writes the
//! eventfd. The eventfd's count remains until the ring has read it; with epoll, its edge remains
//! until it is reported.

use crate::task::{AsyncTaskId, RUNTIMES_MAX};
use crate::uring_setup::UringSetupError;
use rustix::event::{EventfdFlags, eventfd};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

/// Aligned to two cache lines, since each runtime writes its own in every turn.
#[repr(align(128))]
pub(crate) struct RuntimeNotifier {
    pub(crate) runtime: u16,
    eventfd: OwnedFd,
    sleeping: AtomicBool,
    pending: AtomicBool,
    woken: Mutex<Vec<AsyncTaskId>>,
}

static NOTIFIERS: [AtomicPtr<RuntimeNotifier>; RUNTIMES_MAX] =
    [const { AtomicPtr::new(std::ptr::null_mut()) }; RUNTIMES_MAX];
static CREATED: AtomicUsize = AtomicUsize::new(0);
static UNUSED: Mutex<Vec<&'static RuntimeNotifier>> = Mutex::new(Vec::new());

/// Wakes a task of another thread.
pub(crate) fn wake(id: AsyncTaskId) {
    notifier_of(id).notify(id);
}

/// Lets a task of another thread run in that thread's next turn, and does not end its sleep.
pub(crate) fn wake_quietly(id: AsyncTaskId) {
    notifier_of(id).add(id);
}

fn notifier_of(id: AsyncTaskId) -> &'static RuntimeNotifier {
    let notifier = NOTIFIERS[usize::from(id.runtime())].load(Ordering::Acquire);
    assert!(!notifier.is_null(), "{id:?} names an unknown runtime");
    // SAFETY: the pointer was leaked from a Box in `acquire` and is never freed.
    unsafe { &*notifier }
}

impl RuntimeNotifier {
    /// A notifier for a new runtime: a reused one, or a new one.
    pub(crate) fn acquire() -> Result<&'static Self, UringSetupError> {
        let unused = UNUSED.lock().expect("lock poisoned").pop();
        if let Some(notifier) = unused {
            notifier.woken().clear();
            return Ok(notifier);
        }
        let eventfd = eventfd(0, EventfdFlags::CLOEXEC)
            .map_err(|it| UringSetupError::Limit { error: it.into() })?;
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        assert!(
            number < RUNTIMES_MAX,
            "more than {RUNTIMES_MAX} runtimes at once"
        );
        let notifier: &'static Self = Box::leak(Box::new(Self {
            runtime: number as u16,
            eventfd,
            sleeping: AtomicBool::new(false),
            pending: AtomicBool::new(false),
            woken: Mutex::default(),
        }));
        NOTIFIERS[number].store(std::ptr::from_ref(notifier).cast_mut(), Ordering::Release);
        Ok(notifier)
    }

    /// Makes the notifier of an ended runtime available to the next one.
    pub(crate) fn release(&'static self) {
        self.sleeping.store(false, Ordering::SeqCst);
        UNUSED.lock().expect("lock poisoned").push(self);
    }

    pub(crate) fn eventfd(&self) -> BorrowedFd<'_> {
        self.eventfd.as_fd()
    }

    fn add(&self, id: AsyncTaskId) {
        self.woken().push(id);
        self.pending.store(true, Ordering::SeqCst);
    }

    fn notify(&self, id: AsyncTaskId) {
        self.add(id);
        if self.sleeping.load(Ordering::SeqCst) && self.sleeping.swap(false, Ordering::SeqCst) {
            // The write cannot block: the counter is far from its maximum, as only the wake that
            // ends a sleep adds one.
            let _ = rustix::io::write(&self.eventfd, &1u64.to_ne_bytes());
        }
    }

    /// Called before the owner sleeps. Returns false if a task was woken, so that it must not
    /// sleep.
    pub(crate) fn may_sleep(&self) -> bool {
        self.sleeping.store(true, Ordering::SeqCst);
        let quiet = !self.pending.load(Ordering::SeqCst);
        if !quiet {
            self.awake();
        }
        quiet
    }

    /// The owner is awake and calls [`take_woken`](Self::take_woken) itself.
    pub(crate) fn awake(&self) {
        self.sleeping.store(false, Ordering::Relaxed);
    }

    /// Moves the tasks that other threads woke into `out`.
    pub(crate) fn take_woken(&self, out: &mut Vec<AsyncTaskId>) {
        if self.pending.load(Ordering::Relaxed) {
            // Cleared before the list is taken: a push after this sets it again.
            self.pending.store(false, Ordering::SeqCst);
            out.append(&mut self.woken());
        }
    }

    fn woken(&self) -> MutexGuard<'_, Vec<AsyncTaskId>> {
        self.woken.lock().expect("lock poisoned")
    }
}
