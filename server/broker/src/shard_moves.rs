//! What one shard does when partitions change their owners. `server/active_shards` lets all shards do that at the same
//! time, while no message is on its way.
//!
//! The leader epoch goes on, and so do fetch sessions and waiting fetches. A follower continues in its new shard's fetcher.

use std::rc::Rc;

use node::TopicIdPartition;

use crate::fetch::Fetches;
use crate::partition::{Partition, Replica};
use crate::replica_fetcher::{FetcherHook, ReplicaFetcherManager};
use crate::shard::Shard;
use crate::shard::role_change_hooks::ReplicaRoleChangeListener;

/// A partition between two shards.
pub struct Moved {
    replica: Replica,
    is_fetched: bool,
}

/// The partition, if it can move once its appends have ended.
pub fn movable(shard: &Shard, key: &TopicIdPartition) -> Option<Rc<Partition>> {
    // The shard has a reference, and so does this function.
    let known = 2 + usize::from(shard.service::<ReplicaFetcherManager>().is_fetching(key));
    (shard.partition(key)).filter(|it| !it.is_occupied(known) && !shard.node.offline.contains(key))
}

/// Takes a partition from its shard, unless it is in use.
pub fn take(shard: &Shard, key: &TopicIdPartition) -> Option<Moved> {
    let fetchers = shard.service::<ReplicaFetcherManager>();
    let replica = movable(shard, key)?.leave_shard()?;
    let is_fetched = fetchers.is_fetching(key);
    shard.remove_partition(key);
    fetchers.on_moved_away(key);
    Some(Moved {
        replica,
        is_fetched,
    })
}

/// Ends a move on one shard, after all shards have taken their partitions and the node's placement has the new owners.
pub fn finish(shard: &Rc<Shard>, arrived: Vec<Moved>) {
    shard.update_owners();
    for moved in arrived {
        let partition = Partition::enter_shard(moved.replica, shard.log_writer.clone());
        shard.add_partition(&partition);
        if moved.is_fetched {
            FetcherHook.following_began(shard, &partition);
        }
    }
    let fetches = Fetches::of(shard);
    fetches.detach_moved(shard);
    fetches.wake_all(shard);
}
