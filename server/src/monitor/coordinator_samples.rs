//! The samples of the coordinators: their groups by state, and their transactions.

use std::time::Duration;

use coordinator::group::{GroupState, consumer};
use metrics::{MetricSamplesOfScrape, MetricSeries};

use super::shard_snapshot::ShardStateMetricsSnapshot;

pub(super) fn add(samples: &mut MetricSamplesOfScrape, shards: &[ShardStateMetricsSnapshot]) {
    add_groups(samples, shards);
    add_transactions(samples, shards);
}

fn add_groups(samples: &mut MetricSamplesOfScrape, shards: &[ShardStateMetricsSnapshot]) {
    let mut total = 0;
    for (n, state) in GroupState::ALL.into_iter().enumerate() {
        let series = match state {
            GroupState::Empty => MetricSeries::NumGroupsEmpty,
            GroupState::PreparingRebalance => MetricSeries::NumGroupsPreparingRebalance,
            GroupState::CompletingRebalance => MetricSeries::NumGroupsCompletingRebalance,
            GroupState::Stable => MetricSeries::NumGroupsStable,
            GroupState::Dead => MetricSeries::NumGroupsDead,
        };
        let groups: usize = shards.iter().map(|it| it.groups.by_state[n]).sum();
        samples.add(series, &[], groups);
        total += groups;
    }
    samples.add(MetricSeries::NumGroups, &[], total);
    let mut consumer_total = 0;
    for (n, state) in consumer::State::ALL.into_iter().enumerate() {
        let groups: usize = shards.iter().map(|it| it.groups.consumer_by_state[n]).sum();
        samples.add(
            MetricSeries::ConsumerGroupCount,
            &[(&state.name().to_lowercase()).into()],
            groups,
        );
        consumer_total += groups;
    }
    samples.add(MetricSeries::GroupCount, &["classic".into()], total);
    samples.add(
        MetricSeries::GroupCount,
        &["consumer".into()],
        consumer_total,
    );
}

fn add_transactions(samples: &mut MetricSamplesOfScrape, shards: &[ShardStateMetricsSnapshot]) {
    let open: usize = shards.iter().map(|it| it.transactions.count).sum();
    samples.add(MetricSeries::OpenTransactions, &[], open);
    let age_ms = shards.iter().map(|it| it.transactions.oldest_age_ms).max();
    let age = Duration::from_millis(age_ms.unwrap_or(0).unsigned_abs());
    samples.add(MetricSeries::OldestOpenTransactionAge, &[], age);
    let loads = shards.iter().flat_map(|it| &it.transaction_loads);
    let loads_ms: Vec<f64> = loads.map(|it| it.as_secs_f64() * 1000.0).collect();
    // Both are NaN without a recent load, as in Kafka.
    let mean_ms = loads_ms.iter().sum::<f64>() / loads_ms.len() as f64;
    let max_ms = loads_ms.iter().copied().fold(f64::NAN, f64::max);
    samples.add(MetricSeries::TransactionPartitionLoadTimeAvg, &[], mean_ms);
    samples.add(MetricSeries::TransactionPartitionLoadTimeMax, &[], max_ms);
}
