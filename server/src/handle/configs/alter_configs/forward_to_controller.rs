//! Both AlterConfigs requests under a KRaft controller. Log levels are changed here, and the settings of brokers are
//! validated here, since the controller cannot. All that is valid and belongs to the metadata is forwarded.

use std::borrow::Cow;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use broker::outbound::connection::error_of;
use broker::request::ApiRequest;
use broker::shard::Shard;
use bytes::Bytes;
use cluster::inter_broker::forwarding::ForwardingError;
use controller::ApiError;
use controller::image::ConfigResourceType;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::{alter_configs as whole, incremental_alter_configs as single};
use protocol::wire::{DecodeError, EncodeError, WireDecoder, WireEncoder};

use super::{
    BROKER_LOGGER, CONFIGS_MAX, FullOrIncrementalConfigs, ResourceConfigChanges, alter_log_levels,
    check_listeners, decide, encode_passwords, occurrences,
};
use crate::handle::configs::listener_stores;
use crate::handle::error_fields::invalid_request;
use crate::handle::forward;

/// The controller's results by the type and name of their resources.
type ForwardedAlterConfigsResults = HashMap<(i8, String), Result<(), ApiError>>;

/// Returns a result for each resource.
pub(super) async fn alter(
    shard: &Rc<Shard>,
    (status, request): (&Arc<KraftBrokerStatus>, &ApiRequest),
    requested: Vec<ResourceConfigChanges>,
    validate_only: bool,
) -> Vec<Result<(), ApiError>> {
    // A broker that migrates validates passwords as ZooKeeper stores them. The controller gets them in clear.
    let mut as_stored = requested.clone();
    encode_passwords::encode(&shard.config, &mut as_stored).await;
    let listeners = check_listeners(shard, &as_stored).await;
    let times = occurrences(&requested);
    let preprocess = |resource: &ResourceConfigChanges| {
        resource.check(&times)?;
        if resource.kind == BROKER_LOGGER {
            return alter_log_levels(&shard.node, resource, validate_only);
        }
        validate(shard, resource)?;
        match &listeners {
            Err(rejection) if resource.is_broker(shard.node.broker_id) => Err(rejection.clone()),
            _ => Ok(()),
        }
    };
    let mut results: Vec<_> = as_stored.iter().map(preprocess).collect();
    let (forwarded, results_to_replace): (Vec<_>, Vec<_>) = (requested.iter().zip(&mut results))
        .filter(|(resource, result)| result.is_ok() && resource.kind != BROKER_LOGGER)
        .unzip();
    if forwarded.is_empty() {
        return results;
    }
    let mut decided = send(shard, status, request, &forwarded, validate_only).await;
    if let Err(error) = &decided {
        forward::log_failure(request, error);
    }
    for (resource, result) in forwarded.iter().zip(results_to_replace) {
        *result = match &mut decided {
            Ok(decided) => decided
                .remove(&(resource.kind, resource.name.clone()))
                .unwrap_or_else(|| Err(ApiError::standard(ErrorCode::UnknownServerError))),
            Err(error) => Err(ApiError::standard(error.code())),
        };
    }
    if !validate_only {
        listener_stores::reload(shard, listeners.unwrap_or_default()).await;
    }
    results
}

/// The controller validates the settings of topics, groups and subscriptions itself, and its release may know more of them.
fn validate(shard: &Shard, resource: &ResourceConfigChanges) -> Result<(), ApiError> {
    let count = match &resource.changes {
        FullOrIncrementalConfigs::Whole(all) => all.len(),
        FullOrIncrementalConfigs::Single(all) => all.len(),
    };
    // Further ones were not read, and the controller would take the rest for the whole request.
    if count >= CONFIGS_MAX {
        let text = format!("A resource must have fewer than {CONFIGS_MAX} configs in a request.");
        return Err(invalid_request(text));
    }
    match ConfigResourceType::from_wire(resource.kind) {
        Some(ConfigResourceType::Topic | ConfigResourceType::ClientMetrics) => Ok(()),
        Some(ConfigResourceType::Group) if shard.node.zk_broker().is_none() => Ok(()),
        _ => decide(&shard.node, &shard.image(), resource).map(drop),
    }
}

async fn send(
    shard: &Rc<Shard>,
    status: &Arc<KraftBrokerStatus>,
    request: &ApiRequest,
    resources: &[&ResourceConfigChanges],
    validate_only: bool,
) -> Result<ForwardedAlterConfigsResults, ForwardingError> {
    let (api, version) = (request.api, request.version());
    let mut encoder = WireEncoder::new();
    encoder.raw(&request.frame[..request.body_at]);
    encode_request(&mut encoder, (api, version), resources, validate_only)
        .map_err(forward::codec_failure)?;
    let frame = Bytes::from(encoder.finish().bytes);
    let body = forward::send_frame(shard, status, request, frame).await?;
    let (results, throttle_time_ms) =
        decode_response(&body, api, version).map_err(forward::codec_failure)?;
    forward::on_controller_throttle(request, throttle_time_ms);
    Ok(results)
}

fn encode_request(
    encoder: &mut WireEncoder,
    (api, version): (ApiKey, i16),
    resources: &[&ResourceConfigChanges],
    validate_only: bool,
) -> Result<(), EncodeError> {
    // All resources of a request are of one kind.
    let (mut replaced, mut changed) = (Vec::new(), Vec::new());
    for resource in resources {
        let (resource_type, resource_name) = (resource.kind, Cow::from(&*resource.name));
        match &resource.changes {
            FullOrIncrementalConfigs::Whole(all) => {
                let configs = all.iter().map(|(name, value)| whole::AlterableConfig {
                    name: name.into(),
                    value: value.as_deref().map(Cow::Borrowed),
                });
                replaced.push(whole::AlterConfigsResource {
                    resource_type,
                    resource_name,
                    configs: configs.collect(),
                });
            }
            FullOrIncrementalConfigs::Single(all) => {
                let configs = all
                    .iter()
                    .map(|(name, operation, value)| single::AlterableConfig {
                        name: name.into(),
                        config_operation: *operation,
                        value: value.as_deref().map(Cow::Borrowed),
                    });
                changed.push(single::AlterConfigsResource {
                    resource_type,
                    resource_name,
                    configs: configs.collect(),
                });
            }
        }
    }
    if api == ApiKey::AlterConfigs {
        let request = whole::AlterConfigsRequest {
            resources: replaced,
            validate_only,
        };
        return request.encode(encoder, version);
    }
    let request = single::IncrementalAlterConfigsRequest {
        resources: changed,
        validate_only,
    };
    request.encode(encoder, version)
}

/// Returns the results and the throttle time.
fn decode_response(
    body: &[u8],
    api: ApiKey,
    version: i16,
) -> Result<(ForwardedAlterConfigsResults, i32), DecodeError> {
    let decoder = &mut WireDecoder::from_peer(body);
    let entry = |kind, name: Cow<'_, str>, code, message: Option<Cow<'_, str>>| {
        let result = match error_of(code) {
            ErrorCode::None => Ok(()),
            code => Err(ApiError {
                code,
                message: message.map(Cow::into_owned),
            }),
        };
        ((kind, name.into_owned()), result)
    };
    if api == ApiKey::AlterConfigs {
        let response = whole::AlterConfigsResponse::decode(decoder, version)?;
        let results = response.responses.into_iter();
        let results = results.map(|it| {
            entry(
                it.resource_type,
                it.resource_name,
                it.error_code,
                it.error_message,
            )
        });
        return Ok((results.collect(), response.throttle_time_ms));
    }
    let response = single::IncrementalAlterConfigsResponse::decode(decoder, version)?;
    let results = response.responses.into_iter();
    let results = results.map(|it| {
        entry(
            it.resource_type,
            it.resource_name,
            it.error_code,
            it.error_message,
        )
    });
    Ok((results.collect(), response.throttle_time_ms))
}
