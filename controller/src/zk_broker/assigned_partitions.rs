//! The partitions that a controller assigns to the broker (LeaderAndIsr).

use std::sync::Arc;

use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, Uuid};
use protocol::messages::leader_and_isr::{LeaderAndIsrPartitionState, LeaderAndIsrRequest};

use crate::image::{DIRECTORY_MIGRATING, LeaderRecoveryState, PartitionEpoch, PartitionImage};
use crate::record::broker_ids;

/// A topic with partitions in the request.
#[derive(Clone, Debug, PartialEq)]
pub struct ReceivedLeaderAndIsrTopic {
    /// The topic's name.
    pub name: Arc<str>,
    /// The topic's id, if the controller uses ids.
    pub id: Option<Uuid>,
    /// The partitions, in the order of the request.
    pub partitions: Vec<ReceivedLeaderAndIsrPartition>,
}

/// A partition with its state.
#[derive(Clone, Debug, PartialEq)]
pub struct ReceivedLeaderAndIsrPartition {
    /// The partition's index.
    pub index: PartitionIndex,
    /// The replicas, ISR, leader and epochs from the request.
    pub state: PartitionImage,
    /// Whether the replica is new, so that no log of it can be in a directory that is offline.
    pub is_new: bool,
}

/// The topics of a request of any version.
pub fn assigned_topics(request: &LeaderAndIsrRequest<'_>) -> Vec<ReceivedLeaderAndIsrTopic> {
    let mut topics: Vec<ReceivedLeaderAndIsrTopic> = Vec::new();
    // Versions 0 and 1 name the topic of each partition.
    for state in &request.ungrouped_partition_states {
        if topics.last().is_none_or(|it| *it.name != *state.topic_name) {
            topics.push(ReceivedLeaderAndIsrTopic {
                name: Arc::from(&*state.topic_name),
                id: None,
                partitions: Vec::new(),
            });
        }
        let topic = topics.last_mut().expect("it was added");
        topic.partitions.push(assigned_partition(state));
    }
    for topic in &request.topic_states {
        let partitions = topic.partition_states.iter().map(assigned_partition);
        topics.push(ReceivedLeaderAndIsrTopic {
            name: Arc::from(&*topic.topic_name),
            id: (!topic.topic_id.is_zero()).then_some(topic.topic_id),
            partitions: partitions.collect(),
        });
    }
    topics
}

fn assigned_partition(state: &LeaderAndIsrPartitionState<'_>) -> ReceivedLeaderAndIsrPartition {
    ReceivedLeaderAndIsrPartition {
        index: PartitionIndex(state.partition_index),
        state: PartitionImage {
            replicas: broker_ids(&state.replicas),
            directories: vec![DIRECTORY_MIGRATING; state.replicas.len()],
            isr: broker_ids(&state.isr),
            removing: broker_ids(&state.removing_replicas),
            adding: broker_ids(&state.adding_replicas),
            leader: (state.leader >= 0).then_some(BrokerId(state.leader)),
            // As Kafka's leaders do: what follows an unclean election is repaired at once.
            recovery: LeaderRecoveryState::Recovered,
            leader_epoch: LeaderEpoch(state.leader_epoch),
            partition_epoch: PartitionEpoch(state.partition_epoch),
            eligible_leaders: Vec::new(),
            unclean: Vec::new(),
            elr: Vec::new(),
            last_eligible_leaders: Vec::new(),
            restored_end: None,
            move_rate: 0,
        },
        is_new: state.is_new,
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::leader_and_isr::LeaderAndIsrTopicState;

    use super::*;

    #[test]
    fn partitions_of_old_versions_are_grouped_by_topic() {
        let state = |topic: &'static str, partition_index| LeaderAndIsrPartitionState {
            topic_name: topic.into(),
            partition_index,
            leader: -1,
            ..Default::default()
        };
        let states = vec![state("a", 0), state("a", 1), state("b", 0)];
        let old = assigned_topics(&LeaderAndIsrRequest {
            ungrouped_partition_states: states.clone(),
            ..Default::default()
        });
        let new = assigned_topics(&LeaderAndIsrRequest {
            topic_states: [("a", 0..2), ("b", 2..3)]
                .map(|(name, states_of)| LeaderAndIsrTopicState {
                    topic_name: name.into(),
                    topic_id: Uuid::ZERO,
                    partition_states: states[states_of].to_vec(),
                })
                .into(),
            ..Default::default()
        });
        assert_eq!(old, new);
        assert_eq!(
            (&*new[0].name, new[0].id, new[0].partitions.len()),
            ("a", None, 2)
        );
        assert_eq!(new[0].partitions[0].state.leader, None);
    }
}
