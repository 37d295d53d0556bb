//! The interface to the kernel: takes calls, submits them, and collects the results once a turn.
//!
//! Must not know tasks beyond their wakers. Owned by its thread's runtime. Uses an io_uring if
//! available (`uring`), otherwise epoll and helper threads (`epoll`); no other module knows which.

mod epoll;
mod syscall;
mod uring;

use crate::descriptor::SharedFd;
use crate::executor::with_core;
use crate::in_flight::{
    InFlightIoOperations, IoCompletion, IoCompletionAction, IoOperationKey, IoOperationResources,
    discard,
};
use crate::uring_setup::{UringSetupError, UringTaskWorkMode};
use epoll::EpollDriver;
use std::cell::RefCell;
use std::future::Future;
use std::marker::PhantomData;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use uring::UringDriver;

pub(crate) use syscall::Syscall;

/// How long the end of a runtime waits until the kernel has released all buffers.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);

pub(crate) struct IoDriver {
    in_flight: InFlightIoOperations,
    kernel: IoDriverBackend,
}

/// The interface in use.
#[expect(clippy::large_enum_variant, reason = "one exists per thread")]
enum IoDriverBackend {
    Uring(UringDriver),
    Epoll(EpollDriver),
}

/// How long to wait in the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IoDriverWaitTimeout {
    No,
    Until(Instant),
    Forever,
}

impl IoDriver {
    /// A driver that uses an io_uring with room for `entries` of them a turn.
    pub(crate) fn uring(
        entries: u32,
        best: UringTaskWorkMode,
        notifier: BorrowedFd<'static>,
    ) -> Result<Self, UringSetupError> {
        let uring = UringDriver::new(entries, best, notifier.as_raw_fd())?;
        Ok(Self::on(IoDriverBackend::Uring(uring)))
    }

    /// A driver that uses epoll and helper threads.
    pub(crate) fn epoll(notifier: BorrowedFd<'static>) -> Result<Self, UringSetupError> {
        let epoll = EpollDriver::new(notifier).map_err(|error| UringSetupError::Limit { error })?;
        Ok(Self::on(IoDriverBackend::Epoll(epoll)))
    }

    /// Keeps the kernel's workers on the cores of threads that are not pinned.
    pub(crate) fn confine_workers(&self) {
        if let IoDriverBackend::Uring(uring) = &self.kernel {
            uring.confine_workers();
        }
    }

    /// Another thread continues to use this socket.
    pub(crate) fn forget(&mut self, socket: &SharedFd) {
        if let IoDriverBackend::Epoll(epoll) = &mut self.kernel {
            epoll.forget(socket);
        }
    }

    fn on(kernel: IoDriverBackend) -> Self {
        Self {
            in_flight: InFlightIoOperations::default(),
            kernel,
        }
    }

    fn submit(&mut self, call: Syscall, held: IoOperationResources) -> IoOperationKey {
        let key = self.in_flight.insert(held);
        let descriptor = self.in_flight.descriptor(key);
        match &mut self.kernel {
            IoDriverBackend::Uring(uring) => uring.submit(key, descriptor, call),
            IoDriverBackend::Epoll(epoll) => epoll.submit(key, descriptor, call),
        }
        key
    }

    /// Requests cancellation. The operation still gets a result.
    fn cancel(&mut self, key: IoOperationKey) {
        match &mut self.kernel {
            IoDriverBackend::Uring(uring) => uring.cancel(key, self.in_flight.descriptor(key)),
            IoDriverBackend::Epoll(epoll) => epoll.cancel(key, self.in_flight.descriptor(key)),
        }
    }

    /// Number of available results.
    fn completions(&mut self) -> usize {
        match &mut self.kernel {
            IoDriverBackend::Uring(uring) => uring.completions(),
            IoDriverBackend::Epoll(epoll) => epoll.completions(),
        }
    }

    fn take_completion(&mut self) -> IoCompletionAction {
        let outcome = match &mut self.kernel {
            IoDriverBackend::Uring(uring) => uring.next_completion(),
            IoDriverBackend::Epoll(epoll) => epoll.next_completion(),
        };
        outcome.map_or(IoCompletionAction::Nothing, |(key, result)| {
            self.in_flight.complete(key, result)
        })
    }
}

/// One pass through the kernel: submit calls, wait, collect results, wake their tasks.
pub(crate) fn turn(driver: &RefCell<IoDriver>, wait: IoDriverWaitTimeout) {
    match &mut driver.borrow_mut().kernel {
        IoDriverBackend::Uring(uring) => uring.enter(wait),
        IoDriverBackend::Epoll(epoll) => epoll.enter(wait),
    }
    reap(driver);
}

/// Collects the available results.
fn reap(driver: &RefCell<IoDriver>) {
    // Limits the loop to the results available now, since new ones may arrive all the time.
    let ready = driver.borrow_mut().completions();
    for _ in 0..ready {
        let action = driver.borrow_mut().take_completion();
        // Wakers and destructors run foreign code, so the driver must not be borrowed here.
        match action {
            IoCompletionAction::Wake(waker) => waker.wake(),
            IoCompletionAction::Release(completion) => discard(completion),
            IoCompletionAction::Nothing => {}
        }
    }
}

/// Cancels all operations and waits until the kernel has released their memory. If that takes too
/// long, the memory is leaked.
pub(crate) fn drain(driver: &RefCell<IoDriver>) {
    let deadline = Instant::now() + DRAIN_TIME_MAX;
    {
        let mut driver = driver.borrow_mut();
        for key in driver.in_flight.keys_at_kernel() {
            driver.cancel(key);
        }
        if let IoDriverBackend::Uring(uring) = &mut driver.kernel {
            uring.cancel_notifier();
        }
    }
    loop {
        {
            let mut driver = driver.borrow_mut();
            let is_rung = match &driver.kernel {
                IoDriverBackend::Uring(uring) => uring.has_notifier(),
                IoDriverBackend::Epoll(_) => false,
            };
            if driver.in_flight.keys_at_kernel().is_empty() && !is_rung {
                return;
            }
            if Instant::now() >= deadline {
                std::mem::forget(std::mem::take(&mut driver.in_flight));
                if let IoDriverBackend::Uring(uring) = &mut driver.kernel {
                    uring.release_notifier();
                }
                return;
            }
            match &mut driver.kernel {
                IoDriverBackend::Uring(uring) => uring.enter_at_end(deadline),
                IoDriverBackend::Epoll(epoll) => epoll.enter(IoDriverWaitTimeout::Until(deadline)),
            }
        }
        reap(driver);
    }
}

/// The future of one operation in flight.
///
/// Dropping it requests the operation's cancellation. The memory that the kernel may access stays
/// in the slab until the kernel reports its completion.
pub(crate) struct IoOperationFuture {
    key: Option<IoOperationKey>,
    /// The slab belongs to this thread.
    _local: PhantomData<*const ()>,
}

impl IoOperationFuture {
    /// Starts `call` on the descriptor in `held`. The result is available at the end of the turn at
    /// the earliest.
    ///
    /// # Safety
    /// All memory that the call refers to must be owned by `held`, on the heap, and must not move
    /// when `held` does.
    pub(crate) unsafe fn start(call: Syscall, held: IoOperationResources) -> Self {
        let key = with_core(|core| core.driver.borrow_mut().submit(call, held));
        Self {
            key: Some(key),
            _local: PhantomData,
        }
    }

    /// Starts a call that uses no memory.
    pub(crate) fn on_descriptor(call: Syscall, descriptor: SharedFd) -> Self {
        // SAFETY: the callers' calls point to no memory.
        unsafe { Self::start(call, IoOperationResources::Descriptor(descriptor)) }
    }
}

impl Future for IoOperationFuture {
    type Output = IoCompletion;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<IoCompletion> {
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

impl Drop for IoOperationFuture {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::{File, RingOrInlineWriteMode};
    use crate::{Runtime, RuntimeOptions, timer};
    use bytes::Bytes;

    #[test]
    fn all_writes_of_a_chain_that_the_kernel_rejects_end() {
        let file = File::from_std(tempfile::tempfile().unwrap());
        let file = file.with_write_path(RingOrInlineWriteMode::Ring);
        let mut runtime = Runtime::new(RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let pieces = [Bytes::from_static(b"valid")];
            let valid = file.clone().write_vectored_all_at(pieces, 0);
            let too_many_vectors = Syscall::Write {
                vectors: std::ptr::null(),
                count: 2000,
                position: 0,
            };
            let invalid =
                IoOperationFuture::on_descriptor(too_many_vectors, file.descriptor.clone());
            let both = async { (valid.await, invalid.await.result()) };
            let (valid, invalid) = timer::timeout(Duration::from_secs(30), both).await.unwrap();
            assert!(valid.is_ok() && invalid.is_err(), "{valid:?}, {invalid:?}");
        });
        assert_eq!(file.len().unwrap(), 5);
    }
}
