//! Where replicas are on their brokers' disks and how large they are, and moves between log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use protocol::error::ErrorCode;
use protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use protocol::messages::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};

use super::{ReassignmentToolOutputWriter, plural};
use crate::tool_error::{ToolError, ToolResult};
use client::backoff::pause;
use client::join::join;
use client::{ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient};

const START_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
const START_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The replica of a partition on a broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartitionReplica {
    pub broker: i32,
    pub at: ClientTopicPartition,
}

pub type LogDirsByReplica = BTreeMap<TopicPartitionReplica, String>;
pub type LogsByReplica = BTreeMap<TopicPartitionReplica, ReplicaLogLocations>;

/// A log in a directory.
pub struct ReplicaLogDirAndSize {
    pub path: String,
    pub bytes: u64,
}

/// The log of a replica, and its copy in another directory during a move.
#[derive(Default)]
pub struct ReplicaLogLocations {
    pub current: Option<ReplicaLogDirAndSize>,
    pub future: Option<ReplicaLogDirAndSize>,
}

impl fmt::Display for TopicPartitionReplica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.at, self.broker)
    }
}

/// Groups replicas by their brokers.
pub fn by_broker<'a>(
    replicas: impl IntoIterator<Item = (i32, &'a ClientTopicPartition)>,
) -> BTreeMap<i32, Vec<ClientTopicPartition>> {
    let mut brokers: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for (broker, at) in BTreeSet::from_iter(replicas) {
        brokers.entry(broker).or_default().push(at.clone());
    }
    brokers
}

/// Returns the logs that a broker has of these partitions, without retrying.
pub fn describe_broker(
    client: &mut ToolClusterClient,
    broker: i32,
    partitions: &[ClientTopicPartition],
) -> ClientResult<LogsByReplica> {
    let topics = ClientTopicPartition::indexes_by_topic(partitions);
    let topics = topics.map(|(name, partitions)| DescribableLogDirTopic {
        topic: name.into(),
        partitions,
    });
    let topics = Some(topics.collect());
    let response = client.send_to_broker(broker, &DescribeLogDirsRequest { topics })?;
    ToolClientError::check(response.error_code, None)?;
    let mut logs = LogsByReplica::new();
    for directory in response.results {
        for topic in directory.topics {
            for it in topic.partitions {
                let at = ClientTopicPartition::new(topic.name.as_ref(), it.partition_index);
                let locations = logs
                    .entry(TopicPartitionReplica { broker, at })
                    .or_default();
                let log = Some(ReplicaLogDirAndSize {
                    path: directory.log_dir.to_string(),
                    bytes: u64::try_from(it.partition_size).unwrap_or(0),
                });
                match it.is_future_key {
                    true => locations.future = log,
                    false => locations.current = log,
                }
            }
        }
    }
    Ok(logs)
}

/// Returns the logs of these replicas.
pub fn describe<'a>(
    client: &mut ToolClusterClient,
    replicas: impl IntoIterator<Item = (i32, &'a ClientTopicPartition)>,
) -> ClientResult<LogsByReplica> {
    let mut logs = LogsByReplica::new();
    for (broker, partitions) in by_broker(replicas) {
        logs.extend(client.retry(|client| describe_broker(client, broker, &partitions))?);
    }
    Ok(logs)
}

/// Returns the size of the largest replica of each partition. Others may still be catching up.
pub fn partition_sizes(logs: &LogsByReplica) -> BTreeMap<&ClientTopicPartition, u64> {
    let mut sizes = BTreeMap::new();
    for (replica, locations) in logs {
        if let Some(log) = &locations.current {
            let largest = sizes.entry(&replica.at).or_insert(0);
            *largest = log.bytes.max(*largest);
        }
    }
    sizes
}

/// Starts moves. A broker rejects the move of a replica that it does not have yet, so it is asked again.
pub fn start(
    client: &mut ToolClusterClient,
    mut pending: LogDirsByReplica,
    timeout_ms: Option<u64>,
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    let begin = Instant::now();
    let timeout = timeout_ms.map_or(START_TIMEOUT_DEFAULT, Duration::from_millis);
    loop {
        let brokers: BTreeSet<i32> = pending.keys().map(|replica| replica.broker).collect();
        for broker in brokers {
            for replica in request_moves(client, broker, &pending)? {
                if let Some(path) = pending.remove(&replica) {
                    out.line(format_args!(
                        "Successfully started moving log directory to {path} for replica {} with broker {broker} ",
                        replica.at
                    ))?;
                }
            }
        }
        if pending.is_empty() {
            return Ok(());
        }
        if begin.elapsed() >= timeout {
            return Err(ToolError::Terse(format!(
                "Timed out before log directory move{} could be started for: {}",
                plural(pending.len()),
                join(pending.keys(), ",")
            )));
        }
        pause(START_RETRY_PAUSE);
    }
}

/// Returns the replicas whose moves the broker has accepted.
fn request_moves(
    client: &mut ToolClusterClient,
    broker: i32,
    targets: &LogDirsByReplica,
) -> ToolResult<BTreeSet<TopicPartitionReplica>> {
    let mut by_path: BTreeMap<&str, Vec<ClientTopicPartition>> = BTreeMap::new();
    for (replica, path) in targets.iter().filter(|(it, _)| it.broker == broker) {
        by_path.entry(path).or_default().push(replica.at.clone());
    }
    let dirs = by_path.iter().map(|(path, partitions)| {
        let topics = ClientTopicPartition::indexes_by_topic(partitions);
        let topics = topics.map(|(name, partitions)| AlterReplicaLogDirTopic {
            name: name.into(),
            partitions,
        });
        AlterReplicaLogDir {
            path: (*path).into(),
            topics: topics.collect(),
        }
    });
    let dirs = dirs.collect();
    let response = client.retry_at_broker(broker, &AlterReplicaLogDirsRequest { dirs })?;
    let mut accepted = BTreeSet::new();
    for topic in response.results {
        for partition in topic.partitions {
            let at =
                ClientTopicPartition::new(topic.topic_name.as_ref(), partition.partition_index);
            let replica = TopicPartitionReplica { broker, at };
            match ToolClientError::check(partition.error_code, None) {
                Ok(()) => drop(accepted.insert(replica)),
                Err(error) if error.code() == Some(ErrorCode::ReplicaNotAvailable) => {}
                Err(error) => {
                    let path = targets.get(&replica).map_or("", String::as_str);
                    let text = format!("Failed to alter dir for {replica} to {path}: {error}");
                    return Err(ToolError::Message(text));
                }
            }
        }
    }
    Ok(accepted)
}
