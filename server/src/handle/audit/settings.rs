//! The audit rules for settings and quotas.

use cluster::metadata::change_logging::is_public;
use controller::image::ConfigResourceType;
use node::audit::Activity::Update;
use protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse,
};
use protocol::messages::alter_configs::{AlterConfigsRequest, AlterConfigsResponse};
use protocol::messages::incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::{Errors, Rule, listed};
use crate::handle::configs::alter_configs::BROKER_LOGGER;

pub static REPLACE: Rule = Rule::new(Update, "replace all settings", |exchange, changes| {
    let (request, response) =
        exchange.decode(AlterConfigsRequest::decode, AlterConfigsResponse::decode)?;
    let results = response.responses.iter();
    let results = results.map(|it| ((it.resource_type, &*it.resource_name), it.error_code));
    let errors = Errors::new(0, results);
    for resource in request.resources.iter().filter(|_| !request.validate_only) {
        let (kind, name) = (resource.resource_type, &*resource.resource_name);
        let settings = resource.configs.iter();
        let details = listed(settings.map(|it| setting(kind, &it.name, "=", it.value.as_deref())));
        changes.add((type_name(kind), name), errors.of(&(kind, name)), &details);
    }
    Ok(())
});

pub static CHANGE: Rule = Rule::new(Update, "change settings", |exchange, changes| {
    let (request, response) = exchange.decode(
        IncrementalAlterConfigsRequest::decode,
        IncrementalAlterConfigsResponse::decode,
    )?;
    let results = response.responses.iter();
    let results = results.map(|it| ((it.resource_type, &*it.resource_name), it.error_code));
    let errors = Errors::new(0, results);
    for resource in request.resources.iter().filter(|_| !request.validate_only) {
        let (kind, name) = (resource.resource_type, &*resource.resource_name);
        let details = listed(resource.configs.iter().map(|it| match it.config_operation {
            1 => setting(kind, &it.name, "", None),
            2 => setting(kind, &it.name, "+=", it.value.as_deref()),
            3 => setting(kind, &it.name, "-=", it.value.as_deref()),
            _ => setting(kind, &it.name, "=", it.value.as_deref()),
        }));
        changes.add((type_name(kind), name), errors.of(&(kind, name)), &details);
    }
    Ok(())
});

pub static QUOTAS: Rule = Rule::new(Update, "change quotas", |exchange, changes| {
    let (request, response) = exchange.decode(
        AlterClientQuotasRequest::decode,
        AlterClientQuotasResponse::decode,
    )?;
    let results = response.entries.iter().map(|entry| {
        let parts = entry.entity.iter();
        let name = entity(parts.map(|it| (&*it.entity_type, it.entity_name.as_deref())));
        (name, entry.error_code)
    });
    let errors = Errors::new(0, results);
    for entry in request.entries.iter().filter(|_| !request.validate_only) {
        let parts = entry.entity.iter();
        let name = entity(parts.map(|it| (&*it.entity_type, it.entity_name.as_deref())));
        let details = listed(entry.ops.iter().map(|it| match it.remove {
            true => format!("{} is removed", it.key),
            false => format!("{}={}", it.key, it.value),
        }));
        changes.add(("Quota", &name), errors.of(&name), &details);
    }
    Ok(())
});

/// The value of a key that is secret or unknown is left out, and so is a URL that may have a password.
pub(super) fn setting(resource_type: i8, key: &str, operator: &str, value: Option<&str>) -> String {
    let is_shown = match ConfigResourceType::from_wire(resource_type) {
        Some(kind) => is_public(kind, key),
        None => resource_type == BROKER_LOGGER,
    };
    match value {
        None => format!("{key} is removed"),
        Some(value) if is_shown && !(value.contains("://") && value.contains('@')) => {
            format!("{key}{operator}{value}")
        }
        Some(_) => format!("{key}{operator}[hidden]"),
    }
}

fn type_name(resource_type: i8) -> &'static str {
    match ConfigResourceType::from_wire(resource_type) {
        Some(ConfigResourceType::Topic) => "Topic",
        Some(ConfigResourceType::Broker) => "Broker",
        Some(ConfigResourceType::ClientMetrics) => "ClientMetrics",
        Some(ConfigResourceType::Group) => "Group",
        None if resource_type == BROKER_LOGGER => "BrokerLogger",
        None => "Unknown",
    }
}

/// Such as `client-id=<default>, user=alice`. A response may have the parts in another order than its request.
fn entity<'a>(parts: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let mut parts = Vec::from_iter(parts);
    parts.sort_unstable();
    let parts = parts.into_iter();
    listed(parts.map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>"))))
}
