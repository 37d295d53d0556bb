//! Keeps the watchers of one shard's partitions by fetch, so that a fetch can cancel its watcher when it
//! ends.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use crate::partition::watch::Watch;
use crate::shard::ShardId;

/// Identifies a waiting fetch on all shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Ticket {
    /// The shard of the client's connection.
    pub home: ShardId,
    /// The number of the fetch on that shard.
    pub number: u64,
}

/// The watchers of delayed fetches, on the shard that owns the partitions.
#[derive(Default)]
pub struct Watches {
    by_ticket: RefCell<HashMap<Ticket, Rc<Watch>>>,
}

impl Watches {
    /// Adds a watcher and cancels an earlier one of the same fetch.
    pub fn add(&self, ticket: Ticket, watch: Rc<Watch>) {
        if let Some(earlier) = self.by_ticket.borrow_mut().insert(ticket, watch) {
            earlier.cancel();
        }
    }

    /// Cancels the watcher of a fetch that has ended.
    pub fn cancel(&self, ticket: Ticket) {
        if let Some(watch) = self.by_ticket.borrow_mut().remove(&ticket) {
            watch.cancel();
        }
    }
}
