//! AlterConfigs and IncrementalAlterConfigs: change the configuration of topics, brokers, groups and client
//! metrics subscriptions (KIP-133, 226, 339, 714, 848). The first replaces all overrides, the second
//! changes single ones. Changes are effective before the response is sent.

mod encode_passwords;
mod forward_to_controller;
mod log_levels;

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;

use broker::authorizer::{AclOperation, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::config_resource;
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use config::describe::BrokerConfigDescriber;
use config::dynamic::{self, DynamicConfigScope};
use controller::alter_configs::{
    AlterConfigOp as KeyChange, BrokerConfigRules, alter_broker, alter_client_metrics, alter_group,
    alter_topic,
};
use controller::image::ConfigResourceType;
use controller::zookeeper::ConfigEntity;
use controller::{
    ApiError, MetadataImage, MetadataRecord, MetadataRecordsAndResponse, cordons, elr,
};
use logging::feature_off;
use node::SharedNodeState;
use protocol::ids::BrokerId;
use protocol::messages::alter_configs::{self as whole, AlterConfigsResponse};
use protocol::messages::incremental_alter_configs::{
    self as single, IncrementalAlterConfigsResponse,
};
use protocol::wire::{LazilyDecodedWireArray, WireEncoder};

use self::log_levels::alter_log_levels;
use crate::handle::change_chunks::AdminRequestChunkIterator;
use crate::handle::configs::listener_stores;
use crate::handle::error_fields::{code_of, invalid_request, message_of};

/// The resource type of this process's loggers, which have no metadata.
pub const BROKER_LOGGER: i8 = 8;

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The requested changes of one resource.
#[derive(Clone)]
struct ResourceConfigChanges {
    kind: i8,
    name: String,
    changes: FullOrIncrementalConfigs,
}

#[derive(Clone)]
enum FullOrIncrementalConfigs {
    /// Replaces all overrides.
    Whole(Vec<(String, Option<String>)>),
    /// Changes single overrides: key, operation, value.
    Single(Vec<(String, i8, Option<String>)>),
}

/// The number of settings that are read of one resource. Since fewer exist, a longer list contains
/// an unknown or duplicate one among them.
const CONFIGS_MAX: usize = 1000;

/// A resource in a request of either API.
trait AlterableConfigResource<'a>: Clone {
    /// The type and name.
    fn key(self) -> (i8, Cow<'a, str>);
    fn configs_len(&self) -> usize;
    /// The changes, up to [`CONFIGS_MAX`].
    fn changes(&self) -> FullOrIncrementalConfigs;
    fn write_result(
        self,
        result: AlterConfigsResourceResult,
        encoder: &mut WireEncoder,
        version: i16,
    );
}

/// The result for a resource. The message is omitted if the response is too long.
struct AlterConfigsResourceResult {
    error_code: i16,
    error_message: Option<Cow<'static, str>>,
}

pub async fn incremental_alter_configs(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(single::in_frame::IncrementalAlterConfigsRequest::decode)?;
    let mut encoder = request.begin_response();
    let response = IncrementalAlterConfigsResponse::default();
    response.begin(&mut encoder, request.version(), body.resources.len());
    let (resources, validate_only) = (&body.resources, body.validate_only);
    alter_each(
        &shard,
        (&request, &authorizer),
        resources,
        validate_only,
        &mut encoder,
    )
    .await;
    response.end_responses(&mut encoder, request.version());
    request.finish_response(encoder)
}

pub async fn alter_configs(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(whole::in_frame::AlterConfigsRequest::decode)?;
    let mut encoder = request.begin_response();
    let response = AlterConfigsResponse::default();
    response.begin(&mut encoder, request.version(), body.resources.len());
    let (resources, validate_only) = (&body.resources, body.validate_only);
    alter_each(
        &shard,
        (&request, &authorizer),
        resources,
        validate_only,
        &mut encoder,
    )
    .await;
    response.end_responses(&mut encoder, request.version());
    request.finish_response(encoder)
}

/// Alters the resources of a request in chunks, and writes a result for each.
async fn alter_each<'a, R: AlterableConfigResource<'a>>(
    shard: &Rc<Shard>,
    (request, authorizer): (&ApiRequest, &RequestAuthorizer),
    resources: &LazilyDecodedWireArray<'a, R>,
    validate_only: bool,
    encoder: &mut WireEncoder,
) {
    let (begins_at, mut responded) = (encoder.len(), 0);
    let cost = |resource: &R| 1 + resource.configs_len().min(CONFIGS_MAX);
    let mut chunks = AdminRequestChunkIterator::new(resources, R::key, cost).await;
    while let Some(chunk) = chunks.next().await {
        let authorize = |resource: &R| {
            let (kind, name) = resource.clone().key();
            authorizer.check(AclOperation::AlterConfigs, config_resource(kind, &name))
        };
        let authorized: Vec<_> = chunk.iter().map(authorize).collect();
        let allowed = chunk.iter().zip(&authorized).filter(|(_, it)| it.is_ok());
        let requested = allowed.map(|(resource, _)| {
            let (kind, name) = resource.clone().key();
            ResourceConfigChanges {
                kind,
                name: name.into_owned(),
                changes: resource.changes(),
            }
        });
        let requested = requested.collect();
        let results = match shard.node.kraft_control() {
            Some(status) => {
                forward_to_controller::alter(shard, (status, request), requested, validate_only)
                    .await
            }
            None => alter(shard, request, requested, validate_only).await,
        };
        let mut results = results.into_iter();
        for (resource, authorized) in chunk.into_iter().zip(authorized) {
            let result = match authorized {
                Ok(()) => results.next().expect("one result for each resource"),
                Err(denied) => Err(ApiError::silent(denied)),
            };
            let result = AlterConfigsResourceResult {
                error_code: code_of(&result),
                error_message: message_of(result).filter(|_| request.has_room_for_texts(encoder)),
            };
            resource.write_result(result, encoder, request.version());
            responded += 1;
        }
    }
    encoder.recount(begins_at, resources.len(), responded);
}

impl<'a> AlterableConfigResource<'a> for single::in_frame::AlterConfigsResource<'a> {
    fn key(self) -> (i8, Cow<'a, str>) {
        (self.resource_type, self.resource_name)
    }

    fn configs_len(&self) -> usize {
        self.configs.len()
    }

    fn changes(&self) -> FullOrIncrementalConfigs {
        let configs = self.configs.iter().take(CONFIGS_MAX);
        let changes = configs.map(|config| {
            let value = config.value.map(Cow::into_owned);
            (config.name.into_owned(), config.config_operation, value)
        });
        FullOrIncrementalConfigs::Single(changes.collect())
    }

    fn write_result(
        self,
        result: AlterConfigsResourceResult,
        encoder: &mut WireEncoder,
        version: i16,
    ) {
        let result = single::AlterConfigsResourceResponse {
            error_code: result.error_code,
            error_message: result.error_message,
            resource_type: self.resource_type,
            resource_name: self.resource_name,
        };
        result.write(encoder, version);
    }
}

impl<'a> AlterableConfigResource<'a> for whole::in_frame::AlterConfigsResource<'a> {
    fn key(self) -> (i8, Cow<'a, str>) {
        (self.resource_type, self.resource_name)
    }

    fn configs_len(&self) -> usize {
        self.configs.len()
    }

    fn changes(&self) -> FullOrIncrementalConfigs {
        let configs = self.configs.iter().take(CONFIGS_MAX);
        let changes = configs.map(|config| {
            let value = config.value.map(Cow::into_owned);
            (config.name.into_owned(), value)
        });
        FullOrIncrementalConfigs::Whole(changes.collect())
    }

    fn write_result(
        self,
        result: AlterConfigsResourceResult,
        encoder: &mut WireEncoder,
        version: i16,
    ) {
        let result = whole::AlterConfigsResourceResponse {
            error_code: result.error_code,
            error_message: result.error_message,
            resource_type: self.resource_type,
            resource_name: self.resource_name,
        };
        result.write(encoder, version);
    }
}

/// Decides on each resource separately, and commits the valid changes unless `validate_only` is
/// set.
async fn alter(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    mut requested: Vec<ResourceConfigChanges>,
    validate_only: bool,
) -> Vec<Result<(), ApiError>> {
    if requested.is_empty() {
        return Vec::new();
    }
    let (node, count) = (shard.node.clone(), requested.len());
    // Log levels need neither the active controller nor a commit.
    if node.is_kraft_controller() && requested.iter().all(|it| it.kind == BROKER_LOGGER) {
        let times = occurrences(&requested);
        let results = requested.iter().map(|resource| {
            resource.check(&times)?;
            alter_log_levels(&node, resource, validate_only)
        });
        return results.collect();
    }
    encode_passwords::encode(&node.config, &mut requested).await;
    let written = requested.iter().filter(|_| !validate_only);
    let entities = written.filter_map(|it| it.entity(&shard.image())).collect();
    let listeners = check_listeners(shard, &requested).await;
    let listeners_rejection = listeners.clone().err();
    let knows_paths = request.is_forwarded || !node.is_kraft_controller();
    let change = MetadataChangeShardRequest::new(move |image| {
        let times = occurrences(&requested);
        let mut records = Vec::new();
        let outcome = requested.iter().map(|resource| {
            resource.check(&times)?;
            if resource.kind == BROKER_LOGGER {
                return alter_log_levels(&node, resource, validate_only);
            }
            let decided = decide(&node, image, resource).inspect_err(feature_off::log_cordon)?;
            if let Some(rejection) = &listeners_rejection
                && resource.is_broker(node.broker_id)
            {
                return Err(rejection.clone());
            }
            if !knows_paths {
                cordons::check_unforwarded(image, &decided)?;
            }
            records.extend(decided);
            Ok(())
        });
        let outcome = outcome.collect();
        if validate_only {
            records.clear();
        }
        records.extend(elr::after_settings(image, &records));
        Ok(MetadataRecordsAndResponse { records, outcome })
    });
    let change = change.of_settings(entities);
    let results = shard.send_request(METADATA_SHARD, change).await;
    if !validate_only {
        listener_stores::reload(shard, listeners.unwrap_or_default()).await;
    }
    results.unwrap_or_else(|rejection| vec![Err(rejection); count])
}

/// How often the request names each resource.
fn occurrences(requested: &[ResourceConfigChanges]) -> HashMap<(i8, &str), usize> {
    let mut times = HashMap::new();
    for resource in requested {
        *times.entry((resource.kind, &*resource.name)).or_default() += 1;
    }
    times
}

/// Tries the listeners that the changes of this broker concern, and returns their names.
async fn check_listeners(
    shard: &Shard,
    requested: &[ResourceConfigChanges],
) -> Result<Vec<String>, ApiError> {
    let mut own = requested.iter();
    let own = own.find(|it| it.is_broker(shard.node.broker_id));
    let Some(own) = own.filter(|_| !shard.node.is_kraft_controller()) else {
        return Ok(Vec::new());
    };
    let records = decide(&shard.node, &shard.image(), own)?;
    let keys: Vec<&str> = match &own.changes {
        FullOrIncrementalConfigs::Whole(all) => all.iter().map(|(key, _)| &**key).collect(),
        FullOrIncrementalConfigs::Single(all) => all.iter().map(|(key, ..)| &**key).collect(),
    };
    listener_stores::check(shard, &keys, &records).await
}

fn decide(
    node: &Arc<SharedNodeState>,
    image: &MetadataImage,
    resource: &ResourceConfigChanges,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let kind = ConfigResourceType::from_wire(resource.kind);
    let has_groups = node.zk_broker().is_none();
    let Some(kind) = kind.filter(|kind| has_groups || *kind != ConfigResourceType::Group) else {
        return Err(invalid_request(format!(
            "Unknown resource type {}",
            resource.kind
        )));
    };
    if kind == ConfigResourceType::Broker {
        check_broker_name(node, &resource.name).map_err(invalid_request)?;
    }
    let changes = resource.changes(image, kind).map_err(invalid_request)?;
    match kind {
        ConfigResourceType::Broker => {
            let level = DynamicConfigScope::of_resource(&resource.name);
            let rules = BrokerConfigRules {
                find: &dynamic::find,
                // The broker that has forwarded the change has checked it against its own file.
                check: &|settings| match node.is_kraft_controller() {
                    true => dynamic::check_keys(settings, level),
                    false => node.config.check_dynamic(image, level, settings),
                },
            };
            alter_broker(image, &rules, &resource.name, &changes)
        }
        ConfigResourceType::ClientMetrics => alter_client_metrics(image, &resource.name, &changes),
        ConfigResourceType::Group => {
            let broker = BrokerConfigDescriber::new(&node.config, image);
            alter_group(image, &broker.sources(), &resource.name, &changes)
        }
        ConfigResourceType::Topic => {
            let broker = BrokerConfigDescriber::new(&node.config, image);
            alter_topic(image, &broker.sources(), &resource.name, &changes)
        }
    }
}

/// Checks that the name is this broker's id, or empty for the default of all brokers.
fn check_broker_name(node: &SharedNodeState, name: &str) -> Result<(), String> {
    let me = node.broker_id.0;
    match name.parse::<i32>() {
        _ if name.is_empty() => Ok(()),
        Ok(id) if id == me || node.is_kraft_controller() => Ok(()),
        Ok(_) => Err(format!(
            "Unexpected broker id, expected {me}, but received {name}"
        )),
        Err(_) => Err(format!("Node id must be an integer, but it is: {name}")),
    }
}

/// Converts the operations of IncrementalAlterConfigs.
fn single_changes(
    keys: &[(String, i8, Option<String>)],
) -> Result<Vec<(String, KeyChange)>, String> {
    let changes = keys.iter().map(|(key, operation, value)| {
        let value = value.clone().unwrap_or_default();
        let change = match *operation {
            SET => KeyChange::Set(value),
            DELETE => KeyChange::Delete,
            APPEND => KeyChange::Append(value),
            SUBTRACT => KeyChange::Subtract(value),
            other => return Err(format!("Unknown operations type {other}")),
        };
        Ok((key.clone(), change))
    });
    changes.collect()
}

impl ResourceConfigChanges {
    fn is_broker(&self, id: BrokerId) -> bool {
        self.kind == ConfigResourceType::Broker as i8 && self.name == id.0.to_string()
    }

    /// The entity whose settings a cluster keeps in ZooKeeper.
    fn entity(&self, image: &MetadataImage) -> Option<ConfigEntity> {
        match ConfigResourceType::from_wire(self.kind)? {
            ConfigResourceType::Topic => image
                .topic(&self.name)
                .map(|_| ConfigEntity::Topic(self.name.clone())),
            ConfigResourceType::Broker => {
                Some(ConfigEntity::Broker(self.name.parse().ok().map(BrokerId)))
            }
            ConfigResourceType::ClientMetrics | ConfigResourceType::Group => None,
        }
    }

    /// Checks that apply to all types of resources.
    fn check(&self, times: &HashMap<(i8, &str), usize>) -> Result<(), ApiError> {
        if times[&(self.kind, &*self.name)] > 1 {
            return Err(invalid_request("Each resource must appear at most once."));
        }
        self.check_keys().map_err(invalid_request)
    }

    /// Checks for duplicate keys and missing values.
    fn check_keys(&self) -> Result<(), String> {
        let keys: Vec<(&str, bool)> = match &self.changes {
            FullOrIncrementalConfigs::Whole(keys) => keys
                .iter()
                .map(|(key, value)| (&**key, value.is_none()))
                .collect(),
            FullOrIncrementalConfigs::Single(keys) => keys
                .iter()
                .map(|(key, operation, value)| (&**key, *operation != DELETE && value.is_none()))
                .collect(),
        };
        let mut seen = HashSet::new();
        if !keys.iter().all(|(key, _)| seen.insert(*key)) {
            return Err("Error due to duplicate config keys".to_owned());
        }
        let nulls = keys.iter().filter(|(_, is_null)| *is_null);
        let nulls: Vec<&str> = nulls.map(|(key, _)| *key).collect();
        if nulls.is_empty() {
            return Ok(());
        }
        let nulls = nulls.join(", ");
        Err(format!("Null value not supported for : {nulls}"))
    }

    fn changes(
        &self,
        image: &MetadataImage,
        kind: ConfigResourceType,
    ) -> Result<Vec<(String, KeyChange)>, String> {
        match &self.changes {
            FullOrIncrementalConfigs::Whole(keys) => {
                let before = image.overrides(kind, &self.name);
                let removed = before
                    .keys()
                    .filter(|key| keys.iter().all(|(k, _)| k != *key));
                let removed = removed.filter(|key| !elr::is_required(image, kind, key));
                let removed = removed.map(|key| (key.clone(), KeyChange::Delete));
                let set = keys.iter().map(|(key, value)| {
                    let value = value.clone().unwrap_or_default();
                    (key.clone(), KeyChange::Set(value))
                });
                Ok(set.chain(removed).collect())
            }
            FullOrIncrementalConfigs::Single(keys) => single_changes(keys),
        }
    }
}
