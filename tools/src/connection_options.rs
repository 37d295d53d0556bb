//! The options of all tools that connect to a cluster: its address, the properties of the client
//! and the output format.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use config::is_known_key;
use protocol::config_values::ValidatedConfigValues;
use security::properties_file::ConfigKeySourceLocations;

use crate::input_file;
use crate::tool_error::{ToolError, ToolResult};
use client::note;
use client::{
    BootstrapEndpointType, ToolClientError, ToolClientSettings, ToolClusterClient,
    known_properties, unknown,
};

/// A short timeout of calls shortens that of a single response to no less than this.
const REQUEST_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// The address of the cluster and the properties of the client.
#[derive(Args)]
pub struct ToolConnectionOptions {
    /// The server(s) to connect to in the form HOST1:PORT1,HOST2:PORT2. By default $CHIPLOG_BOOTSTRAP_SERVER, or
    /// bootstrap.servers of the client's file.
    #[arg(long, value_name = "server(s) to connect to")]
    bootstrap_server: Option<String>,
    /// Property file containing configs of the client, such as security.protocol, ssl.* and sasl.*. By default
    /// $CHIPLOG_COMMAND_CONFIG.
    #[arg(long, value_name = "property file")]
    command_config: Option<PathBuf>,
}

impl ToolConnectionOptions {
    pub fn has_bootstrap_server(&self) -> bool {
        self.bootstrap_server.is_some()
    }

    pub fn bootstrap_server(&self) -> ToolResult<&str> {
        required(self.bootstrap_server.as_deref(), "bootstrap-server")
    }

    pub fn command_config(&self) -> Option<&Path> {
        self.command_config.as_deref()
    }

    /// Creates a client. `client_id` is the default of `client.id`.
    pub fn client(&self, client_id: &str) -> ToolResult<ToolClusterClient> {
        self.client_with(client_id, None)
    }

    /// Like [`ToolConnectionOptions::client`], with a `limit` instead of `default.api.timeout.ms`.
    pub fn client_with(
        &self,
        client_id: &str,
        limit: Option<Duration>,
    ) -> ToolResult<ToolClusterClient> {
        self.client_of(self.bootstrap_server()?, client_id, limit, |_| false)
    }

    /// `is_foreign_key` finds the properties that are meant for another program.
    fn client_of(
        &self,
        bootstrap: &str,
        client_id: &str,
        limit: Option<Duration>,
        is_foreign_key: fn(&str) -> bool,
    ) -> ToolResult<ToolClusterClient> {
        let (properties, origins) =
            input_file::properties_with_origins(self.command_config.as_deref())?;
        let values =
            ValidatedConfigValues::new(input_file::resolved(properties), known_properties::common)?;
        let mut settings = settings_beside(is_foreign_key, &values, &origins, client_id)?;
        if let Some(limit) = limit {
            (settings.api_timeout, settings.election_timeout) = (limit, limit);
        }
        let longest = settings.api_timeout.max(REQUEST_TIMEOUT_MIN);
        settings.request_timeout = settings.request_timeout.min(longest);
        Ok(ToolClusterClient::new(bootstrap, settings)?)
    }
}

/// The options of the tools that can also connect to the controllers of a KRaft cluster (KIP-919).
#[derive(Args)]
#[command(mut_arg("bootstrap_server", |option| option.help("The brokers to connect to in the form HOST1:PORT1,HOST2:PORT2")))]
pub struct BrokerOrControllerConnectionOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// The controllers to connect to, in place of brokers.
    #[arg(long, value_name = "controller(s) to connect to")]
    bootstrap_controller: Option<String>,
}

impl BrokerOrControllerConnectionOptions {
    pub fn has_bootstrap_controller(&self) -> bool {
        self.bootstrap_controller.is_some()
    }

    pub fn has_bootstrap_server(&self) -> bool {
        self.connect.has_bootstrap_server()
    }

    pub fn command_config(&self) -> Option<&Path> {
        self.connect.command_config()
    }

    /// Creates a client. `client_id` is the default of `client.id`.
    pub fn client(&self, client_id: &str) -> ToolResult<ToolClusterClient> {
        self.client_beside(|_| false, client_id)
    }

    /// Like [`Self::client`], where `--command-config` is a node's `server.properties` too.
    pub fn client_with_node_file(&self, client_id: &str) -> ToolResult<ToolClusterClient> {
        self.client_beside(is_known_key, client_id)
    }

    fn client_beside(
        &self,
        is_foreign_key: fn(&str) -> bool,
        client_id: &str,
    ) -> ToolResult<ToolClusterClient> {
        let connect = &self.connect;
        let (bootstrap, endpoint_type) =
            match (&connect.bootstrap_server, &self.bootstrap_controller) {
                (Some(brokers), None) => (brokers, BootstrapEndpointType::Brokers),
                (None, Some(controllers)) => (controllers, BootstrapEndpointType::Controllers),
                (Some(_), Some(_)) | (None, None) => {
                    return Err(ToolError::usage(
                        "Exactly one of --bootstrap-server and --bootstrap-controller is required",
                    ));
                }
            };
        let mut client = connect.client_of(bootstrap, client_id, None, is_foreign_key)?;
        client.set_endpoint_type(endpoint_type);
        Ok(client)
    }
}

/// The output format.
#[derive(Args, Default, PartialEq)]
pub struct ToolOutputFormatOptions {
    /// Print as Kafka's tool does, or as JSON for programs.
    #[arg(long, value_enum, default_value_t = OutputFormat::Text, global = true)]
    output: OutputFormat,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
enum OutputFormat {
    #[default]
    Text,
    Json,
}

impl ToolOutputFormatOptions {
    pub fn is_json(&self) -> bool {
        self.output == OutputFormat::Json
    }
}

/// Returns the timeout for a request to the controller. It is shorter than the client's, so that the response
/// with the partitions that timed out still arrives.
pub fn controller_timeout_ms(client: &ToolClusterClient) -> i32 {
    let timeout = client.settings().request_timeout.as_millis() * 4 / 5;
    i32::try_from(timeout).unwrap_or(i32::MAX)
}

/// Returns the value of a required option.
pub fn required<'a, T: ?Sized>(value: Option<&'a T>, name: &str) -> ToolResult<&'a T> {
    value.ok_or_else(|| ToolError::Usage(format!("Missing required argument \"[{name}]\"")))
}

/// Returns the names of the options that are given.
pub fn given_names<const N: usize>(options: [(&str, bool); N]) -> impl Iterator<Item = &str> {
    let given = options.into_iter().filter(|(_, is_given)| *is_given);
    given.map(|(name, _)| name)
}

/// Reads the settings of a client, and warns about unknown and doubtful properties.
pub fn settings(
    values: &ValidatedConfigValues,
    origins: &ConfigKeySourceLocations,
    client_id: &str,
) -> ToolResult<ToolClientSettings> {
    settings_beside(|_| false, values, origins, client_id)
}

fn settings_beside(
    is_foreign_key: fn(&str) -> bool,
    values: &ValidatedConfigValues,
    origins: &ConfigKeySourceLocations,
    client_id: &str,
) -> ToolResult<ToolClientSettings> {
    let settings = ToolClientSettings::new(values, client_id).map_err(|error| {
        let located = origins.locate(&error.to_string(), "");
        located.map_or(error, ToolClientError::Settings)
    })?;
    for key in unknown(values).filter(|key| !is_foreign_key(key)) {
        note!("WARN The configuration '{key}' was supplied but isn't a known config.");
    }
    for warning in settings.connector.warnings() {
        note!("WARN {warning}");
    }
    Ok(settings)
}

/// Parses `key=value` arguments. The value of a key without `=` is empty.
pub fn key_values(arguments: &[String]) -> BTreeMap<String, String> {
    let pair = |text: &String| {
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        (key.trim().to_owned(), value.to_owned())
    };
    arguments.iter().map(pair).collect()
}
