//! ElectLeaders without ZooKeeper: elects the preferred replica, or as a last resort any replica (KIP-183,
//! KIP-460). In ZooKeeper mode, [`crate::zk_control`] elects leaders.

use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;

use crate::decision::{ApiError, ErrorMessageBudget, MetadataRecordsAndResponse};
use crate::image::MetadataImage;
use crate::kraft_control::KraftBrokerSessions;
use crate::partition_change::TargetReplicasLeaderAndIsr;
use crate::partition_rules::candidates::RecordLoss;
use crate::partition_rules::compare_logs::{Replica, Wait};
use crate::partition_rules::leader_election::ElectionStrategy;
use crate::record::MetadataRecord;
use crate::topics::within_limit;

const LOG_ENDS_UNKNOWN: &str =
    "Not all running replicas have reported where their logs end. Try again in a few seconds.";

/// The type of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectLeadersType {
    /// The first replica, if it is in sync.
    Preferred,
    /// Any replica, for partitions without a leader. Records may be lost.
    Unclean,
}

/// Topics with their partitions; `None` is every partition that needs an election.
pub type PartitionsToElect = Option<Vec<(String, Vec<i32>)>>;

/// One result for each requested partition.
pub type ElectLeadersResults = Vec<(String, Vec<(i32, Result<(), ApiError>)>)>;

/// Decides on all partitions of a request. An `Err` is the error of the whole request.
pub fn elect(
    image: &MetadataImage,
    election: ElectLeadersType,
    requested: &PartitionsToElect,
) -> Result<MetadataRecordsAndResponse<ElectLeadersResults>, ApiError> {
    elect_with_log_ends(image, None, election, requested)
}

/// Like [`elect`] at a KRaft controller, whose sessions have the log ends that brokers have reported.
pub fn elect_with_log_ends(
    image: &MetadataImage,
    sessions: Option<&KraftBrokerSessions>,
    election: ElectLeadersType,
    requested: &PartitionsToElect,
) -> Result<MetadataRecordsAndResponse<ElectLeadersResults>, ApiError> {
    let mut records = Vec::new();
    let mut results = ElectLeadersResults::new();
    let Some(requested) = requested else {
        for topic in image.topics() {
            let mut needed = Vec::new();
            for index in topic.partitions.keys() {
                match elect_one(
                    (image, sessions),
                    election,
                    &topic.name,
                    *index,
                    &mut records,
                ) {
                    Err(rejection) if rejection.code == ErrorCode::ElectionNotNeeded => {}
                    result => needed.push((index.0, result)),
                }
            }
            results.push((topic.name.to_string(), needed));
        }
        return within_limit(records, results);
    };
    let mut messages = ErrorMessageBudget::default();
    for (name, partitions) in requested {
        let elected = partitions.iter().map(|index| {
            let result = elect_one(
                (image, sessions),
                election,
                name,
                PartitionIndex(*index),
                &mut records,
            );
            (*index, messages.admit(result))
        });
        results.push((name.clone(), elected.collect()));
    }
    within_limit(records, results)
}

fn elect_one(
    (image, sessions): (&MetadataImage, Option<&KraftBrokerSessions>),
    election: ElectLeadersType,
    name: &str,
    index: PartitionIndex,
    records: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let unknown = |text: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
    let topic = image.topic(name);
    let topic = topic.ok_or_else(|| unknown(format!("No such topic as {name}")))?;
    let missing = || unknown(format!("No such partition as {name}-{index}"));
    let partition = topic.partition(index).ok_or_else(missing)?;
    let preferred = partition.replicas.first().copied();
    let is_needed = match election {
        ElectLeadersType::Preferred => partition.leader != preferred,
        ElectLeadersType::Unclean => partition.leader.is_none(),
    };
    if !is_needed {
        return Err(ApiError::silent(ErrorCode::ElectionNotNeeded));
    }
    let mut target = TargetReplicasLeaderAndIsr::unchanged(partition);
    match election {
        ElectLeadersType::Preferred => {
            target.leader = target.choose(ElectionStrategy::Preferred, image, partition);
            if target.leader.is_none() {
                return Err(ApiError::silent(ErrorCode::PreferredLeaderNotAvailable));
            }
        }
        ElectLeadersType::Unclean => {
            target.elect(image, partition);
            if target.leader.is_none() {
                let report = |replica: &Replica| {
                    sessions
                        .and_then(|it| it.report(image, replica, (topic, index, partition)))
                        .unwrap_or(replica.report)
                };
                let elected =
                    target.compare_logs(image, partition, name, RecordLoss::Accepted, report);
                elected.map_err(|wait| match wait {
                    Wait::Reports(_) => {
                        ApiError::new(ErrorCode::EligibleLeadersNotAvailable, LOG_ENDS_UNKNOWN)
                    }
                    Wait::Absent(_) | Wait::MissingLogs(_) => {
                        ApiError::silent(ErrorCode::EligibleLeadersNotAvailable)
                    }
                })?;
            }
        }
    }
    records.extend(target.record(image, topic.id, index, partition));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::LeaderRecoveryState;
    use crate::image::PartitionImage;
    use crate::record::{PartitionRecord, TopicRecord};
    use crate::standalone_bootstrap::{RegisteredBrokerState, advance};
    use crate::testing::{apply, image_with};
    use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Uuid};

    const TOPIC: Uuid = Uuid([3; 16]);

    /// Broker 2 is fenced.
    fn image(partitions: &[(&[i32], &[i32], i32)]) -> MetadataImage {
        let mut image = image_with(3);
        apply(
            &mut image,
            &[advance(
                BrokerId(2),
                BrokerEpoch(2),
                RegisteredBrokerState::Stopped,
            )],
        );
        let name = "t".into();
        let topic_id = TOPIC;
        apply(
            &mut image,
            &[MetadataRecord::Topic(TopicRecord { name, topic_id })],
        );
        for (partition_id, (replicas, isr, leader)) in (0..).zip(partitions) {
            let record = PartitionRecord {
                partition_id,
                topic_id,
                replicas: replicas.to_vec(),
                isr: isr.to_vec(),
                leader: *leader,
                leader_epoch: 4,
                ..Default::default()
            };
            apply(&mut image, &[MetadataRecord::Partition(record)]);
        }
        image
    }

    fn state(image: &MetadataImage, index: i32) -> PartitionImage {
        let topic = image.topic_by_id(TOPIC).unwrap();
        topic.partition(PartitionIndex(index)).unwrap().clone()
    }

    fn codes(results: &ElectLeadersResults) -> Vec<ErrorCode> {
        let all = results.iter().flat_map(|(_, partitions)| partitions);
        all.map(|(_, result)| result.as_ref().err().map_or(ErrorCode::None, |r| r.code))
            .collect()
    }

    #[test]
    fn the_preferred_replica_is_elected_if_in_sync() {
        let mut image = image(&[
            (&[0, 1], &[0, 1], 0),
            (&[1, 0], &[0, 1], 0),
            (&[1, 0], &[0], 0),
            (&[2, 0], &[0, 2], 0),
        ]);
        let requested = Some(vec![
            ("t".to_owned(), vec![0, 1, 2, 3, 4]),
            ("u".to_owned(), vec![0]),
        ]);
        let decision = elect(&image, ElectLeadersType::Preferred, &requested).unwrap();
        assert_eq!(
            codes(&decision.outcome),
            [
                ErrorCode::ElectionNotNeeded,
                ErrorCode::None,
                ErrorCode::PreferredLeaderNotAvailable,
                ErrorCode::PreferredLeaderNotAvailable,
                ErrorCode::UnknownTopicOrPartition,
                ErrorCode::UnknownTopicOrPartition,
            ]
        );
        assert_eq!(decision.records.len(), 1);
        apply(&mut image, &decision.records);
        let now = state(&image, 1);
        assert_eq!(
            (now.leader, now.leader_epoch),
            (Some(BrokerId(1)), LeaderEpoch(5))
        );
        let all = elect(&image, ElectLeadersType::Preferred, &None).unwrap();
        assert_eq!(
            codes(&all.outcome),
            [ErrorCode::PreferredLeaderNotAvailable; 2]
        );
    }

    #[test]
    fn an_unclean_leader_is_alone_in_sync_and_recovers() {
        let mut image = image(&[(&[0, 1], &[0, 1], 0), (&[2, 1], &[2], -1), (&[2], &[2], -1)]);
        let decision = elect(&image, ElectLeadersType::Unclean, &None).unwrap();
        assert_eq!(
            codes(&decision.outcome),
            [ErrorCode::None, ErrorCode::EligibleLeadersNotAvailable]
        );
        apply(&mut image, &decision.records);
        let now = state(&image, 1);
        assert_eq!(
            (now.leader, now.isr),
            (Some(BrokerId(1)), vec![BrokerId(1)])
        );
        assert_eq!(now.recovery, LeaderRecoveryState::Recovering);
    }
}
