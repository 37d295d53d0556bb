//! Three brokers that are also the voters of a static quorum.

use std::path::Path;

use generator::admin_client::REQUEST_TIMEOUT_MS;
use generator::clock::Nanos;
use generator::{BenchError, Result};
use protocol::messages::elect_leaders::ElectLeadersRequest;
use protocol::messages::metadata::{MetadataRequest, MetadataResponsePartition};

use crate::broker::{Broker, Setup, free_address};
use crate::side::Side;

pub const NODES: usize = 3;
/// The timeout for a state of the cluster.
const REACHED_WITHIN: Nanos = Nanos(300_000_000_000);
const POLL_INTERVAL: Nanos = Nanos(100_000_000);
/// The type of election that returns partitions to their first replicas.
const PREFERRED: i8 = 0;

/// Starts the nodes with their data below `dir`, and waits until each knows the others. `first` is the setup of the first
/// one, and the others get listeners of their own.
pub fn start(side: &Side, first: &Setup, dir: &Path) -> Result<Vec<Broker>> {
    let voters = [free_address()?, free_address()?, free_address()?];
    let mut nodes = Vec::new();
    for id in 1..=NODES {
        let setup = Setup {
            voter: Some((id, voters)),
            tls_listener: match first.tls_listener {
                Some(_) if id > 1 => Some(free_address()?),
                given => given,
            },
            has_durable_acks: first.has_durable_acks,
            settings: first.settings.clone(),
        };
        nodes.push(Broker::spawn(side, &setup, &dir.join(id.to_string()))?);
    }
    for node in &mut nodes {
        node.wait_for_response()?;
        reach("a node knows all brokers", POLL_INTERVAL, || {
            let known = node.connect().ok()?.brokers().ok()?;
            (known.brokers.len() == NODES).then_some(())
        })?;
    }
    Ok(nodes)
}

/// Starts a fourth broker with the settings of `node`, and listeners of its own.
pub fn add_broker(side: &Side, node: &Broker, dir: &Path) -> Result<Broker> {
    let setup = Setup {
        voter: node.setup.voter.map(|(_, voters)| (NODES + 1, voters)),
        tls_listener: node
            .setup
            .tls_listener
            .map(|_| free_address())
            .transpose()?,
        ..node.setup.clone()
    };
    Broker::start(side, &setup, &dir.join((NODES + 1).to_string()))
}

/// Waits until all nodes say that all replicas are in sync, and has the preferred ones elected.
pub fn restore_leaders(nodes: &[Broker]) -> Result<()> {
    let election = ElectLeadersRequest {
        election_type: PREFERRED,
        topic_partitions: None,
        timeout_ms: REQUEST_TIMEOUT_MS,
    };
    reach("all replicas are in sync", POLL_INTERVAL, || {
        all_say(nodes, |it| it.isr_nodes.len() == NODES).then_some(())
    })?;
    reach("the preferred replicas lead", POLL_INTERVAL, || {
        nodes[0].connect().ok()?.call(&election).ok()?;
        all_say(nodes, |it| it.replica_nodes.first() == Some(&it.leader_id)).then_some(())
    })
}

/// Calls `probe` with pauses until it returns a value. Errors of brokers are expected while a cluster changes.
pub fn reach<T>(what: &str, pause: Nanos, mut probe: impl FnMut() -> Option<T>) -> Result<T> {
    let begun = Nanos::now();
    while begun.elapsed() < REACHED_WITHIN {
        if let Some(value) = probe() {
            return Ok(value);
        }
        pause.pause();
    }
    let doing = format!("waiting until {what}");
    Err(BenchError::timed_out(doing, REACHED_WITHIN))
}

fn all_say(nodes: &[Broker], is_met: fn(&MetadataResponsePartition) -> bool) -> bool {
    let request = MetadataRequest {
        topics: None,
        ..MetadataRequest::default()
    };
    nodes.iter().all(|node| {
        let response = node.connect().and_then(|mut it| it.call(&request));
        response.is_ok_and(|response| {
            let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
            !response.topics.is_empty() && partitions.all(is_met)
        })
    })
}
