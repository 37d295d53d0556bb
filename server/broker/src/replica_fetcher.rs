//! Replicates the logs of partitions that this node follows. The size of the cluster limits the number of its fetchers,
//! whatever the number of shards. A fetcher has one connection, runs on one shard, and serves a fixed part of the shards (`outbound/connection_shard`).
//! Replicas that a reassignment adds have further fetchers until they have caught up (`Source`).
//!
//! A fetcher (`fetch_loop`) knows only positions. The shard that owns a partition decides about its log (`replicas`), and
//! `messages` has what they tell each other. The steps of a follower's fetch:
//! 1. Fetcher: `fetch_request` names the partitions whose position has changed (`fetch_table`).
//! 2. Leader: `fetch` finds the session, and reads its changed partitions as it does for a consumer.
//! 3. Leader: `shard_requests/fetch_records` checks the epoch, compares the logs and finds the records.
//!    Its step `commit_replicated` advances the high watermark to what the followers have.
//! 4. Leader: without records the fetch waits until the partitions have some, and then reads again.
//! 5. Fetcher: each owner gets one message with the slices of the response for its partitions.
//! 6. Owner: `fetch_response` gets the next step from `partition/follower_next_step`.
//!    `partition/append_as_follower` appends the batches and takes the leader's high watermark, or
//!    `partition/truncate_log` cuts a log that diverges. `skip_tiered` restarts one that ends below the leader's local start.
//! 7. Owner: one message gives the fetcher the new positions of the logs that were written in this turn.
//!
//! Invariant: a partition's owner takes the responses of one leader at most.

mod fetch_loop;
mod fetch_rate;
mod fetch_request;
mod fetch_response;
mod fetch_state;
mod fetch_table;
mod leader_log_range;
mod messages;
mod replicas;
mod skip_tiered;

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use node::TopicIdPartition;
use node::state::integer_hash_map::TrustedKeyMap;
use protocol::ids::BrokerId;

use self::fetch_loop::ReplicaFetcher;
use self::replicas::Replicas;
use crate::outbound::connection_shard::connection_shard;
use crate::partition::Partition;
use crate::shard::role_change_hooks::ReplicaRoleChangeListener;
use crate::shard::services::PerShardService;
use crate::shard::{Shard, ShardId};

/// The fetchers that a node divides among the other brokers. A fetcher receives with one core at each end, and one that
/// serves several shards adds a message to each step of a fetch.
const FETCHERS_OF_NODE: usize = 32;
/// Each leader gets this many also in a large cluster. Kafka's default of 1 would limit a large node.
const FETCHERS_MIN: usize = 4;

/// What a fetcher fetches.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Source {
    leader: BrokerId,
    /// Only replicas that are being added and are catching up. Their responses are large and may wait for the leader's
    /// disk, and producers would wait with them for the in-sync replicas on the same connection.
    is_for_added: bool,
}

impl Source {
    /// Its fetchers on this node.
    fn fetchers(self, shard: &Shard) -> usize {
        let default = self.default_fetchers(shard.image().brokers().len());
        let fetchers = default.max(shard.borrow_live().replication.fetchers);
        fetchers.min(shard.count())
    }

    /// The size of a response. A fetcher never waits for memory, so those of all leaders together ask for at most a quarter of it.
    fn response_bytes_max(self, shard: &Shard) -> i32 {
        let leaders = shard.image().brokers().len().max(2) - 1;
        let share = shard.node.memory_budget.requests_bytes / 4 / (leaders * self.fetchers(shard));
        let configured = shard.config.replication.fetch_response_bytes_max;
        configured.min(i32::try_from(share).unwrap_or(i32::MAX))
    }

    /// Its fetchers in a cluster of this size, unless `num.replica.fetchers` is higher.
    fn default_fetchers(self, brokers: usize) -> usize {
        match self.is_for_added {
            // No producer waits for their steps.
            true => FETCHERS_MIN,
            false => (FETCHERS_OF_NODE / (brokers.max(2) - 1)).max(FETCHERS_MIN),
        }
    }
}

/// The fetchers that run on a shard, and the partitions that it follows.
#[derive(Default)]
pub struct ReplicaFetcherManager {
    fetchers: RefCell<HashMap<Source, Rc<ReplicaFetcher>>>,
    /// By the source and the shard of its fetcher.
    by_fetcher: RefCell<HashMap<(Source, ShardId), Rc<Replicas>>>,
    by_partition: RefCell<TrustedKeyMap<TopicIdPartition, Rc<Replicas>>>,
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
        (shard.service::<ReplicaFetcherManager>()).start(shard, partition);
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
        let lag = |it: &Rc<Replicas>| Some(it.find(key)?.lag.get());
        by_partition.get(key).and_then(lag).unwrap_or(0)
    }

    /// The fetches a second of the slowest fetcher that has partitions.
    pub fn fetch_rate_min(&self) -> Option<f64> {
        let (fetchers, now) = (self.fetchers.borrow(), ring::timer::now());
        let active = fetchers.values().filter(|it| !it.table.borrow().is_empty());
        active
            .map(|it| it.rate.borrow().per_second(now))
            .reduce(f64::min)
    }

    /// Takes a partition from its fetcher, and gives it to the one that it needs now.
    fn start(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        self.stop(&partition.key);
        let Some(leader) = partition.followed_leader() else {
            return;
        };
        let source = Source {
            leader,
            is_for_added: partition.is_added_and_catching_up(),
        };
        let fetcher = connection_shard(shard.id, shard.count(), leader, source.fetchers(shard));
        let replicas = (self.by_fetcher.borrow_mut().entry((source, fetcher)))
            .or_insert_with(|| Replicas::start(shard, source, fetcher))
            .clone();
        (self.by_partition.borrow_mut()).insert(partition.key, replicas.clone());
        replicas.add(partition.clone());
    }

    fn stop(&self, key: &TopicIdPartition) {
        let replicas = self.by_partition.borrow_mut().remove(key);
        replicas.inspect(|it| it.remove(key));
    }

    /// This shard's fetcher for a source.
    fn fetcher(shard: &Rc<Shard>, source: Source) -> Rc<ReplicaFetcher> {
        let mut fetchers = shard.service::<Self>().fetchers.borrow_mut();
        let start = || ReplicaFetcher::start(shard, source);
        fetchers.entry(source).or_insert_with(start).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_brokers_share_the_fetchers_of_a_node() {
        let fetchers = |is_for_added| {
            let source = Source {
                leader: BrokerId(1),
                is_for_added,
            };
            [0, 2, 3, 5, 9, 100].map(|brokers| source.default_fetchers(brokers))
        };
        assert_eq!(fetchers(false), [32, 32, 16, 8, 4, 4]);
        assert_eq!(fetchers(true), [4; 6]);
    }
}
