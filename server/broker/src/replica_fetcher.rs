//! Replicates the logs of partitions that this shard follows. There is one fetcher, with one connection, for
//! each leader.
//!
//! The steps of a follower's fetch, in `fetch_loop`:
//! 1. Follower: `fetch_request` names the partitions whose log end has changed.
//! 2. Leader: `fetch` finds the session, and reads its changed partitions as it does for a consumer.
//! 3. Leader: `shard_requests/fetch_records` checks the epoch, compares the logs and finds the records.
//!    Its step `commit_replicated` advances the high watermark to what the followers have.
//! 4. Leader: without records the fetch waits until `partition/waiting_fetches` wakes it, and then reads again.
//! 5. Follower: `fetch_response` gets the next step from `partition/follower_next_step`.
//!    `partition/append_as_follower` appends the batches and takes the leader's high watermark, or
//!    `partition/truncate_log` cuts a log that diverges. `skip_tiered` restarts one that ends below the leader's local start.
//!
//! Owned by one shard. Invariant: a partition is fetched from one leader at most.

mod fetch_loop;
mod fetch_rate;
mod fetch_request;
mod fetch_response;
mod fetch_state;
mod leader_log_range;
mod skip_tiered;

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use node::TopicIdPartition;
use node::state::integer_hash_map::TrustedKeyMap;
use protocol::ids::BrokerId;

use crate::partition::Partition;
use crate::replica_fetcher::fetch_loop::ReplicaFetcher;
use crate::shard::Shard;
use crate::shard::role_change_hooks::ReplicaRoleChangeListener;
use crate::shard::services::PerShardService;

/// The fetchers of a shard.
#[derive(Default)]
pub struct ReplicaFetcherManager {
    by_leader: RefCell<HashMap<BrokerId, Rc<ReplicaFetcher>>>,
    by_partition: RefCell<TrustedKeyMap<TopicIdPartition, Rc<ReplicaFetcher>>>,
}

impl PerShardService for ReplicaFetcherManager {}

/// Fetches partitions for as long as the shard follows their leaders.
pub struct FetcherHook;

impl ReplicaRoleChangeListener for FetcherHook {
    fn following_began(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        if !shard.node.metadata_mode.has_other_brokers() {
            // The metadata of a former cluster may name other brokers.
            return;
        }
        let fetchers = shard.service::<ReplicaFetcherManager>();
        fetchers.stop(&partition.key);
        if let Some(leader) = partition.followed_leader() {
            fetchers.start(shard, leader, partition);
        }
    }

    fn following_ended(&self, shard: &Shard, partition: &Partition) {
        let fetchers = shard.service::<ReplicaFetcherManager>();
        fetchers.stop(&partition.key);
    }
}

impl ReplicaFetcherManager {
    /// The records by which a followed partition was behind its leader's high watermark after the last response.
    pub fn lag_of(&self, key: &TopicIdPartition) -> i64 {
        let by_partition = self.by_partition.borrow();
        let lag = |it: &Rc<ReplicaFetcher>| Some(it.replicas.borrow().get(key)?.lag.get());
        by_partition.get(key).and_then(lag).unwrap_or(0)
    }

    /// The fetches a second of the slowest fetcher that has partitions.
    pub fn fetch_rate_min(&self) -> Option<f64> {
        let (by_leader, now) = (self.by_leader.borrow(), ring::timer::now());
        let active = by_leader
            .values()
            .filter(|it| !it.replicas.borrow().is_empty());
        active
            .map(|it| it.rate.borrow().per_second(now))
            .reduce(f64::min)
    }

    fn start(&self, shard: &Rc<Shard>, leader: BrokerId, partition: &Rc<Partition>) {
        let mut by_leader = self.by_leader.borrow_mut();
        let fetcher = by_leader.entry(leader).or_insert_with(|| {
            let fetcher = ReplicaFetcher::new(leader, shard.config.replication.fetch_backoff);
            ring::spawn(fetcher.clone().run(shard.clone()));
            fetcher
        });
        (self.by_partition.borrow_mut()).insert(partition.key, fetcher.clone());
        fetcher.add(partition.clone());
    }

    fn stop(&self, key: &TopicIdPartition) {
        let fetcher = self.by_partition.borrow_mut().remove(key);
        fetcher.inspect(|it| it.remove(key));
    }
}
