//! The routes that change the cluster. Each change that succeeds is logged with its user.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use client::ClientIsolationLevel::ReadUncommitted;
use client::share_groups::{alter_request, check_altered};
use client::{ClientTopicPartition, ToolClientError, check_commit, commit_request, partitioner};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::TimestampMs;
use protocol::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use protocol::messages::delete_groups::DeleteGroupsRequest;
use protocol::messages::delete_topics::DeleteTopicsRequest;
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::wire::Records;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{WebConsoleApiCall, done, needing};
use crate::cluster::configs::TOPIC_RESOURCE;
use crate::cluster::metadata::{WebConsoleTopicMetadata, leader_of};
use crate::cluster::offsets::{EARLIEST, LATEST};
use crate::cluster::{BROKER_TIMEOUT_MS, only, value_at};
use crate::error::{WebConsoleApiErrorKind, WebConsoleApiResult, bad_request};
use crate::history::now_ms;
use crate::parameters::WebConsoleApiParameters;
use crate::response::long_as_text;

const OFFSETS_LISTED_MAX: usize = 500;
/// Kafka's codes of the operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WebConsoleCreateTopicForm {
    topic: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    configs: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct WebConsoleAlterConfigsForm {
    topic: String,
    /// `None` returns a setting to its default.
    configs: BTreeMap<String, Option<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct WebConsoleProduceForm {
    topic: String,
    partition: Option<i32>,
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
    let configs = form.configs.iter().flatten();
    let configs = configs.map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: (&form.topic).into(),
            // -1 is the broker's default.
            num_partitions: form.partitions.unwrap_or(-1),
            replication_factor: form.replication_factor.unwrap_or(-1),
            configs: configs.collect(),
            ..CreatableTopic::default()
        }],
        timeout_ms: BROKER_TIMEOUT_MS,
        validate_only: false,
    };
    let response = call
        .cluster
        .send_change(call.cluster.controller()?, &request)?;
    let result = only(response.topics)?;
    ToolClientError::check(result.error_code, result.error_message)
        .map_err(needing("Create on the topic or on the cluster"))?;
    log_change(call, "created a topic", &form.topic);
    Ok(done())
}

pub(super) fn delete_topic(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let topic = topic_of_clients(call, call.parameters(&["topic"])?.required("topic")?)?;
    let request = DeleteTopicsRequest {
        topics: Vec::new(),
        topic_names: vec![(&topic.name).into()],
        timeout_ms: BROKER_TIMEOUT_MS,
    };
    let response = call
        .cluster
        .send_change(call.cluster.controller()?, &request)?;
    let result = only(response.responses)?;
    ToolClientError::check(result.error_code, result.error_message)
        .map_err(needing("Delete on the topic"))?;
    log_change(call, "deleted a topic", &topic.name);
    Ok(done())
}

pub(super) fn add_partitions(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let given = call.parameters(&["topic", "partitions"])?;
    let topic = topic_of_clients(call, given.required("topic")?)?;
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: (&topic.name).into(),
            count: given.required_number("partitions", 1..=i32::MAX)?,
            assignments: None,
        }],
        timeout_ms: BROKER_TIMEOUT_MS,
        validate_only: false,
    };
    let response = call
        .cluster
        .send_change(call.cluster.controller()?, &request)?;
    let result = only(response.results)?;
    ToolClientError::check(result.error_code, result.error_message)
        .map_err(needing("Alter on the topic"))?;
    log_change(call, "added partitions to a topic", &topic.name);
    Ok(done())
}

pub(super) fn alter_configs(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let form: WebConsoleAlterConfigsForm = call.body()?;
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
    let node = call.cluster.listener.node_id;
    let result = only(call.cluster.send_change(node, &request)?.responses)?;
    ToolClientError::check(result.error_code, result.error_message)
        .map_err(needing("AlterConfigs on the topic"))?;
    log_change(call, "changed the settings of a topic", &form.topic);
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
    let mut topic = topic_of_clients(call, &form.topic)?;
    topic.narrow_to(form.partition)?;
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
    let response = call.cluster.send_change(leader, &request)?;
    let result = only(only(response.responses)?.partition_responses)?;
    // The error of a record says more than that of its batch.
    let of_record = result.record_errors.into_iter().next();
    let message = of_record.and_then(|it| it.batch_index_error_message);
    ToolClientError::check(result.error_code, message.or(result.error_message))
        .map_err(needing("Write on the topic"))?;
    log_change(call, "produced a record", &topic.name);
    Ok(json!({ "partition": index, "offset": long_as_text(result.base_offset) }))
}

pub(super) fn reset_offsets(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let known = [
        "group",
        "topic",
        "partition",
        "to",
        "offset",
        "time",
        "dryRun",
    ];
    let given = call.parameters(&known)?;
    let (group, _) = call.cluster.group(given.required("group")?)?;
    if !group.members.is_empty() {
        let text = "The group has members. Stop its consumers first.";
        return Err(WebConsoleApiErrorKind::Conflict.because(text));
    }
    let mut topic = call.cluster.topic(given.required("topic")?)?;
    topic.narrow_to(given.number("partition", 0..=i32::MAX)?)?;
    let offsets = offsets_to_commit(call, &topic, &given)?;
    if !given.flag("dryRun")? {
        let changed = if group.is_share() {
            let request = alter_request(&group.name, &offsets);
            check_altered(call.cluster.send_change(group.coordinator, &request)?)
        } else {
            let request = commit_request(&group.name, &offsets);
            check_commit(&call.cluster.send_change(group.coordinator, &request)?)
        };
        changed.map_err(needing("Read on the group and on the topic"))?;
        log_change(call, "reset the offsets of a group", &group.name);
    }
    let listed = offsets.iter().take(OFFSETS_LISTED_MAX).map(|(at, offset)| {
        let from = value_at(&group.committed, &at.topic, at.partition).copied();
        json!({ "partition": at.partition, "from": long_as_text(from), "to": long_as_text(*offset) })
    });
    Ok(json!({ "partitions": offsets.len(), "offsets": listed.collect::<Value>() }))
}

pub(super) fn delete_group(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let given = call.parameters(&["group"])?;
    let (group, _) = call.cluster.group(given.required("group")?)?;
    let request = DeleteGroupsRequest {
        groups_names: vec![(&group.name).into()],
    };
    let result = only(
        call.cluster
            .send_change(group.coordinator, &request)?
            .results,
    )?;
    ToolClientError::check(result.error_code, None).map_err(needing("Delete on the group"))?;
    log_change(call, "deleted a group", &group.name);
    Ok(done())
}

/// A topic that no coordinator depends on.
fn topic_of_clients(
    call: &WebConsoleApiCall<'_>,
    name: &str,
) -> WebConsoleApiResult<WebConsoleTopicMetadata> {
    let topic = call.cluster.topic(name)?;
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

/// The new offsets of all partitions of `topic`, each within its log.
fn offsets_to_commit(
    call: &WebConsoleApiCall<'_>,
    topic: &WebConsoleTopicMetadata,
    given: &WebConsoleApiParameters,
) -> WebConsoleApiResult<BTreeMap<ClientTopicPartition, i64>> {
    let choices = ["earliest", "latest", "offset", "time"];
    if given.text("to").is_none() {
        return Err(bad_request(format!(
            "to must be one of: {}.",
            choices.join(", ")
        )));
    }
    let at_time = |timestamp| {
        call.cluster
            .topic_offsets(topic, timestamp, ReadUncommitted)
    };
    let (starts, ends) = (at_time(EARLIEST), at_time(LATEST));
    let wanted = match given.position("to", &choices)? {
        "earliest" => starts.clone(),
        "latest" => ends.clone(),
        "time" => at_time(given.required_number("time", 0..=i64::MAX)?),
        _ => {
            let offset = given.required_number("offset", 0..=i64::MAX)?;
            ends.keys().map(|index| (*index, offset)).collect()
        }
    };
    let offsets = topic.partitions.iter().map(|partition| {
        let index = partition.partition_index;
        let offset = match (starts.get(&index), wanted.get(&index), ends.get(&index)) {
            // No record is that new.
            (_, Some(-1), Some(end)) => *end,
            (Some(start), Some(wanted), Some(end)) => *wanted.max(start).min(end),
            _ => {
                return Err(WebConsoleApiErrorKind::Unavailable.because(format!(
                    "The offsets of partition {index} are not available, so nothing was changed."
                )));
            }
        };
        Ok((ClientTopicPartition::new(&topic.name, index), offset))
    });
    offsets.collect()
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

fn log_change(call: &WebConsoleApiCall<'_>, change: &str, name: &str) {
    static LINES: LineLimit = LineLimit::new(1000, 200);
    if let Some(more) = LINES.due((call.caller.user(), change)) {
        tracing::info!(
            user = %Quoted(call.caller.user()),
            client = %call.caller.origin.address,
            name = %Quoted(name),
            "a user of the console has {change}{more}"
        );
    }
}
