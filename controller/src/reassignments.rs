//! AlterPartitionReassignments and ListPartitionReassignments without ZooKeeper: change the replicas
//! of partitions (KIP-455). A change is completed at once if no broker has to catch up.

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex};

use crate::cordons::check_not_cordoned;
use crate::decision::{ApiError, ErrorMessageBudget, MetadataRecordsAndResponse};
use crate::image::{MetadataImage, PartitionImage};
use crate::partition_change::TargetReplicasLeaderAndIsr;
use crate::record::{MetadataRecord, PartitionChangeRecord};
use crate::topics::{check_assignment, within_limit};

/// The index of a partition and its new replicas; `None` cancels the reassignment in progress.
pub type ReassignmentTarget = (i32, Option<Vec<BrokerId>>);

/// One result for each requested partition.
pub type ReassignmentResults = Vec<(String, Vec<(i32, Result<(), ApiError>)>)>;

/// Whether a reassignment may give a partition another number of replicas (KIP-860).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationFactorChange {
    /// Any number is accepted.
    Allowed,
    /// The number stays; during a reassignment, that of its target.
    Forbidden,
}

/// Like [`reassign_with`], for any number of replicas.
pub fn reassign(
    image: &MetadataImage,
    topics: &[(String, Vec<ReassignmentTarget>)],
) -> Result<MetadataRecordsAndResponse<ReassignmentResults>, ApiError> {
    reassign_with(image, topics, ReplicationFactorChange::Allowed)
}

/// Decides on all partitions of a request. An `Err` is the error of the whole request.
pub fn reassign_with(
    image: &MetadataImage,
    topics: &[(String, Vec<ReassignmentTarget>)],
    factor: ReplicationFactorChange,
) -> Result<MetadataRecordsAndResponse<ReassignmentResults>, ApiError> {
    // A request may name a partition twice, so each change is decided on the result of those before.
    let (mut image, mut records) = (image.clone(), Vec::new());
    let mut outcome = ReassignmentResults::new();
    let mut messages = ErrorMessageBudget::default();
    for (name, requests) in topics {
        let results = requests.iter().map(|(index, replicas)| {
            let result = reassign_one(&image, name, *index, replicas.as_deref(), factor)
                .map(|record| record.or_else(|| taken_over(&image, name, *index)));
            if let Ok(Some(record)) = &result {
                image.apply(record).expect("the partition exists");
            }
            (
                *index,
                messages.admit(result).map(|record| records.extend(record)),
            )
        });
        outcome.push((name.clone(), results.collect()));
    }
    within_limit(records, outcome)
}

/// Makes a move of the balancer that of the operator who has asked for the same replicas.
fn taken_over(image: &MetadataImage, name: &str, index: i32) -> Option<MetadataRecord> {
    let topic = image.topic(name)?;
    let now = (topic.partition(PartitionIndex(index))).filter(|it| it.move_rate > 0)?;
    Some(MetadataRecord::PartitionChange(PartitionChangeRecord {
        partition_id: index,
        topic_id: topic.id,
        adding_replicas: Some(now.adding.iter().map(|it| it.0).collect()),
        ..Default::default()
    }))
}

pub(crate) fn reassign_one(
    image: &MetadataImage,
    name: &str,
    index: i32,
    replicas: Option<&[BrokerId]>,
    factor: ReplicationFactorChange,
) -> Result<Option<MetadataRecord>, ApiError> {
    let unknown = |text: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
    let topic = image
        .topic(name)
        .ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
    let now = topic
        .partition(PartitionIndex(index))
        .ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
    let mut target = match replicas {
        Some(replicas) => {
            check_assignment(image, replicas, None)?;
            let kept = now.replicas.iter().filter(|id| !now.removing.contains(id));
            let (before, after) = (kept.count(), replicas.len());
            if factor == ReplicationFactorChange::Forbidden && before != after {
                let text = format!("The replication factor is changed from {before} to {after}");
                return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
            }
            check_not_cordoned(
                image,
                replicas.iter().filter(|id| !now.replicas.contains(id)),
            )?;
            changed(now, replicas)
        }
        None => reverted(image, now, name, index)?,
    };
    target.complete_reassignment(image, now, name);
    target.elect(image, now);
    Ok(target.record(image, topic.id, PartitionIndex(index), now))
}

/// The state during a reassignment. Replicas to remove come last and stay until the others are in
/// sync. One that replaces another starts from the same original replicas, so that it can be cancelled: a
/// candidate that the first has added and the second removes is in both lists.
fn changed(now: &PartitionImage, replicas: &[BrokerId]) -> TargetReplicasLeaderAndIsr {
    let without = |all: &[BrokerId], some: &[BrokerId]| {
        let mut rest = all.to_vec();
        rest.retain(|id| !some.contains(id));
        rest.sort_unstable();
        rest
    };
    let original = without(&now.replicas, &now.adding);
    let mut not_caught_up = now.adding.clone();
    not_caught_up.retain(|id| !now.is_candidate(*id));
    let removing = without(&without(&now.replicas, &not_caught_up), replicas);
    let replicas = [replicas, &removing].concat();
    let adding = without(&replicas, &original);
    TargetReplicasLeaderAndIsr {
        replicas,
        removing,
        adding,
        ..TargetReplicasLeaderAndIsr::unchanged(now)
    }
}

/// The way back to the replicas before the reassignment. If none of them is in sync, that needs an unclean election.
/// Otherwise the added replicas that have all committed records stay until enough others have them.
fn reverted(
    image: &MetadataImage,
    now: &PartitionImage,
    name: &str,
    index: i32,
) -> Result<TargetReplicasLeaderAndIsr, ApiError> {
    if !now.is_reassigning() {
        return Err(ApiError::silent(ErrorCode::NoReassignmentInProgress));
    }
    let mut target = TargetReplicasLeaderAndIsr::unchanged(now);
    target.replicas.retain(|id| !now.adding.contains(id));
    target.isr.retain(|id| !now.adding.contains(id));
    let mut kept = Vec::new();
    if target.isr.is_empty() {
        target.elect_as_configured(image, now, name, false);
    } else {
        kept.clone_from(&now.adding);
        kept.retain(|id| now.replicas.contains(id) && now.is_candidate(*id));
        target.replicas.extend(&kept);
        target.isr = now.last_isr().to_vec();
        target
            .isr
            .retain(|id| !now.adding.contains(id) || kept.contains(id));
    }
    if target.isr.is_empty() {
        let text = format!(
            "Unable to revert partition assignment for {name}:{index} because it would require \
             an unclean leader election."
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
    }
    // They stay added, so that a repeated cancellation has the same result.
    (target.removing, target.adding) = (kept.clone(), kept);
    Ok(target)
}

/// The reassignments in progress, of these partitions or of all.
pub fn in_progress<'a>(
    image: &'a MetadataImage,
    requested: Option<&'a [(String, Vec<i32>)]>,
) -> Vec<(&'a str, Vec<(i32, &'a PartitionImage)>)> {
    let is_reassigning = |(_, partition): &(i32, &PartitionImage)| partition.is_reassigning();
    let mut found: Vec<(&str, Vec<_>)> = Vec::new();
    if let Some(requested) = requested {
        for (name, indexes) in requested {
            let Some(topic) = image.topic(name) else {
                continue;
            };
            let partition = |index: &i32| Some((*index, topic.partition(PartitionIndex(*index))?));
            let known = indexes.iter().filter_map(partition);
            found.push((&topic.name, known.filter(is_reassigning).collect()));
        }
    } else {
        for topic in image.topics() {
            let all = topic.partitions.iter().map(|(index, it)| (index.0, it));
            found.push((&topic.name, all.filter(is_reassigning).collect()));
        }
    }
    found.retain(|(_, partitions)| !partitions.is_empty());
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{PartitionRecord, TopicRecord};
    use crate::testing::{apply, image_with};
    use protocol::ids::{LeaderEpoch, Uuid};

    fn ids(raw: &[i32]) -> Vec<BrokerId> {
        raw.iter().copied().map(BrokerId).collect()
    }

    fn image(replicas: &[i32], isr: &[i32]) -> MetadataImage {
        let mut image = image_with(3);
        let topic_id = Uuid([3; 16]);
        let topic = MetadataRecord::Topic(TopicRecord {
            name: "t".into(),
            topic_id,
        });
        let partition = MetadataRecord::Partition(PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            leader: isr[0],
            leader_epoch: 0,
            directories: vec![Uuid([7; 16]); replicas.len()],
            ..Default::default()
        });
        apply(&mut image, &[topic, partition]);
        image
    }

    fn request_replicas(
        image: &mut MetadataImage,
        replicas: Option<&[i32]>,
    ) -> Result<usize, ErrorCode> {
        let requested = [("t".to_owned(), vec![(0, replicas.map(ids))])];
        let MetadataRecordsAndResponse { records, outcome } = reassign(image, &requested).unwrap();
        apply(image, &records);
        let result = outcome[0].1[0].1.clone();
        result
            .map(|()| records.len())
            .map_err(|rejection| rejection.code)
    }

    fn state(image: &MetadataImage) -> PartitionImage {
        image
            .topic("t")
            .unwrap()
            .partition(PartitionIndex(0))
            .unwrap()
            .clone()
    }

    #[test]
    fn reassignments_to_in_sync_replicas_complete_at_once() {
        let mut image = image(&[0, 1], &[0, 1]);
        assert_eq!(
            request_replicas(&mut image, Some(&[0, 1])),
            Ok(0),
            "nothing changes"
        );
        assert_eq!(request_replicas(&mut image, Some(&[1])), Ok(1));
        let now = state(&image);
        assert_eq!((&now.replicas, &now.isr), (&ids(&[1]), &ids(&[1])));
        assert_eq!(
            (now.leader, now.leader_epoch),
            (Some(BrokerId(1)), LeaderEpoch(1))
        );
        assert_eq!(now.directories.len(), 1);
        assert!(now.removing.is_empty());
        assert_eq!(
            request_replicas(&mut image, None),
            Err(ErrorCode::NoReassignmentInProgress)
        );
    }

    #[test]
    fn reassignments_in_progress_can_be_cancelled() {
        let mut image = image(&[0], &[0]);
        assert_eq!(request_replicas(&mut image, Some(&[2])), Ok(1));
        let now = state(&image);
        assert_eq!(now.replicas, ids(&[2, 0]));
        assert_eq!((&now.adding, &now.removing), (&ids(&[2]), &ids(&[0])));
        assert_eq!(now.leader, Some(BrokerId(0)));
        assert_eq!(in_progress(&image, None).len(), 1);
        let others = [("t".to_owned(), vec![1])];
        assert!(in_progress(&image, Some(&others)).is_empty());
        assert_eq!(request_replicas(&mut image, None), Ok(1));
        let now = state(&image);
        assert_eq!((&now.replicas, &now.isr), (&ids(&[0]), &ids(&[0])));
        assert!(in_progress(&image, None).is_empty());
    }

    #[test]
    fn a_repeated_or_replaced_reassignment_can_be_cancelled() {
        for second in [2, 1] {
            let mut image = image(&[0], &[0]);
            let both = [2, second].map(|id| (0, Some(ids(&[id]))));
            let decision = reassign(&image, &[("t".to_owned(), both.into())]).unwrap();
            apply(&mut image, &decision.records);
            let now = state(&image);
            assert_eq!(
                (now.replicas, now.adding),
                (ids(&[second, 0]), ids(&[second]))
            );
            assert_eq!(request_replicas(&mut image, None), Ok(1));
            assert_eq!(state(&image).replicas, ids(&[0]));
        }
    }

    #[test]
    fn fewer_replicas_must_all_be_in_sync() {
        let mut image = image(&[0, 1, 2], &[0, 1]);
        assert_eq!(request_replicas(&mut image, Some(&[1, 2])), Ok(1));
        assert_eq!(state(&image).removing, ids(&[0]));
    }

    #[test]
    fn invalid_reassignments_are_refused() {
        let mut image = image(&[0], &[0]);
        for replicas in [&[][..], &[9], &[0, 0]] {
            let rejected = request_replicas(&mut image, Some(replicas));
            assert_eq!(
                rejected,
                Err(ErrorCode::InvalidReplicaAssignment),
                "{replicas:?}"
            );
        }
        let requested = [("u".to_owned(), vec![(0, Some(ids(&[0])))])];
        let decision = reassign(&image, &requested).unwrap();
        let rejection = decision.outcome[0].1[0].1.clone().unwrap_err();
        assert_eq!(
            rejection.message.unwrap(),
            "Unable to find a topic named u."
        );
    }

    #[test]
    fn the_number_of_replicas_is_that_of_the_target_in_progress() {
        let mut image = image(&[0], &[0]);
        let mut request = |replicas: &[i32]| {
            let topics = [("t".to_owned(), vec![(0, Some(ids(replicas)))])];
            let decision =
                reassign_with(&image, &topics, ReplicationFactorChange::Forbidden).unwrap();
            apply(&mut image, &decision.records);
            decision.outcome[0].1[0].1.clone().map_err(|it| it.code)
        };
        assert_eq!(request(&[1]), Ok(()));
        assert_eq!(request(&[0, 1]), Err(ErrorCode::InvalidReplicationFactor));
        assert_eq!(request(&[2]), Ok(()));
    }
}
