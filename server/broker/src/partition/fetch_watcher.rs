//! A reader without a fetch session that waits for bytes on one shard. It is woken once the watched partitions have
//! committed as many bytes as it still needs.
//!
//! Belongs to the shard that owns the partitions; the fetch may be on another one. Invariant: it is
//! woken at most once.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// What a delayed fetch still needs from one shard, and the callback that wakes it.
pub struct FetchWatcher {
    needed_bytes: Cell<u64>,
    /// `None` once the fetch is woken or cancelled.
    wake: RefCell<Option<Box<dyn FnOnce()>>>,
}

impl FetchWatcher {
    /// A watch that calls `wake` after `needed_bytes` committed bytes.
    pub fn new(needed_bytes: u64, wake: impl FnOnce() + 'static) -> Rc<FetchWatcher> {
        Rc::new(FetchWatcher {
            needed_bytes: Cell::new(needed_bytes),
            wake: RefCell::new(Some(Box::new(wake))),
        })
    }

    /// A watched partition has `bytes` more for the fetcher.
    pub fn on_more(&self, bytes: u64) {
        let needed = self.needed_bytes.get().saturating_sub(bytes);
        self.needed_bytes.set(needed);
        if needed == 0 {
            self.wake();
        }
    }

    /// Wakes the fetch, regardless of the bytes that it still needs.
    pub fn wake(&self) {
        if let Some(wake) = self.wake.take() {
            wake();
        }
    }

    /// Subtracts the bytes that the fetch has found. At least one more is needed.
    pub fn found(&self, bytes: u64) {
        let needed = self.needed_bytes.get().saturating_sub(bytes);
        self.needed_bytes.set(needed.max(1));
    }

    /// Ends the wait without waking the fetch.
    pub fn cancel(&self) {
        self.wake.take();
    }

    /// Whether the fetch was woken or cancelled.
    pub fn is_over(&self) -> bool {
        self.wake.borrow().is_none()
    }
}
