//! The replicas of new partitions in a cluster with ZooKeeper, whose checks and messages differ from
//! KRaft's. Such a cluster knows only the brokers that are alive.

use std::collections::{BTreeMap, BTreeSet};

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use super::create::{NewTopic, NewTopicDefaults};
use super::create_partitions::PartitionIncrease;
use super::{RECORDS_PER_REQUEST_MAX, too_large};
use crate::decision::{ApiError, RandomSource, listed};
use crate::image::{MetadataImage, TopicImage};
use crate::placement::ZkReplicaPlanner;

type ReplicaPlacementResult = Result<Vec<Vec<BrokerId>>, ApiError>;

/// The replicas of each partition of a new topic.
pub(super) fn of_new_topic(
    image: &MetadataImage,
    defaults: &NewTopicDefaults<'_>,
    topic: &NewTopic,
    draw: &mut dyn RandomSource,
) -> ReplicaPlacementResult {
    if !topic.assignments.is_empty() {
        return chosen_for_topic(topic);
    }
    let (partitions, factor) = defaults.counts_of(topic);
    let Ok(partitions @ 1..) = usize::try_from(partitions) else {
        let text = "Number of partitions must be larger than 0.";
        return Err(ApiError::new(ErrorCode::InvalidPartitions, text));
    };
    let planner = ZkReplicaPlanner::new(image, usize::try_from(factor).unwrap_or(0))?;
    Ok(planner.begin(partitions, draw))
}

/// The brokers of a new topic need not be alive.
fn chosen_for_topic(topic: &NewTopic) -> ReplicaPlacementResult {
    if topic.partitions != -1 || topic.replication_factor != -1 {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "Both numPartitions or replicationFactor and replicasAssignments were set. Both \
             cannot be used at the same time.",
        ));
    }
    let by_index: BTreeMap<_, _> = topic.assignments.iter().cloned().collect();
    let factors: BTreeSet<_> = by_index.values().map(Vec::len).collect();
    if factors.len() > 1 {
        return invalid("All partitions should have the same number of replicas");
    }
    for (index, replicas) in &by_index {
        let ids = listed(replicas);
        if has_duplicates(replicas) {
            return invalid(format!(
                "Duplicate replica assignment found: {index} -> [{ids}]"
            ));
        }
        // Kafka creates such partitions, although no broker can ever have these replicas.
        if replicas.is_empty() || replicas.iter().any(|id| id.0 < 0) {
            return invalid(format!(
                "Invalid replica list for partition id {index}: [{ids}]"
            ));
        }
    }
    if !by_index.keys().copied().eq(0..by_index.len() as i32) {
        return invalid("partitions should be a consecutive 0-based integer sequence");
    }
    Ok(by_index.into_values().collect())
}

/// The replicas of each partition that is added to a topic.
pub(super) fn of_increase(
    image: &MetadataImage,
    topic: &TopicImage,
    increase: &PartitionIncrease,
) -> ReplicaPlacementResult {
    let (present, count) = (topic.partitions.len(), increase.count);
    let total = usize::try_from(count).unwrap_or(0);
    if total <= present {
        let text = match total == present {
            true => format!("Topic already has {present} partitions."),
            false => format!(
                "Topic currently has {present} partitions, which is higher than the requested \
                 {count}."
            ),
        };
        return Err(ApiError::new(ErrorCode::InvalidPartitions, text));
    }
    let additional = total - present;
    if additional > RECORDS_PER_REQUEST_MAX {
        return Err(too_large());
    }
    let first = topic.partitions.values().next();
    let first = first.map_or(&[][..], |first| &first.replicas);
    let Some(chosen) = &increase.assignments else {
        return Ok(ZkReplicaPlanner::new(image, first.len())?.extend(present..total, first[0]));
    };
    let ids = chosen.iter().flatten();
    let unknown: BTreeSet<_> = ids.filter(|id| image.broker(**id).is_none()).collect();
    if !unknown.is_empty() {
        let unknown = listed(unknown);
        return invalid(format!(
            "Unknown broker(s) in replica assignment: {unknown}."
        ));
    }
    if chosen.len() != additional {
        return invalid(format!(
            "Increasing the number of partitions by {additional} but {} assignments provided.",
            chosen.len()
        ));
    }
    chosen_for_increase(chosen, present, first.len())
}

fn chosen_for_increase(
    chosen: &[Vec<BrokerId>],
    present: usize,
    factor: usize,
) -> ReplicaPlacementResult {
    let mut other_factors = BTreeMap::new();
    for (index, replicas) in (present..).zip(chosen) {
        if replicas.is_empty() {
            return invalid(format!(
                "Cannot have replication factor of 0 for partition id {index}."
            ));
        }
        if has_duplicates(replicas) {
            return invalid(format!(
                "Duplicate brokers not allowed in replica assignment: {} for partition id {index}.",
                listed(replicas)
            ));
        }
        if replicas.len() != factor {
            other_factors.insert(index, replicas.len());
        }
    }
    if !other_factors.is_empty() {
        return invalid(format!(
            "Inconsistent replication factor between partitions, partition 0 has {factor} while \
             partitions [{}] have replication factors [{}], respectively.",
            listed(other_factors.keys()),
            listed(other_factors.values())
        ));
    }
    Ok(chosen.to_vec())
}

fn has_duplicates(replicas: &[BrokerId]) -> bool {
    replicas.iter().collect::<BTreeSet<_>>().len() < replicas.len()
}

fn invalid(text: impl Into<String>) -> ReplicaPlacementResult {
    Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, counted, member_image, topic, with_defaults};
    use crate::topics::{CommitOrValidate, create::create, create_partitions::grow};

    fn lists(raw: &[&[i32]]) -> Vec<Vec<BrokerId>> {
        let ids = |list: &&[i32]| list.iter().copied().map(BrokerId).collect();
        raw.iter().map(ids).collect()
    }

    fn chosen(first_index: i32, replicas: &[&[i32]]) -> NewTopic {
        NewTopic {
            assignments: (first_index..).zip(lists(replicas)).collect(),
            ..NewTopic::with_defaults("t")
        }
    }

    fn created(topic: NewTopic) -> Result<MetadataImage, ApiError> {
        let mut image = member_image(&[None; 3]);
        let mut decision = with_defaults(|it| {
            create(
                &image,
                it,
                &[topic],
                CommitOrValidate::Commit,
                &mut counted(),
            )
        })?;
        apply(&mut image, &decision.records);
        decision.outcome.remove(0).1.map(|_| image)
    }

    #[test]
    fn new_topics_are_checked() {
        for (topic, text) in [
            (topic("t", 0, 0), "Number of partitions must be larger"),
            (topic("t", 1, -2), "Replication factor must be larger"),
            (topic("t", 1, 4), "4 larger than available brokers: 3."),
            (chosen(0, &[&[0], &[1, 2]]), "the same number of replicas"),
            (chosen(0, &[&[1, 1]]), "Duplicate replica"),
            (chosen(0, &[&[]]), "Invalid replica list"),
            (chosen(0, &[&[-1]]), "Invalid replica list"),
            (chosen(1, &[&[1]]), "consecutive"),
        ] {
            let message = created(topic).unwrap_err().message.unwrap();
            assert!(message.contains(text), "{message}");
        }
    }

    #[test]
    fn a_new_topic_may_name_brokers_that_are_down() {
        let image = created(chosen(0, &[&[7, 1], &[7, 8]])).unwrap();
        let partitions = image.topic("t").unwrap().partitions.values();
        let leaders: Vec<_> = partitions.map(|it| it.leader).collect();
        assert_eq!(leaders, [Some(BrokerId(1)), None]);
    }

    #[test]
    fn increases_are_checked() {
        let image = created(topic("t", 2, 2)).unwrap();
        let grown = |count, replicas: &[&[i32]]| {
            let increase = PartitionIncrease {
                name: "t".into(),
                count,
                assignments: (!replicas.is_empty()).then(|| lists(replicas)),
            };
            let mut decision = grow(
                &image,
                &[increase],
                CommitOrValidate::Commit,
                &mut counted(),
            )
            .unwrap();
            decision
                .outcome
                .remove(0)
                .1
                .map(|()| decision.records.len())
        };
        assert_eq!((grown(5, &[]), grown(3, &[&[2, 0]])), (Ok(3), Ok(1)));
        for (result, text) in [
            (grown(2, &[]), "already has 2 partitions."),
            (grown(-1, &[]), "higher than the requested -1."),
            (grown(3, &[&[0, 7]]), "Unknown broker(s)"),
            (grown(4, &[&[0, 1]]), "by 2 but 1 assignments"),
            (grown(3, &[&[]]), "replication factor of 0"),
            (grown(3, &[&[1, 1]]), "1, 1 for partition id 2."),
            (grown(3, &[&[1]]), "[2] have replication factors [1]"),
        ] {
            let message = result.unwrap_err().message.unwrap();
            assert!(message.contains(text), "{message}");
        }
    }
}
