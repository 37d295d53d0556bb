//! Copies the states and committed offsets of all groups for metrics, in steps of bounded work, so that a shard
//! serves requests between them. A group that changes meanwhile is seen as it was at one of the steps.

use std::ops::Bound;

use protocol::ids::{Offset, PartitionIndex};

use super::GroupCoordinator;
use super::groups::{Group, Protocol};
use super::modern::{GroupType, State};
use super::state::GroupState;

/// The work of one step, in copied offsets.
const WORK_PER_STEP_MAX: usize = 4096;
/// The work of counting a group, and of copying a short name.
const WORK_OF_NAME: usize = 8;
/// Copying this number of bytes is as much work as copying an offset.
const BYTES_PER_WORK: usize = 64;

/// The groups of one or more coordinators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStateCountsAndOffsets {
    /// The number of classic groups in each state, in the order of [`GroupState::ALL`].
    pub by_state: [usize; GroupState::ALL.len()],
    /// The same for each other type of groups.
    pub modern_by_state: [[usize; State::ALL.len()]; GroupType::ALL.len()],
    /// The first groups, up to the caller's limit. Share groups have no committed offsets, and are left out.
    pub groups: Vec<GroupMemberCountAndOffsets>,
}

/// A group with its committed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMemberCountAndOffsets {
    /// The group's id.
    pub id: String,
    /// The number of members.
    pub members: usize,
    /// Sorted by name.
    pub topics: Vec<GroupTopicCommittedOffsets>,
}

/// The committed offsets of a group in one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupTopicCommittedOffsets {
    /// The topic's name.
    pub topic: String,
    /// Sorted by partition.
    pub offsets: Vec<(PartitionIndex, Offset)>,
}

/// Where [`GroupCoordinator::summarize`] continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetricsScanCursor {
    /// The last group that was counted.
    group: String,
    /// Its first offset that was not copied.
    next_offset: Option<(String, i32)>,
}

impl GroupCoordinator {
    /// Adds groups to `out`, beginning at `from`. All are counted, and they are copied while `out` has fewer than
    /// `groups_max`. Returns where to continue with the same `out`; `None` after the last group.
    pub fn summarize(
        &self,
        from: Option<GroupMetricsScanCursor>,
        groups_max: usize,
        out: &mut GroupStateCountsAndOffsets,
    ) -> Option<GroupMetricsScanCursor> {
        let mut work = 0;
        if let Some(cursor) = &from
            && let Some((topic, partition)) = &cursor.next_offset
            && let Some(group) = self.groups.get(cursor.group.as_str())
            && let Some(summary) = out.groups.last_mut()
            && let Some(next) = copy_offsets(group, (topic, *partition), summary, &mut work)
        {
            return Some(GroupMetricsScanCursor {
                group: cursor.group.clone(),
                next_offset: Some(next),
            });
        }
        let after = from.as_ref().map(|cursor| cursor.group.as_str());
        let rest = (
            after.map_or(Bound::Unbounded, Bound::Excluded),
            Bound::Unbounded,
        );
        for (id, group) in self.groups.range::<str, _>(rest) {
            let members = match &group.protocol {
                Protocol::Classic(it) => {
                    out.by_state[it.state() as usize] += 1;
                    it.len()
                }
                Protocol::Modern(it) => {
                    out.modern_by_state[it.group_type() as usize][it.state() as usize] += 1;
                    work += it.len(); // Its state follows from all members.
                    it.len()
                }
            };
            work += WORK_OF_NAME;
            let mut next_offset = None;
            if out.groups.len() < groups_max && group.shows_offsets() {
                work += id.len() / BYTES_PER_WORK;
                let mut summary = GroupMemberCountAndOffsets {
                    id: id.to_string(),
                    members,
                    topics: Vec::new(),
                };
                next_offset = copy_offsets(group, ("", i32::MIN), &mut summary, &mut work);
                out.groups.push(summary);
            }
            if next_offset.is_some() || work >= WORK_PER_STEP_MAX {
                let group = id.to_string();
                return Some(GroupMetricsScanCursor { group, next_offset });
            }
        }
        None
    }
}

/// Returns the first offset that was not copied.
fn copy_offsets(
    group: &Group,
    (first_topic, first_partition): (&str, i32),
    summary: &mut GroupMemberCountAndOffsets,
    work: &mut usize,
) -> Option<(String, i32)> {
    for (topic, partition, committed) in group.offsets.all_from(first_topic, first_partition) {
        if *work >= WORK_PER_STEP_MAX {
            return Some((topic.to_owned(), partition));
        }
        *work += 1;
        let entry = (PartitionIndex(partition), committed.offset);
        match summary.topics.last_mut() {
            Some(last) if last.topic == topic => last.offsets.push(entry),
            _ => {
                *work += WORK_OF_NAME;
                summary.topics.push(GroupTopicCommittedOffsets {
                    topic: topic.to_owned(),
                    offsets: vec![entry],
                });
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol::ids::{LeaderEpoch, TimestampMs};

    use super::*;
    use crate::group::GroupCoordinatorSettings;
    use crate::group::offsets::CommittedOffset;
    use crate::time::CoordinatorPastEventTime;

    /// Groups with offsets in the topics `a` and `b`, each equal to the index of its partition.
    fn coordinator(partitions_of_groups: &[i32]) -> GroupCoordinator {
        let mut coordinator = GroupCoordinator::new(GroupCoordinatorSettings {
            session_timeout_min: Duration::ZERO,
            session_timeout_max: Duration::ZERO,
            initial_rebalance_delay: Duration::ZERO,
            members_max: 1,
            offset_metadata_max: 0,
            offsets_retention: Duration::ZERO,
            offsets_retention_check_interval: Duration::ZERO,
            steps_max: 1,
            consumer: Default::default(),
            share: Default::default(),
            streams_members_max: usize::MAX,
        });
        for (n, partitions) in partitions_of_groups.iter().enumerate() {
            let mut group = Group::default();
            for (topic, partition) in (0..*partitions).flat_map(|it| [("a", it), ("b", it)]) {
                let committed = CommittedOffset {
                    offset: Offset(partition.into()),
                    leader_epoch: LeaderEpoch::NONE,
                    metadata: "".into(),
                    commit_timestamp: CoordinatorPastEventTime::recorded(TimestampMs(0)),
                    expire_timestamp: None,
                    topic_id: None,
                };
                group.offsets.put(topic, partition, Offset::ZERO, committed);
            }
            coordinator.groups.insert(format!("{n:05}").into(), group);
        }
        coordinator
    }

    fn offsets_in(summaries: &GroupStateCountsAndOffsets) -> usize {
        let topics = summaries.groups.iter().flat_map(|group| &group.topics);
        topics.map(|topic| topic.offsets.len()).sum()
    }

    #[test]
    fn steps_are_bounded_and_copy_each_offset_once() {
        let partitions = [&[0, 5_000, 1, 2_040][..], &[3; 1_000]].concat();
        let coordinator = coordinator(&partitions);
        let (mut out, mut cursor) = (GroupStateCountsAndOffsets::default(), None);
        loop {
            let before = offsets_in(&out);
            cursor = coordinator.summarize(cursor, usize::MAX, &mut out);
            assert!(offsets_in(&out) - before <= WORK_PER_STEP_MAX);
            if cursor.is_none() {
                break;
            }
        }
        assert_eq!(out.by_state, [partitions.len(), 0, 0, 0, 0]);
        assert_eq!(out.groups.len(), partitions.len());
        for (group, count) in out.groups.iter().zip(partitions) {
            let expected: Vec<_> = (0..count)
                .map(|it| (PartitionIndex(it), Offset(it.into())))
                .collect();
            assert_eq!(group.topics.len(), if count == 0 { 0 } else { 2 });
            assert!(group.topics.iter().all(|it| it.offsets == expected));
        }
    }

    #[test]
    fn groups_beyond_the_limit_are_only_counted() {
        let mut out = GroupStateCountsAndOffsets::default();
        assert_eq!(coordinator(&[1, 1, 1]).summarize(None, 2, &mut out), None);
        assert_eq!((out.by_state[0], out.groups.len()), (3, 2));
    }

    #[test]
    fn a_group_may_be_removed_between_steps() {
        let mut coordinator = coordinator(&[5_000, 1]);
        let mut out = GroupStateCountsAndOffsets::default();
        let cursor = coordinator.summarize(None, usize::MAX, &mut out);
        assert!(cursor.is_some());
        coordinator.groups.remove("00000");
        assert_eq!(coordinator.summarize(cursor, usize::MAX, &mut out), None);
        assert_eq!(out.groups[1].topics.len(), 2);
    }
}
