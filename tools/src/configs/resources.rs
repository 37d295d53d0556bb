//! Describes and alters settings of topics, brokers, loggers of brokers, client metrics and groups.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::messages::list_client_metrics_resources::ListClientMetricsResourcesRequest;
use serde_json::{Value, json};

use super::ConfigCommandOptions;
use super::entity::ConfigEntitySelector;
use crate::java_order::{java_hash, map_order};
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tool_error::{ToolError, ToolResult};
use client::join::join;
use client::terminal;
use client::{ListConfigResourcesRequest, ToolClientError, ToolClusterClient};

/// The operation that sets a value.
pub const SET: i8 = 0;
/// The operation that deletes a value.
pub const DELETE: i8 = 1;

/// A type of resource with its code in requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigResourceKind {
    Topic = 2,
    Broker = 4,
    BrokerLogger = 8,
    ClientMetrics = 16,
    Group = 32,
}

type ResourceConfigEntry = DescribeConfigsResourceResult<'static>;

impl ConfigResourceKind {
    /// Returns the source of values set with this tool; `None` if all sources are to be printed.
    fn own_source(self, name: &str) -> Option<i8> {
        match self {
            ConfigResourceKind::Topic => Some(1),
            ConfigResourceKind::Broker if name.is_empty() => Some(3),
            ConfigResourceKind::Broker => Some(2),
            ConfigResourceKind::BrokerLogger => None,
            ConfigResourceKind::ClientMetrics => Some(7),
            ConfigResourceKind::Group => Some(8),
        }
    }

    /// Returns the broker to send requests to; `None` for any broker.
    fn broker(self, name: &str) -> Option<i32> {
        match self {
            ConfigResourceKind::Broker | ConfigResourceKind::BrokerLogger => name.parse().ok(),
            ConfigResourceKind::Topic
            | ConfigResourceKind::ClientMetrics
            | ConfigResourceKind::Group => None,
        }
    }
}

/// Prints the settings of a resource, or of all resources of the type.
pub fn describe(
    client: &mut ToolClusterClient,
    resource: ConfigResourceKind,
    entity: &ConfigEntitySelector,
    options: &ConfigCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let (plural, singular) = (entity.kind.plural(), entity.kind.singular());
    let names = match &entity.name {
        Some(name) => vec![name.to_owned()],
        None => all_of(client, resource)?,
    };
    let is_only = names.len() == 1;
    let mut rows = Vec::new();
    let bar =
        ToolProgressBar::beside_output("Describing", ProgressBarUnit::Items, names.len() as u64);
    for name in bar.counting(names) {
        if !options.output.is_json() {
            let which = if options.all { "All" } else { "Dynamic" };
            match name.as_str() {
                "" => writeln!(out, "Default configs for {plural} in the cluster are:")?,
                name => writeln!(
                    out,
                    "{which} configs for {singular} {} are:",
                    terminal::cell(name)
                )?,
            }
        }
        let settings = match settings(client, resource, &name, options.all) {
            Err(ToolError::Client(error))
                if !is_only && resource.broker(&name).is_some() && error.is_unavailable() =>
            {
                let what = format!("The configs of broker {name} are not known");
                client.warn_lacking(&what, &error);
                continue;
            }
            settings => settings?,
        };
        if options.output.is_json() {
            let configs: Vec<Value> = settings.iter().map(json_of).collect();
            rows.push(json!({"entityType": plural, "entityName": name, "configs": configs}));
            continue;
        }
        for setting in settings {
            let value = setting.value.as_deref().unwrap_or("null");
            let synonyms = setting.synonyms.iter().map(|synonym| {
                let value = synonym.value.as_deref().unwrap_or("null");
                format!("{}:{}={value}", source_name(synonym.source), synonym.name)
            });
            writeln!(
                out,
                "  {}={} sensitive={} synonyms={{{}}}",
                terminal::cell(&setting.name),
                terminal::cell(value),
                setting.is_sensitive,
                terminal::cell(&join(synonyms, ", "))
            )?;
        }
    }
    if options.output.is_json() {
        writeln!(out, "{}", json!(rows))?;
    }
    ToolError::if_incomplete(client)
}

/// Sets and deletes settings of a resource.
pub fn alter(
    client: &mut ToolClusterClient,
    resource: ConfigResourceKind,
    name: &str,
    additions: &BTreeMap<String, String>,
    deletions: &[String],
) -> ToolResult {
    let old = settings(client, resource, name, false)?;
    let is_old = |key: &str| old.iter().any(|setting| setting.name == key);
    let mut unknown: Vec<&String> = deletions.iter().collect();
    let mut what = "config";
    if resource == ConfigResourceKind::BrokerLogger {
        what = "broker logger";
        unknown.extend(additions.keys());
    }
    unknown.retain(|key| !is_old(key));
    if !unknown.is_empty() {
        let unknown = join(unknown, ",");
        return Err(ToolError::message(format!("Invalid {what}(s): {unknown}")));
    }
    let set = additions.iter().map(|(key, value)| AlterableConfig {
        name: key.as_str().into(),
        config_operation: SET,
        value: Some(value.as_str().into()),
    });
    let removed = deletions.iter().map(|key| AlterableConfig {
        name: key.as_str().into(),
        config_operation: DELETE,
        value: Some("".into()),
    });
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: resource as i8,
            resource_name: name.into(),
            configs: set.chain(removed).collect(),
        }],
        validate_only: false,
    };
    client.change(|client| {
        let response = match resource.broker(name) {
            Some(broker) => client.send_to_broker(broker, &request)?,
            None => client.send_towards_quorum_leader(&request)?,
        };
        let results = response.responses.into_iter();
        let outcomes = results.map(|result| (result.error_code, result.error_message));
        Ok(outcomes.collect())
    })?;
    Ok(())
}

/// Returns the settings of a resource, sorted by name: all, or only those set with this tool.
fn settings(
    client: &mut ToolClusterClient,
    resource: ConfigResourceKind,
    name: &str,
    all: bool,
) -> ToolResult<Vec<ResourceConfigEntry>> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: resource as i8,
            resource_name: name.into(),
            configuration_keys: None,
        }],
        include_synonyms: true,
        include_documentation: false,
    };
    let response = client.retry(|client| match resource.broker(name) {
        Some(broker) => client.send_to_broker(broker, &request),
        None => client.send_towards_quorum_leader(&request),
    })?;
    let mut settings = Vec::new();
    for result in response.results {
        ToolClientError::check(result.error_code, result.error_message)?;
        settings.extend(result.configs);
    }
    if let Some(source) = resource.own_source(name).filter(|_| !all) {
        settings.retain(|setting| setting.config_source == source);
    }
    settings.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(settings)
}

fn all_of(client: &mut ToolClusterClient, resource: ConfigResourceKind) -> ToolResult<Vec<String>> {
    Ok(match resource {
        ConfigResourceKind::Topic => {
            let topics = client.all_topics()?.into_iter().map(|topic| topic.name);
            map_order(topics, |name| java_hash(name))
        }
        ConfigResourceKind::Broker | ConfigResourceKind::BrokerLogger => {
            client.retry(ToolClusterClient::refresh)?;
            let ids = client.broker_ids().into_iter().map(|id| id.to_string());
            ids.chain([String::new()]).collect()
        }
        ConfigResourceKind::Group => {
            let groups = client.list_all_groups(&[], &[])?.into_iter();
            let mut names: BTreeSet<String> = groups.map(|it| it.group_id.into_owned()).collect();
            // A group can have settings without existing.
            if client.supports::<ListConfigResourcesRequest>(1)? {
                let resource_types = vec![resource as i8];
                let request = ListClientMetricsResourcesRequest { resource_types };
                let response = client.retry_at_any(&ListConfigResourcesRequest(request))?;
                match ToolClientError::check(response.error_code, None) {
                    Ok(()) => names.extend(
                        response
                            .config_resources
                            .into_iter()
                            .map(|it| it.resource_name.into_owned()),
                    ),
                    Err(error) => client.warn_lacking(
                        "The configs of groups that do not exist are not known",
                        &error,
                    ),
                }
            }
            map_order(names, |id| java_hash(id))
        }
        ConfigResourceKind::ClientMetrics => {
            let request = ListClientMetricsResourcesRequest::default();
            let response = client.retry_at_any(&request)?;
            ToolClientError::check(response.error_code, None)?;
            let names = response.config_resources.into_iter();
            names
                .map(|resource| resource.resource_name.into_owned())
                .collect()
        }
    })
}

fn json_of(setting: &ResourceConfigEntry) -> Value {
    let synonyms = setting.synonyms.iter().map(|synonym| {
        json!({
            "source": source_name(synonym.source),
            "name": synonym.name,
            "value": synonym.value,
        })
    });
    json!({
        "name": setting.name,
        "value": setting.value,
        "source": source_name(setting.config_source),
        "sensitive": setting.is_sensitive,
        "readOnly": setting.read_only,
        "synonyms": synonyms.collect::<Vec<Value>>(),
    })
}

fn source_name(source: i8) -> &'static str {
    match source {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}
