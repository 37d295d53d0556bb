//! Creates, configures and deletes topics.

use protocol::api::ApiKey;
use protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
    CreateTopicsResponse,
};
use protocol::messages::delete_topics::{
    DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

use super::{BenchAdminClient, RESPONSE_TIMEOUT};
use crate::{BenchError, Result};

/// The resource type of topics.
const RESOURCE_TOPIC: i8 = 2;
/// The operation that sets a configuration value.
const OPERATION_SET: i8 = 0;

/// A topic to create.
#[derive(Clone, Debug)]
pub struct BenchTopicSpec {
    /// The name that is sent in CreateTopics.
    pub name: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas of each partition.
    pub replication_factor: i16,
    /// The brokers with the replicas of each partition, the leader first. If it is empty, the cluster
    /// chooses them.
    pub replicas: Vec<Vec<i32>>,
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
        let assignment = |(partition, brokers): (usize, &Vec<i32>)| CreatableReplicaAssignment {
            partition_index: partition as i32,
            broker_ids: brokers.clone(),
        };
        let (num_partitions, replication_factor) = match topic.replicas.is_empty() {
            true => (topic.partitions as i32, topic.replication_factor),
            false => (-1, -1),
        };
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: topic.name.clone().into(),
                num_partitions,
                replication_factor,
                assignments: topic.replicas.iter().enumerate().map(assignment).collect(),
                configs: topic.settings.iter().map(setting).collect(),
                ..CreatableTopic::default()
            }],
            timeout_ms: RESPONSE_TIMEOUT.as_millis() as i32,
            ..CreateTopicsRequest::default()
        };
        let api = self.negotiate(ApiKey::CreateTopics, 2..=7)?;
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        let response = frame.decode(CreateTopicsResponse::decode)?;
        for result in &response.topics {
            BenchError::rejected(
                || format!("creating the topic {}", topic.name),
                result.error_code,
            )?;
        }
        Ok(())
    }

    /// Changes the configuration of a topic.
    pub fn set_topic_config(&mut self, topic: &str, name: &str, value: &str) -> Result<()> {
        let api = self.negotiate(ApiKey::IncrementalAlterConfigs, 0..=1)?;
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: RESOURCE_TOPIC,
                resource_name: topic.into(),
                configs: vec![AlterableConfig {
                    name: name.into(),
                    config_operation: OPERATION_SET,
                    value: Some(value.into()),
                }],
            }],
            validate_only: false,
        };
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        let response = frame.decode(IncrementalAlterConfigsResponse::decode)?;
        for result in &response.responses {
            BenchError::rejected(|| format!("setting {name} of {topic}"), result.error_code)?;
        }
        Ok(())
    }

    /// Deletes a topic.
    pub fn delete_topic(&mut self, name: &str) -> Result<()> {
        let api = self.negotiate(ApiKey::DeleteTopics, 1..=6)?;
        let by_name = DeleteTopicState {
            name: Some(name.into()),
            ..Default::default()
        };
        let (topics, topic_names) = match api.version {
            6.. => (vec![by_name], Vec::new()),
            _ => (Vec::new(), vec![name.into()]),
        };
        let request = DeleteTopicsRequest {
            topics,
            topic_names,
            timeout_ms: RESPONSE_TIMEOUT.as_millis() as i32,
        };
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        let response = frame.decode(DeleteTopicsResponse::decode)?;
        for result in &response.responses {
            BenchError::rejected(|| format!("deleting the topic {name}"), result.error_code)?;
        }
        Ok(())
    }
}
