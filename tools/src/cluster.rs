//! `chiplog cluster`: prints the brokers of a cluster, how its leaders are spread, which partitions lack
//! replicas, and how far followers are behind. Kafka has no such report; its tool kafka-cluster is in
//! [`subcommands`].
//!
//! A follower's lag is the end of its leader's log less the end of its own. Leaders are queried first, so that a
//! follower that keeps up has no lag.

mod add_user;
mod init;
mod install;
mod list_endpoints;
mod report;
mod retire;
mod subcommands;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use clap::Args;
use protocol::balancer;
use protocol::demotion::Demotion;
use protocol::messages::metadata::{MetadataRequest, MetadataResponse};

use crate::connection_options::{ToolConnectionOptions, ToolOutputFormatOptions};
use crate::tool_error::{ToolError, ToolResult};
use client::note;
use client::{ClientTopicPartition, ToolClusterClient, host_and_port};

const CLIENT_ID: &str = "chiplog-cluster";

/// The options of the report, or a subcommand.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ClusterCommandOptions {
    #[command(flatten)]
    connect: ToolConnectionOptions,
    /// Also print the lag of every follower. JSON always has them.
    #[arg(long)]
    followers: bool,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
    #[command(subcommand)]
    command: Option<subcommands::ClusterToolSubcommand>,
}

/// A broker that is registered, or has replicas.
struct ClusterStatusBrokerEntry {
    id: i32,
    /// `host:port` and rack, unless it is offline.
    address: Option<(String, Option<String>)>,
}

/// A partition with the lag of its followers.
struct PartitionReplicationStatus {
    at: ClientTopicPartition,
    leader: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    /// By follower; none if it is unknown.
    lags: BTreeMap<i32, Option<i64>>,
}

/// The brokers and partitions that `chiplog cluster` prints.
struct ClusterReplicationStatus {
    controller: Option<i32>,
    demotion: Option<Demotion>,
    /// `None` if it is off.
    balancer: Option<balancer::Status>,
    /// The voters of the quorum that are behind its leader.
    absent_voters: Vec<i32>,
    brokers: Vec<ClusterStatusBrokerEntry>,
    partitions: Vec<PartitionReplicationStatus>,
}

/// Prints the state of the cluster, unless there is a subcommand.
pub fn run(options: &ClusterCommandOptions, out: &mut dyn Write) -> ToolResult {
    if let Some(command) = &options.command {
        return subcommands::run(command, &options.output, out);
    }
    let mut client = options.connect.client(CLIENT_ID)?;
    let request = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    let mut silent = BTreeSet::new();
    // While the tool waits for a silent broker, its partitions get other leaders.
    let cluster = loop {
        let metadata = client.retry_at_any(&request)?;
        let mut cluster = ClusterReplicationStatus::of(metadata);
        cluster.find_kraft_controller(&mut client);
        match cluster.find_lags(&mut client, &silent) {
            Ok(()) => {
                cluster.find_controller_activity(&mut client);
                break cluster;
            }
            Err(broker) => silent.insert(broker),
        };
    };
    match options.output.is_json() {
        true => writeln!(out, "{}", cluster.json())?,
        false => cluster.print(options.followers, out)?,
    }
    let mut listed = cluster.brokers.iter().filter(|it| it.address.is_some());
    match listed.any(|broker| silent.contains(&broker.id)) {
        true => Err(ToolError::Incomplete),
        false => Ok(()),
    }
}

impl PartitionReplicationStatus {
    fn followers(&self) -> impl Iterator<Item = i32> {
        let replicas = self.replicas.iter().copied();
        replicas.filter(|replica| Some(*replica) != self.leader)
    }

    fn is_under_replicated(&self) -> bool {
        self.in_sync.len() < self.replicas.len()
    }
}

impl ClusterReplicationStatus {
    fn of(metadata: MetadataResponse<'_>) -> ClusterReplicationStatus {
        let mut partitions = Vec::new();
        for topic in metadata.topics {
            let name = topic.name.unwrap_or_default();
            for partition in topic.partitions {
                partitions.push(PartitionReplicationStatus {
                    at: ClientTopicPartition::new(name.as_ref(), partition.partition_index),
                    leader: Some(partition.leader_id).filter(|id| *id >= 0),
                    replicas: partition.replica_nodes,
                    in_sync: partition.isr_nodes,
                    lags: BTreeMap::new(),
                });
            }
        }
        partitions.sort_by(|a, b| a.at.cmp(&b.at));
        let mut brokers: BTreeMap<i32, ClusterStatusBrokerEntry> = BTreeMap::new();
        let hosts = partitions.iter().flat_map(|partition| &partition.replicas);
        for &id in hosts {
            brokers.insert(id, ClusterStatusBrokerEntry { id, address: None });
        }
        for broker in metadata.brokers {
            let address = host_and_port(&broker.host, broker.port);
            let (id, rack) = (broker.node_id, broker.rack.map(|rack| rack.into_owned()));
            let address = Some((address, rack));
            brokers.insert(id, ClusterStatusBrokerEntry { id, address });
        }
        ClusterReplicationStatus {
            controller: Some(metadata.controller_id).filter(|id| *id >= 0),
            demotion: None,
            balancer: None,
            absent_voters: Vec::new(),
            brokers: brokers.into_values().collect(),
            partitions,
        }
    }

    /// The Metadata of a KRaft cluster names a random broker as the controller. Brokers in ZooKeeper mode do not
    /// have DescribeQuorum, and for them and for a user who may not send it, that name stays.
    fn find_kraft_controller(&mut self, client: &mut ToolClusterClient) {
        let timeout = client
            .settings()
            .election_timeout
            .min(client.settings().request_timeout);
        match client.with_request_timeout(timeout, ToolClusterClient::describe_quorum) {
            Ok(quorum) => {
                self.controller = Some(quorum.leader_id);
                self.absent_voters =
                    crate::metadata_quorum::lagging(&quorum, &Vec::from_iter(&quorum.voters), 0);
            }
            Err(error) if error.is_temporary() => {
                note!("WARN The active controller is not known: {error}");
                self.controller = None;
            }
            Err(_) => {}
        }
    }

    /// Only chiplog's brokers report demotions and the balancer.
    fn find_controller_activity(&mut self, client: &mut ToolClusterClient) {
        let Ok(it) = client.describe_cluster() else {
            return;
        };
        self.demotion = Demotion::from_fields(
            it.chiplog_demoted,
            it.chiplog_delay_us,
            it.chiplog_others_delay_us,
        );
        let status = balancer::Status::from_fields(
            it.chiplog_balancer,
            it.chiplog_moves_left,
            it.chiplog_bytes_left,
        );
        self.balancer = Some(status).filter(|it| it.state != balancer::State::Off);
    }

    /// Fetches the log end offsets of all brokers but the `silent` ones. The error is another silent broker.
    fn find_lags(
        &mut self,
        client: &mut ToolClusterClient,
        silent: &BTreeSet<i32>,
    ) -> Result<(), i32> {
        let online = self.brokers.iter().filter(|it| it.address.is_some());
        let online = online.map(|it| it.id).filter(|id| !silent.contains(id));
        let online: Vec<i32> = online.collect();
        let mut leaders = BTreeMap::new();
        for &id in &online {
            let led = self.partitions.iter().filter(|it| it.leader == Some(id));
            leaders.extend(log_ends(client, id, led).ok_or(id)?);
        }
        let mut lags = BTreeMap::new();
        for &id in &online {
            let partitions = self.partitions.iter();
            let followed = partitions.filter(|it| it.followers().any(|follower| follower == id));
            for (at, end) in log_ends(client, id, followed).ok_or(id)? {
                if let Some(leader) = leaders.get(&at) {
                    lags.insert((id, at), (leader - end).max(0));
                }
            }
        }
        for partition in &mut self.partitions {
            let followers: Vec<i32> = partition.followers().collect();
            for id in followers {
                let lag = lags.remove(&(id, partition.at.clone()));
                partition.lags.insert(id, lag);
            }
        }
        Ok(())
    }
}

/// The ends of a broker's logs, as far as it knows them. None if it does not respond.
fn log_ends<'a>(
    client: &mut ToolClusterClient,
    broker: i32,
    partitions: impl Iterator<Item = &'a PartitionReplicationStatus>,
) -> Option<BTreeMap<ClientTopicPartition, i64>> {
    let partitions: Vec<_> = partitions.map(|it| it.at.clone()).collect();
    if partitions.is_empty() {
        return Some(BTreeMap::new());
    }
    let warn = |error: &_| note!("WARN The lag of broker {broker} is not known: {error}");
    let ends = client.log_ends(broker, &partitions).inspect_err(warn);
    let ends = ends.ok()?.into_iter();
    Some(ends.filter_map(|(at, end)| Some((at, end.ok()?))).collect())
}
