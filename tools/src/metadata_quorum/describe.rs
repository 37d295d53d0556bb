//! Prints what the leader of the quorum knows about its voters and observers.

use std::io::Write;

use clap::Args;
use client::join::join;
use client::{MetadataQuorumDescription, ToolClusterClient, host_and_port};
use protocol::messages::describe_quorum::ReplicaState;
use serde_json::{Value, json};

use crate::clock::now_millis;
use crate::connection_options::ToolOutputFormatOptions;
use crate::table::TextTable;
use crate::tool_error::{ToolError, ToolResult};

/// The value of a time or an offset that the leader does not know.
const UNKNOWN: i64 = -1;

/// The options of `describe`.
#[derive(Args)]
pub struct DescribeQuorumCommandOptions {
    /// A summary of the quorum.
    #[arg(long)]
    status: bool,
    /// How far each voter and observer has copied the metadata log.
    #[arg(long)]
    replication: bool,
    /// With --replication: ages instead of timestamps.
    #[arg(long)]
    human_readable: bool,
    #[command(flatten)]
    output: ToolOutputFormatOptions,
}

pub fn run(
    client: &mut ToolClusterClient,
    options: &DescribeQuorumCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    check(options).map_err(ToolError::usage)?;
    let quorum = client.retry(ToolClusterClient::describe_quorum)?;
    // A leader that has removed itself leads as an observer until that is committed.
    let mut replicas = quorum.voters.iter().chain(&quorum.observers);
    let leader = replicas.find(|it| it.replica_id == quorum.leader_id);
    let leader =
        leader.ok_or_else(|| ToolError::message("The quorum does not list its leader."))?;
    if options.replication {
        let now_ms = options.human_readable.then(now_millis);
        let table = replication_table(&quorum, leader, now_ms);
        return Ok(table.print(options.output.is_json(), out)?);
    }
    let cluster_id = client
        .retry(ToolClusterClient::describe_cluster)?
        .cluster_id;
    let (lag, lag_time_ms) = max_follower_lag(&quorum.voters, leader);
    if options.output.is_json() {
        let status = json!({
            "clusterId": cluster_id,
            "leaderId": quorum.leader_id,
            "leaderEpoch": quorum.leader_epoch,
            "highWatermark": quorum.high_watermark,
            "maxFollowerLag": lag,
            "maxFollowerLagTimeMs": lag_time_ms,
            "currentVoters": replicas_as_json(&quorum, &quorum.voters),
            "currentObservers": replicas_as_json(&quorum, &quorum.observers),
        });
        return Ok(writeln!(out, "{status}")?);
    }
    for (label, value) in [
        ("ClusterId:", cluster_id.into_owned()),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", lag.to_string()),
        ("MaxFollowerLagTimeMs:", lag_time_ms.to_string()),
        ("CurrentVoters:", replicas_as_text(&quorum, &quorum.voters)),
        (
            "CurrentObservers:",
            replicas_as_text(&quorum, &quorum.observers),
        ),
    ] {
        writeln!(out, "{label:24}{value}")?;
    }
    Ok(())
}

fn check(options: &DescribeQuorumCommandOptions) -> Result<(), &'static str> {
    match (options.status, options.replication) {
        (true, true) => Err(
            "Only one of --status or --replication should be specified with describe sub-command",
        ),
        (false, false) => {
            Err("One of --status or --replication must be specified with describe sub-command")
        }
        (true, false) if options.human_readable => {
            Err("The option --human-readable is only supported along with --replication")
        }
        (true, false) | (false, true) => Ok(()),
    }
}

/// With `now_ms`, times are ages. They are negative if the leader's clock is ahead of this machine's.
fn replication_table(
    quorum: &MetadataQuorumDescription,
    leader: &ReplicaState,
    now_ms: Option<i64>,
) -> TextTable {
    let mut table = TextTable::new(&[
        "NodeId",
        "DirectoryId",
        "LogEndOffset",
        "Lag",
        "LastFetchTimestamp",
        "LastCaughtUpTimestamp",
        "Status",
    ]);
    let time = |at_ms: i64| match now_ms {
        Some(now_ms) if at_ms != UNKNOWN => format!("{} ms ago", now_ms.saturating_sub(at_ms)),
        _ => at_ms.to_string(),
    };
    let followers = quorum.voters.iter().map(|it| (it, "Follower"));
    let observers = quorum.observers.iter().map(|it| (it, "Observer"));
    let others = followers.chain(observers).filter(|(it, _)| *it != leader);
    for (replica, status) in [(leader, "Leader")].into_iter().chain(others) {
        table.push(vec![
            replica.replica_id.to_string(),
            replica.replica_directory_id.to_string(),
            replica.log_end_offset.to_string(),
            lag_of(replica, leader).to_string(),
            time(replica.last_fetch_timestamp),
            time(replica.last_caught_up_timestamp),
            status.to_owned(),
        ]);
    }
    table
}

fn lag_of(replica: &ReplicaState, leader: &ReplicaState) -> i64 {
    leader.log_end_offset.saturating_sub(replica.log_end_offset)
}

/// The records and the milliseconds by which the voter with the shortest log is behind.
fn max_follower_lag(voters: &[ReplicaState], leader: &ReplicaState) -> (i64, i64) {
    let slowest = voters.iter().min_by_key(|it| it.log_end_offset);
    let slowest = slowest.unwrap_or(leader);
    let time_ms = match (
        leader.last_caught_up_timestamp,
        slowest.last_caught_up_timestamp,
    ) {
        _ if slowest == leader => 0,
        (UNKNOWN, _) | (_, UNKNOWN) => UNKNOWN,
        (of_leader, of_slowest) => of_leader.saturating_sub(of_slowest),
    };
    (lag_of(slowest, leader), time_ms)
}

/// JSON with the order and the blanks of Kafka's tool.
fn replicas_as_text(quorum: &MetadataQuorumDescription, replicas: &[ReplicaState]) -> String {
    let objects = replicas.iter().map(|replica| {
        let (id, directory) = (replica.replica_id, directory_of(replica));
        let endpoints = match endpoints_of(quorum, id).as_slice() {
            [] => String::new(),
            all => format!(", \"endpoints\": [{}]", join(all, ", ")),
        };
        format!("{{\"id\": {id}, \"directoryId\": {directory}{endpoints}}}")
    });
    format!("[{}]", join(objects, ", "))
}

fn replicas_as_json(quorum: &MetadataQuorumDescription, replicas: &[ReplicaState]) -> Value {
    Value::from_iter(replicas.iter().map(|replica| {
        json!({
            "id": replica.replica_id,
            "directoryId": directory_of(replica),
            "endpoints": endpoints_of(quorum, replica.replica_id),
        })
    }))
}

/// Null for the voters of a static quorum.
fn directory_of(replica: &ReplicaState) -> Value {
    let id = replica.replica_directory_id;
    json!((!id.is_zero()).then(|| id.to_string()))
}

fn endpoints_of(quorum: &MetadataQuorumDescription, id: i32) -> Vec<Value> {
    let nodes = quorum.nodes.iter().filter(|node| node.node_id == id);
    let listeners = nodes.flat_map(|node| &node.listeners);
    let urls =
        listeners.map(|it| format!("{}://{}", it.name, host_and_port(&it.host, it.port.into())));
    urls.map(Value::String).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_that_of_the_voter_with_the_shortest_log() {
        let voter = |replica_id, log_end_offset, last_caught_up_timestamp| ReplicaState {
            replica_id,
            log_end_offset,
            last_caught_up_timestamp,
            ..Default::default()
        };
        let leader = voter(1, 50, 9000);
        let lag_with =
            |other| max_follower_lag(&[leader.clone(), voter(2, 50, 8900), other], &leader);
        assert_eq!(lag_with(voter(3, 50, 8800)), (0, 0));
        assert_eq!(lag_with(voter(3, 42, 7000)), (8, 2000));
        assert_eq!(lag_with(voter(3, UNKNOWN, UNKNOWN)), (51, UNKNOWN));
    }
}
