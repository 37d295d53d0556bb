//! The times until which the fetches of a shard sleep. One timer serves them all.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ring::event::{LocalNotify, first_of};

use crate::shard::Shard;

/// When a fetch ends, its timer is cancelled only if it is due within this time. A consumer's fetches mostly end early, and
/// one timer can outlast many of them.
const TIMER_CANCELLED_WITHIN: Duration = Duration::from_millis(50);

#[derive(Default)]
pub struct Deadlines {
    /// Each with the number of its session.
    all: RefCell<BTreeSet<(Instant, u64)>>,
    timer: Cell<Option<Instant>>,
    changed: LocalNotify,
}

impl Deadlines {
    pub fn insert(&self, until: Instant, session: u64) {
        self.all.borrow_mut().insert((until, session));
        if self.timer.get().is_none_or(|timer| until < timer) {
            self.timer.set(Some(until));
            self.changed.notify();
        }
    }

    pub fn remove(&self, until: Instant, session: u64) {
        self.all.borrow_mut().remove(&(until, session));
        // The timer would soon wake the shard for nothing.
        if self.timer.get() == Some(until) && until < ring::timer::now() + TIMER_CANCELLED_WITHIN {
            self.changed.notify();
        }
    }

    /// Makes all deadlines due, now that the shard stops.
    pub fn on_stop(&self) {
        self.changed.notify();
    }

    /// Calls `resume` with each session whose time has come.
    pub async fn expire_forever(&self, shard: &Shard, resume: impl Fn(u64)) {
        loop {
            let next = self.all.borrow().first().map(|(at, _)| *at);
            self.timer.set(next);
            let until = next.unwrap_or(ring::timer::now() + ring::timer::LONGEST);
            first_of(self.changed.wait(), ring::timer::sleep_until(until)).await;
            while let Some(session) = self.pop_due(shard) {
                resume(session);
            }
        }
    }

    fn pop_due(&self, shard: &Shard) -> Option<u64> {
        let mut all = self.all.borrow_mut();
        let is_due = all.first()?.0 <= ring::timer::now() || shard.is_stopping();
        is_due.then(|| all.pop_first())?.map(|(_, session)| session)
    }
}
