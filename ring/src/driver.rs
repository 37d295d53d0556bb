//! The interface to the kernel: takes calls, submits them, and collects the results once a turn.
//!
//! Must not know tasks beyond their wakers. Owned by its thread's runtime. Uses an io_uring if
//! available (`uring`), otherwise epoll and helper threads (`epoll`); no other module knows which.

mod call;
mod epoll;
mod uring;

use crate::descriptor::Descriptor;
use crate::executor::with_core;
use crate::in_flight::{Answered, Completion, Held, InFlight, Key, discard};
use crate::probe::{SetupError, TaskWork};
use epoll::Epoll;
use std::cell::RefCell;
use std::future::Future;
use std::marker::PhantomData;
use std::os::fd::RawFd;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use uring::Uring;

pub(crate) use call::Call;

/// How long the end of a runtime waits until the kernel has released all buffers.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);

pub(crate) struct Driver {
    in_flight: InFlight,
    kernel: Kernel,
}

/// The interface in use.
#[expect(clippy::large_enum_variant, reason = "one exists per thread")]
enum Kernel {
    Uring(Uring),
    Epoll(Epoll),
}

/// How long to wait in the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    No,
    Until(Instant),
    Forever,
}

impl Driver {
    /// A driver that uses an io_uring with room for `entries` of them a turn.
    pub(crate) fn uring(entries: u32, best: TaskWork, doorbell: RawFd) -> Result<Self, SetupError> {
        let uring = Uring::new(entries, best, doorbell)?;
        Ok(Self::on(Kernel::Uring(uring)))
    }

    /// A driver that uses epoll and helper threads.
    pub(crate) fn epoll(doorbell: RawFd) -> Result<Self, SetupError> {
        Ok(Self::on(Kernel::Epoll(Epoll::new(doorbell)?)))
    }

    fn on(kernel: Kernel) -> Self {
        Self {
            in_flight: InFlight::default(),
            kernel,
        }
    }

    fn submit(&mut self, call: Call, held: Held) -> Key {
        let key = self.in_flight.insert(held);
        let descriptor = self.in_flight.descriptor(key);
        match &mut self.kernel {
            Kernel::Uring(uring) => uring.submit(key, descriptor, call),
            Kernel::Epoll(epoll) => epoll.submit(key, descriptor, call),
        }
        key
    }

    /// Requests cancellation. The operation still gets a result.
    fn cancel(&mut self, key: Key) {
        match &mut self.kernel {
            Kernel::Uring(uring) => uring.cancel(key, self.in_flight.descriptor(key)),
            Kernel::Epoll(epoll) => epoll.cancel(key, self.in_flight.descriptor(key)),
        }
    }

    /// Number of available results.
    fn answers(&mut self) -> usize {
        match &mut self.kernel {
            Kernel::Uring(uring) => uring.answers(),
            Kernel::Epoll(epoll) => epoll.answers(),
        }
    }

    fn take_answer(&mut self) -> Answered {
        let answer = match &mut self.kernel {
            Kernel::Uring(uring) => uring.next_answer(),
            Kernel::Epoll(epoll) => epoll.next_answer(),
        };
        answer.map_or(Answered::Nothing, |(key, result)| {
            self.in_flight.complete(key, result)
        })
    }
}

/// One pass through the kernel: submit calls, wait, collect results, wake their tasks.
pub(crate) fn turn(driver: &RefCell<Driver>, wait: Wait) {
    match &mut driver.borrow_mut().kernel {
        Kernel::Uring(uring) => uring.enter(wait),
        Kernel::Epoll(epoll) => epoll.enter(wait),
    }
    reap(driver);
}

/// Collects the available results.
fn reap(driver: &RefCell<Driver>) {
    // Limits the loop to the results available now, since new ones may arrive all the time.
    let ready = driver.borrow_mut().answers();
    for _ in 0..ready {
        let answered = driver.borrow_mut().take_answer();
        // Wakers and destructors run foreign code, so the driver must not be borrowed here.
        match answered {
            Answered::Wake(waker) => waker.wake(),
            Answered::Release(completion) => discard(completion),
            Answered::Nothing => {}
        }
    }
}

/// Cancels all operations and waits until the kernel has released their memory. If that takes too
/// long, the memory is leaked.
pub(crate) fn drain(driver: &RefCell<Driver>) {
    let deadline = Instant::now() + DRAIN_TIME_MAX;
    {
        let mut driver = driver.borrow_mut();
        for key in driver.in_flight.keys_at_kernel() {
            driver.cancel(key);
        }
        if let Kernel::Uring(uring) = &mut driver.kernel {
            uring.cancel_doorbell();
        }
    }
    loop {
        {
            let mut driver = driver.borrow_mut();
            let is_rung = match &driver.kernel {
                Kernel::Uring(uring) => uring.has_doorbell(),
                Kernel::Epoll(_) => false,
            };
            if driver.in_flight.at_kernel() == 0 && !is_rung {
                return;
            }
            if Instant::now() >= deadline {
                std::mem::forget(std::mem::take(&mut driver.in_flight));
                if let Kernel::Uring(uring) = &mut driver.kernel {
                    uring.leave_doorbell();
                }
                return;
            }
            match &mut driver.kernel {
                Kernel::Uring(uring) => uring.enter_at_end(deadline),
                Kernel::Epoll(epoll) => epoll.enter(Wait::Until(deadline)),
            }
        }
        reap(driver);
    }
}

/// The future of one operation in flight.
///
/// Dropping it requests the operation's cancellation. The memory that the kernel may access stays
/// in the slab until the kernel reports its completion.
pub(crate) struct Operation {
    key: Option<Key>,
    /// The slab belongs to this thread.
    _local: PhantomData<*const ()>,
}

impl Operation {
    /// Starts `call` on the descriptor in `held`. The result is available at the end of the turn at
    /// the earliest.
    ///
    /// # Safety
    /// All memory that the call refers to must be owned by `held`, on the heap, and must not move
    /// when `held` does.
    pub(crate) unsafe fn start(call: Call, held: Held) -> Self {
        let key = with_core(|core| core.driver.borrow_mut().submit(call, held));
        Self {
            key: Some(key),
            _local: PhantomData,
        }
    }

    /// Starts a call that uses no memory.
    pub(crate) fn on_descriptor(call: Call, descriptor: Descriptor) -> Self {
        // SAFETY: the callers' calls point to no memory.
        unsafe { Self::start(call, Held::Descriptor(descriptor)) }
    }
}

impl Future for Operation {
    type Output = Completion;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Completion> {
        let key = self.key.expect("polled after completion");
        let taken = with_core(|core| core.driver.borrow_mut().in_flight.take(key, cx.waker()));
        match taken {
            Some(completion) => {
                self.key = None;
                Poll::Ready(completion)
            }
            None => Poll::Pending,
        }
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        let Some(key) = self.key else { return };
        let done = crate::executor::with_core_if_any(|core| {
            let mut driver = core.driver.borrow_mut();
            let done = driver.in_flight.abandon(key);
            if done.is_none() {
                driver.cancel(key);
            }
            done
        });
        // Without a runtime, the driver was drained and the slab dropped.
        if let Some(Some(completion)) = done {
            discard(completion);
        }
    }
}
