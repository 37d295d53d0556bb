//! `chiplog cluster retire`: takes a node out of its cluster for good.
//!
//! It cordons the broker, moves its replicas away, removes it from the voters, waits until it is stopped, and unregisters
//! it. Each step starts from the state of the cluster, so the command can be repeated after an interruption.
//!
//! Invariant: nothing changes unless both the replicas and the vote can go elsewhere.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use clap::Args;
use client::backoff::pause;
use client::{ClientResult, ToolClientError, ToolClusterClient, note};
use controller::cordons::CORDONED_LOG_DIRS;
use protocol::error::ErrorCode;
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::messages::metadata::MetadataRequest;

use super::CLIENT_ID;
use super::subcommands::unregister;
use crate::configs::resources::{ConfigResourceKind, SET};
use crate::connection_options::ToolConnectionOptions;
use crate::metadata_quorum::{VoterOptions, VoterRetirement, unregister_controller};
use crate::reassign_partitions::Drain;
use crate::tool_error::{ToolError, ToolResult};

const POLL_PAUSE: Duration = Duration::from_millis(500);

/// The options of `retire`.
#[derive(Args)]
pub struct RetireOptions {
    /// The id of the node.
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// The limit of the copying, in bytes a second for each broker. By default it is 50 MB/s more than the moving
    /// partitions need for their new records.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(i64).range(1000..))]
    throttle: Option<i64>,
    #[command(flatten)]
    voters: VoterOptions,
    /// End when the node may be stopped, and do not wait for that. Repeat the command afterwards.
    #[arg(long)]
    no_wait: bool,
    /// Only check, and print what would be done.
    #[arg(long)]
    dry_run: bool,
}

pub fn run(options: &RetireOptions, out: &mut dyn Write) -> ToolResult {
    let (client, id) = (&mut options.connect.client(CLIENT_ID)?, options.id);
    let (mut drain, voter) = (Drain::plan(client, id)?, plan_voter(client, options)?);
    let is_running = running_brokers(client)?.contains_key(&id);
    let has_duties = drain.partitions() > 0 || voter.is_some();
    if drain.partitions() > 0 {
        drain.print_summary()?;
    }
    if options.dry_run {
        writeln!(out, "DRY RUN of moving {} partition(s)", drain.partitions())?;
        return voter.map_or(Ok(()), |it| it.print_dry_run(out));
    }
    if is_running {
        cordon(client, id)?;
    }
    // The first plan may be empty and have throttles to remove. Later ones have what the broker has got meanwhile.
    if has_duties || is_running {
        drain.execute(client, options.throttle, out)?;
    }
    loop {
        drain = Drain::plan(client, id)?;
        if drain.partitions() > 0 {
            drain.execute(client, options.throttle, out)?;
        } else if let Some(voter) = plan_voter(client, options)? {
            voter.execute(client, out)?;
        } else if !running_brokers(client)?.contains_key(&id) {
            break;
        } else {
            writeln!(
                out,
                "Node {id} has no replicas and no vote. Stop it now, and keep it from starting again."
            )?;
            if options.no_wait {
                return ToolError::if_incomplete(client);
            }
            out.flush()?;
            wait_until_stopped(client, id)?;
        }
    }
    match unregister_node(client, id)? || has_duties || is_running {
        true => writeln!(out, "Node {id} is retired.")?,
        false => writeln!(out, "The cluster has no node {id}.")?,
    }
    ToolError::if_incomplete(client)
}

/// A cluster with ZooKeeper has no quorum.
fn plan_voter(
    client: &mut ToolClusterClient,
    options: &RetireOptions,
) -> ToolResult<Option<VoterRetirement>> {
    let quorum = match client.retry(ToolClusterClient::describe_quorum) {
        Err(ToolClientError::Unsupported { .. }) => return Ok(None),
        quorum => quorum?,
    };
    let racks = running_brokers(client)?;
    VoterRetirement::plan(client, &quorum, (options.id, &racks), &options.voters)
}

/// With their racks.
fn running_brokers(client: &mut ToolClusterClient) -> ClientResult<BTreeMap<i32, Option<String>>> {
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        ..Default::default()
    };
    let brokers = client.retry_at_any(&request)?.brokers.into_iter();
    Ok((brokers.map(|it| (it.node_id, it.rack.map(String::from)))).collect())
}

/// Keeps new topics and the balancer off the broker, also if it is started again by mistake.
fn cordon(client: &mut ToolClusterClient, id: i32) -> ClientResult {
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: ConfigResourceKind::Broker as i8,
            resource_name: id.to_string().into(),
            configs: vec![AlterableConfig {
                name: CORDONED_LOG_DIRS.into(),
                config_operation: SET,
                value: Some("*".into()),
            }],
        }],
        validate_only: false,
    };
    let mut results = client.retry_at_broker(id, &request)?.responses.into_iter();
    match results.try_for_each(|it| ToolClientError::check(it.error_code, it.error_message)) {
        Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => {
            note!("Broker {id} cannot be cordoned, so new replicas are moved too: {error}");
            Ok(())
        }
        result => result,
    }
}

fn wait_until_stopped(client: &mut ToolClusterClient, id: i32) -> ClientResult {
    note!("Waiting until node {id} has stopped.");
    while running_brokers(client)?.contains_key(&id) {
        pause(POLL_PAUSE);
    }
    Ok(())
}

/// Returns whether it was registered.
fn unregister_node(client: &mut ToolClusterClient, id: i32) -> ClientResult<bool> {
    let was_broker = match unregister(client, id) {
        Err(error) if error.code() == Some(ErrorCode::BrokerIdNotRegistered) => false,
        result => result?,
    };
    match unregister_controller(client, id) {
        Ok(()) => Ok(true),
        // Before metadata.version 4.4-IV2 the registration of a controller stays.
        Err(ToolClientError::Unsupported { .. }) => Ok(was_broker),
        Err(error) => match error.code() {
            Some(ErrorCode::ControllerIdNotRegistered | ErrorCode::UnsupportedVersion) => {
                Ok(was_broker)
            }
            _ => Err(error),
        },
    }
}
