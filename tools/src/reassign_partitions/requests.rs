//! The requests about brokers, replicas and reassignments that the actions share.

use std::collections::{BTreeMap, BTreeSet};

use protocol::error::ErrorCode;
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, OngoingPartitionReassignment,
};
use protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};

use crate::connection_options::controller_timeout_ms;
use client::{ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient};

pub type ReplicasByPartition = BTreeMap<ClientTopicPartition, Vec<i32>>;
pub type OngoingReassignments = BTreeMap<ClientTopicPartition, OngoingPartitionReassignment>;

/// The running brokers, and the replicas of some topics.
#[derive(Clone, Default)]
pub struct CurrentReplicaAssignment {
    /// The rack of each running broker.
    pub racks: BTreeMap<i32, Option<String>>,
    pub replicas: ReplicasByPartition,
    pub leaderless: BTreeSet<ClientTopicPartition>,
    /// The topics that were asked for and do not exist.
    pub unknown_topics: Vec<String>,
}

impl CurrentReplicaAssignment {
    /// Describes these topics, or all. Topics that do not exist are not created.
    pub fn describe(
        client: &mut ToolClusterClient,
        topics: Option<&BTreeSet<&str>>,
    ) -> ClientResult<CurrentReplicaAssignment> {
        let topic = |name: &&str| MetadataRequestTopic {
            name: Some((*name).to_owned().into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: topics.map(|names| names.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response = client.retry_at_any(&request)?;
        let mut current = CurrentReplicaAssignment::default();
        for broker in response.brokers {
            let rack = broker.rack.map(|rack| rack.into_owned());
            current.racks.insert(broker.node_id, rack);
        }
        for topic in response.topics {
            let name = topic.name.unwrap_or_default();
            if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                current.unknown_topics.push(name.into_owned());
                continue;
            }
            if let Err(error) = ToolClientError::check(topic.error_code, None) {
                let text = format!("Topic {name}: {error}");
                ToolClientError::check(topic.error_code, Some(text.into()))?;
            }
            for partition in topic.partitions {
                let at = ClientTopicPartition::new(name.as_ref(), partition.partition_index);
                if partition.leader_id < 0 {
                    current.leaderless.insert(at.clone());
                }
                current.replicas.insert(at, partition.replica_nodes);
            }
        }
        Ok(current)
    }

    /// Like [`Self::describe`], without the replicas that are being added, and with the reassignments of operators. These
    /// are listed twice, since one may begin or end meanwhile.
    pub fn settled(
        client: &mut ToolClusterClient,
        topics: Option<&BTreeSet<&str>>,
    ) -> ClientResult<(CurrentReplicaAssignment, OngoingReassignments)> {
        let before = ongoing(client)?;
        let current = Self::describe(client, topics)?.without_added_replicas(&before);
        let after = ongoing(client)?;
        Ok((current.without_added_replicas(&after), of_operators(after)))
    }

    /// Fails if a topic that was asked for does not exist.
    pub fn with_all_topics(self) -> ClientResult<CurrentReplicaAssignment> {
        match self.unknown_topics.first() {
            None => Ok(self),
            Some(name) => Err(ToolClientError::with_message(
                ErrorCode::UnknownTopicOrPartition,
                format!("Topic {name} not found."),
            )),
        }
    }

    /// A partition that is being reassigned lists its old and its new replicas. This keeps the old ones, since a
    /// plan with both would raise the replication factor.
    pub fn without_added_replicas(mut self, ongoing: &OngoingReassignments) -> Self {
        for (at, it) in ongoing {
            if let Some(replicas) = self.replicas.get_mut(at) {
                replicas.clone_from(&it.replicas);
                replicas.retain(|id| !it.adding_replicas.contains(id));
            }
        }
        self
    }

    /// Those that run or have replicas.
    pub fn brokers(&self) -> BTreeSet<i32> {
        let hosts = self.replicas.values().flatten();
        hosts.chain(self.racks.keys()).copied().collect()
    }

    pub fn is_running(&self, broker: i32) -> bool {
        self.racks.contains_key(&broker)
    }
}

/// Returns all reassignments in progress.
pub fn ongoing(client: &mut ToolClusterClient) -> ClientResult<OngoingReassignments> {
    let request = ListPartitionReassignmentsRequest {
        timeout_ms: controller_timeout_ms(client),
        topics: None,
    };
    client.retry(|client| {
        let response = client.send_to_controller(&request)?;
        ToolClientError::check(response.error_code, response.error_message)?;
        let mut all = BTreeMap::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let at = ClientTopicPartition::new(topic.name.as_ref(), partition.partition_index);
                all.insert(at, partition);
            }
        }
        Ok(all)
    })
}

/// Leaves out the moves of the controller's balancer. They have their own throttle, and a plan may replace them.
pub fn of_operators(mut ongoing: OngoingReassignments) -> OngoingReassignments {
    ongoing.retain(|_, it| it.chiplog_move_rate == 0);
    ongoing
}

/// Starts reassignments, and cancels those without replicas. Returns a line for each partition that is rejected.
pub fn alter<'a>(
    client: &mut ToolClusterClient,
    targets: impl IntoIterator<Item = (&'a ClientTopicPartition, Option<Vec<i32>>)>,
) -> ClientResult<Vec<String>> {
    let partition = |(partition_index, replicas)| ReassignablePartition {
        partition_index,
        replicas,
    };
    let topics =
        ClientTopicPartition::by_topic(targets).map(|(name, of_topic)| ReassignableTopic {
            name: name.into(),
            partitions: of_topic.into_iter().map(partition).collect(),
        });
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: controller_timeout_ms(client),
        topics: topics.collect(),
        ..Default::default()
    };
    client.retry(|client| {
        let response = client.send_to_controller(&request)?;
        ToolClientError::check(response.error_code, response.error_message)?;
        let mut errors = BTreeMap::new();
        for topic in response.responses {
            for it in topic.partitions {
                if let Err(error) = ToolClientError::check_item(it.error_code, it.error_message)? {
                    let at = ClientTopicPartition::new(topic.name.as_ref(), it.partition_index);
                    errors.insert(at, error);
                }
            }
        }
        let lines = errors.iter().map(|(at, error)| format!("{at}: {error}"));
        Ok(lines.collect())
    })
}
