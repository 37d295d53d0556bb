//! `metadata-quorum grow`: makes the controllers that are observers voters, and then raises the replicas of existing
//! topics. Each step starts from the state of the cluster, so the command can be repeated after an interruption.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, Instant};

use clap::Args;
use client::backoff::pause;
use client::join::join;
use client::{
    BootstrapEndpointType, ClientResult, MetadataQuorumDescription, ToolClusterClient,
    host_and_port, note,
};
use config::KraftControllerAdvertisedListener;
use protocol::ids::BrokerId;
use protocol::messages::describe_quorum::{Listener, ReplicaState};

use super::change_voters::NewQuorumVoter;
use super::{CLIENT_ID, new_voters};
use crate::connection_options::BrokerOrControllerConnectionOptions;
use crate::reassign_partitions::{ReplicationFactorIncrease, suggest_replication_factor};
use crate::tool_error::{ToolError, ToolResult};

const POLL_PAUSE: Duration = Duration::from_millis(200);
/// An idle node fetches twice a second, so a shorter wait is not worth a line.
const WAIT_REPORTED_AFTER: Duration = Duration::from_secs(2);
/// The controllers' listener is often closed to tools, which is to be reported soon.
const DISCOVERY_TIME_MAX: Duration = Duration::from_secs(10);
/// A controller fetches before it registers, and repeats a failed registration after a second.
const REGISTRATION_TIME_MAX: Duration = Duration::from_secs(3);
/// More brokers than this are no reason for more replicas.
const SUGGESTED_FACTOR_MAX: usize = 3;

/// The host and the port of each controller.
type ControllerAddresses = BTreeMap<i32, (String, u16)>;

/// The id of a controller with its host and port.
pub type NamedController = (i32, (String, u16));

/// The options of `grow`.
#[derive(Args)]
pub struct GrowQuorumCommandOptions {
    /// Add only this controller, which has this address on the controllers' listener. Can be repeated. By default
    /// all registered controllers that are observers are added.
    #[arg(long, value_name = "ID@HOST:PORT", value_parser = parse_controller)]
    controller: Vec<NamedController>,
    /// Then raise the replicas of all partitions to this number, also those of the internal topics.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// The limit of the copying to the new replicas, in bytes a second for each broker.
    #[arg(long, value_name = "BYTES", requires = "replication_factor", value_parser = clap::value_parser!(i64).range(1000..))]
    throttle: Option<i64>,
    /// Accept an even number of voters.
    #[arg(long)]
    force: bool,
    /// Only check, and print what would be done.
    #[arg(long)]
    dry_run: bool,
}

pub fn run(
    connect: &BrokerOrControllerConnectionOptions,
    options: &GrowQuorumCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let client = &mut connect.client(CLIENT_ID)?;
    let factor = options.replication_factor.map(usize::from);
    if let Some(factor) = factor {
        if !connect.has_bootstrap_server() {
            return Err(ToolError::usage(
                "--replication-factor requires --bootstrap-server",
            ));
        }
        // A factor that cannot be reached is reported before any change.
        ReplicationFactorIncrease::plan(client, factor)?;
    }
    add_voters(client, options, out)?;
    let Some(factor) = factor else {
        return match connect.has_bootstrap_server() {
            true => suggest_replication_factor(client, SUGGESTED_FACTOR_MAX, out),
            false => Ok(()),
        };
    };
    let increase = ReplicationFactorIncrease::plan(client, factor)?;
    match options.dry_run {
        true => increase.print_dry_run(out),
        false => increase.execute(client, options.throttle, out),
    }
}

fn add_voters(
    client: &mut ToolClusterClient,
    options: &GrowQuorumCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let quorum = client.retry(ToolClusterClient::describe_quorum)?;
    let mut voters = Vec::from_iter(quorum.voters.iter().map(|it| it.replica_id));
    if (quorum.voters.iter()).any(|it| it.replica_directory_id.is_zero()) {
        let text = "The voters cannot change, because the quorum is not dynamic.";
        return match options.controller.is_empty() && options.replication_factor.is_some() {
            true => Ok(writeln!(out, "{text}")?),
            false => Err(ToolError::message(text)),
        };
    }
    for voter in new_voters::replaced_voters(&quorum) {
        let (id, directory) = (voter.replica_id, voter.replica_directory_id);
        note!(
            "WARN Controller {id} has a new directory, and does not vote. Run remove-controller --controller-id {id} \
             --controller-directory-id {directory}, and repeat this command."
        );
    }
    let (observers, new) = find_new_voters(client, &quorum, &options.controller)?;
    if !options.force {
        new_voters::check_voter_count(voters.len() + new.len()).map_err(ToolError::message_of)?;
    }
    if new.is_empty() {
        writeln!(out, "No controller is waiting to become a voter.")?;
    } else {
        wait_until_caught_up(client, &observers, new_voters::leader_time_ms(&quorum))?;
    }
    for voter in &new {
        if options.dry_run {
            writeln!(out, "DRY RUN of adding {voter}")?;
        } else {
            add(client, voter, &voters)?;
            writeln!(out, "Added {voter}")?;
        }
        voters.push(voter.id.0);
    }
    voters.sort_unstable();
    let verb = if options.dry_run { "would be" } else { "are" };
    Ok(writeln!(out, "The voters {verb} {}.", join(voters, ", "))?)
}

/// Returns the observers to add, and the same nodes as voters.
pub(super) fn find_new_voters<'a>(
    client: &ToolClusterClient,
    quorum: &'a MetadataQuorumDescription,
    named: &[NamedController],
) -> ToolResult<(Vec<&'a ReplicaState>, Vec<NewQuorumVoter>)> {
    let mut addresses = ControllerAddresses::from_iter(named.iter().cloned());
    let mut observers = match addresses.is_empty() {
        true => new_voters::candidates(quorum),
        false => new_voters::named(quorum, &addresses.keys().copied().collect())
            .map_err(ToolError::message_of)?,
    };
    if observers.is_empty() {
        return Ok(Default::default());
    }
    let of_leader = quorum
        .nodes
        .iter()
        .find(|it| it.node_id == quorum.leader_id);
    let listener = of_leader.and_then(|it| it.listeners.first());
    let listener =
        listener.ok_or_else(|| ToolError::message("The quorum does not list its leader."))?;
    if addresses.is_empty() {
        let ids = Vec::from_iter(observers.iter().map(|it| it.replica_id));
        let list = || registered_controllers(client, listener);
        addresses = wait_until_registered(&ids, REGISTRATION_TIME_MAX, list).map_err(|error| {
            ToolError::message(format!(
                "Unable to list the controllers at the leader's listener {}: {error}\nName each new controller with \
                 --controller ID@HOST:PORT, which needs no connection to that listener.",
                listener.name
            ))
        })?;
        observers.retain(|it| addresses.contains_key(&it.replica_id));
    }
    let voters = observers.iter().map(|it| {
        let (host, port) = addresses[&it.replica_id].clone();
        let name = listener.name.to_string();
        NewQuorumVoter {
            id: BrokerId(it.replica_id),
            // An observer has passed the check of the cluster id with its fetches.
            cluster_id: None,
            directory_id: it.replica_directory_id,
            listeners: vec![KraftControllerAdvertisedListener { name, host, port }],
        }
    });
    let voters = voters.collect();
    Ok((observers, voters))
}

/// Returns what `list` gives as soon as it has all `observers`, or after `time_max`. A controller that has just
/// started is an observer without a registration, like a node that is only a broker.
fn wait_until_registered(
    observers: &[i32],
    time_max: Duration,
    mut list: impl FnMut() -> ClientResult<ControllerAddresses>,
) -> ClientResult<ControllerAddresses> {
    let deadline = Instant::now() + time_max;
    let mut has_reported = false;
    loop {
        let addresses = list()?;
        let missing = observers.iter().filter(|id| !addresses.contains_key(id));
        let missing = join(missing, ", ");
        if missing.is_empty() {
            return Ok(addresses);
        }
        if Instant::now() >= deadline {
            note!("These nodes have not registered as controllers, and stay observers: {missing}");
            return Ok(addresses);
        }
        if !has_reported {
            has_reported = true;
            note!("Waiting to see whether these observers register as controllers: {missing}");
        }
        pause(POLL_PAUSE);
    }
}

/// Only the controllers' listener lists the controllers (KIP-919).
fn registered_controllers(
    client: &ToolClusterClient,
    leader: &Listener<'_>,
) -> ClientResult<ControllerAddresses> {
    let address = host_and_port(&leader.host, leader.port.into());
    let mut settings = client.settings().clone();
    settings.api_timeout = settings.api_timeout.min(DISCOVERY_TIME_MAX);
    settings.request_timeout = settings.request_timeout.min(DISCOVERY_TIME_MAX);
    let mut client = ToolClusterClient::new(&address, settings)?;
    client.set_endpoint_type(BootstrapEndpointType::Controllers);
    let controllers = client.retry(ToolClusterClient::describe_cluster)?.brokers;
    let addresses = controllers.into_iter().filter_map(|it| {
        let port = u16::try_from(it.port).ok()?;
        Some((it.broker_id, (it.host.into_owned(), port)))
    });
    Ok(addresses.collect())
}

pub(super) fn wait_until_caught_up(
    client: &mut ToolClusterClient,
    new: &[&ReplicaState],
    since_ms: i64,
) -> ToolResult {
    let (begin, deadline) = (Instant::now(), client.deadline());
    let mut has_reported = false;
    loop {
        let quorum = client.retry(ToolClusterClient::describe_quorum)?;
        let lagging = join(new_voters::lagging(&quorum, new, since_ms), ", ");
        if lagging.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(ToolError::message(format!(
                "No voter was added, because these controllers are not running or not caught up: {lagging}. Repeat \
                 the command when they are, or name the others with --controller."
            )));
        }
        if !has_reported && begin.elapsed() >= WAIT_REPORTED_AFTER {
            has_reported = true;
            note!("Waiting for these controllers to catch up with the metadata log: {lagging}");
        }
        pause(POLL_PAUSE);
    }
}

/// Adds a voter to the `present` ones.
pub(super) fn add(
    client: &mut ToolClusterClient,
    voter: &NewQuorumVoter,
    present: &[i32],
) -> ToolResult {
    let Err(error) = voter.add(client) else {
        return Ok(());
    };
    // A request that is sent again after a lost response finds the voter added.
    let key = (voter.id.0, voter.directory_id);
    if let Ok(quorum) = client.describe_quorum()
        && (quorum.voters.iter()).any(|it| (it.replica_id, it.replica_directory_id) == key)
    {
        return Ok(());
    }
    if present.len() == 2 {
        note!(
            "WARN The quorum has 2 voters, and stops if either fails. Repeat this command, or go back to one voter \
             with remove-controller while both run."
        );
    }
    Err(error.into())
}

pub fn parse_controller(text: &str) -> Result<NamedController, &'static str> {
    let parsed = || {
        let (id, address) = text.split_once('@')?;
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let (id, port) = (id.parse().ok()?, port.parse().ok()?);
        (id >= 0 && port > 0 && !host.is_empty()).then(|| (id, (host.to_owned(), port)))
    };
    parsed().ok_or("expected ID@HOST:PORT")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn observers_get_a_limited_time_to_register_as_controllers() {
        let registered = |time_max| {
            let (mut addresses, mut ids) = (ControllerAddresses::new(), 1..);
            let list = || {
                addresses.insert(ids.next().unwrap(), ("h".to_owned(), 9093));
                Ok(addresses.clone())
            };
            let found = wait_until_registered(&[2, 3], time_max, list);
            Vec::from_iter(found.unwrap().into_keys())
        };
        assert_eq!(registered(Duration::from_secs(60)), [1, 2, 3]);
        assert_eq!(registered(Duration::ZERO), [1]);
    }

    #[test]
    fn a_controller_is_an_id_a_host_and_a_port() {
        let expected = Ok((2, ("::1".to_owned(), 9093)));
        assert_eq!(parse_controller("2@[::1]:9093"), expected);
        for text in ["2", "h:1", "2@h", "2@:1", "-1@h:1", "2@h:0", "2@h:65536"] {
            assert!(parse_controller(text).is_err(), "{text}");
        }
    }
}
