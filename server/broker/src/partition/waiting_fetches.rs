//! Tells the readers of a partition what has changed: marks it in fetch sessions (`changes`), and wakes the watchers of
//! other readers.

use std::rc::Rc;

use replication::{Leader, fetch_linger};

use super::Partition;
use super::changes::{Changes, Subscription};
use super::fetch_watcher::FetchWatcher;

#[derive(Default)]
pub(super) struct WaitingFetches {
    pub(super) sessions: Vec<Subscription>,
    /// They wait for committed records, and are woken by all other changes.
    watchers: Vec<Rc<FetchWatcher>>,
}

impl Partition {
    /// Registers a reader that waits for committed bytes.
    pub fn watch(&self, watcher: Rc<FetchWatcher>) {
        let watchers = &mut self.state.borrow_mut().fetches.watchers;
        watchers.retain(|it| !it.is_over() && !Rc::ptr_eq(it, &watcher));
        watchers.push(watcher);
    }

    /// Wakes all fetches that wait for records.
    pub fn wake_watches(&self) {
        self.state.borrow_mut().fetches.wake_all();
    }

    /// Marks a slot of a session at every change from now on.
    pub(crate) fn subscribe(&self, changes: &Rc<Changes>, slot: u32) {
        self.state.borrow_mut().fetches.sessions.push(Subscription {
            changes: changes.clone(),
            slot,
            since: ring::timer::now(),
        });
    }

    pub(crate) fn unsubscribe(&self, changes: &Rc<Changes>, slot: u32) {
        let sessions = &mut self.state.borrow_mut().fetches.sessions;
        sessions.retain(|it| it.slot != slot || !Rc::ptr_eq(&it.changes, changes));
    }
}

impl WaitingFetches {
    /// A write is about to begin whose records will be committed when it ends.
    pub(super) fn expect_commit(&self) {
        self.sessions
            .iter()
            .for_each(|it| it.changes.increase_version());
    }

    /// The log has grown by `appends` appends with `bytes` bytes.
    pub(super) fn on_appended(&self, appends: usize, bytes: u64) {
        let appends = fetch_linger::count(appends, bytes);
        for session in &self.sessions {
            let changes = &session.changes;
            if changes.reader.get().reads_to_end {
                session.mark();
                changes.appends.update(|sum| sum.saturating_add(appends));
                changes.on_more(appends, bytes);
            }
        }
    }

    /// Consumers can read `bytes` more.
    pub(super) fn on_committed(&mut self, bytes: u64) {
        self.watchers.retain(|it| !it.is_over());
        self.watchers.iter().for_each(|it| it.on_more(bytes));
        for session in &self.sessions {
            session.mark();
            if !session.changes.reader.get().reads_to_end {
                session.changes.on_more(0, bytes);
            }
        }
    }

    /// Lets all fetches read again.
    pub(super) fn wake_all(&mut self) {
        self.mark_changed();
        self.sessions.iter().for_each(|it| it.changes.wake());
    }

    /// Marks the partition in all sessions, but wakes none of their fetches.
    pub(super) fn mark_changed(&self) {
        self.watchers.iter().for_each(|it| it.wake());
        self.sessions.iter().for_each(Subscription::mark);
    }

    /// Each fetch of a follower that is not in sync may let it join. One that seems to lack records may have them: a fetch
    /// of its former session can arrive after a later one.
    pub(super) fn on_replica_progress(&self, leader: &Leader) {
        for session in &self.sessions {
            let reader = session.changes.reader.get();
            let has_news = |id| !leader.isr().contains(&id) || leader.behind().any(|it| it == id);
            if reader.may_be_redirected || reader.follower.is_some_and(has_news) {
                session.mark();
            }
        }
    }

    /// Reports fetches that did not read this partition, because nothing had changed.
    pub(super) fn report_unchanged(&self, leader: &mut Leader) {
        self.sessions.iter().for_each(|it| it.report_fetch(leader));
    }
}
