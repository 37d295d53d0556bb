//! `chiplog cluster retire`: takes a node out of its cluster for good.
//!
//! It cordons the broker, moves its replicas away, removes it from the voters, waits until it is stopped, and unregisters
//! it. Each step starts from the state of the cluster, so the command can be repeated after an interruption.
//!
//! Invariant: nothing changes unless both the replicas and the vote can go elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use clap::Args;
use client::backoff::pause;
use client::{ClientResult, ToolClientError, ToolClusterClient, note};
use controller::cordons::CORDONED_LOG_DIRS;
use protocol::balancer::State;
use protocol::error::ErrorCode;
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::messages::metadata::MetadataRequest;

use super::CLIENT_ID;
use super::subcommands::unregister;
use crate::configs::resources::{ConfigResourceKind, DELETE, SET};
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
    /// Keep the node after all: cancel the moves in progress, remove their throttles, and end its cordon.
    #[arg(long, conflicts_with_all = ["throttle", "no_wait", "dry_run", "controller", "force"])]
    cancel: bool,
}

pub fn run(options: &RetireOptions, out: &mut dyn Write) -> ToolResult {
    let (client, id) = (&mut options.connect.client(CLIENT_ID)?, options.id);
    if options.cancel {
        return cancel(client, id, out);
    }
    let mut drain = Drain::plan(client, id)?;
    let voter = plan_voter(client, &drain.open_brokers(), options)?;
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
    // Later plans have what the broker has got meanwhile.
    loop {
        let (has_moves, open) = (drain.partitions() > 0, drain.open_brokers());
        drain.execute(client, options.throttle, out)?;
        if has_moves {
            note!("Looking for further replicas of broker {id}.");
        } else if let Some(voter) = plan_voter(client, &open, options)? {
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
        drain = Drain::plan(client, id)?;
    }
    match unregister_node(client, id)? || has_duties || is_running {
        true if is_running => writeln!(out, "Node {id} is retired.")?,
        // It may be a controller without the role of a broker.
        true => writeln!(
            out,
            "Node {id} is retired. Stop it if it runs, and keep it from starting again."
        )?,
        false => writeln!(out, "The cluster has no node {id}.")?,
    }
    ToolError::if_incomplete(client)
}

fn cancel(client: &mut ToolClusterClient, id: i32, out: &mut dyn Write) -> ToolResult {
    Drain::cancel(client, id, out)?;
    match set_cordon(client, id, None) {
        Err(ToolClientError::NoSuchBroker(_)) => Err(ToolError::message(format!(
            "Broker {id} does not run, so its cordon stays. Start it, and repeat the command."
        ))),
        // With that code the cluster has no cordons.
        Err(error) if error.code() != Some(ErrorCode::InvalidConfig) => Err(error.into()),
        _ => ToolError::if_incomplete(client),
    }
}

/// A cluster with ZooKeeper has no quorum.
fn plan_voter(
    client: &mut ToolClusterClient,
    open: &BTreeSet<i32>,
    options: &RetireOptions,
) -> ToolResult<Option<VoterRetirement>> {
    let quorum = match client.retry(ToolClusterClient::describe_quorum) {
        Err(ToolClientError::Unsupported { .. }) => return Ok(None),
        quorum => quorum?,
    };
    let brokers = (&running_brokers(client)?, open);
    VoterRetirement::plan(client, &quorum, options.id, brokers, &options.voters)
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
fn cordon(client: &mut ToolClusterClient, id: i32) -> ToolResult {
    match set_cordon(client, id, Some("*")) {
        // It has just stopped.
        Err(ToolClientError::NoSuchBroker(_)) => Ok(()),
        Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => {
            let cluster = client.retry(ToolClusterClient::describe_cluster)?;
            if cluster.chiplog_balancer != State::Off as i8 {
                return Err(ToolError::message(format!(
                    "Broker {id} cannot be cordoned, so the balancer would fill it again: {error}\nUpgrade \
                     metadata.version, or set chiplog.balance.enable=false until the node is retired."
                )));
            }
            note!("Broker {id} cannot be cordoned, so new replicas are moved too: {error}");
            Ok(())
        }
        result => Ok(result?),
    }
}

fn set_cordon(client: &mut ToolClusterClient, id: i32, value: Option<&str>) -> ClientResult {
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: ConfigResourceKind::Broker as i8,
            resource_name: id.to_string().into(),
            configs: vec![AlterableConfig {
                name: CORDONED_LOG_DIRS.into(),
                config_operation: if value.is_some() { SET } else { DELETE },
                value: value.map(Into::into),
            }],
        }],
        validate_only: false,
    };
    let mut results = client.retry_at_broker(id, &request)?.responses.into_iter();
    results.try_for_each(|it| ToolClientError::check(it.error_code, it.error_message))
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
