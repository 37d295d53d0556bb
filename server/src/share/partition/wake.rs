//! Expires locks, marks the partition in the sessions of its members, and wakes their fetches.
//!
//! Invariant: a session that has no mark for the partition is in `unmarked`, and a visit would return nothing to it.
//! These can change that:
//!
//! | cause | what marks the sessions |
//! |---|---|
//! | committed records, a new log start, a new leader epoch, a failed log | [`SharePartition::watch_log`] |
//! | released or expired locks, room in the window, a write that succeeds again, the end of a download | the task, after `changed` or a lock's deadline |
//! | loaded or verified state | [`SharePartition::wake_unverified`] |
//! | state that cannot be loaded or is fenced, the end of the leadership | [`SharePartition::wake_all`] |
//! | the settings in another request | [`SharePartition::configure`] |
//! | metadata, ACLs, the group's settings | the session's next request (`node/state/share_sessions`) |
//!
//! All sessions are marked together, so that any new fetch finds the records. Those that wait are woken one at a time, the oldest
//! first, since the first usually takes all new records.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::partition::changes::{Changes, UNKNOWN_BYTES};
use node::TopicIdPartition;
use node::state::share_sessions::Session;
use protocol::ids::Offset;
use ring::event::{LocalNotify, first_of};

use super::SharePartition;

/// The next fetch is woken if the last has not read by then. It may have ended, or have enough from other partitions.
const READ_WITHIN: Duration = Duration::from_millis(2);

/// A window that stays full for this long is logged.
const STALLED_AFTER: Duration = Duration::from_secs(10);

type Sessions = RefCell<VecDeque<Arc<Session>>>;

#[derive(Default)]
pub struct Waiting {
    /// Each is also in one of the next two lists.
    unmarked: Sessions,
    /// The sessions whose last visit has found nothing, in the order in which they are woken.
    queue: Sessions,
    /// The same for members that are not admitted yet.
    unverified: Sessions,
    /// The start of the window when it was last full, and since when.
    full: Cell<Option<(Offset, Instant)>>,
    /// Until when the read of a woken fetch is awaited.
    pub read_by: Cell<Option<Instant>>,
    /// The subscription to the log.
    log: RefCell<Option<Rc<Changes>>>,
    pub changed: Rc<LocalNotify>,
}

impl Waiting {
    pub fn mark_all(&self, key: TopicIdPartition) {
        for session in self.unmarked.borrow_mut().drain(..) {
            session.mark(key);
        }
    }

    pub fn remove_closed(&self) {
        for list in [&self.unmarked, &self.queue, &self.unverified] {
            list.borrow_mut().retain(|it| !it.is_closed());
        }
    }
}

impl SharePartition {
    /// Ends a visit that has found nothing. The session is marked and woken when there is something for it.
    pub fn wait_for_records(&self, session: &Arc<Session>) {
        if self.has_ended.get() {
            self.wake(session);
            return;
        }
        if session.is_closed() {
            return;
        }
        if let Some(member) = self.members.borrow_mut().get_mut(&session.member) {
            member.more_bytes = None;
        }
        // The records may have arrived during the visit, or have been too large for the rest of the response.
        if self.readable() == Ok(None) {
            session.unmark(self.partition.key);
            move_to_end(&self.waiting.unmarked, session);
            self.watch_log();
        }
        match self.admits(&session.member) {
            true => move_to_end(&self.waiting.queue, session),
            false => move_to_end(&self.waiting.unverified, session),
        }
        self.waiting.changed.notify();
    }

    /// Ends a visit that has found less than `MinBytes`. The partition keeps its mark, and reports its new bytes.
    pub fn wait_for_bytes(&self, session: &Arc<Session>) {
        if let Some(member) = self.members.borrow_mut().get_mut(&session.member) {
            let session = session.clone();
            let changes = Changes::new(move |it| _ = session.report(it.take_news().bytes));
            self.partition
                .subscribe(member.more_bytes.insert(changes), 0);
        }
    }

    pub(super) fn wake_unverified(&self) {
        for session in self.waiting.unverified.take() {
            self.wake(&session);
        }
    }

    pub(super) fn wake_all(&self) {
        self.waiting.log.take();
        self.waiting.mark_all(self.partition.key);
        self.waiting.changed.notify();
        for member in self.members.borrow().values() {
            self.wake(&member.session);
        }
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
            let due = self.wake_next();
            let changed = self.waiting.changed.wait();
            match expiry.into_iter().chain(due).min() {
                Some(until) => _ = first_of(changed, ring::timer::sleep_until(until)).await,
                None => changed.await,
            }
        }
    }

    /// Returns when it must be called again, even without a change.
    fn wake_next(&self) -> Option<Instant> {
        let (waiting, now) = (&self.waiting, ring::timer::now());
        waiting.queue.borrow().front()?;
        if self.readable() == Ok(None) {
            self.watch_log();
            return self.log_if_stalled();
        }
        waiting.mark_all(self.partition.key);
        if waiting.read_by.get().is_none_or(|it| it <= now) {
            let mut queue = waiting.queue.borrow_mut();
            while !self.wake(&*queue.pop_front()?) {}
            waiting.read_by.set(Some(now + READ_WITHIN));
        }
        waiting.read_by.get()
    }

    /// Marks the partition in a session. Returns whether a fetch has waited for it.
    fn wake(&self, session: &Session) -> bool {
        session.mark(self.partition.key) && session.report(UNKNOWN_BYTES)
    }

    /// Has the next change of the log mark the sessions, and so before its producer gets a response.
    fn watch_log(&self) {
        let mut log = self.waiting.log.borrow_mut();
        let changes = log.get_or_insert_with(|| {
            let (waiting, key) = (self.waiting.clone(), self.partition.key);
            let changes = Changes::new(move |_| {
                waiting.mark_all(key);
                waiting.changed.notify();
            });
            self.partition.subscribe(&changes, 0);
            changes
        });
        changes.take_news();
    }

    /// Returns when a full window is to be logged next.
    fn log_if_stalled(&self) -> Option<Instant> {
        let full = self.change(|window| {
            window
                .next_offset()
                .is_none()
                .then(|| window.offsets().start)
        });
        let (start, now) = (full.flatten()?, ring::timer::now());
        match self.waiting.full.get().filter(|it| it.0 == start) {
            Some((_, since)) if now < since + STALLED_AFTER => return Some(since + STALLED_AFTER),
            Some(_) => self.warn(
                "a share group has reached share.partition.max.record.locks, and waits for its first unfinished record",
                format_args!("offset {start}"),
            ),
            None => {}
        }
        self.waiting.full.set(Some((start, now)));
        Some(now + STALLED_AFTER)
    }
}

fn move_to_end(list: &Sessions, session: &Arc<Session>) {
    let mut list = list.borrow_mut();
    list.retain(|it| !Arc::ptr_eq(it, session));
    list.push_back(session.clone());
}
