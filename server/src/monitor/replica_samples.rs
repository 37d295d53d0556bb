//! The samples of this node's replicas: of each partition and log, of the replica manager, and of the fetchers.

use broker::partition::replica_metrics::{LeaderIsrMetrics, ReplicaMetricsSnapshot};
use config::metrics_collection::MetricsDetailLevel;
use metrics::{MetricLabelValue, MetricSamplesOfScrape, MetricSeries};
use node::SharedNodeState;

use super::hosted_replicas::{HostedReplicaForMetrics, HostedReplicasForMetrics};
use super::shard_snapshot::ShardStateMetricsSnapshot;

/// The `clientId` of Kafka's manager of replica fetchers.
const FETCHER_MANAGER: &str = "Replica";

pub(super) fn add(
    samples: &mut MetricSamplesOfScrape,
    node: &SharedNodeState,
    replicas: &HostedReplicasForMetrics<'_>,
    shards: &[ShardStateMetricsSnapshot],
) {
    add_replica_manager(samples, node, &replicas.0);
    add_fetchers(samples, shards);
    add_placement(samples, shards);
    let detail = node.config.http.metrics.detail;
    match detail {
        MetricsDetailLevel::Partition => {
            return replicas.0.iter().for_each(|it| add_partition(samples, it));
        }
        MetricsDetailLevel::Topic => replicas.by_topic().for_each(|of_topic| {
            add_sums(samples, &[(&*of_topic[0].topic.name).into()], of_topic);
        }),
        MetricsDetailLevel::Broker => add_sums(samples, &[], &replicas.0),
    }
    add_raised_flags(samples, &replicas.0);
}

fn add_replica_manager(
    samples: &mut MetricSamplesOfScrape,
    node: &SharedNodeState,
    all: &[HostedReplicaForMetrics<'_>],
) {
    let count_leaders =
        |is_counted: fn(&LeaderIsrMetrics) -> bool| leaders(all).filter(is_counted).count();
    let offline = all.iter().filter(|it| it.is_offline).count();
    let uncleanable = snapshots(all).filter(|it| it.log.is_some_and(|log| log.is_uncleanable));
    for (series, count) in [
        (
            MetricSeries::PartitionCount,
            snapshots(all).count() + offline,
        ),
        (MetricSeries::OfflineReplicaCount, offline),
        (MetricSeries::LeaderCount, leaders(all).count()),
        (
            MetricSeries::UnderReplicatedPartitions,
            count_leaders(LeaderIsrMetrics::is_under_replicated),
        ),
        (
            MetricSeries::UnderMinIsrPartitionCount,
            count_leaders(LeaderIsrMetrics::is_under_min_isr),
        ),
        (
            MetricSeries::AtMinIsrPartitionCount,
            count_leaders(LeaderIsrMetrics::is_at_min_isr),
        ),
        (
            MetricSeries::ReassigningPartitions,
            count_leaders(|it| it.reassignment.is_in_progress),
        ),
        (
            MetricSeries::CleanerUncleanablePartitions,
            uncleanable.count(),
        ),
    ] {
        samples.add(series, &[], count);
    }
    let events = &node.events;
    samples.add(MetricSeries::IsrShrinks, &[], events.isr_shrinks.get());
    samples.add(MetricSeries::IsrExpands, &[], events.isr_expands.get());
    samples.add(
        MetricSeries::LeadershipChanges,
        &[],
        events.leaderships_taken.get(),
    );
}

fn add_placement(samples: &mut MetricSamplesOfScrape, shards: &[ShardStateMetricsSnapshot]) {
    for (number, shard) in shards.iter().enumerate() {
        let (labels, online) = ([number.into()], shard.replicas.iter().flatten());
        let leaders = online.clone().filter(|it| it.leader.is_some());
        samples.add(MetricSeries::ShardReplicas, &labels, online.count());
        samples.add(MetricSeries::ShardLeaders, &labels, leaders.count());
    }
}

fn add_fetchers(samples: &mut MetricSamplesOfScrape, shards: &[ShardStateMetricsSnapshot]) {
    let labels = [FETCHER_MANAGER.into()];
    let lag = shards.iter().map(|it| it.follower_lag_max).max();
    samples.add(
        MetricSeries::ReplicaFetcherMaxLag,
        &labels,
        lag.unwrap_or(0),
    );
    let rate = shards
        .iter()
        .filter_map(|it| it.fetch_rate_min)
        .reduce(f64::min);
    samples.add(
        MetricSeries::ReplicaFetcherMinFetchRate,
        &labels,
        rate.unwrap_or(0.0),
    );
}

/// As in Kafka, an offline replica has no samples.
fn add_partition(samples: &mut MetricSamplesOfScrape, replica: &HostedReplicaForMetrics<'_>) {
    let Some(ReplicaMetricsSnapshot { log, leader, .. }) = &replica.snapshot else {
        return;
    };
    let labels = &labels_of(replica);
    let flag = |is_set: fn(&LeaderIsrMetrics) -> bool| leader.as_ref().is_some_and(is_set);
    samples.add(
        MetricSeries::PartitionUnderMinIsr,
        labels,
        flag(LeaderIsrMetrics::is_under_min_isr),
    );
    samples.add(
        MetricSeries::PartitionAtMinIsr,
        labels,
        flag(LeaderIsrMetrics::is_at_min_isr),
    );
    samples.add(
        MetricSeries::PartitionUnderReplicated,
        labels,
        flag(LeaderIsrMetrics::is_under_replicated),
    );
    let factor = leader.map_or(0, |it| it.replication_factor());
    samples.add(MetricSeries::PartitionReplicasCount, labels, factor);
    if let Some(log) = log {
        samples.add(MetricSeries::LogSize, labels, log.size_bytes);
        samples.add(MetricSeries::LogStartOffset, labels, log.start.0);
        samples.add(MetricSeries::LogEndOffset, labels, log.end.0);
    }
}

/// One sample in place of those of several partitions, so that queries which add them up have the same result.
/// `AtMinIsr` is among them, since it is 1 for every partition with a single replica.
fn add_sums(
    samples: &mut MetricSamplesOfScrape,
    labels: &[MetricLabelValue<'_>],
    replicas: &[HostedReplicaForMetrics<'_>],
) {
    let sizes = snapshots(replicas).filter_map(|it| Some(it.log?.size_bytes));
    samples.add(MetricSeries::LogSize, labels, sizes.sum::<u64>());
    let at_min = leaders(replicas).filter(LeaderIsrMetrics::is_at_min_isr);
    samples.add(MetricSeries::PartitionAtMinIsr, labels, at_min.count());
    let factors = leaders(replicas).map(|it| it.replication_factor());
    samples.add(
        MetricSeries::PartitionReplicasCount,
        labels,
        factors.sum::<usize>(),
    );
}

/// The partitions that alerts name. The sample without labels makes the sum 0 where it would have no data.
fn add_raised_flags(samples: &mut MetricSamplesOfScrape, replicas: &[HostedReplicaForMetrics<'_>]) {
    samples.add(MetricSeries::PartitionUnderMinIsr, &[], 0);
    samples.add(MetricSeries::PartitionUnderReplicated, &[], 0);
    for replica in replicas {
        let Some(leader) = replica.snapshot.and_then(|it| it.leader) else {
            continue;
        };
        if leader.is_under_min_isr() {
            samples.add(MetricSeries::PartitionUnderMinIsr, &labels_of(replica), 1);
        }
        if leader.is_under_replicated() {
            samples.add(
                MetricSeries::PartitionUnderReplicated,
                &labels_of(replica),
                1,
            );
        }
    }
}

fn labels_of<'a>(replica: &HostedReplicaForMetrics<'a>) -> [MetricLabelValue<'a>; 2] {
    [(&*replica.topic.name).into(), replica.index.0.into()]
}

fn snapshots<'a>(
    replicas: &'a [HostedReplicaForMetrics<'a>],
) -> impl Iterator<Item = &'a ReplicaMetricsSnapshot> {
    replicas.iter().filter_map(|it| it.snapshot.as_ref())
}

fn leaders<'a>(
    replicas: &'a [HostedReplicaForMetrics<'a>],
) -> impl Iterator<Item = LeaderIsrMetrics> {
    snapshots(replicas).filter_map(|it| it.leader)
}
