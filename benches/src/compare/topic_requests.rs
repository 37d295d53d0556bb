//! Configures and deletes topics.

use generator::admin_client::{BenchAdminClient, REQUEST_TIMEOUT_MS};
use generator::{BenchError, Result};
use protocol::messages::delete_topics::DeleteTopicsRequest;
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

/// The resource type of topics.
const RESOURCE_TOPIC: i8 = 2;
/// The operation that sets a configuration value.
const OPERATION_SET: i8 = 0;

/// The requests about topics that the load generator does not need.
pub trait TopicRequests {
    /// Changes the configuration of a topic.
    fn set_topic_config(&mut self, topic: &str, name: &str, value: &str) -> Result<()>;

    /// Deletes a topic.
    fn delete_topic(&mut self, name: &str) -> Result<()>;
}

impl TopicRequests for BenchAdminClient {
    fn set_topic_config(&mut self, topic: &str, name: &str, value: &str) -> Result<()> {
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
        let response = self.call(&request)?;
        for result in &response.responses {
            BenchError::rejected(|| format!("setting {name} of {topic}"), result.error_code)?;
        }
        Ok(())
    }

    fn delete_topic(&mut self, name: &str) -> Result<()> {
        let request = DeleteTopicsRequest {
            topic_names: vec![name.into()],
            timeout_ms: REQUEST_TIMEOUT_MS,
            ..DeleteTopicsRequest::default()
        };
        let response = self.call(&request)?;
        for result in &response.responses {
            BenchError::rejected(|| format!("deleting the topic {name}"), result.error_code)?;
        }
        Ok(())
    }
}
