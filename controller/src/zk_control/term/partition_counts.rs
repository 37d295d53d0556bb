//! Counts topics and partitions for the controller's metrics, as Kafka's `KafkaController` does.

use super::ActiveZkControllerStateMachine;
use crate::zookeeper::{PartitionState, ReplicaAssignment};

/// What the controller's gauges report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ControllerPartitionCounts {
    /// All topics, also those that are being deleted.
    pub topics: usize,
    /// The topics that are being deleted.
    pub topics_to_delete: usize,
    /// The partitions that have had a leader.
    pub partitions: usize,
    /// The partitions without a live leader, except those of topics that are being deleted.
    pub offline: usize,
    /// The partitions that their first replica does not lead, with the same exception.
    pub without_preferred_leader: usize,
    /// The registered brokers.
    pub live_brokers: usize,
}

impl ActiveZkControllerStateMachine {
    /// Counts by the stored states. It looks at every partition of the cluster.
    pub fn partition_counts(&self) -> ControllerPartitionCounts {
        let deleted = self.topics.values().filter(|it| it.deletion.is_some());
        let mut counts = ControllerPartitionCounts {
            topics: self.topics.len(),
            topics_to_delete: deleted.count(),
            live_brokers: self.live_brokers.live().count(),
            ..ControllerPartitionCounts::default()
        };
        for (name, partition) in &self.partitions {
            let Some(stored) = &partition.stored else {
                continue;
            };
            counts.partitions += 1;
            if partition.is_deleted() {
                continue;
            }
            let brokers = &self.live_brokers;
            let serves = |id| brokers.is_online(id, name) || brokers.is_leaving(id, name);
            let is_led = stored.state.leader.is_some_and(serves);
            let is_balanced = has_preferred_leader(&partition.assignment, &stored.state);
            counts.offline += usize::from(!is_led);
            counts.without_preferred_leader += usize::from(!is_balanced);
        }
        counts
    }
}

/// A first replica that a reassignment is adding cannot lead before it is in sync.
fn has_preferred_leader(assignment: &ReplicaAssignment, state: &PartitionState) -> bool {
    match assignment.replicas.first() {
        Some(first) if assignment.adding.contains(first) => !state.isr.contains(first),
        first => state.leader == first.copied(),
    }
}
