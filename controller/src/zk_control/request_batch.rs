//! Collects the LeaderAndIsr, UpdateMetadata and StopReplica requests for each broker after a batch of events.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Uuid};

use super::event::{
    ControllerAction, ReplicaLogEndOffsetsRequest, VersionedPartitionState, ZkTopicPartition,
};
use super::live_brokers::{LiveBroker, LiveBrokers};
use crate::zookeeper::ReplicaAssignment;

/// A partition in LeaderAndIsr and UpdateMetadata requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlRequestPartitionState {
    /// The topic's name and the partition's index.
    pub partition: ZkTopicPartition,
    /// The id of the topic, if it has one.
    pub topic_id: Option<Uuid>,
    /// The state and the partition epoch.
    pub stored: VersionedPartitionState,
    /// The assigned replicas, with those that a reassignment adds or removes.
    pub assignment: ReplicaAssignment,
    /// Replicas that are not available.
    pub offline: Vec<BrokerId>,
}

/// A partition in a LeaderAndIsr request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderAndIsrEntry {
    /// The state, shared by the requests for all brokers.
    pub partition: Arc<ControlRequestPartitionState>,
    /// Whether the broker may not have a log of the partition yet.
    pub is_new: bool,
}

/// A partition of a topic that is being deleted. UpdateMetadata requests have it with the leader -2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateMetadataDeletedPartition {
    /// The topic's name and the partition's index.
    pub partition: ZkTopicPartition,
    /// The id of the topic, if it has one.
    pub topic_id: Option<Uuid>,
}

/// A partition in a StopReplica request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StopReplicaEntry {
    /// The topic's name and the partition's index.
    pub partition: ZkTopicPartition,
    /// The leader epoch; -1 if the partition has no state, -2 if its topic is being deleted.
    pub leader_epoch: LeaderEpoch,
    /// Whether the broker deletes its log.
    pub is_deleted: bool,
}

/// The content of an UpdateMetadata request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateMetadataContent {
    /// All registered brokers.
    pub brokers: Vec<LiveBroker>,
    /// Partitions that may have changed.
    pub partitions: Vec<Arc<ControlRequestPartitionState>>,
    /// Partitions that clients can no longer use.
    pub deleted: Vec<UpdateMetadataDeletedPartition>,
}

/// Requests for one broker, in the order in which they are sent. Empty ones are left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerControlRequests {
    /// The broker to which the requests are sent.
    pub broker: BrokerId,
    /// The epoch of the broker that they are meant for.
    pub broker_epoch: BrokerEpoch,
    /// The partitions of the LeaderAndIsr request.
    pub roles: Vec<LeaderAndIsrEntry>,
    /// The content of the UpdateMetadata request, if one is sent.
    pub metadata: Option<Arc<UpdateMetadataContent>>,
    /// The partitions of the StopReplica request.
    pub stopped: Vec<StopReplicaEntry>,
}

/// The requests that follow from events.
#[derive(Debug, Default)]
pub(super) struct ControlRequestBatch {
    roles: BTreeMap<BrokerId, Vec<LeaderAndIsrEntry>>,
    partitions: Vec<Arc<ControlRequestPartitionState>>,
    deleted: Vec<UpdateMetadataDeletedPartition>,
    stopped: BTreeMap<BrokerId, Vec<StopReplicaEntry>>,
    log_ends: BTreeMap<BrokerId, Vec<(ZkTopicPartition, LeaderEpoch)>>,
}

impl ControlRequestBatch {
    /// Sends a partition's state to all brokers, and as their role to its `replicas`, of which some
    /// may be new.
    pub fn inform(
        &mut self,
        partition: ControlRequestPartitionState,
        replicas: BTreeMap<BrokerId, bool>,
    ) {
        let partition = Arc::new(partition);
        for (broker, is_new) in replicas {
            let partition = partition.clone();
            let roles = self.roles.entry(broker).or_default();
            roles.push(LeaderAndIsrEntry { partition, is_new });
        }
        self.partitions.push(partition);
    }

    /// Notifies all brokers that a partition is being deleted.
    pub fn announce_deletion(&mut self, partition: UpdateMetadataDeletedPartition) {
        self.deleted.push(partition);
    }

    /// Has a replica stop.
    pub fn stop(&mut self, broker: BrokerId, replica: StopReplicaEntry) {
        self.stopped.entry(broker).or_default().push(replica);
    }

    /// Queries the end of a broker's log in this leader epoch.
    pub fn query_log_end(
        &mut self,
        broker: BrokerId,
        partition: ZkTopicPartition,
        epoch: LeaderEpoch,
    ) {
        let requested = self.log_ends.entry(broker).or_default();
        requested.push((partition, epoch));
    }

    /// The process that was to stop replicas ended.
    pub fn forget_stopped(&mut self, broker: BrokerId) {
        self.stopped.remove(&broker);
    }

    /// Adds the requests for registered brokers to `actions`.
    pub fn send(mut self, live_brokers: &LiveBrokers, actions: &mut Vec<ControllerAction>) {
        let has_metadata = !self.partitions.is_empty() || !self.deleted.is_empty();
        let metadata = has_metadata
            .then(|| UpdateMetadataContent::new(live_brokers, self.partitions, self.deleted));
        for broker in live_brokers.live() {
            let requests = BrokerControlRequests {
                broker: broker.id,
                broker_epoch: broker.epoch,
                roles: self.roles.remove(&broker.id).unwrap_or_default(),
                metadata: metadata.clone(),
                stopped: self.stopped.remove(&broker.id).unwrap_or_default(),
            };
            if metadata.is_some() || !requests.stopped.is_empty() {
                actions.push(ControllerAction::Send(requests));
            }
            if let Some(partitions) = self.log_ends.remove(&broker.id) {
                actions.push(ControllerAction::QueryLogEnds(
                    ReplicaLogEndOffsetsRequest {
                        broker: broker.id,
                        broker_epoch: broker.epoch,
                        partitions,
                    },
                ));
            }
        }
    }
}

impl UpdateMetadataContent {
    /// All brokers with some partitions.
    pub(super) fn new(
        live_brokers: &LiveBrokers,
        partitions: Vec<Arc<ControlRequestPartitionState>>,
        deleted: Vec<UpdateMetadataDeletedPartition>,
    ) -> Arc<Self> {
        let brokers = live_brokers.live().cloned().collect();
        Arc::new(Self {
            brokers,
            partitions,
            deleted,
        })
    }
}

impl BrokerControlRequests {
    /// Only an UpdateMetadata request.
    pub(super) fn metadata(to: &LiveBroker, metadata: Arc<UpdateMetadataContent>) -> Self {
        Self {
            broker: to.id,
            broker_epoch: to.epoch,
            roles: Vec::new(),
            metadata: Some(metadata),
            stopped: Vec::new(),
        }
    }
}
