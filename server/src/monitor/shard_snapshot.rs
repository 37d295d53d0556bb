//! Copies one shard's numbers for a scrape. It runs on that shard, a little in each turn.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::partition::replica_metrics::ReplicaMetricsSnapshot;
use broker::replica_fetcher::ReplicaFetcherManager;
use broker::shard::Shard;
use config::metrics_collection::ConsumerLagDetailLevel;
use coordinator::group::GroupType;
use coordinator::group::summary::GroupStateCountsAndOffsets;
use coordinator::transaction::OpenTransactionCountAndAge;
use node::TopicIdPartition;
use node::metrics::turn_budget::ShardTaskYieldBudget;
use zk_mode::{self, ZkClientStatistics};

use super::share_lag::ShareProgress;
use crate::coordination::groups::GroupCoordinator;
use crate::coordination::transactions::Transactions;
use crate::coordination::{HostedCoordinatorStateMachine, PARTITION_STATES, ShardCoordinators};
use crate::share::dead_letter_topic::{self, Writers};

/// The groups of one shard whose offsets are copied. Further ones are only counted.
const GROUPS_MAX: usize = 10_000;
/// A load of a coordinator is reported for this long, as in Kafka's two windows of 30 s.
const LOAD_REPORTED_FOR: Duration = Duration::from_secs(60);

/// The state of a shard's replicas, fetchers and coordinators.
pub(super) struct ShardStateMetricsSnapshot {
    /// In the order of the requested keys; `None` if the shard has no such replica, or it is offline.
    pub replicas: Vec<Option<ReplicaMetricsSnapshot>>,
    /// The records by which the last follower is behind its leader's high watermark.
    pub follower_lag_max: i64,
    /// `None` if the shard follows no leader.
    pub fetch_rate_min: Option<f64>,
    pub groups: GroupStateCountsAndOffsets,
    /// The groups whose offsets are wanted, but were not copied.
    pub groups_omitted: usize,
    /// By the type of their group.
    pub rebalances: [u64; GroupType::ALL.len()],
    /// The partitions of `__consumer_offsets` in each of [`PARTITION_STATES`].
    pub group_partitions: [usize; PARTITION_STATES.len()],
    /// The times of their recent loads.
    pub group_loads: Vec<Duration>,
    pub share_progress: ShareProgress,
    /// By share group.
    pub dead_letters: Vec<(Arc<str>, dead_letter_topic::Counts)>,
    pub transactions: OpenTransactionCountAndAge,
    /// The times of the recent loads of `__transaction_state`.
    pub transaction_loads: Vec<Duration>,
    /// On the metadata shard of a broker in a cluster: the session's counts, and the time without a connection.
    pub zookeeper: Option<(Arc<ZkClientStatistics>, Duration)>,
}

impl ShardStateMetricsSnapshot {
    pub async fn take(
        shard: &Rc<Shard>,
        keys: &[TopicIdPartition],
        budget: &mut ShardTaskYieldBudget,
    ) -> ShardStateMetricsSnapshot {
        // Offsets come first. A consumer commits what is below the high watermark, which only grows afterwards.
        let mut snapshot = Self::of_groups(shard).await;
        snapshot.count_transactions(shard, budget).await;
        snapshot.replicas.reserve(keys.len());
        let fetchers = shard.service::<ReplicaFetcherManager>();
        for key in keys {
            let replica = shard.partition(key).and_then(|it| it.metrics_snapshot());
            if replica.is_some_and(|it| it.leader.is_none()) {
                snapshot.follower_lag_max = snapshot.follower_lag_max.max(fetchers.lag_of(key));
            }
            snapshot.replicas.push(replica);
            budget.spend().await;
        }
        snapshot
    }

    /// Without the replicas and the transactions.
    pub async fn of_groups(shard: &Rc<Shard>) -> ShardStateMetricsSnapshot {
        let budget = &mut ShardTaskYieldBudget::begin();
        let fetchers = shard.service::<ReplicaFetcherManager>();
        let mut snapshot = ShardStateMetricsSnapshot {
            replicas: Vec::new(),
            follower_lag_max: 0,
            fetch_rate_min: fetchers.fetch_rate_min(),
            groups: GroupStateCountsAndOffsets::default(),
            groups_omitted: 0,
            rebalances: ShardCoordinators::of(shard)
                .rebalances
                .each_ref()
                .map(Cell::get),
            group_partitions: Default::default(),
            group_loads: Vec::new(),
            share_progress: ShareProgress::copy(shard, budget).await,
            dead_letters: Writers::counts(shard),
            transactions: OpenTransactionCountAndAge::default(),
            transaction_loads: Vec::new(),
            zookeeper: zk_mode::client_statistics(shard),
        };
        snapshot.copy_groups(shard, budget).await;
        snapshot
    }

    async fn copy_groups(&mut self, shard: &Shard, budget: &mut ShardTaskYieldBudget) {
        let settings = &shard.config.http.metrics;
        let needs_offsets =
            settings.consumer_lag != ConsumerLagDetailLevel::None || settings.kafka_exporter_names;
        let groups_max = if needs_offsets { GROUPS_MAX } else { 0 };
        let mut drivers = GroupCoordinator::drivers(shard).all();
        // At the limit, each scrape then has the same groups.
        drivers.sort_by_key(|driver| driver.partition.key.partition);
        for driver in drivers {
            if let Some(state) = driver.partition_state() {
                self.group_partitions[state] += 1;
            }
            self.group_loads
                .extend(driver.load_time_if_within(LOAD_REPORTED_FOR));
            let mut cursor = None;
            loop {
                let step =
                    |it: &GroupCoordinator, _| it.summarize(cursor, groups_max, &mut self.groups);
                cursor = driver.inspect(step).flatten();
                budget.yield_if_used_up().await;
                if cursor.is_none() {
                    break;
                }
            }
        }
        if self.groups.groups.len() == GROUPS_MAX {
            let counted: usize = self
                .groups
                .by_state
                .iter()
                .chain(&self.groups.modern_by_state[GroupType::Consumer as usize])
                .chain(&self.groups.modern_by_state[GroupType::Streams as usize])
                .sum();
            self.groups_omitted = counted.saturating_sub(GROUPS_MAX);
        }
    }

    async fn count_transactions(&mut self, shard: &Shard, budget: &mut ShardTaskYieldBudget) {
        for driver in Transactions::drivers(shard).all() {
            let load = driver.load_time_if_within(LOAD_REPORTED_FOR);
            self.transaction_loads.extend(load);
            let mut after: Option<Arc<str>> = None;
            loop {
                let step = |it: &Transactions, now| {
                    it.summarize(now, after.as_deref(), &mut self.transactions)
                };
                after = driver.inspect(step).flatten();
                budget.yield_if_used_up().await;
                if after.is_none() {
                    break;
                }
            }
        }
    }
}
