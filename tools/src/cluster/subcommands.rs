//! The subcommands of `chiplog cluster`. Those that kafka-cluster has too are here, with its flags and lines.

use std::io::Write;

use clap::{Args, Subcommand};
use client::{ClientResult, ToolClientError, ToolClusterClient};
use protocol::api::ApiKey;
use protocol::messages::metadata::MetadataRequest;
use protocol::messages::unregister_broker::UnregisterBrokerRequest;
use serde_json::json;

use super::list_endpoints::{self, ListedNodes};
use super::{CLIENT_ID, add_user, init, install, retire};
use crate::broker_api_versions;
use crate::connection_options::{BrokerOrControllerConnectionOptions, ToolOutputFormatOptions};
use crate::metadata_quorum::unregister_controller;
use crate::tool_error::ToolResult;

#[derive(Subcommand)]
pub enum ClusterToolSubcommand {
    /// Write the settings, certificates and passwords of a secured cluster, or those of further nodes.
    Init(init::InitOptions),
    /// On the machine of a node: format its log directories, and install its file of `init`.
    Install(install::InstallOptions),
    /// Create the user of an application, with its rights and its file of client properties.
    AddUser(add_user::AddUserOptions),
    /// Take a node out of the cluster: move its replicas away, remove it from the voters, and unregister it.
    Retire(retire::RetireOptions),
    /// Print the id of the cluster.
    ClusterId(ClusterToolConnectionOptions),
    /// Print the addresses of the brokers, or with --bootstrap-controller those of the controllers.
    ListEndpoints {
        #[command(flatten)]
        connection: ClusterToolConnectionOptions,
        /// Also the brokers that are registered but fenced. Needs a broker of Kafka 4.
        #[arg(long, conflicts_with = "bootstrap_controller")]
        include_fenced_brokers: bool,
    },
    /// Remove a broker that has been stopped for good from a KRaft cluster, so that it gets no new replicas.
    Unregister {
        #[command(flatten)]
        connection: ClusterToolConnectionOptions,
        /// The id of the broker.
        #[arg(long, short)]
        id: i32,
    },
    /// Remove the registration of a controller that has been stopped for good, so that it no longer limits the feature levels.
    UnregisterController {
        #[command(flatten)]
        connection: ClusterToolConnectionOptions,
        /// The id of the controller.
        #[arg(long, short)]
        id: i32,
    },
    /// Print the versions of requests that each broker supports, or with --bootstrap-controller each controller.
    ApiVersions(ClusterToolConnectionOptions),
}

/// The connection options of the other tools, under kafka-cluster's names.
#[derive(Args)]
#[command(
    mut_arg("bootstrap_server", |option| option.short('b')),
    mut_arg("bootstrap_controller", |option| option.short('C')),
    mut_arg("command_config", |option| option.short('c').long("config").visible_alias("command-config"))
)]
pub struct ClusterToolConnectionOptions {
    #[command(flatten)]
    connect: BrokerOrControllerConnectionOptions,
}

pub fn run(
    command: &ClusterToolSubcommand,
    output: &ToolOutputFormatOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let (line, object) = match command {
        ClusterToolSubcommand::Init(options) => return init::run(options, out),
        ClusterToolSubcommand::Install(options) => return install::run(options, out),
        ClusterToolSubcommand::AddUser(options) => return add_user::run(options, out),
        ClusterToolSubcommand::Retire(options) => return retire::run(options, out),
        ClusterToolSubcommand::ClusterId(connection) => {
            let id = connection.connect.client(CLIENT_ID)?.retry(cluster_id)?;
            let line = match &id {
                Some(id) => format!("Cluster ID: {id}"),
                None => "No cluster ID found. The Kafka version is probably too old.".to_owned(),
            };
            (line, json!({"clusterId": id}))
        }
        ClusterToolSubcommand::ListEndpoints {
            connection,
            include_fenced_brokers,
        } => {
            let which = match (
                connection.connect.has_bootstrap_controller(),
                include_fenced_brokers,
            ) {
                (true, _) => ListedNodes::Controllers,
                (false, true) => ListedNodes::AllBrokers,
                (false, false) => ListedNodes::UnfencedBrokers,
            };
            return list_endpoints::run(
                &mut connection.connect.client(CLIENT_ID)?,
                which,
                output,
                out,
            );
        }
        ClusterToolSubcommand::Unregister { connection, id } => {
            let is_supported = unregister(&mut connection.connect.client(CLIENT_ID)?, *id)?;
            let line = match is_supported {
                true => format!("Broker {id} is no longer registered."),
                false => {
                    "The target cluster does not support the broker unregistration API.".to_owned()
                }
            };
            (line, json!({"broker": id, "unregistered": is_supported}))
        }
        ClusterToolSubcommand::UnregisterController { connection, id } => {
            unregister_controller(&mut connection.connect.client(CLIENT_ID)?, *id)?;
            let line = format!("Controller {id} is no longer registered.");
            (line, json!({"controller": id, "unregistered": true}))
        }
        ClusterToolSubcommand::ApiVersions(connection) => {
            let mut client = connection.connect.client(CLIENT_ID)?;
            let nodes = client.retry(ToolClusterClient::describe_cluster)?.brokers;
            return broker_api_versions::print(&mut client, nodes, " isFenced: false", output, out);
        }
    };
    match output.is_json() {
        true => writeln!(out, "{object}")?,
        false => writeln!(out, "{line}")?,
    }
    Ok(())
}

fn cluster_id(client: &mut ToolClusterClient) -> ClientResult<Option<String>> {
    let id = match client.describe_cluster() {
        // Brokers before Kafka 2.8 do not have DescribeCluster.
        Err(ToolClientError::Unsupported { .. }) => {
            let request = MetadataRequest {
                topics: Some(Vec::new()),
                allow_auto_topic_creation: true,
                ..Default::default()
            };
            client.send_to_any(&request)?.cluster_id
        }
        response => Some(response?.cluster_id),
    };
    Ok(id.map(String::from))
}

/// Returns false if the cluster does not have the API, as with ZooKeeper, where a registration ends with its session.
pub(super) fn unregister(client: &mut ToolClusterClient, broker_id: i32) -> ClientResult<bool> {
    let result = client.retry(|client| {
        let response = client.send_towards_quorum_leader(&UnregisterBrokerRequest { broker_id })?;
        ToolClientError::check(response.error_code, response.error_message)
    });
    match result {
        Err(ToolClientError::Unsupported {
            key: ApiKey::UnregisterBroker,
            ..
        }) => Ok(false),
        result => result.map(|()| true),
    }
}
