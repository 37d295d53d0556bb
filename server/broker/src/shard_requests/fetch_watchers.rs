//! Keeps the watchers of one shard's partitions by fetch, so that a fetch can cancel its watcher when it
//! ends.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use crate::partition::fetch_watcher::FetchWatcher;
use crate::shard::services::PerShardService;
use crate::shard::{Shard, ShardId};
use crate::shard_requests::fetch_wakeups::FetchWakeups;

/// Identifies a waiting fetch on all shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct DelayedFetchId {
    /// The shard of the client's connection.
    pub connection_shard: ShardId,
    /// The number of the fetch on that shard.
    pub number: u64,
}

/// Asks a shard to wake a fetch after this number of new bytes.
#[derive(Debug, Clone, Copy)]
pub struct WakeAfter {
    pub fetch: DelayedFetchId,
    pub bytes: u64,
}

/// The condition that carries out `wake`.
pub fn watch_for(shard: &Rc<Shard>, wake: WakeAfter) -> Rc<FetchWatcher> {
    let owner_shard = shard.clone();
    FetchWatcher::new(wake.bytes, move || {
        owner_shard.post_to(wake.fetch.connection_shard, move |there| {
            there.service::<FetchWakeups>().wake(wake.fetch.number)
        });
    })
}

/// The watchers of delayed fetches, on the shard that owns the partitions.
#[derive(Default)]
pub struct FetchWatchers {
    by_fetch_id: RefCell<HashMap<DelayedFetchId, Rc<FetchWatcher>>>,
}

impl PerShardService for FetchWatchers {}

impl FetchWatchers {
    /// Adds a watcher and cancels an earlier one of the same fetch.
    pub fn add(&self, fetch_id: DelayedFetchId, watch: Rc<FetchWatcher>) {
        if let Some(earlier) = self.by_fetch_id.borrow_mut().insert(fetch_id, watch) {
            earlier.cancel();
        }
    }

    /// Cancels the watcher of a fetch that has ended.
    pub fn cancel(&self, fetch_id: DelayedFetchId) {
        if let Some(watch) = self.by_fetch_id.borrow_mut().remove(&fetch_id) {
            watch.cancel();
        }
    }
}
