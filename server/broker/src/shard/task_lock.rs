//! A lock between tasks of one shard, which can be held across awaits.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Poll, Waker};

/// An asynchronous mutex without data, for the tasks of one shard. They get it in the order of their arrival,
/// so a loop that takes it for each step lets waiting tasks run between two steps.
#[derive(Default)]
pub struct TaskLock {
    /// By the number of their arrival. The first one holds the lock.
    tasks: RefCell<BTreeMap<u64, Waker>>,
    arrivals: Cell<u64>,
}

/// Releases the lock when dropped.
#[must_use]
pub struct TaskLockGuard<'a> {
    lock: &'a TaskLock,
    number: u64,
}

impl TaskLock {
    /// Waits until all earlier tasks have released the lock, or no longer wait for it.
    pub async fn lock(&self) -> TaskLockGuard<'_> {
        let number = self.arrivals.replace(self.arrivals.get() + 1);
        let guard = TaskLockGuard { lock: self, number };
        poll_fn(|cx| {
            let mut tasks = self.tasks.borrow_mut();
            tasks.insert(number, cx.waker().clone());
            match tasks.keys().next() == Some(&number) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
        guard
    }

    /// The number of tasks that hold the lock or wait for it.
    pub fn task_count(&self) -> usize {
        self.tasks.borrow().len()
    }
}

impl Drop for TaskLockGuard<'_> {
    fn drop(&mut self) {
        let mut tasks = self.lock.tasks.borrow_mut();
        tasks.remove(&self.number);
        if let Some((first, waker)) = tasks.first_key_value()
            && *first > self.number
        {
            waker.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;

    #[test]
    fn tasks_run_one_after_another_in_the_order_of_their_start() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        let log = Rc::new(RefCell::new(Vec::new()));
        runtime.block_on(async {
            let lock = Rc::new(TaskLock::default());
            for n in 0..3 {
                let (lock, log) = (lock.clone(), log.clone());
                ring::spawn(async move {
                    let _turn = lock.lock().await;
                    log.borrow_mut().push((n, "begins"));
                    ring::yield_now().await;
                    log.borrow_mut().push((n, "ends"));
                });
            }
            ring::yield_now().await;
            drop(lock.lock().await);
        });
        let expected: Vec<_> = (0..3).flat_map(|n| [(n, "begins"), (n, "ends")]).collect();
        assert_eq!(log.take(), expected);
    }
}
