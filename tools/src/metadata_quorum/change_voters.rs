//! Adds a voter to a dynamic quorum, or removes one. A voter is a node's id with the id of its metadata directory.

use std::fmt;
use std::io::Write;
use std::path::Path;

use clap::Args;
use client::join::join;
use client::{ClientResult, ToolClusterClient, host_and_port};
use config::KraftControllerAdvertisedListener;
use engine::MetaProperties;
use protocol::ids::{BrokerId, Uuid};
use protocol::messages::add_raft_voter::{AddRaftVoterRequest, Listener};
use protocol::messages::remove_raft_voter::RemoveRaftVoterRequest;
use protocol::messages::unregister_controller::UnregisterControllerRequest;

use crate::connection_options::controller_timeout_ms;
use crate::storage::read_settings;
use crate::tool_error::{ToolError, ToolResult};

/// The options of `remove-controller`.
#[derive(Args)]
pub struct RemoveControllerCommandOptions {
    /// The controller's id.
    #[arg(long, short = 'i', value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    controller_id: i32,
    /// The id of its metadata directory, as `describe` prints it.
    #[arg(long, short = 'd', value_name = "ID", allow_hyphen_values = true)]
    controller_directory_id: Uuid,
    /// Only print what would be done.
    #[arg(long)]
    dry_run: bool,
    /// Also remove its registration, as `chiplog cluster unregister-controller` does. Stop the controller first.
    #[arg(long)]
    unregister: bool,
}

/// A controller that is to become a voter.
pub struct NewQuorumVoter {
    pub id: BrokerId,
    pub cluster_id: Option<String>,
    pub directory_id: Uuid,
    pub listeners: Vec<KraftControllerAdvertisedListener>,
}

impl NewQuorumVoter {
    /// Reads the controller's `server.properties`, and the `meta.properties` of its metadata directory.
    pub fn read(file: Option<&Path>) -> ToolResult<NewQuorumVoter> {
        let settings = read_settings(file.ok_or_else(|| {
            ToolError::usage(
                "You must supply the configuration file of the controller you are adding when using \
                 add-controller.",
            )
        })?)?;
        let Some(id) = settings.node_id().filter(|_| settings.is_controller()) else {
            return Err(ToolError::message(
                "--command-config must have node.id, and controller in process.roles. Is this a valid \
                 controller configuration file?",
            ));
        };
        let directory = settings.metadata_directory();
        let name = directory.display();
        let unreadable = |cause: String| {
            ToolError::message(format!(
                "Unable to read meta.properties from {name}: {cause}"
            ))
        };
        let identity = MetaProperties::read(&directory).map_err(|it| unreadable(it.to_string()))?;
        let identity = identity.ok_or_else(|| unreadable("it is not formatted".to_owned()))?;
        let no_id = || ToolError::message(format!("No directory id found in {name}"));
        let listeners = settings.controller_listeners();
        Ok(NewQuorumVoter {
            id,
            directory_id: identity.directory_id.ok_or_else(no_id)?,
            cluster_id: identity.cluster_id,
            listeners: listeners.map_err(ToolError::message_of)?,
        })
    }

    /// Returns once the new set of voters is committed.
    pub fn add(&self, client: &mut ToolClusterClient) -> ClientResult {
        let listeners = self.listeners.iter().map(|it| Listener {
            name: it.name.as_str().into(),
            host: it.host.as_str().into(),
            port: it.port,
        });
        let request = AddRaftVoterRequest {
            // With it, the quorum of another cluster says so instead of waiting for the controller.
            cluster_id: self.cluster_id.as_deref().map(Into::into),
            timeout_ms: controller_timeout_ms(client),
            voter_id: self.id.0,
            voter_directory_id: self.directory_id,
            listeners: listeners.collect(),
            ..Default::default()
        };
        client.change(|client| {
            let response = client.send_towards_quorum_leader(&request)?;
            Ok(vec![(response.error_code, response.error_message)])
        })
    }
}

impl fmt::Display for NewQuorumVoter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoints = self.listeners.iter();
        let endpoints = endpoints
            .map(|it| format!("{}://{}", it.name, host_and_port(&it.host, it.port.into())));
        let (id, directory, endpoints) = (self.id, self.directory_id, join(endpoints, ", "));
        write!(
            f,
            "controller {id} with directory id {directory} and endpoints: {endpoints}"
        )
    }
}

pub fn remove(
    client: &mut ToolClusterClient,
    options: &RemoveControllerCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let (id, directory) = (options.controller_id, options.controller_directory_id);
    if !options.dry_run {
        remove_voter(client, id, directory)?;
    }
    let verb = if options.dry_run {
        "DRY RUN of removing"
    } else {
        "Removed"
    };
    // The line has two blanks, as in Kafka up to 4.3.
    writeln!(
        out,
        "{verb}  KRaft controller {id} with directory id {directory}"
    )?;
    if options.unregister && options.dry_run {
        writeln!(out, "DRY RUN of unregistering KRaft controller {id}")?;
    } else if options.unregister {
        unregister_controller(client, id).map_err(|error| {
            ToolError::message(format!(
                "Failed to unregister controller {id}: {error}
To try that again, run `chiplog cluster unregister-controller --id {id}`."
            ))
        })?;
        writeln!(out, "Unregistered KRaft controller {id}")?;
    }
    Ok(())
}

/// Returns once the new set of voters is committed.
pub fn remove_voter(client: &mut ToolClusterClient, id: i32, directory: Uuid) -> ClientResult {
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id,
        voter_directory_id: directory,
    };
    client.change(|client| {
        let response = client.send_towards_quorum_leader(&request)?;
        Ok(vec![(response.error_code, response.error_message)])
    })
}

/// Removes a controller's registration (KIP-1312).
pub fn unregister_controller(client: &mut ToolClusterClient, controller_id: i32) -> ClientResult {
    let request = UnregisterControllerRequest { controller_id };
    client.change(|client| {
        let response = client.send_towards_quorum_leader(&request)?;
        Ok(vec![(response.error_code, response.error_message)])
    })
}
