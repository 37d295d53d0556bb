//! Wakes the waiting share fetches of one shard's connections, and ends their waits and those of searches in the store when
//! the node stops.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use ring::event::LocalNotify;

use crate::shard::services::PerShardService;

/// Waiting fetches by number, on the shard of their connections.
#[derive(Default)]
pub struct FetchWakeups {
    waiting: RefCell<HashMap<u64, Rc<LocalNotify>>>,
    next: Cell<u64>,
    ended: Cell<bool>,
}

impl PerShardService for FetchWakeups {}

/// A waiting fetch; it is removed on drop.
pub struct FetchWakeup<'a> {
    waits: &'a FetchWakeups,
    /// For [`FetchWakeups::wake`].
    pub number: u64,
    pub woken: Rc<LocalNotify>,
}

impl FetchWakeups {
    pub fn register(&self) -> FetchWakeup<'_> {
        let number = self.next.get();
        self.next.set(number + 1);
        let woken = Rc::new(LocalNotify::new());
        self.waiting.borrow_mut().insert(number, woken.clone());
        FetchWakeup {
            waits: self,
            number,
            woken,
        }
    }

    /// Wakes the fetch with this number, if it still waits.
    pub fn wake(&self, number: u64) {
        if let Some(woken) = self.waiting.borrow().get(&number) {
            woken.notify();
        }
    }

    /// Wakes all fetches and lets none wait any more, because the node is stopping.
    pub fn end(&self) {
        self.ended.set(true);
        self.waiting
            .borrow()
            .values()
            .for_each(|woken| woken.notify());
    }

    /// Waits for [`FetchWakeups::end`].
    pub async fn ended(&self) {
        let waiting = self.register();
        if self.may_wait() {
            waiting.woken.wait().await;
        }
    }

    /// Whether a fetch may wait.
    pub fn may_wait(&self) -> bool {
        !self.ended.get()
    }
}

impl Drop for FetchWakeup<'_> {
    fn drop(&mut self) {
        self.waits.waiting.borrow_mut().remove(&self.number);
    }
}
