//! The wait of a share consumer's fetch, on the shard of its connection.

use std::rc::Rc;
use std::time::Instant;

use node::metrics::requests::DelayedFetchTime;

use super::fetch_wakeups::FetchWakeups;
use super::fetch_watchers::{DelayedFetchId, FetchWatchers};
use crate::request::ApiRequest;
use crate::shard::{Shard, ShardId};

/// What follows a read.
pub enum Next<T> {
    Respond(T),
    /// Until a watcher wakes the fetch, or its deadline.
    Wait,
    /// The same, but at most until this time.
    WaitUntil(Instant),
}

/// Calls `read` until that responds. While the fetch may wait, `read` gets the id for its watchers; without one it must respond.
/// A fetch without a deadline does not wait.
pub async fn read_until_enough<T>(
    shard: &Shard,
    request: &ApiRequest,
    deadline: Option<Instant>,
    mut read: impl AsyncFnMut(Option<DelayedFetchId>) -> Next<T>,
) -> T {
    let waits = shard.service::<FetchWakeups>();
    let waiting = waits.register();
    let id = DelayedFetchId {
        connection_shard: shard.id,
        number: waiting.number,
    };
    loop {
        let deadline = deadline.filter(|it| ring::timer::now() < *it && waits.may_wait());
        let until = match read(deadline.map(|_| id)).await {
            Next::Respond(response) => return response,
            Next::Wait => deadline,
            Next::WaitUntil(until) => deadline.min(Some(until)),
        };
        let timer = ring::timer::sleep_until(until.expect("a fetch that may not wait responds"));
        let time = DelayedFetchTime::begin();
        ring::event::first_of(waiting.woken.wait(), timer).await;
        request.metrics.on_fetch_waited(time.end());
    }
}

/// The watchers of a waiting fetch on all shards. They are cancelled on drop.
pub struct WatchGuard<'a> {
    shard: &'a Rc<Shard>,
    owners: Vec<(ShardId, DelayedFetchId)>,
}

impl<'a> WatchGuard<'a> {
    pub fn new(shard: &'a Rc<Shard>) -> Self {
        let owners = Vec::new();
        WatchGuard { shard, owners }
    }

    /// A shard is about to watch for the fetch. The shards differ between its reads if a replica is deleted.
    pub fn add(&mut self, owner: ShardId, fetch: DelayedFetchId) {
        if let Err(at) = self.owners.binary_search_by_key(&owner, |it| it.0) {
            self.owners.insert(at, (owner, fetch));
        }
    }

    /// A shard has cancelled its watcher itself.
    pub fn remove(&mut self, owner: ShardId) {
        self.owners.retain(|it| it.0 != owner);
    }

    pub fn cancel(&mut self) {
        for (owner, fetch) in self.owners.drain(..) {
            self.shard.post_to(owner, move |there| {
                there.service::<FetchWatchers>().cancel(fetch)
            });
        }
    }
}

impl Drop for WatchGuard<'_> {
    fn drop(&mut self) {
        self.cancel();
    }
}
