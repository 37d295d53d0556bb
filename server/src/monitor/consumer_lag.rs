//! The lag of the groups that this node coordinates: the high watermark minus the committed offset.
//!
//! A high watermark is that of the replica here if it leads. Otherwise it is the higher of what the leader has
//! reported last (`leader_offsets`) and what a follower here knows. Both may be behind the commit, so a lag is never
//! negative. A partition whose high watermark is not known is left out of its topic's sum, and is counted.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use config::metrics_collection::{ConsumerLagDetailLevel, MetricsCollectionSettings};
use controller::MetadataImage;
use controller::image::TopicImage;
use coordinator::group::summary::{GroupMemberCountAndOffsets, GroupTopicCommittedOffsets};
use metrics::{MetricLabelValue, MetricSamplesOfScrape, MetricSeries};
use node::SharedNodeState;
use protocol::ids::{Offset, PartitionIndex};

use super::hosted_replicas::HostedReplicasForMetrics;
use super::leader_offsets::LeaderOffsets;

/// In kafka_exporter's series, for a partition without a commit.
const NO_COMMIT: i64 = -1;

/// The high watermarks of the existing topics in which groups have offsets, by name and partition.
pub(super) struct ConsumedTopicHighWatermarks<'a>(HashMap<&'a str, Vec<Option<Offset>>>);

/// The lag of one group in one topic.
#[derive(Debug, Default, PartialEq, Eq)]
struct GroupTopicLag {
    /// Over the partitions whose high watermark is known; `None` if there is none.
    sum_and_max: Option<(i64, i64)>,
    committed_sum: i64,
    /// The partitions with a commit, and those of them without a high watermark.
    committed: usize,
    unknown: usize,
}

impl<'a> ConsumedTopicHighWatermarks<'a> {
    pub fn find(
        node: &SharedNodeState,
        image: &'a MetadataImage,
        groups: &[&GroupMemberCountAndOffsets],
        replicas: &HostedReplicasForMetrics<'_>,
        remote: &LeaderOffsets,
    ) -> ConsumedTopicHighWatermarks<'a> {
        let mut topics: BTreeMap<&str, Option<&TopicImage>> = BTreeMap::new();
        for GroupTopicCommittedOffsets { topic, .. } in
            groups.iter().flat_map(|group| &group.topics)
        {
            let existing = || image.topic(topic).map(|it| &**it);
            topics.entry(topic).or_insert_with(existing);
        }
        let topics = || topics.values().copied().flatten();
        let (watched, now) = (remote.watched(), Instant::now());
        let interval = node.config.http.metrics.lag_refresh_interval;
        let of_topic = |topic: &'a TopicImage| {
            let reported = |index: &PartitionIndex| watched.offset(topic.id, *index, now, interval);
            let mut offsets: Vec<_> = topic.partitions.keys().map(reported).collect();
            for replica in replicas.of_topic(&topic.name) {
                let slot = usize::try_from(replica.index.0)
                    .ok()
                    .and_then(|n| offsets.get_mut(n));
                let (Some(slot), Some(snapshot)) = (slot, replica.snapshot) else {
                    continue;
                };
                if snapshot.leader.is_some() {
                    *slot = Some(snapshot.high_watermark);
                } else if replica.metadata.last_isr().contains(&node.broker_id) {
                    *slot = (*slot).max(Some(snapshot.high_watermark));
                }
            }
            (&*topic.name, offsets)
        };
        ConsumedTopicHighWatermarks(topics().map(of_topic).collect())
    }

    /// For the groups of `share_lag`.
    pub fn add_share_samples(
        &self,
        samples: &mut MetricSamplesOfScrape,
        groups: &[GroupMemberCountAndOffsets],
    ) {
        for group in groups {
            let id = MetricLabelValue::from(&group.id).shortened();
            for commits in &group.topics {
                if let Some(ends) = self.0.get(&*commits.topic)
                    && let Some((sum, _)) = GroupTopicLag::of(commits, ends).sum_and_max
                {
                    let labels = [(&id).into(), (&commits.topic).into()];
                    samples.add(MetricSeries::ShareGroupLag, &labels, sum);
                }
            }
        }
    }

    pub fn add_samples(
        &self,
        samples: &mut MetricSamplesOfScrape,
        settings: &MetricsCollectionSettings,
        groups: &[&GroupMemberCountAndOffsets],
    ) {
        let mut unknown = 0;
        for group in groups {
            // An id may have 32 KiB, which would otherwise be hashed for each sample.
            let id = MetricLabelValue::from(&group.id).shortened();
            if settings.kafka_exporter_names {
                samples.add(
                    MetricSeries::ExporterGroupMembers,
                    &[(&id).into()],
                    group.members,
                );
            }
            for commits in &group.topics {
                let Some(ends) = self.0.get(&*commits.topic) else {
                    continue;
                };
                let lag = GroupTopicLag::of(commits, ends);
                unknown += lag.unknown;
                let topic = GroupTopicCommitsAndLag {
                    group: &id,
                    commits,
                    ends,
                    lag,
                };
                topic.add_own_samples(samples, settings.consumer_lag);
                if settings.kafka_exporter_names && topic.lag.committed > 0 {
                    topic.add_exporter_samples(samples);
                }
            }
        }
        if settings.consumer_lag != ConsumerLagDetailLevel::None {
            samples.add(
                MetricSeries::ConsumerGroupLagUnknownPartitions,
                &[],
                unknown,
            );
        }
    }
}

impl GroupTopicLag {
    fn of(commits: &GroupTopicCommittedOffsets, ends: &[Option<Offset>]) -> GroupTopicLag {
        let mut topic = GroupTopicLag::default();
        for (_, committed, lag) in partition_lags(commits, ends) {
            topic.committed += 1;
            // Clients may commit any offset.
            topic.committed_sum = topic.committed_sum.saturating_add(committed.0);
            let Some(lag) = lag else {
                topic.unknown += 1;
                continue;
            };
            let (sum, max) = topic.sum_and_max.get_or_insert_default();
            (*sum, *max) = (sum.saturating_add(lag), lag.max(*max));
        }
        topic
    }
}

/// Each existing partition with a commit, its offset, and its lag if that is known. A negative offset is no commit.
pub(super) fn partition_lags<'a>(
    commits: &'a GroupTopicCommittedOffsets,
    ends: &'a [Option<Offset>],
) -> impl Iterator<Item = (usize, Offset, Option<i64>)> {
    let committed = commits.offsets.iter().filter(|(_, offset)| offset.0 >= 0);
    committed.filter_map(|(index, committed)| {
        let index = usize::try_from(index.0).ok()?;
        let lag = ends
            .get(index)?
            .map(|end| end.0.saturating_sub(committed.0).max(0));
        Some((index, *committed, lag))
    })
}

/// One group's commits in an existing topic.
struct GroupTopicCommitsAndLag<'a> {
    group: &'a str,
    commits: &'a GroupTopicCommittedOffsets,
    ends: &'a [Option<Offset>],
    lag: GroupTopicLag,
}

impl GroupTopicCommitsAndLag<'_> {
    fn add_own_samples(&self, samples: &mut MetricSamplesOfScrape, detail: ConsumerLagDetailLevel) {
        let Some((sum, max)) = self.lag.sum_and_max else {
            return;
        };
        let [group, topic] = [self.group.into(), (&self.commits.topic).into()];
        if detail != ConsumerLagDetailLevel::None {
            samples.add(MetricSeries::ConsumerGroupLag, &[group, topic], sum);
            samples.add(MetricSeries::ConsumerGroupLagMax, &[group, topic], max);
        }
        if detail == ConsumerLagDetailLevel::Partition {
            for (index, _, lag) in partition_lags(self.commits, self.ends) {
                if let Some(lag) = lag {
                    samples.add(
                        MetricSeries::ConsumerGroupPartitionLag,
                        &[group, topic, index.into()],
                        lag,
                    );
                }
            }
        }
    }

    fn add_exporter_samples(&self, samples: &mut MetricSamplesOfScrape) {
        let [group, topic] = [self.group.into(), (&self.commits.topic).into()];
        samples.add(
            MetricSeries::ExporterGroupCurrentOffsetSum,
            &[group, topic],
            self.lag.committed_sum,
        );
        if let Some((sum, _)) = self.lag.sum_and_max {
            samples.add(MetricSeries::ExporterGroupLagSum, &[group, topic], sum);
        }
        // One commit brings all partitions of its topic, so this loop could be far longer than the limit.
        let offsets = MetricSeries::ExporterGroupCurrentOffset;
        if samples.of(offsets).len() >= offsets.definition().samples_max() {
            return samples.count_omitted(2 * self.ends.len() as u64);
        }
        let mut lags = partition_lags(self.commits, self.ends).peekable();
        for index in 0..self.ends.len() {
            let commit = lags.next_if(|it| it.0 == index);
            let (offset, lag) = commit.map_or((NO_COMMIT, Some(NO_COMMIT)), |it| (it.1.0, it.2));
            let labels = [group, topic, index.into()];
            samples.add(offsets, &labels, offset);
            if let Some(lag) = lag {
                samples.add(MetricSeries::ExporterGroupLag, &labels, lag);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lag_of(commits: &[(i32, i64)], ends: &[Option<i64>]) -> GroupTopicLag {
        let offsets = commits
            .iter()
            .map(|it| (PartitionIndex(it.0), Offset(it.1)));
        let commits = GroupTopicCommittedOffsets {
            topic: "t".into(),
            offsets: offsets.collect(),
        };
        let ends: Vec<_> = ends.iter().map(|it| it.map(Offset)).collect();
        GroupTopicLag::of(&commits, &ends)
    }

    #[test]
    fn only_commits_in_existing_partitions_with_a_known_end_have_a_lag() {
        let commits = [(-1, 1), (0, 3), (1, 9), (2, -1), (3, 1), (4, 0), (5, 1)];
        let lag = lag_of(&commits, &[Some(10), Some(8), Some(5), None, Some(2)]);
        let expected = GroupTopicLag {
            sum_and_max: Some((9, 7)),
            committed_sum: 13,
            committed: 4,
            unknown: 1,
        };
        assert_eq!(lag, expected);
        assert_eq!(lag_of(&[(0, 1)], &[None]).sum_and_max, None);
    }

    #[test]
    fn sums_do_not_overflow() {
        let (max, end) = (i64::MAX, Some(i64::MAX));
        let lag = lag_of(&[(0, 0), (1, 0), (2, max), (3, max)], &[end; 4]);
        assert_eq!(
            (lag.sum_and_max, lag.committed_sum),
            (Some((max, max)), max)
        );
    }
}
