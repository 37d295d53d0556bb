//! A lock between tasks of one shard, which can be held across awaits.

use std::cell::Cell;

use ring::event::LocalNotify;

/// An asynchronous mutex without data, for the tasks of one shard.
#[derive(Default)]
pub struct TaskLock {
    is_held: Cell<bool>,
    released: LocalNotify,
}

/// Releases the lock when dropped.
#[must_use]
pub struct TaskLockGuard<'a>(&'a TaskLock);

impl TaskLock {
    /// Waits until no other task holds the lock.
    pub async fn lock(&self) -> TaskLockGuard<'_> {
        while self.is_held.replace(true) {
            self.released.wait().await;
        }
        TaskLockGuard(self)
    }
}

impl Drop for TaskLockGuard<'_> {
    fn drop(&mut self) {
        self.0.is_held.set(false);
        self.0.released.notify();
    }
}
