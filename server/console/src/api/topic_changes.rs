//! The routes that change topics. `topicId` and the members named `shown…` are optional, and say what the form has shown.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use client::{DeleteTopicsByIdRequest, ToolClientError, partitioner};
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::TimestampMs;
use protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use protocol::messages::delete_topics::{
    DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::wire::Records;
use serde::Deserialize;
use serde_json::{Value, json};

use super::changes::{Change, changed_meanwhile};
use super::{WebConsoleApiCall, done, needing};
use crate::cluster::configs::{TOPIC_RESOURCE, TOPIC_SOURCE};
use crate::cluster::metadata::{WebConsoleTopicMetadata, leader_of};
use crate::cluster::{BROKER_TIMEOUT_MS, only};
use crate::error::{WebConsoleApiResult, bad_request};
use crate::now_ms;
use crate::parameters::WebConsoleJsonScalarText;
use crate::response::long_as_text;

const PARTITIONS: &str = "The number of partitions";
/// Kafka's codes of the operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WebConsoleCreateTopicForm {
    topic: String,
    #[serde(default)]
    partitions: WebConsoleJsonScalarText,
    #[serde(default)]
    replication_factor: WebConsoleJsonScalarText,
    configs: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WebConsoleAddPartitionsForm {
    topic: String,
    topic_id: Option<String>,
    partitions: WebConsoleJsonScalarText,
    shown_partitions: Option<usize>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WebConsoleAlterConfigsForm {
    topic: String,
    topic_id: Option<String>,
    /// `None` returns a setting to its default.
    configs: BTreeMap<String, Option<String>>,
    #[serde(default)]
    shown_configs: BTreeMap<String, WebConsoleShownSetting>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WebConsoleShownSetting {
    value: Option<String>,
    is_of_topic: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WebConsoleProduceForm {
    topic: String,
    topic_id: Option<String>,
    #[serde(default)]
    partition: WebConsoleJsonScalarText,
    key: Option<WebConsoleProduceFormBytes>,
    value: Option<WebConsoleProduceFormBytes>,
    headers: Option<Vec<WebConsoleProduceFormHeader>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with key and value")]
struct WebConsoleProduceFormHeader {
    key: String,
    value: Option<WebConsoleProduceFormBytes>,
}

/// Not a tagged enum, for which serde would first parse any JSON that comes before the tag.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with encoding and data")]
struct WebConsoleProduceFormBytes {
    encoding: WebConsoleProduceFormEncoding,
    data: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum WebConsoleProduceFormEncoding {
    Text,
    Base64,
}

pub(super) fn create_topic(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let form: WebConsoleCreateTopicForm = call.body()?;
    let partitions = form.partitions.number(PARTITIONS, 1..=i32::MAX)?;
    let replicas = (form.replication_factor).number("The replication factor", 1..=i16::MAX)?;
    let configs = form.configs.iter().flatten();
    let configs = configs.map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: (&form.topic).into(),
            // -1 is the broker's default.
            num_partitions: partitions.unwrap_or(-1),
            replication_factor: replicas.unwrap_or(-1),
            configs: configs.collect(),
            ..CreatableTopic::default()
        }],
        timeout_ms: BROKER_TIMEOUT_MS,
        validate_only: false,
    };
    let change = Change {
        action: "created a topic",
        name: &form.topic,
        right: "Create on the topic or on the cluster",
    };
    change.send(call, call.cluster.controller()?, &request, |response| {
        let result = only(response.topics)?;
        ToolClientError::check(result.error_code, result.error_message)
    })?;
    Ok(done())
}

pub(super) fn delete_topic(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let given = call.parameters(&["topic", "topicId"])?;
    let topic = topic_of_clients(call, given.required("topic")?, given.text("topicId"))?;
    let change = Change {
        action: "deleted a topic",
        name: &topic.name,
        right: "Delete on the topic",
    };
    let mut request = DeleteTopicsRequest {
        timeout_ms: BROKER_TIMEOUT_MS,
        ..Default::default()
    };
    let result_of = |response: DeleteTopicsResponse<'_>| {
        let result = only(response.responses)?;
        ToolClientError::check(result.error_code, result.error_message)
    };
    let controller = call.cluster.controller()?;
    if topic.id.is_zero() {
        request.topic_names.push((&topic.name).into());
        change.send(call, controller, &request, result_of)?;
    } else {
        // However late the request arrives, it deletes no later topic of this name.
        request.topics.push(DeleteTopicState {
            name: None,
            topic_id: topic.id,
        });
        change.send(
            call,
            controller,
            &DeleteTopicsByIdRequest(request),
            result_of,
        )?;
    }
    Ok(done())
}

pub(super) fn add_partitions(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let form: WebConsoleAddPartitionsForm = call.body()?;
    let count = form.partitions.required_number(PARTITIONS, 1..=i32::MAX)?;
    let topic = topic_of_clients(call, &form.topic, form.topic_id.as_deref())?;
    let present = topic.partitions.len();
    if form.shown_partitions.is_some_and(|shown| shown != present) {
        return Err(changed_meanwhile(&format!(
            "The topic has grown to {present} partitions"
        )));
    }
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: (&topic.name).into(),
            count,
            assignments: None,
        }],
        timeout_ms: BROKER_TIMEOUT_MS,
        validate_only: false,
    };
    let change = Change {
        action: "added partitions to a topic",
        name: &topic.name,
        right: "Alter on the topic",
    };
    change.send(call, call.cluster.controller()?, &request, |response| {
        let result = only(response.results)?;
        ToolClientError::check(result.error_code, result.error_message)
    })?;
    Ok(done())
}

pub(super) fn alter_configs(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let form: WebConsoleAlterConfigsForm = call.body()?;
    call.cluster
        .shown_topic(&form.topic, form.topic_id.as_deref())?;
    check_shown_settings(call, &form)?;
    let configs = form.configs.iter().map(|(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.as_ref().map(Cow::from),
    });
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (&form.topic).into(),
            configs: configs.collect(),
        }],
        validate_only: false,
    };
    let change = Change {
        action: "changed the settings of a topic",
        name: &form.topic,
        right: "AlterConfigs on the topic",
    };
    change.send(call, call.cluster.listener.node_id, &request, |response| {
        let result = only(response.responses)?;
        ToolClientError::check(result.error_code, result.error_message)
    })?;
    Ok(done())
}

pub(super) fn produce(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let form: WebConsoleProduceForm = call.body()?;
    let (key, value) = (decode(&form.key)?, decode(&form.value)?);
    let headers = form.headers.iter().flatten();
    let headers = headers.map(|header| Ok((&*header.key, decode(&header.value)?)));
    let headers = headers.collect::<WebConsoleApiResult<Vec<_>>>()?;
    let headers: Vec<_> = headers.iter().map(|it| (it.0, it.1.as_deref())).collect();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(&NewRecord {
        timestamp: TimestampMs(now_ms()),
        key: key.as_deref(),
        value: value.as_deref(),
        headers: &headers,
    });
    let mut topic = topic_of_clients(call, &form.topic, form.topic_id.as_deref())?;
    topic.narrow_to(form.partition.number("The partition", 0..=i32::MAX)?)?;
    let (index, leader) = choose_partition(&topic, key.as_deref())
        .ok_or(ToolClientError::of(ErrorCode::LeaderNotAvailable))?;
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: BROKER_TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: (&topic.name).into(),
            partition_data: vec![PartitionProduceData {
                index,
                records: Some(Records::Bytes(batch.finish().into())),
            }],
            ..Default::default()
        }],
    };
    let change = Change {
        action: "produced a record",
        name: &topic.name,
        right: "Write on the topic",
    };
    let offset = change.send(call, leader, &request, |response| {
        let result = only(only(response.responses)?.partition_responses)?;
        // The error of a record says more than that of its batch.
        let of_record = result.record_errors.into_iter().next();
        let message = of_record.and_then(|it| it.batch_index_error_message);
        ToolClientError::check(result.error_code, message.or(result.error_message))?;
        Ok(result.base_offset)
    })?;
    Ok(json!({ "partition": index, "offset": long_as_text(offset) }))
}

fn check_shown_settings(
    call: &WebConsoleApiCall<'_>,
    form: &WebConsoleAlterConfigsForm,
) -> WebConsoleApiResult<()> {
    if form.shown_configs.is_empty() {
        return Ok(());
    }
    let configs = call.cluster.topic_configs(&form.topic);
    for config in configs.map_err(needing("DescribeConfigs on the topic"))? {
        let present = (
            config.value.as_deref(),
            config.config_source == TOPIC_SOURCE,
        );
        let shown = form.shown_configs.get(&*config.name);
        if shown.is_some_and(|it| (it.value.as_deref(), it.is_of_topic) != present) {
            let (name, value) = (&config.name, present.0.unwrap_or_default());
            return Err(changed_meanwhile(&format!(
                "{name} was changed to \"{value}\""
            )));
        }
    }
    Ok(())
}

/// A topic that no coordinator depends on.
fn topic_of_clients(
    call: &WebConsoleApiCall<'_>,
    name: &str,
    shown_id: Option<&str>,
) -> WebConsoleApiResult<WebConsoleTopicMetadata> {
    let topic = call.cluster.shown_topic(name, shown_id)?;
    match topic.is_internal {
        true => Err(bad_request(format!(
            "{} is an internal topic. The console changes only its settings.",
            topic.name
        ))),
        false => Ok(topic),
    }
}

/// A partition and its leader: that of Kafka's producer for the key, or else any that has a leader.
fn choose_partition(topic: &WebConsoleTopicMetadata, key: Option<&[u8]>) -> Option<(i32, i32)> {
    let mut candidates: Vec<_> = topic.partitions.iter().collect();
    candidates.retain(|partition| key.is_some() || leader_of(partition).is_some());
    let chosen = match (key, candidates.len()) {
        (_, 0) => return None,
        (Some(key), count) => partitioner::of_key(key, count),
        (None, count) => RandomState::new().hash_one(()) as usize % count,
    };
    let partition = candidates.get(chosen)?;
    Some((partition.partition_index, leader_of(partition)?))
}

fn decode(
    entered: &Option<WebConsoleProduceFormBytes>,
) -> WebConsoleApiResult<Option<Cow<'_, [u8]>>> {
    Ok(match entered.as_ref().map(|it| (&it.encoding, &it.data)) {
        None => None,
        Some((WebConsoleProduceFormEncoding::Text, text)) => Some(text.as_bytes().into()),
        Some((WebConsoleProduceFormEncoding::Base64, text)) => {
            // Encoders such as the command `base64` break their lines.
            let text: String = text.split_ascii_whitespace().collect();
            let invalid = || bad_request("A key, a value or a header is not valid Base64.");
            Some(protocol::base64::decode(&text).ok_or_else(invalid)?.into())
        }
    })
}
