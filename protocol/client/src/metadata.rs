//! Topics, their partitions and leaders.

use std::collections::{BTreeMap, btree_map};
use std::fmt;

use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic,
};

use super::{ClientResult, ToolClientError, ToolClusterClient, host_and_port};

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientTopicPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
}

impl ClientTopicPartition {
    /// The partition with this number of this topic.
    pub fn new(topic: impl Into<String>, partition: i32) -> ClientTopicPartition {
        ClientTopicPartition {
            topic: topic.into(),
            partition,
        }
    }

    /// Groups items by topic, as requests do.
    pub fn by_topic<'a, T>(
        items: impl IntoIterator<Item = (&'a ClientTopicPartition, T)>,
    ) -> btree_map::IntoIter<&'a str, Vec<(i32, T)>> {
        let mut topics: BTreeMap<&str, Vec<(i32, T)>> = BTreeMap::new();
        for (at, item) in items {
            let of_topic = topics.entry(at.topic.as_str()).or_default();
            of_topic.push((at.partition, item));
        }
        topics.into_iter()
    }

    /// Groups the numbers of partitions by topic.
    pub fn indexes_by_topic(partitions: &[Self]) -> impl Iterator<Item = (&str, Vec<i32>)> {
        let topics = Self::by_topic(partitions.iter().map(|at| (at, ())));
        topics.map(|(name, of_topic)| (name, of_topic.iter().map(|(index, ())| *index).collect()))
    }
}

impl fmt::Display for ClientTopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A topic as Metadata describes it.
#[derive(Clone, Debug)]
pub struct ClientTopicMetadata {
    /// Its name.
    pub name: String,
    /// Its id; zero if the broker does not support topic ids.
    pub id: Uuid,
    /// Whether a coordinator keeps its state in it.
    pub is_internal: bool,
    /// Its partitions, by number.
    pub partitions: Vec<ClientPartitionMetadata>,
}

/// A partition as Metadata describes it.
#[derive(Clone, Debug, Default)]
pub struct ClientPartitionMetadata {
    /// Its number.
    pub index: i32,
    /// `None` if it is offline.
    pub leader: Option<i32>,
    /// The brokers that have it, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The ISR.
    pub in_sync: Vec<i32>,
    /// The eligible leader replicas, if the broker reports them.
    pub eligible_leaders: Option<Vec<i32>>,
    /// The last known eligible leader replicas, if the broker reports them.
    pub last_known_eligible: Option<Vec<i32>>,
}

impl ToolClusterClient {
    /// Returns all topics, sorted by name.
    pub fn all_topics(&mut self) -> ClientResult<Vec<ClientTopicMetadata>> {
        let request = MetadataRequest {
            topics: None,
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        let response = self.retry_at_any(&request)?;
        self.update_cluster(&response);
        let topics = response.topics.into_iter();
        let usable = topics.filter(|topic| topic.error_code == 0);
        let mut topics: Vec<ClientTopicMetadata> = usable.map(ClientTopicMetadata::of).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// Returns a topic, without retrying. An unknown topic is an error and is not created.
    pub fn topic(&mut self, name: &str) -> ClientResult<ClientTopicMetadata> {
        self.topic_if(name, false)
    }

    /// Returns a topic, without retrying. For an unknown topic this returns an error, but the
    /// broker may create it automatically.
    pub fn topic_or_create(&mut self, name: &str) -> ClientResult<ClientTopicMetadata> {
        self.topic_if(name, true)
    }

    fn topic_if(&mut self, name: &str, may_be_created: bool) -> ClientResult<ClientTopicMetadata> {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(name.into()),
                ..Default::default()
            }]),
            allow_auto_topic_creation: may_be_created,
            ..Default::default()
        };
        let response = self.send_to_any(&request)?;
        self.update_cluster(&response);
        let unknown = || ToolClientError::of(ErrorCode::UnknownTopicOrPartition);
        let topic = response.topics.into_iter().next().ok_or_else(unknown)?;
        ToolClientError::check(topic.error_code, None)?;
        Ok(ClientTopicMetadata::of(topic))
    }

    /// Updates the known brokers and the controller from a response.
    pub(super) fn update_cluster(&mut self, response: &MetadataResponse<'_>) {
        let brokers = response.brokers.iter();
        self.brokers = brokers
            .map(|broker| (broker.node_id, host_and_port(&broker.host, broker.port)))
            .collect();
        self.controller = Some(response.controller_id).filter(|id| *id >= 0);
    }
}

impl ClientTopicMetadata {
    fn of(topic: MetadataResponseTopic<'_>) -> ClientTopicMetadata {
        let partitions = topic.partitions.into_iter();
        let partitions = partitions.map(|partition| ClientPartitionMetadata {
            index: partition.partition_index,
            leader: Some(partition.leader_id).filter(|id| *id >= 0),
            replicas: partition.replica_nodes,
            in_sync: partition.isr_nodes,
            ..Default::default()
        });
        let mut partitions: Vec<ClientPartitionMetadata> = partitions.collect();
        partitions.sort_by_key(|partition| partition.index);
        ClientTopicMetadata {
            name: topic.name.unwrap_or_default().into_owned(),
            id: topic.topic_id,
            is_internal: topic.is_internal,
            partitions,
        }
    }

    /// The partition with this number.
    pub fn partition(&self, index: i32) -> Option<&ClientPartitionMetadata> {
        self.partitions.iter().find(|known| known.index == index)
    }

    /// The names of its partitions, by number.
    pub fn all_partitions(&self) -> impl Iterator<Item = ClientTopicPartition> {
        let indexes = self.partitions.iter().map(|partition| partition.index);
        indexes.map(|index| ClientTopicPartition::new(&self.name, index))
    }
}
