//! Marks the partitions of a follower's fetch session that may have changed, so that a fetch reads only these
//! (KIP-227): a follower may replicate thousands of partitions of which few change.
//!
//! Belongs to the shard that owns the partitions. Invariant: a partition without a mark has not changed since
//! it was last read, and its follower is in sync.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use node::TopicIdPartition;
use protocol::ids::BrokerId;
use replication::Leader;

use crate::partition::fetch_watcher::FetchWatcher;

/// The marked partitions of a session.
pub struct DirtyPartitions {
    follower: BrokerId,
    /// By the order in which they are read.
    marked: RefCell<BTreeMap<u64, TopicIdPartition>>,
    /// The number of appends since the last response to the follower.
    appends: Cell<u32>,
    /// When the follower last fetched.
    last_fetch: Cell<Option<Instant>>,
    /// The fetch that waits for more bytes.
    waiting: RefCell<Option<Rc<FetchWatcher>>>,
}

impl DirtyPartitions {
    /// The marks of a new fetch session of `follower`.
    pub fn new(follower: BrokerId) -> Rc<DirtyPartitions> {
        Rc::new(DirtyPartitions {
            follower,
            marked: RefCell::default(),
            appends: Cell::new(0),
            last_fetch: Cell::new(None),
            waiting: RefCell::new(None),
        })
    }

    /// Removes all marks. The caller has to call [`DirtyFlag::on_read`] for each.
    pub fn take(&self) -> impl Iterator<Item = TopicIdPartition> + use<> {
        self.marked.take().into_values()
    }

    /// The number of appends since the last call.
    pub fn take_appends(&self) -> u32 {
        self.appends.take()
    }

    /// The follower's fetch of this time has read all marked partitions.
    pub fn on_fetch(&self, at: Instant) {
        self.last_fetch.set(Some(at));
    }

    /// Wakes `watch` after enough appends, and no earlier one.
    pub fn wait(&self, watch: Option<Rc<FetchWatcher>>) {
        if let Some(earlier) = self.waiting.replace(watch) {
            earlier.cancel();
        }
    }
}

/// The mark of one partition of a session.
pub struct DirtyFlag {
    session: Rc<DirtyPartitions>,
    key: TopicIdPartition,
    place: Cell<u64>,
    is_set: Cell<bool>,
    /// When the partition was added to the session.
    since: Instant,
}

impl DirtyFlag {
    /// Adds a partition to a session, and marks it.
    pub fn new(
        session: &Rc<DirtyPartitions>,
        key: TopicIdPartition,
        place: u64,
        now: Instant,
    ) -> Rc<DirtyFlag> {
        let mark = Rc::new(DirtyFlag {
            session: session.clone(),
            key,
            place: Cell::new(place),
            is_set: Cell::new(false),
            since: now,
        });
        mark.set();
        mark
    }

    /// The partition may have changed.
    pub fn set(&self) {
        if !self.is_set.replace(true) {
            let mut marked = self.session.marked.borrow_mut();
            marked.insert(self.place.get(), self.key);
        }
    }

    /// Marks the partition, which is read after all with a smaller `place`.
    pub fn set_at(&self, place: u64) {
        self.clear();
        self.place.set(place);
        self.set();
    }

    pub fn clear(&self) {
        if self.is_set.replace(false) {
            self.session.marked.borrow_mut().remove(&self.place.get());
        }
    }

    /// The partition is being read.
    pub fn on_read(&self) {
        self.is_set.set(false);
    }

    pub(super) fn set_unless_in_sync(&self, leader: &Leader) {
        if !leader.isr().contains(&self.session.follower) {
            self.set();
        }
    }

    pub(super) fn on_appends(&self, appends: u32, bytes: u64) {
        self.set();
        let session = &self.session;
        session.appends.update(|sum| sum.saturating_add(appends));
        if let Some(waiting) = &*session.waiting.borrow() {
            waiting.on_appends(appends, bytes);
        }
    }

    pub(super) fn wake(&self) {
        self.set();
        if let Some(waiting) = &*self.session.waiting.borrow() {
            waiting.wake();
        }
    }

    /// Reports the session's last fetch to a leader that has not seen it, because nothing had changed.
    pub(super) fn report_fetch(&self, leader: &mut Leader) {
        let last = self.session.last_fetch.get();
        if let Some(at) = last.filter(|at| *at >= self.since) {
            leader.on_unchanged_fetch(self.session.follower, at);
        }
    }
}
