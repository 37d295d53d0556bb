//! Describes and alters settings of topics, brokers, loggers of brokers, and client metrics.

use std::collections::BTreeMap;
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
use crate::client::{ClientError, ClusterClient};
use crate::failure::ToolError;
use crate::java_order::{java_hash, map_order};

/// The operation that sets a value.
const SET: i8 = 0;
/// The operation that deletes a value.
const DELETE: i8 = 1;

/// A type of resource with its code in requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigResourceKind {
    Topic = 2,
    Broker = 4,
    BrokerLogger = 8,
    ClientMetrics = 16,
}

type ResourceConfigEntry = DescribeConfigsResourceResult<'static>;

impl ConfigResourceKind {
    fn plural(self) -> &'static str {
        match self {
            ConfigResourceKind::Topic => "topics",
            ConfigResourceKind::Broker => "brokers",
            ConfigResourceKind::BrokerLogger => "broker-loggers",
            ConfigResourceKind::ClientMetrics => "client-metrics",
        }
    }

    fn singular(self) -> &'static str {
        let plural = self.plural();
        &plural[..plural.len() - 1]
    }

    /// Returns the source of values set with this tool; `None` if all sources are to be printed.
    fn own_source(self, name: &str) -> Option<i8> {
        match self {
            ConfigResourceKind::Topic => Some(1),
            ConfigResourceKind::Broker if name.is_empty() => Some(3),
            ConfigResourceKind::Broker => Some(2),
            ConfigResourceKind::BrokerLogger => None,
            ConfigResourceKind::ClientMetrics => Some(7),
        }
    }

    /// Returns the broker to send requests to; `None` for any broker.
    fn broker(self, name: &str) -> Option<i32> {
        match self {
            ConfigResourceKind::Broker | ConfigResourceKind::BrokerLogger => name.parse().ok(),
            ConfigResourceKind::Topic | ConfigResourceKind::ClientMetrics => None,
        }
    }
}

/// Prints the settings of a resource, or of all resources of the type.
pub fn describe(
    client: &mut ClusterClient,
    resource: ConfigResourceKind,
    name: Option<&str>,
    options: &ConfigCommandOptions,
    out: &mut dyn Write,
) -> Result<(), ToolError> {
    let names = match name {
        Some(name) => vec![name.to_owned()],
        None => all_of(client, resource)?,
    };
    let is_only = names.len() == 1;
    let mut rows = Vec::new();
    for name in names {
        if !options.output.is_json() {
            let plural = resource.plural();
            let which = if options.all { "All" } else { "Dynamic" };
            match name.as_str() {
                "" => writeln!(out, "Default configs for {plural} in the cluster are:")?,
                name => writeln!(
                    out,
                    "{which} configs for {} {name} are:",
                    resource.singular()
                )?,
            }
        }
        let settings = match settings(client, resource, &name, options.all) {
            Err(ToolError::Client(error))
                if !is_only && resource.broker(&name).is_some() && error.is_unavailable() =>
            {
                client.warn_lacking(
                    &format!("The configs of broker {name} are not known"),
                    &error,
                );
                continue;
            }
            settings => settings?,
        };
        if options.output.is_json() {
            let configs: Vec<Value> = settings.iter().map(json_of).collect();
            let kind = resource.plural();
            rows.push(json!({"entityType": kind, "entityName": name, "configs": configs}));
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
                "  {}={value} sensitive={} synonyms={{{}}}",
                setting.name,
                setting.is_sensitive,
                synonyms.collect::<Vec<String>>().join(", ")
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
    client: &mut ClusterClient,
    resource: ConfigResourceKind,
    name: &str,
    additions: &BTreeMap<String, String>,
    deletions: &[String],
) -> Result<(), ToolError> {
    let old = settings(client, resource, name, false)?;
    let is_old = |key: &str| old.iter().any(|setting| setting.name == key);
    let unknown = deletions.iter().filter(|key| !is_old(key));
    let mut unknown: Vec<&str> = unknown.map(String::as_str).collect();
    let mut what = "config";
    if resource == ConfigResourceKind::BrokerLogger {
        what = "broker logger";
        unknown.extend(
            additions
                .keys()
                .map(String::as_str)
                .filter(|key| !is_old(key)),
        );
    }
    if !unknown.is_empty() {
        return Err(ToolError::message(format!(
            "Invalid {what}(s): {}",
            unknown.join(",")
        )));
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
            None => client.send_to_any(&request)?,
        };
        let results = response.responses.into_iter();
        let outcomes = results.map(|result| (result.error_code, result.error_message));
        Ok(outcomes.collect())
    })?;
    Ok(())
}

/// Returns the settings of a resource, sorted by name: all, or only those set with this tool.
fn settings(
    client: &mut ClusterClient,
    resource: ConfigResourceKind,
    name: &str,
    all: bool,
) -> Result<Vec<ResourceConfigEntry>, ToolError> {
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
        None => client.send_to_any(&request),
    })?;
    let mut settings = Vec::new();
    for result in response.results {
        ClientError::check(result.error_code, result.error_message)?;
        settings.extend(result.configs);
    }
    if let Some(source) = resource.own_source(name).filter(|_| !all) {
        settings.retain(|setting| setting.config_source == source);
    }
    settings.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(settings)
}

fn all_of(
    client: &mut ClusterClient,
    resource: ConfigResourceKind,
) -> Result<Vec<String>, ToolError> {
    Ok(match resource {
        ConfigResourceKind::Topic => {
            let topics = client.all_topics()?.into_iter().map(|topic| topic.name);
            map_order(topics.collect(), 16, |name: &String| java_hash(name))
        }
        ConfigResourceKind::Broker | ConfigResourceKind::BrokerLogger => {
            client.retry(ClusterClient::refresh)?;
            let ids = client.broker_ids().into_iter().map(|id| id.to_string());
            ids.chain([String::new()]).collect()
        }
        ConfigResourceKind::ClientMetrics => {
            let request = ListClientMetricsResourcesRequest {};
            let response = client.retry(|client| client.send_to_any(&request))?;
            ClientError::check(response.error_code, None)?;
            let names = response.client_metrics_resources.into_iter();
            names.map(|resource| resource.name.into_owned()).collect()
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
        8 => "GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}
