//! DescribeConfigs: returns the effective configuration of topics, this broker, groups and client metrics
//! subscriptions, with its sources (KIP-133, 226, 569, 714, 848).

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use broker::authorizer::{AclOperation, RequestAuthorizer};
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::config_resource;
use broker::shard::Shard;
use config::describe::BrokerConfigDescriber;
use controller::config_source::{ConfigEntry, ConfigKeyDoc, ConfigSource};
use controller::image::ConfigResourceType;
use controller::{ApiError, MetadataImage, group_config};
use logging::levels;
use protocol::error::ErrorCode;
use protocol::messages::describe_configs::in_frame::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use protocol::messages::describe_configs::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use protocol::topic_name;

use crate::handle::error_fields::invalid_request;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// The estimated size of a resource in the response, for which memory is reserved before it is
/// written.
const RESOURCE_BYTES: usize = 4 * 1024;
/// Duplicate resources are rejected when the response exceeds this size. Kafka describes them again,
/// so that a request of a few MB can have a response of several GB.
const REPEATED_BYTES_MAX: usize = 16 * 1024 * 1024;
const REPEATED: &str = "The resource is described already.";
/// Groups are rejected beyond that size too, since any name has all their keys.
const TOO_MANY_GROUPS: &str = "The response is full. Describe fewer groups in one request.";

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DescribeConfigsRequest::decode)?;
    let version = request.version();
    let image = shard.image();
    let broker = BrokerConfigDescriber::new(&shard.config, &image);
    let unexpected = unexpected(&shard, &body).await;
    let estimate = RESOURCE_BYTES * body.resources.len();
    let estimate = estimate.min(REPEATED_BYTES_MAX);
    request.wait_for_room(&shard, estimate).await;
    let mut encoder = request.begin_response();
    let response = DescribeConfigsResponse::default();
    response.begin(&mut encoder, version, body.resources.len());
    let mut described = HashSet::new();
    for (n, resource) in body.resources.iter().enumerate() {
        let mut result = DescribeConfigsResult {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            ..Default::default()
        };
        let repeated = encoder.len() > REPEATED_BYTES_MAX
            && described.contains(&(resource.resource_type, resource.resource_name.clone()));
        let entries = match &unexpected {
            Some(text) => Err(invalid_request(text)),
            None if repeated => Err(invalid_request(REPEATED)),
            None if resource.resource_type == GROUP && encoder.len() > REPEATED_BYTES_MAX => {
                Err(invalid_request(TOO_MANY_GROUPS))
            }
            None => entries(&shard, &authorizer, &broker, &image, &resource),
        };
        match entries {
            Ok(entries) => {
                if !entries.is_empty() {
                    described.insert((resource.resource_type, resource.resource_name.clone()));
                }
                result.configs = results_of(entries, &resource, &body, version).await;
                // Describing a resource takes as long as thousands of other steps.
                ring::yield_now().await;
            }
            Err(rejection) => {
                result.error_code = rejection.code.code();
                let message = rejection.message.map(Cow::Owned);
                result.error_message = message.filter(|_| request.has_room_for_texts(&encoder));
            }
        }
        result.write(&mut encoder, version);
        yield_between_steps(n).await;
    }
    response.end_results(&mut encoder, version);
    request.finish_response(encoder)
}

/// Checks the resource types. As in Kafka, one invalid type rejects the whole request.
async fn unexpected(shard: &Shard, body: &DescribeConfigsRequest<'_>) -> Option<String> {
    let known: &[i8] = match shard.node.zk_broker() {
        Some(_) => &[TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS],
        None => &[TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP],
    };
    for (n, resource) in body.resources.iter().enumerate() {
        if !known.contains(&resource.resource_type) {
            let name = &resource.resource_name;
            return Some(format!(
                "Unexpected resource type UNKNOWN for resource {name}"
            ));
        }
        yield_between_steps(n).await;
    }
    None
}

fn entries(
    shard: &Shard,
    authorizer: &RequestAuthorizer,
    broker: &BrokerConfigDescriber<'_>,
    image: &MetadataImage,
    resource: &DescribeConfigsResource<'_>,
) -> Result<Vec<ConfigEntry>, ApiError> {
    let name = &*resource.resource_name;
    let protected = config_resource(resource.resource_type, name);
    authorizer
        .check(AclOperation::DescribeConfigs, protected)
        .map_err(ApiError::silent)?;
    match resource.resource_type {
        TOPIC => {
            topic_name::validate(name)
                .map_err(|reason| ApiError::new(ErrorCode::InvalidTopicException, reason))?;
            // Kafka sends no message here: clients have their own.
            let unknown = || ApiError::silent(ErrorCode::UnknownTopicOrPartition);
            let topic = image.topic(name).ok_or_else(unknown)?;
            let overrides = image.topic_overrides(&topic.name);
            Ok(broker.sources().describe_topic(&overrides))
        }
        BROKER if name.is_empty() => Ok(broker.describe_cluster_default()),
        BROKER => {
            let expected = format!("{} or empty string,", shard.node.broker_id.0);
            check_own_id(shard, name, &expected)?;
            Ok(broker.describe_broker(&shard.live()))
        }
        BROKER_LOGGER if name.is_empty() => Err(invalid_request("Broker id must not be empty")),
        BROKER_LOGGER => {
            check_own_id(shard, name, &shard.node.broker_id.0.to_string())?;
            let entry = |(logger, level)| plain(logger, level, ConfigSource::BrokerLogger);
            Ok(levels::all().into_iter().map(entry).collect())
        }
        GROUP if name.is_empty() => Err(invalid_request("Group name must not be empty")),
        GROUP => {
            let overrides = image.overrides(ConfigResourceType::Group, name);
            Ok(group_config::describe(&broker.sources(), &overrides))
        }
        _ if name.is_empty() => {
            let text = "Client metrics subscription name must not be empty";
            Err(invalid_request(text))
        }
        _ => Ok(client_metrics(image, name)),
    }
}

fn check_own_id(shard: &Shard, name: &str, expected: &str) -> Result<(), ApiError> {
    let text = match name.parse::<i32>() {
        Ok(id) if id == shard.node.broker_id.0 => return Ok(()),
        Ok(_) => format!("Unexpected broker id, expected {expected} but received {name}"),
        Err(_) => format!("Broker id must be an integer, but it is: {name}"),
    };
    Err(invalid_request(text))
}

/// An entry without further properties.
fn plain(name: &str, value: &str, source: ConfigSource) -> ConfigEntry {
    ConfigEntry {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        source,
        read_only: false,
        sensitive: false,
        synonyms: Vec::new(),
        kind: None,
        doc: ConfigKeyDoc::Empty,
    }
}

fn client_metrics(image: &MetadataImage, name: &str) -> Vec<ConfigEntry> {
    let settings = image.overrides(ConfigResourceType::ClientMetrics, name);
    let source = ConfigSource::ClientMetrics;
    let entries = settings
        .iter()
        .map(|(key, value)| plain(key, value, source));
    entries.collect()
}

async fn results_of<'a>(
    mut entries: Vec<ConfigEntry>,
    resource: &DescribeConfigsResource<'_>,
    body: &DescribeConfigsRequest<'_>,
    version: i16,
) -> Vec<DescribeConfigsResourceResult<'a>> {
    let wanted = resource.configuration_keys.filter(|keys| !keys.is_empty());
    if let Some(keys) = wanted {
        // There are few entries, but a client may request millions of keys.
        let mut unwanted: HashMap<String, ConfigEntry> = entries
            .drain(..)
            .map(|entry| (entry.name.clone(), entry))
            .collect();
        for (n, key) in keys.iter().enumerate() {
            entries.extend(unwanted.remove(&*key));
            yield_between_steps(n).await;
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
    }
    let entries = entries.into_iter();
    entries.map(|entry| config(entry, body, version)).collect()
}

fn config<'a>(
    entry: ConfigEntry,
    body: &DescribeConfigsRequest<'_>,
    version: i16,
) -> DescribeConfigsResourceResult<'a> {
    let synonyms = entry.synonyms.into_iter().filter(|_| body.include_synonyms);
    DescribeConfigsResourceResult {
        name: Cow::Owned(entry.name),
        value: entry.value.map(Cow::Owned),
        read_only: entry.read_only,
        is_default: version == 0 && entry.source == ConfigSource::Default,
        config_source: if version == 0 { -1 } else { entry.source as i8 },
        is_sensitive: entry.sensitive,
        synonyms: synonyms
            .map(|synonym| DescribeConfigsSynonym {
                name: Cow::Owned(synonym.name),
                value: synonym.value.map(Cow::Owned),
                source: synonym.source as i8,
            })
            .collect(),
        config_type: entry.kind.map_or(0, |kind| kind.wire_id()),
        documentation: match entry.doc {
            ConfigKeyDoc::Text(doc) => body.include_documentation.then_some(Cow::Borrowed(doc)),
            ConfigKeyDoc::Unknown => None,
            ConfigKeyDoc::Empty => Some(Cow::Borrowed("")),
        },
    }
}
