//! Elections and reassignments that clients request from the controller, with the arguments and results of
//! the same decisions of a standalone node.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use broker::shard::Shard;
use controller::elect_leaders::{ElectLeadersResults, ElectLeadersType, PartitionsToElect};
use controller::reassignments::ReassignmentTarget;
use controller::zk_control::{ControllerAction, ControllerEvent, ElectionType, ZkTopicPartition};
use controller::zookeeper::ReplicaAssignment;
use controller::{ApiError, ErrorMessageBudget};
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;

use super::handler_requests::{decide, inspect};

/// A value for each partition, grouped by topic.
pub type PartitionValuesByTopic<T> = Vec<(String, Vec<(i32, T)>)>;

/// Elects the leaders of these partitions, or of all that need it.
pub async fn elect(
    shard: &Rc<Shard>,
    election: ElectLeadersType,
    requested: PartitionsToElect,
) -> Result<ElectLeadersResults, ApiError> {
    let (election_type, strategy) = match election {
        ElectLeadersType::Preferred => (
            ElectionType::Preferred,
            "PreferredReplicaPartitionLeaderElectionStrategy",
        ),
        ElectLeadersType::Unclean => (
            ElectionType::Unclean,
            "OfflinePartitionLeaderElectionStrategy(true)",
        ),
    };
    let event = move |request| ControllerEvent::ElectLeaders {
        request,
        election_type,
        partitions: requested.map(|topics| named(topics).into_iter().collect()),
    };
    let response = decide(shard, event).await.map_err(ApiError::silent)?;
    let ControllerAction::ElectLeadersResponse(_, results) = response else {
        unreachable!("a request is completed by the action of its kind");
    };
    let mut messages = ErrorMessageBudget::default();
    Ok(by_topic(results.into_iter().map(|(partition, result)| {
        let result = result.map(drop).map_err(|code| match code {
            ErrorCode::UnknownTopicOrPartition => {
                ApiError::new(code, "The partition does not exist.")
            }
            ErrorCode::InvalidTopicException => ApiError::new(code, "The topic is being deleted"),
            ErrorCode::ElectionNotNeeded => ApiError::standard(code),
            _ => ApiError::new(
                code,
                format!(
                    "Failed to elect leader for partition {partition} under strategy {strategy}"
                ),
            ),
        });
        (partition, messages.admit(result))
    })))
}

/// Begins or cancels reassignments. Of a partition that is named twice the last entry counts, as in Kafka.
pub async fn reassign(
    shard: &Rc<Shard>,
    topics: Vec<(String, Vec<ReassignmentTarget>)>,
) -> Result<ElectLeadersResults, ApiError> {
    let mut targets = BTreeMap::new();
    for (topic, partitions) in topics {
        let topic = topic.into();
        for (index, replicas) in partitions {
            targets.insert(partition(&topic, index), replicas);
        }
    }
    let names: Vec<_> = targets.keys().cloned().collect();
    let event = |request| ControllerEvent::Reassign {
        request,
        partitions: targets.into_iter().collect(),
    };
    let response = decide(shard, event).await.map_err(ApiError::silent)?;
    let ControllerAction::ReassignResponse(_, results) = response else {
        unreachable!("a request is completed by the action of its kind");
    };
    let mut messages = ErrorMessageBudget::default();
    let results = results.into_iter().map(|result| messages.admit(result));
    Ok(by_topic(names.into_iter().zip(results)))
}

/// The reassignments of these partitions, or of all, that are in progress.
pub async fn reassignments(
    shard: &Rc<Shard>,
    requested: PartitionsToElect,
) -> Result<PartitionValuesByTopic<ReplicaAssignment>, ErrorCode> {
    inspect(shard, |term| {
        let requested = requested.map(named);
        let all = term.reassignments();
        let found = all.filter(|(name, _)| requested.as_ref().is_none_or(|it| it.contains(name)));
        by_topic(found.map(|(name, replicas)| (name.clone(), replicas.clone())))
    })
    .await
}

/// Topics that cannot be created or grown at present.
#[derive(Default)]
pub struct BusyTopics {
    /// They are being deleted.
    pub deleted: BTreeSet<String>,
    /// Some of their partitions are being reassigned.
    pub reassigned: BTreeSet<Arc<str>>,
}

/// Finds the busy ones among these topics. There are none unless this is the controller.
pub async fn busy_topics(shard: &Rc<Shard>, names: impl Iterator<Item = &str>) -> BusyTopics {
    let mut deleted: BTreeSet<_> = names.map(str::to_owned).collect();
    let busy = inspect(shard, move |term| {
        deleted.retain(|name| term.is_deleting(name));
        let reassigned = term.reassignments().map(|(name, _)| name.topic.clone());
        BusyTopics {
            deleted,
            reassigned: reassigned.collect(),
        }
    });
    // The change that follows has the same error.
    busy.await.unwrap_or_default()
}

fn named(topics: Vec<(String, Vec<i32>)>) -> BTreeSet<ZkTopicPartition> {
    let mut partitions = BTreeSet::new();
    for (topic, indexes) in topics {
        let topic = topic.into();
        partitions.extend(indexes.into_iter().map(|index| partition(&topic, index)));
    }
    partitions
}

fn partition(topic: &Arc<str>, index: i32) -> ZkTopicPartition {
    ZkTopicPartition {
        topic: topic.clone(),
        index: PartitionIndex(index),
    }
}

fn by_topic<T>(
    partitions: impl Iterator<Item = (ZkTopicPartition, T)>,
) -> PartitionValuesByTopic<T> {
    let mut topics: BTreeMap<Arc<str>, Vec<(i32, T)>> = BTreeMap::new();
    for (ZkTopicPartition { topic, index }, value) in partitions {
        topics.entry(topic).or_default().push((index.0, value));
    }
    let topics = topics.into_iter();
    let topics = topics.map(|(topic, values)| (topic.to_string(), values));
    topics.collect()
}
