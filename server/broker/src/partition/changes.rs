//! Collects what has changed in the partitions of one reader: marks each such partition, so that a fetch reads only these
//! (KIP-227), and adds up their new bytes. A session may have thousands of partitions of which few change.
//!
//! Belongs to the shard that owns the partitions. Must not know what the reader waits for: `fetch/wait` decides that.
//!
//! Invariant: reading a partition without a mark would return what it returned last, and would tell its leader nothing new.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Instant;

use protocol::ids::BrokerId;

/// More than any fetch waits for, so that it reads again.
pub const UNKNOWN_BYTES: u64 = u64::MAX;

/// Partitions and downloads refer to it weakly, so a reader stops listening by dropping it.
pub struct Changes {
    pub reader: Cell<Reader>,
    /// When a follower last fetched.
    pub last_fetch: Cell<Option<Instant>>,
    /// By slot. The reader chooses a partition's slot.
    is_marked: RefCell<Vec<bool>>,
    marked: RefCell<Vec<u32>>,
    /// `None` if nothing has changed since it was last taken.
    news: Cell<Option<News>>,
    watch: Cell<Watch>,
    notify: Box<dyn Fn(&Changes)>,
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

/// The sum of some changes. One without bytes, such as a new log start, belongs in the next response but ends no wait.
#[derive(Clone, Copy, Debug, Default)]
pub struct News {
    pub bytes: u64,
    /// See [`replication::fetch_linger`].
    pub appends: u32,
}

/// The changes of which a reader is notified.
#[derive(Clone, Copy)]
pub enum Watch {
    Nothing,
    BytesAbove(u64),
    AnyChange,
}

impl Changes {
    /// Watches for any change. `notify` is called when [`Changes::is_due`] becomes true, and must not use a partition.
    pub fn new(notify: impl Fn(&Changes) + 'static) -> Rc<Changes> {
        Rc::new(Changes {
            reader: Cell::default(),
            last_fetch: Cell::new(None),
            is_marked: RefCell::default(),
            marked: RefCell::default(),
            news: Cell::new(None),
            watch: Cell::new(Watch::AnyChange),
            notify: Box::new(notify),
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
    pub fn take_marked(&self, into: &mut Vec<u32>) {
        into.append(&mut self.marked.borrow_mut());
    }

    pub fn on_read(&self, slot: u32) {
        self.is_marked.borrow_mut()[slot as usize] = false;
    }

    pub fn has_marks(&self) -> bool {
        !self.marked.borrow().is_empty()
    }

    pub fn add(&self, news: News) {
        let (was_due, sum) = (self.is_due(), self.news.get().unwrap_or_default());
        self.news.set(Some(News {
            bytes: sum.bytes.saturating_add(news.bytes),
            appends: sum.appends.saturating_add(news.appends),
        }));
        if !was_due && self.is_due() {
            (self.notify)(self);
        }
    }

    /// Notifies at once if such a change has happened since the news was last taken.
    pub fn watch(&self, watch: Watch) {
        self.watch.set(watch);
        if self.is_due() {
            (self.notify)(self);
        }
    }

    /// Whether a watched change has happened since the news was last taken.
    pub fn is_due(&self) -> bool {
        self.news.get().is_some_and(|news| match self.watch.get() {
            Watch::Nothing => false,
            Watch::BytesAbove(bytes) => news.bytes > bytes,
            Watch::AnyChange => true,
        })
    }

    pub fn take_news(&self) -> News {
        self.news.take().unwrap_or_default()
    }

    /// The same for a reader that wants no further notification until it watches again.
    pub fn end_watch(&self) -> News {
        self.watch.set(Watch::Nothing);
        self.take_news()
    }
}

impl News {
    /// A change that the reader has to look at, whatever it waits for.
    pub const UNKNOWN: News = News::of_bytes(UNKNOWN_BYTES);

    pub const fn of_bytes(bytes: u64) -> News {
        News { bytes, appends: 0 }
    }
}
