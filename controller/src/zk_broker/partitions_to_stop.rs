//! The replicas that a controller stops (StopReplica).

use std::sync::Arc;

use protocol::ids::{LeaderEpoch, PartitionIndex};
use protocol::messages::stop_replica::StopReplicaRequest;

/// A replica to stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionToStop {
    /// The topic's name; the request has no ids.
    pub topic: Arc<str>,
    /// The partition's index.
    pub index: PartitionIndex,
    /// The epoch in which the controller decided it, or a negative number: see
    /// `replication::control_request`.
    pub epoch: LeaderEpoch,
    /// Whether the replica is deleted.
    pub is_deleted: bool,
}

/// The replicas in a request of any version.
pub fn stopped_partitions(request: &StopReplicaRequest<'_>) -> Vec<PartitionToStop> {
    let of_old_version = |topic: &Arc<str>, index: i32| PartitionToStop {
        topic: topic.clone(),
        index: PartitionIndex(index),
        epoch: LeaderEpoch::NONE,
        is_deleted: request.delete_partitions,
    };
    let mut stopped = Vec::new();
    for partition in &request.ungrouped_partitions {
        let topic = Arc::from(&*partition.topic_name);
        stopped.push(of_old_version(&topic, partition.partition_index));
    }
    for topic in &request.topics {
        let name = Arc::from(&*topic.name);
        let indexes = topic.partition_indexes.iter();
        stopped.extend(indexes.map(|index| of_old_version(&name, *index)));
    }
    for topic in &request.topic_states {
        let name: Arc<str> = Arc::from(&*topic.topic_name);
        let states = topic.partition_states.iter();
        stopped.extend(states.map(|state| PartitionToStop {
            topic: name.clone(),
            index: PartitionIndex(state.partition_index),
            epoch: LeaderEpoch(state.leader_epoch),
            is_deleted: state.delete_partition,
        }));
    }
    stopped
}

#[cfg(test)]
mod tests {
    use protocol::messages::stop_replica::{
        StopReplicaPartitionState, StopReplicaPartitionV0, StopReplicaTopicState,
        StopReplicaTopicV1,
    };

    use super::*;

    #[test]
    fn all_versions_name_the_same_replicas() {
        let of_version_0 = StopReplicaRequest {
            delete_partitions: true,
            ungrouped_partitions: vec![StopReplicaPartitionV0 {
                topic_name: "t".into(),
                partition_index: 3,
            }],
            ..Default::default()
        };
        let of_version_1 = StopReplicaRequest {
            delete_partitions: true,
            topics: vec![StopReplicaTopicV1 {
                name: "t".into(),
                partition_indexes: vec![3],
            }],
            ..Default::default()
        };
        let of_version_3 = StopReplicaRequest {
            topic_states: vec![StopReplicaTopicState {
                topic_name: "t".into(),
                partition_states: vec![StopReplicaPartitionState {
                    partition_index: 3,
                    leader_epoch: -1,
                    delete_partition: true,
                }],
            }],
            ..Default::default()
        };
        let expected = [PartitionToStop {
            topic: "t".into(),
            index: PartitionIndex(3),
            epoch: LeaderEpoch::NONE,
            is_deleted: true,
        }];
        for request in [of_version_0, of_version_1, of_version_3] {
            assert_eq!(stopped_partitions(&request), expected);
        }
    }
}
