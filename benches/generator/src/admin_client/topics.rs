//! Creates topics.

use protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};

use super::{BenchAdminClient, REQUEST_TIMEOUT_MS};
use crate::{BenchError, Result};

/// A topic to create.
#[derive(Clone, Debug)]
pub struct BenchTopicSpec {
    /// The name that is sent in CreateTopics.
    pub name: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas of each partition.
    pub replication_factor: i16,
    /// The configuration, as (key, value).
    pub settings: Vec<(String, String)>,
}

impl BenchAdminClient {
    /// Creates a topic. `topic` waits until it can be used.
    pub fn create_topic(&mut self, topic: &BenchTopicSpec) -> Result<()> {
        let setting = |(name, value): &(String, String)| CreatableTopicConfig {
            name: name.clone().into(),
            value: Some(value.clone().into()),
        };
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: topic.name.clone().into(),
                num_partitions: topic.partitions as i32,
                replication_factor: topic.replication_factor,
                configs: topic.settings.iter().map(setting).collect(),
                ..CreatableTopic::default()
            }],
            timeout_ms: REQUEST_TIMEOUT_MS,
            ..CreateTopicsRequest::default()
        };
        let response = self.call(&request)?;
        for result in &response.topics {
            BenchError::rejected(
                || format!("creating the topic {}", topic.name),
                result.error_code,
            )?;
        }
        Ok(())
    }
}
