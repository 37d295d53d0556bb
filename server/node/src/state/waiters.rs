//! Lets tasks of any thread wait for a condition on shared state.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::task::{Poll, Waker};

#[derive(Debug, Default)]
pub struct Waiters {
    wakers: Mutex<BTreeMap<u64, Waker>>,
    next: AtomicU64,
}

/// Removes the waker of a wait that has ended or was dropped.
struct Wait<'a>(&'a Waiters, u64);

impl Waiters {
    /// Waits until `find` returns a value. It is called at once, and after each [`Waiters::wake`].
    pub async fn until<T>(&self, mut find: impl FnMut() -> Option<T>) -> T {
        let wait = Wait(self, self.next.fetch_add(1, Ordering::Relaxed));
        poll_fn(|context| {
            // Before the check, so that no change falls between the two.
            self.wakers().insert(wait.1, context.waker().clone());
            find().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// The state has changed.
    pub fn wake(&self) {
        let wakers = std::mem::take(&mut *self.wakers());
        wakers.into_values().for_each(Waker::wake);
    }

    fn wakers(&self) -> MutexGuard<'_, BTreeMap<u64, Waker>> {
        self.wakers.lock().expect("lock poisoned")
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.0.wakers().remove(&self.1);
    }
}
