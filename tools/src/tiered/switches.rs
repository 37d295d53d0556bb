//! Asks the cluster which settings of tiered storage are on.

use client::{ClientResult, ToolClientError, ToolClusterClient};
use controller::image::ConfigResourceType;
use protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};

use crate::tool_error::{ToolError, ToolResult};

const OF_BROKER: &str = "remote.log.storage.system.enable";

pub fn require_on_brokers(client: &mut ToolClusterClient) -> ToolResult {
    for broker in client.broker_ids() {
        let request = request(
            ConfigResourceType::Broker,
            &broker.to_string(),
            &[OF_BROKER],
        );
        if !is_any_on(client.retry_at_broker(broker, &request)?)? {
            return Err(ToolError::message(format!(
                "Broker {broker} cannot restore topics: it lacks {OF_BROKER}=true."
            )));
        }
    }
    Ok(())
}

/// Whether the brokers neither read nor delete a topic's objects, as after going back to older metadata.
pub fn ignores_objects(client: &mut ToolClusterClient, topic: &str) -> ClientResult<bool> {
    let keys = ["remote.storage.enable", "remote.log.delete.on.disable"];
    let request = request(ConfigResourceType::Topic, topic, &keys);
    Ok(!is_any_on(client.retry_at_any(&request)?)?)
}

fn request(
    kind: ConfigResourceType,
    name: &str,
    keys: &[&'static str],
) -> DescribeConfigsRequest<'static> {
    let resource = DescribeConfigsResource {
        resource_type: kind as i8,
        resource_name: name.to_owned().into(),
        configuration_keys: Some(keys.iter().map(|it| (*it).into()).collect()),
    };
    DescribeConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    }
}

fn is_any_on(response: DescribeConfigsResponse<'_>) -> ClientResult<bool> {
    let mut is_on = false;
    for result in response.results {
        ToolClientError::check(result.error_code, result.error_message)?;
        let mut values = result.configs.iter().filter_map(|it| it.value.as_ref());
        is_on |= values.any(|it| it.eq_ignore_ascii_case("true"));
    }
    Ok(is_on)
}
