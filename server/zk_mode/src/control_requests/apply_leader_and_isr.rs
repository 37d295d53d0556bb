//! LeaderAndIsr: partitions take the roles that the controller assigns, and get a log if they are new.

use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;

use broker::partition::Partition;
use broker::partition::result_collector::ResultCollector;
use broker::shard::messaging::{Responder, ShardRequest};
use broker::shard::partition_lifecycle::MissingLogReason::{self, Missing, NewReplica};
use broker::shard::{Shard, tiered_replicas};
use broker::shard_requests::split_by_shard::PartitionsByShard;
use controller::image::{self, MetadataImage};
use controller::tiered;
use controller::zk_broker::{
    ControlRequestEpochs, ReceivedLeaderAndIsrPartition, ReceivedLeaderAndIsrTopic,
    assigned_records, substitute_id, wire_topic_id,
};
use engine::TopicPartition;
use node::TopicIdPartition;
use node::state::shard_placement::ReplicasToPlaceOnShards;
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use replication::control_request::{RoleAssignment, RoleDecision};

use super::{ControlRequestQueue, replica};
use crate::live_image::LiveMetadataImage;

impl ControlRequestQueue {
    /// Returns an error code for each partition.
    pub(super) async fn assign(
        &self,
        shard: &Rc<Shard>,
        epochs: ControlRequestEpochs,
        topics: &Arc<[ReceivedLeaderAndIsrTopic]>,
    ) -> Vec<ErrorCode> {
        self.topics.load(shard).await;
        self.read_settings(&self.image.newest(), topics).await;
        let image = self.image.newest();
        let mut keys = Vec::new();
        let mut seen = HashSet::new();
        let mut roles = Vec::new();
        let mut replicas = ReplicasToPlaceOnShards::in_cluster_of(&image);
        for (at_topic, topic) in topics.iter().enumerate() {
            let topic_id = self.id_for(shard, &image, topic).await;
            for (at, assigned) in topic.partitions.iter().enumerate() {
                let key = TopicIdPartition {
                    topic_id,
                    partition: assigned.index,
                };
                let is_first = seen.insert(key);
                let had_no_owner = is_first && shard.owner_if_placed(&key).is_none();
                keys.push((&topic.name, key, had_no_owner));
                roles.push(is_first.then_some(PartitionIndexInLeaderAndIsr { at_topic, at, key }));
                if is_first && assigned.state.replicas.contains(&shard.node.broker_id) {
                    replicas.add(key, &assigned.state.replicas);
                }
            }
        }
        shard.place_replicas(replicas).await;
        let mut scatter = PartitionsByShard::default();
        for role in roles {
            match role {
                Some(role) => scatter.add(shard.owner(&role.key), role),
                // The same epoch again.
                None => scatter.add_result(ErrorCode::StaleControllerEpoch),
            }
        }
        let shard_request = |roles| ApplyLeaderAndIsrShardRequest {
            topics: topics.clone(),
            image: self.image.clone(),
            is_kraft_controller: epochs.is_kraft_controller,
            roles,
        };
        let results = scatter.gather(shard, shard_request).await;
        let mut refused = Vec::new();
        for ((topic, key, had_no_owner), result) in keys.into_iter().zip(&results) {
            // A log that could not be created is retried.
            if matches!(result, ErrorCode::None | ErrorCode::KafkaStorageError) {
                self.topics.add(topic, key);
            } else if had_no_owner {
                refused.push(key);
            }
        }
        shard.release_replicas(refused).await;
        if shard.node.directories.on_roles_taken(topics) {
            shard.node.directories.store_replica_checkpoints().await;
        }
        let taken = results.iter().filter(|result| **result == ErrorCode::None);
        tracing::info!(
            partitions = results.len(),
            accepted = taken.count(),
            topic = topics.first().map_or("", |topic| &topic.name),
            "the controller assigned partitions"
        );
        let topics = topics.clone();
        let decide = move |image: &MetadataImage| assigned_records(image, &topics);
        // An error is logged; the roles are taken all the same.
        let _ = self.change_image(shard, decide).await;
        results
    }

    /// The id by which the node knows a topic, or will know it.
    async fn id_for(
        &self,
        shard: &Rc<Shard>,
        image: &MetadataImage,
        topic: &ReceivedLeaderAndIsrTopic,
    ) -> Uuid {
        let own = self.topics.id_of(&topic.name);
        match (own, topic.id) {
            (Some(own), Some(assigned)) if wire_topic_id(own).is_zero() => {
                self.assign_topic_id(shard, &topic.name, assigned).await;
                assigned
            }
            (Some(own), Some(assigned)) if own != assigned => {
                match self.set_aside(shard, &topic.name).await {
                    true => assigned,
                    false => own,
                }
            }
            (Some(own), _) => own,
            (None, Some(assigned)) => assigned,
            (None, None) => match image.topic(&topic.name) {
                Some(known) => known.id,
                None => substitute_id(&topic.name),
            },
        }
    }
}

/// Requests a shard to take roles for its partitions. Returns an error code for each, in order.
struct ApplyLeaderAndIsrShardRequest {
    topics: Arc<[ReceivedLeaderAndIsrTopic]>,
    /// Settings can change while logs are created, and a change reaches only those that are open.
    image: Arc<LiveMetadataImage>,
    is_kraft_controller: bool,
    roles: Vec<PartitionIndexInLeaderAndIsr>,
}

/// A partition in the request: the place of its topic, and its place there.
struct PartitionIndexInLeaderAndIsr {
    at_topic: usize,
    at: usize,
    key: TopicIdPartition,
}

impl ShardRequest for ApplyLeaderAndIsrShardRequest {
    type Response = Vec<ErrorCode>;

    fn serve(self, shard: &Rc<Shard>, done: Responder<Vec<ErrorCode>>) {
        let gather = ResultCollector::new(self.roles.len(), |results| done.put(results));
        let shard = shard.clone();
        ring::spawn(async move {
            for (slot, role) in self.roles.iter().enumerate() {
                let topic = &self.topics[role.at_topic];
                let assigned = &topic.partitions[role.at];
                let assignment = RoleAssignment {
                    topic_id: topic.id,
                    epoch: assigned.state.leader_epoch,
                    is_replica: assigned.state.replicas.contains(&shard.node.broker_id),
                    is_leader: assigned.state.leader == Some(shard.node.broker_id),
                };
                let image = self.image.newest();
                if assignment.is_replica && tiered::is_tiered(&image, &topic.name) {
                    let _lock = shard.log_creation.lock().await;
                    tiered_replicas::refuse(&shard, &topic.name, role.key);
                    tiered_replicas::end_roles(&shard, &image, vec![role.key]).await;
                }
                let decision = match self.is_kraft_controller {
                    true => replica(&shard, &role.key).on_kraft_assignment(&assignment),
                    false => replica(&shard, &role.key).on_assignment(&assignment),
                };
                // A KRaft controller calls every replica new, also one whose log is in a missing directory.
                let is_new = || {
                    assigned.is_new
                        && (!self.is_kraft_controller || shard.node.directories.are_complete())
                };
                let result = match decision {
                    Err(error) => {
                        if error == ErrorCode::InconsistentTopicId {
                            report_other_id(topic, assigned, &role.key);
                        }
                        Err(error)
                    }
                    Ok(RoleDecision::None) => Ok(()),
                    Ok(RoleDecision::Role) => match shard.partition(&role.key) {
                        Some(partition) if is_stale(&shard, &partition, &assigned.state) => {
                            delete_stale(&shard, &partition).await;
                            self.create(&shard, role, NewReplica).await
                        }
                        Some(partition) => {
                            // Each may wait for a write. Together they wait as long as one.
                            let (shard, gather) = (shard.clone(), gather.clone());
                            let state = assigned.state.clone();
                            ring::spawn(async move {
                                let respond = |error| gather.put(slot, error);
                                shard
                                    .take_role_or_go_offline(&partition, &state, respond)
                                    .await;
                            });
                            continue;
                        }
                        None if is_new() => self.create(&shard, role, NewReplica).await,
                        None => self.create(&shard, role, Missing).await,
                    },
                };
                gather.put(slot, result.err().unwrap_or(ErrorCode::None));
            }
        });
    }
}

impl ApplyLeaderAndIsrShardRequest {
    /// Creates the log of a partition and opens it in its role. If that fails, it is retried, and the
    /// controller regards the replica as offline.
    async fn create(
        &self,
        shard: &Rc<Shard>,
        role: &PartitionIndexInLeaderAndIsr,
        absence: fn(Uuid) -> MissingLogReason,
    ) -> Result<(), ErrorCode> {
        let _lock = shard.log_creation.lock().await;
        if shard.is_stopping() || shard.node.offline.is_refused(&role.key) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let (node, key, topic) = (&shard.node, role.key, &self.topics[role.at_topic]);
        let state = &topic.partitions[role.at].state;
        let settings = node.topic_settings(&self.image.newest(), &topic.name);
        let absence = absence(wire_topic_id(key.topic_id));
        let prepared = shard.prepare_log(&topic.name, key, &settings, absence);
        match prepared.await {
            Ok(opening) => {
                let name = opening.log.topic_partition();
                node.directories.on_new_log(name, node.broker_id, state);
                shard.open_partition(opening, state);
                Ok(())
            }
            Err(error) => {
                tracing::error!(
                    partition = %TopicPartition::new(&topic.name, key.partition),
                    %error,
                    "could not create the log of a partition; retrying. Until then the controller \
                     regards the replica as offline"
                );
                node.offline.add(key);
                Err(ErrorCode::KafkaStorageError)
            }
        }
    }
}

fn is_stale(shard: &Shard, partition: &Partition, state: &image::PartitionImage) -> bool {
    let (directories, me) = (&shard.node.directories, shard.node.broker_id);
    !shard.is_state_behind_log(partition, state)
        && directories.on_role(&partition.name(), me, state)
}

async fn delete_stale(shard: &Rc<Shard>, partition: &Partition) {
    tracing::warn!(
        partition = %partition.name(),
        "deleting a log from an earlier assignment or an older copy, and copying the leader's: it may have \
         records that were deleted since"
    );
    let _lock = shard.log_creation.lock().await;
    if !shard.is_stopping() {
        // An error is logged, and the creation renames what is left.
        let _ = shard.delete_partition(&partition.key).await;
    }
}

fn report_other_id(
    topic: &ReceivedLeaderAndIsrTopic,
    assigned: &ReceivedLeaderAndIsrPartition,
    key: &TopicIdPartition,
) {
    tracing::error!(
        partition = %TopicPartition::new(&topic.name, assigned.index),
        own_id = %key.topic_id,
        assigned_id = %topic.id.unwrap_or(Uuid::ZERO),
        "this node has a log of another topic with this name that is in use, and refuses the partition: if \
         that topic was deleted, restart the node to rename the log to -stray"
    );
}
