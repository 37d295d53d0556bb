//! Expires locks, and wakes the fetches that wait at a share partition.
//!
//! They are woken one at a time, the oldest first, since the first usually takes all new records.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant};

use broker::partition::fetch_watcher::FetchWatcher;
use protocol::ids::Offset;
use ring::event::{LocalNotify, first_of};

use super::SharePartition;

/// The next fetch is woken if the last has not read by then. It may have ended, or have enough from other partitions.
const READ_WITHIN: Duration = Duration::from_millis(2);

/// A window that stays full for this long is logged.
const STALLED_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct Waiting {
    fetches: RefCell<VecDeque<Rc<FetchWatcher>>>,
    /// Those of members that are not admitted yet.
    unverified: RefCell<VecDeque<Rc<FetchWatcher>>>,
    /// The start of the window when it was last full, and since when.
    full: Cell<Option<(Offset, Instant)>>,
    /// Until when the read of a woken fetch is awaited.
    pub read_by: Cell<Option<Instant>>,
    /// Notifies `changed` of the next committed records.
    log: RefCell<Option<Rc<FetchWatcher>>>,
    pub changed: Rc<LocalNotify>,
}

impl Waiting {
    pub fn wake_unverified(&self) {
        self.unverified.take().iter().for_each(|it| it.wake());
    }

    pub fn wake_all(&self) {
        self.wake_unverified();
        self.fetches
            .take()
            .iter()
            .chain(&self.log.take())
            .for_each(|it| it.wake());
    }
}

impl SharePartition {
    /// Wakes a fetch when there are records for it.
    pub fn watch(&self, member: &str, watcher: Rc<FetchWatcher>) {
        if self.has_ended.get() {
            return watcher.wake();
        }
        let mut fetches = match self.admits(member) {
            true => self.waiting.fetches.borrow_mut(),
            false => self.waiting.unverified.borrow_mut(),
        };
        fetches.retain(|it| !it.is_over());
        fetches.push_back(watcher);
        self.waiting.changed.notify();
    }

    pub(super) async fn wake_fetches(&self) {
        loop {
            let expiry = self.change(|window| {
                window.expire(self.now());
                window.next_deadline()
            });
            let expiry = expiry
                .flatten()
                .map(|it| self.began + Duration::from_millis(it.0 as u64));
            let read_by = self
                .waiting
                .read_by
                .get()
                .filter(|it| *it > ring::timer::now());
            let read_by = read_by.or_else(|| self.wake_next());
            self.waiting.read_by.set(read_by);
            let changed = self.waiting.changed.wait();
            match expiry.into_iter().chain(read_by).min() {
                Some(until) => _ = first_of(changed, ring::timer::sleep_until(until)).await,
                None => changed.await,
            }
        }
    }

    /// Returns until when the fetch is expected to read, if one is woken.
    fn wake_next(&self) -> Option<Instant> {
        let mut fetches = self.waiting.fetches.borrow_mut();
        while fetches.front()?.is_over() {
            fetches.pop_front();
        }
        if self.readable() != Ok(None) {
            fetches.pop_front()?.wake();
            return Some(ring::timer::now() + READ_WITHIN);
        }
        self.log_if_stalled();
        let mut log = self.waiting.log.borrow_mut();
        if log.as_ref().is_none_or(|it| it.is_over()) {
            let changed = self.waiting.changed.clone();
            self.partition.watch(
                log.insert(FetchWatcher::new(1, move || changed.notify()))
                    .clone(),
            );
        }
        None
    }

    fn log_if_stalled(&self) {
        let full = self.change(|window| {
            window
                .next_offset()
                .is_none()
                .then(|| window.offsets().start)
        });
        let (Some(Some(start)), now) = (full, ring::timer::now()) else {
            return;
        };
        match self.waiting.full.get().filter(|it| it.0 == start) {
            Some((_, since)) if now < since + STALLED_AFTER => return,
            Some(_) => self.warn(
                "a share group has reached share.partition.max.record.locks, and waits for its first unfinished record",
                format_args!("offset {start}"),
            ),
            None => {}
        }
        self.waiting.full.set(Some((start, now)));
    }
}
