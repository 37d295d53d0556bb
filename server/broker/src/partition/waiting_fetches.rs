//! Wakes the fetches that wait for a partition's records, and marks the partition as changed in the fetch
//! sessions of its followers.

use std::rc::Rc;
use std::time::Duration;

use replication::{Leader, fetch_linger};

use super::Partition;
use super::fetch_session_changes::DirtyFlag;
use super::fetch_watcher::FetchWatcher;
use super::task_states::LogWriteTaskState;

/// A write to the page cache takes much less, unless its disk stalls.
const WRITE_WAIT_MAX: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct WaitingFetches {
    /// They wait for committed records.
    consumers: Vec<Rc<FetchWatcher>>,
    /// Without a session. They also read what is not committed.
    followers: Vec<Rc<FetchWatcher>>,
    sessions: Vec<Rc<DirtyFlag>>,
}

impl Partition {
    /// Registers a fetch that waits for committed bytes. It is registered once, even if it names this
    /// partition several times.
    pub fn watch(&self, watch: Rc<FetchWatcher>) {
        add_watch(&mut self.state.borrow_mut().fetches.consumers, watch);
    }

    /// Registers a follower that waits for more appended bytes, like [`Partition::watch`].
    pub fn watch_appends(&self, watch: Rc<FetchWatcher>) {
        add_watch(&mut self.state.borrow_mut().fetches.followers, watch);
    }

    /// Whether a write is in progress whose records need no other replica to be committed.
    pub fn commits_by_write(&self) -> bool {
        let state = self.state.borrow();
        state.writer == LogWriteTaskState::Busy
            && state.role.leader().is_some_and(|it| it.isr().len() == 1)
    }

    /// Waits for the end of such a write, but only briefly.
    pub async fn wait_for_write(&self) {
        if self.commits_by_write() {
            let (sender, written) = ring::event::oneshot();
            let watch = FetchWatcher::new(0, || sender.send(()));
            self.watch_appends(watch.clone());
            let _ = ring::timer::timeout(WRITE_WAIT_MAX, written).await;
            watch.cancel();
        }
    }

    /// Wakes all fetches that wait for records.
    pub fn wake_watches(&self) {
        self.state.borrow_mut().fetches.wake_all();
    }

    /// Sets `mark` on every change that must be reported to the follower.
    pub fn add_mark(&self, mark: &Rc<DirtyFlag>) {
        let marks = &mut self.state.borrow_mut().fetches.sessions;
        if !marks.iter().any(|known| Rc::ptr_eq(known, mark)) {
            marks.push(mark.clone());
        }
    }

    /// The partition left the session of `mark`.
    pub fn remove_mark(&self, mark: &Rc<DirtyFlag>) {
        let marks = &mut self.state.borrow_mut().fetches.sessions;
        marks.retain(|known| !Rc::ptr_eq(known, mark));
    }

    /// Marks the partition for followers that are not in sync: each of their fetches may let them join.
    pub fn mark_for_joining(&self) {
        let state = self.state.borrow();
        if let Some(leader) = state.role.leader() {
            state.fetches.mark_out_of_sync(leader);
        }
    }
}

fn add_watch(watches: &mut Vec<Rc<FetchWatcher>>, watch: Rc<FetchWatcher>) {
    let last = watches.last();
    if last.is_some_and(|last| Rc::ptr_eq(last, &watch)) {
        return;
    }
    watches.retain(|watch| !watch.is_over());
    watches.push(watch);
}

impl WaitingFetches {
    /// The leader's log has grown by `appends` appends with `bytes` bytes.
    pub(super) fn on_appended(&mut self, appends: usize, bytes: u64) {
        self.followers.retain(|watch| !watch.is_over());
        self.followers.iter().for_each(|watch| watch.on_more(bytes));
        let appends = fetch_linger::count(appends, bytes);
        for mark in &self.sessions {
            mark.on_appends(appends, bytes);
        }
    }

    /// Consumers can read `bytes` more.
    pub(super) fn on_committed(&mut self, bytes: u64) {
        self.consumers.retain(|watch| !watch.is_over());
        self.consumers.iter().for_each(|watch| watch.on_more(bytes));
        self.mark_changed();
    }

    /// Lets all fetches read again.
    pub(super) fn wake_all(&mut self) {
        let watches = self.followers.drain(..).chain(self.consumers.drain(..));
        watches.for_each(|watch| watch.wake());
        self.sessions.iter().for_each(|mark| mark.wake());
    }

    /// Marks the partition in all sessions, but wakes none.
    pub(super) fn mark_changed(&self) {
        self.sessions.iter().for_each(|mark| mark.set());
    }

    pub(super) fn mark_out_of_sync(&self, leader: &Leader) {
        for mark in &self.sessions {
            mark.set_unless_in_sync(leader);
        }
    }

    /// Reports fetches that did not read this partition, because nothing had changed.
    pub(super) fn report_unchanged(&self, leader: &mut Leader) {
        for mark in &self.sessions {
            mark.report_fetch(leader);
        }
    }
}
