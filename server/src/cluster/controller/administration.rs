//! Elections and reassignments that clients request from the controller, with the arguments and results of
//! the same decisions of a standalone node.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use controller::cluster_control::{Action, Demand, Event, TopicPartition};
use controller::elections::{Asked, Election, Results};
use controller::reassignments::RequestedReplicas;
use controller::zookeeper::ReplicaAssignment;
use controller::{Messages, Refusal};
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;

use super::requests::{decide, inspect};
use crate::shard::Shard;

/// A value for each partition, grouped by topic.
pub type ByTopic<T> = Vec<(String, Vec<(i32, T)>)>;

/// Elects the leaders of these partitions, or of all that need it.
pub async fn elect(
    shard: &Rc<Shard>,
    election: Election,
    asked: Asked,
) -> Result<Results, Refusal> {
    let (demand, strategy) = match election {
        Election::Preferred => (
            Demand::Preferred,
            "PreferredReplicaPartitionLeaderElectionStrategy",
        ),
        Election::Unclean => (
            Demand::Unclean,
            "OfflinePartitionLeaderElectionStrategy(true)",
        ),
    };
    let event = move |request| Event::ElectLeaders {
        request,
        demand,
        partitions: asked.map(|topics| named(topics).into_iter().collect()),
    };
    let Action::AnswerElectLeaders(_, results) =
        decide(shard, event).await.map_err(Refusal::silent)?
    else {
        unreachable!("a request is answered by the action of its kind");
    };
    let mut messages = Messages::default();
    Ok(by_topic(results.into_iter().map(|(partition, result)| {
        let result = result.map(drop).map_err(|code| match code {
            ErrorCode::UnknownTopicOrPartition => {
                Refusal::new(code, "The partition does not exist.")
            }
            ErrorCode::InvalidTopicException => Refusal::new(code, "The topic is being deleted"),
            ErrorCode::ElectionNotNeeded => Refusal::standard(code),
            _ => Refusal::new(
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
    topics: Vec<(String, Vec<RequestedReplicas>)>,
) -> Result<Results, Refusal> {
    let mut targets = BTreeMap::new();
    for (topic, partitions) in topics {
        let topic = topic.into();
        targets.extend(
            partitions
                .into_iter()
                .map(|(index, replicas)| (partition(&topic, index), replicas)),
        );
    }
    let names: Vec<_> = targets.keys().cloned().collect();
    let event = |request| Event::Reassign {
        request,
        partitions: targets.into_iter().collect(),
    };
    let Action::AnswerReassign(_, results) = decide(shard, event).await.map_err(Refusal::silent)?
    else {
        unreachable!("a request is answered by the action of its kind");
    };
    let mut messages = Messages::default();
    let results = results.into_iter().map(|result| messages.admit(result));
    Ok(by_topic(names.into_iter().zip(results)))
}

/// The reassignments of these partitions, or of all, that are in progress.
pub async fn reassignments(
    shard: &Rc<Shard>,
    asked: Asked,
) -> Result<ByTopic<ReplicaAssignment>, ErrorCode> {
    inspect(shard, |term| {
        let asked = asked.map(named);
        let all = term.reassignments();
        let found = all.filter(|(name, _)| asked.as_ref().is_none_or(|asked| asked.contains(name)));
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

/// Finds the busy ones among these topics. There are none unless this is the controller of a cluster.
pub async fn busy_topics(shard: &Rc<Shard>, names: impl Iterator<Item = &str>) -> BusyTopics {
    if shard.node.member().is_none() {
        return BusyTopics::default();
    }
    let names: Vec<_> = names.map(str::to_owned).collect();
    let busy = inspect(shard, |term| BusyTopics {
        deleted: names
            .into_iter()
            .filter(|name| term.is_deleting(name))
            .collect(),
        reassigned: term
            .reassignments()
            .map(|(name, _)| name.topic.clone())
            .collect(),
    });
    // The change that follows has the same error.
    busy.await.unwrap_or_default()
}

fn named(topics: Vec<(String, Vec<i32>)>) -> BTreeSet<TopicPartition> {
    let partitions = topics.into_iter().flat_map(|(topic, indexes)| {
        let topic = topic.into();
        indexes
            .into_iter()
            .map(move |index| partition(&topic, index))
    });
    partitions.collect()
}

fn partition(topic: &Arc<str>, index: i32) -> TopicPartition {
    TopicPartition {
        topic: topic.clone(),
        index: PartitionIndex(index),
    }
}

fn by_topic<T>(partitions: impl Iterator<Item = (TopicPartition, T)>) -> ByTopic<T> {
    let mut topics: BTreeMap<Arc<str>, Vec<(i32, T)>> = BTreeMap::new();
    for (TopicPartition { topic, index }, value) in partitions {
        topics.entry(topic).or_default().push((index.0, value));
    }
    topics
        .into_iter()
        .map(|(topic, values)| (topic.to_string(), values))
        .collect()
}
