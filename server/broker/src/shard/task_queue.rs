//! Runs tasks of one shard one after another, in the order in which they were added.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;

use ring::event::LocalNotify;

type QueuedTask = Pin<Box<dyn Future<Output = ()>>>;

/// The tasks that wait for their turn. At most one runs at a time.
#[derive(Default)]
pub struct SerialTaskQueue {
    waiting: RefCell<VecDeque<QueuedTask>>,
    is_busy: Cell<bool>,
    idle: LocalNotify,
}

impl SerialTaskQueue {
    /// Adds a task, which runs after all earlier ones.
    pub fn add(self: &Rc<Self>, task: impl Future<Output = ()> + 'static) {
        self.waiting.borrow_mut().push_back(Box::pin(task));
        if !self.is_busy.replace(true) {
            ring::spawn(self.clone().run());
        }
    }

    /// Waits until all tasks have run.
    pub async fn wait_until_idle(&self) {
        while self.is_busy.get() {
            self.idle.wait().await;
        }
    }

    async fn run(self: Rc<Self>) {
        let next = || self.waiting.borrow_mut().pop_front();
        while let Some(task) = next() {
            task.await;
        }
        self.is_busy.set(false);
        self.idle.notify();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_run_one_after_another_in_order() {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        let log = Rc::new(RefCell::new(Vec::new()));
        runtime.block_on(async {
            let queue = Rc::new(SerialTaskQueue::default());
            for n in 0..3 {
                let log = log.clone();
                queue.add(async move {
                    log.borrow_mut().push((n, "begins"));
                    ring::yield_now().await;
                    log.borrow_mut().push((n, "ends"));
                });
            }
            queue.wait_until_idle().await;
            queue.wait_until_idle().await;
        });
        let expected: Vec<_> = (0..3).flat_map(|n| [(n, "begins"), (n, "ends")]).collect();
        assert_eq!(log.take(), expected);
    }
}
