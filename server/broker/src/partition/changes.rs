//! Marks the partitions of a fetch session that may have changed, so that a fetch reads only these (KIP-227), and wakes
//! the fetch that waits for them. A session may have thousands of partitions of which few change.
//!
//! Belongs to the shard that owns the partitions. Other shards see only whether a [`Version`] is current.
//!
//! Invariant: reading a partition without a mark would return what it returned last, and would tell its leader nothing new.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Instant;

use protocol::ids::BrokerId;
use replication::Leader;

/// The marks of one session.
pub struct Changes {
    pub reader: Cell<Reader>,
    /// By slot. The session chooses a partition's slot.
    is_marked: RefCell<Vec<bool>>,
    marked: RefCell<Vec<u32>>,
    /// The number of appends since the last read, see [`replication::fetch_linger`].
    pub appends: Cell<u32>,
    /// When a follower last fetched.
    pub last_fetch: Cell<Option<Instant>>,
    /// Increased once after each read, when a partition changes or is about to.
    version: Arc<AtomicU64>,
    is_increased: Cell<bool>,
    /// The version in which a partition last changed.
    changed_in: Cell<u64>,
    /// What the waiting fetch still lacks. `None` once it is woken.
    pub needed: Cell<Option<Needed>>,
    /// Must not use a partition.
    wake: Box<dyn Fn()>,
}

/// The state of a session's partitions at one read.
#[derive(Clone)]
pub struct Version {
    number: u64,
    current: Arc<AtomicU64>,
}

/// Who reads, as far as that decides what is a change.
#[derive(Clone, Copy, Default)]
pub struct Reader {
    pub follower: Option<BrokerId>,
    /// It gets records when they are written, and not when they are committed.
    pub reads_to_end: bool,
    /// It is sent to a follower near it as soon as that one has its records.
    pub may_be_redirected: bool,
}

/// A fetch is woken when both have arrived.
#[derive(Clone, Copy, Debug)]
pub struct Needed {
    pub bytes: u64,
    pub appends: u32,
}

/// A partition's place in a session.
pub struct Subscription {
    pub changes: Rc<Changes>,
    pub slot: u32,
    pub since: Instant,
}

impl Changes {
    pub fn new(wake: impl Fn() + 'static) -> Rc<Changes> {
        Rc::new(Changes {
            reader: Cell::default(),
            is_marked: RefCell::default(),
            marked: RefCell::default(),
            appends: Cell::new(0),
            last_fetch: Cell::new(None),
            version: Arc::default(),
            is_increased: Cell::new(false),
            changed_in: Cell::new(0),
            needed: Cell::new(None),
            wake: Box::new(wake),
        })
    }

    pub fn mark(&self, slot: u32) {
        let mut is_marked = self.is_marked.borrow_mut();
        if is_marked.len() <= slot as usize {
            is_marked.resize(slot as usize + 1, false);
        }
        if !std::mem::replace(&mut is_marked[slot as usize], true) {
            self.marked.borrow_mut().push(slot);
        }
    }

    /// Moves the marked slots to `into`. Each stays marked, and is not listed again, until [`Changes::on_read`].
    pub fn take(&self, into: &mut Vec<u32>) {
        into.append(&mut self.marked.borrow_mut());
    }

    pub fn on_read(&self, slot: u32) {
        self.is_marked.borrow_mut()[slot as usize] = false;
    }

    /// Returns the version of the read that has just ended. The next change increases it.
    pub fn end_read(&self) -> Version {
        self.is_increased.set(false);
        Version {
            number: self.version.load(Relaxed),
            current: self.version.clone(),
        }
    }

    pub fn has_changed_since(&self, version: &Version) -> bool {
        self.changed_in.get() > version.number
    }

    /// Wakes the fetch, whatever it lacks.
    pub fn wake(&self) {
        if self.needed.take().is_some() {
            (self.wake)();
        }
    }

    /// A partition has changed, or a write has begun that will change it.
    pub(super) fn increase_version(&self) {
        if !self.is_increased.replace(true) {
            self.version.fetch_add(1, SeqCst);
        }
    }

    /// The reader can get more.
    pub(super) fn on_more(&self, appends: u32, bytes: u64) {
        let Some(mut needed) = self.needed.get() else {
            return;
        };
        needed.bytes = needed.bytes.saturating_sub(bytes);
        needed.appends = needed.appends.saturating_sub(appends);
        self.needed.set(Some(needed));
        if (needed.bytes, needed.appends) == (0, 0) {
            self.wake();
        }
    }
}

impl Version {
    /// False once a partition has changed or is about to change, and so before its producer gets a response.
    pub fn is_current(&self) -> bool {
        self.current.load(SeqCst) == self.number
    }
}

impl Subscription {
    pub(super) fn mark(&self) {
        let changes = &self.changes;
        changes.increase_version();
        changes.changed_in.set(changes.version.load(Relaxed));
        changes.mark(self.slot);
    }

    /// Reports a follower's last fetch to a leader that has not seen it, because nothing had changed.
    pub(super) fn report_fetch(&self, leader: &mut Leader) {
        let last = self.changes.last_fetch.get().filter(|at| *at >= self.since);
        if let Some((follower, at)) = self.changes.reader.get().follower.zip(last) {
            leader.on_unchanged_fetch(follower, at);
        }
    }
}
