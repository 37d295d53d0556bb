//! `reassign-partitions --verify` and `--list`: the state of reassignments.

use serde_json::{Value, json};

use super::json_files::ReassignmentJsonFile;
use super::log_dir_moves::{self, LogsByReplica, TopicPartitionReplica};
use super::requests::{self, CurrentReplicaAssignment, OngoingReassignments};
use super::{ReassignPartitionsCommandOptions, ReassignmentToolOutputWriter, throttles};
use crate::tool_error::ToolResult;
use client::join::join;
use client::{ClientResult, ClientTopicPartition, ToolClusterClient};

/// The state of an entry of a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReassignmentPlanEntryStatus {
    InProgress,
    Completed,
    /// Nothing moves, and the replicas are not where the plan has them.
    Different,
    /// The broker has no log of the replica.
    Missing,
}

/// What the cluster says about the partitions of a plan.
pub struct ReassignmentPlanStatus<'a> {
    pub plan: &'a ReassignmentJsonFile,
    /// All reassignments in progress, also those of other plans.
    pub ongoing: OngoingReassignments,
    pub current: CurrentReplicaAssignment,
    pub logs: LogsByReplica,
}

/// Prints the state of a plan, and removes the throttles if nothing is moving in the whole cluster.
pub fn verify(
    client: &mut ToolClusterClient,
    plan: &ReassignmentJsonFile,
    options: &ReassignPartitionsCommandOptions,
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    let mut status = ReassignmentPlanStatus::without_logs(client, plan)?;
    let replicas = plan.log_dirs.keys().map(|it| (it.broker, &it.at));
    status.logs = log_dir_moves::describe(client, replicas)?;
    status.print(out)?;
    out.json(status.json())?;
    let has_unfinished_move = status.log_dir_states().any(|state| {
        state == ReassignmentPlanEntryStatus::InProgress
            || state == ReassignmentPlanEntryStatus::Missing
    });
    match status.ongoing.is_empty() && !has_unfinished_move && !options.preserve_throttles {
        true => throttles::clear(client, plan, throttles::ALL_RATES, out),
        false => Ok(()),
    }
}

/// Prints all reassignments in progress.
pub fn list(client: &mut ToolClusterClient, out: &mut ReassignmentToolOutputWriter) -> ToolResult {
    let ongoing = requests::ongoing(client)?;
    out.line(match ongoing.is_empty() {
        true => "No partition reassignments found.",
        false => "Current partition reassignments:",
    })?;
    let mut rows = Vec::new();
    for (at, it) in &ongoing {
        out.text(format_args!("{at}: replicas: {}.", join(&it.replicas, ",")))?;
        for (name, ids) in [
            ("adding", &it.adding_replicas),
            ("removing", &it.removing_replicas),
        ] {
            if !ids.is_empty() {
                out.text(format_args!(" {name}: {}.", join(ids, ",")))?;
            }
        }
        out.line("")?;
        rows.push(json!({
            "topic": at.topic,
            "partition": at.partition,
            "replicas": it.replicas,
            "addingReplicas": it.adding_replicas,
            "removingReplicas": it.removing_replicas,
        }));
    }
    Ok(out.json(Value::Array(rows))?)
}

impl<'a> ReassignmentPlanStatus<'a> {
    pub fn without_logs(
        client: &mut ToolClusterClient,
        plan: &'a ReassignmentJsonFile,
    ) -> ClientResult<Self> {
        // In this order, a reassignment that ends in between is not taken for a cancelled one.
        let ongoing = requests::of_operators(requests::ongoing(client)?);
        Ok(ReassignmentPlanStatus {
            plan,
            ongoing,
            current: CurrentReplicaAssignment::describe(client, Some(&plan.topics()))?,
            logs: LogsByReplica::new(),
        })
    }

    pub fn partition_states(&self) -> impl Iterator<Item = ReassignmentPlanEntryStatus> {
        self.plan.replicas.keys().map(|at| self.partition_state(at))
    }

    pub fn log_dir_states(&self) -> impl Iterator<Item = ReassignmentPlanEntryStatus> {
        let moves = self.plan.log_dirs.iter();
        moves.map(|(replica, path)| self.log_dir_state(replica, path).0)
    }

    pub fn partition_state(&self, at: &ClientTopicPartition) -> ReassignmentPlanEntryStatus {
        if self.ongoing.contains_key(at) {
            ReassignmentPlanEntryStatus::InProgress
        } else if self.current.replicas.get(at) == self.plan.replicas.get(at) {
            ReassignmentPlanEntryStatus::Completed
        } else {
            ReassignmentPlanEntryStatus::Different
        }
    }

    pub fn print(&self, out: &mut ReassignmentToolOutputWriter) -> ToolResult {
        out.line("Status of partition reassignment:")?;
        for (at, target) in &self.plan.replicas {
            out.line(match self.partition_state(at) {
                ReassignmentPlanEntryStatus::InProgress => {
                    format!("Reassignment of partition {at} is still in progress.")
                }
                ReassignmentPlanEntryStatus::Completed => {
                    format!("Reassignment of partition {at} is completed.")
                }
                ReassignmentPlanEntryStatus::Different | ReassignmentPlanEntryStatus::Missing => format!(
                    "There is no active reassignment of partition {at}, but replica set is {} rather than {}.",
                    join(self.current.replicas.get(at).into_iter().flatten(), ","),
                    join(target, ",")
                ),
            })?;
        }
        let moves = self.plan.log_dirs.iter();
        let lines = moves.map(|(replica, path)| self.log_dir_state(replica, path).1);
        Ok(out.line(join(lines, "\n"))?)
    }

    pub fn json(&self) -> Value {
        let partitions = self.plan.replicas.iter().map(|(at, target)| {
            json!({
                "topic": at.topic,
                "partition": at.partition,
                "state": self.partition_state(at).name(),
                "replicas": self.current.replicas.get(at),
                "targetReplicas": target,
            })
        });
        let moves = self.plan.log_dirs.iter().map(|(replica, path)| {
            json!({
                "topic": replica.at.topic,
                "partition": replica.at.partition,
                "broker": replica.broker,
                "state": self.log_dir_state(replica, path).0.name(),
                "targetLogDir": path,
            })
        });
        json!({"partitions": Vec::from_iter(partitions), "logDirs": Vec::from_iter(moves)})
    }

    /// The state of a move to the directory `target`, and its line.
    fn log_dir_state(
        &self,
        replica: &TopicPartitionReplica,
        target: &str,
    ) -> (ReassignmentPlanEntryStatus, String) {
        let TopicPartitionReplica { broker, at } = replica;
        let logs = self.logs.get(replica);
        let current = logs
            .and_then(|it| it.current.as_ref())
            .map(|it| it.path.as_str());
        let future = logs
            .and_then(|it| it.future.as_ref())
            .map(|it| it.path.as_str());
        match (current, future) {
            (None, _) => (
                ReassignmentPlanEntryStatus::Missing,
                format!(
                    "Partition {at} is not found in any live log dir on broker {broker}. There is likely an \
                     offline log directory on the broker."
                ),
            ),
            (Some(current), None) if current == target => (
                ReassignmentPlanEntryStatus::Completed,
                format!("Reassignment of replica {replica} completed successfully."),
            ),
            (Some(current), None) => (
                ReassignmentPlanEntryStatus::Different,
                format!(
                    "Partition {at} on broker {broker} is not being moved from log dir {current} to {target}."
                ),
            ),
            (Some(_), Some(future)) if future == target => (
                ReassignmentPlanEntryStatus::InProgress,
                format!("Reassignment of replica {replica} is still in progress."),
            ),
            (Some(_), Some(future)) => (
                ReassignmentPlanEntryStatus::InProgress,
                format!(
                    "Partition {at} on broker {broker} is being moved to log dir {future} instead of {target}."
                ),
            ),
        }
    }
}

impl ReassignmentPlanEntryStatus {
    fn name(self) -> &'static str {
        match self {
            ReassignmentPlanEntryStatus::InProgress => "inProgress",
            ReassignmentPlanEntryStatus::Completed => "completed",
            ReassignmentPlanEntryStatus::Different => "different",
            ReassignmentPlanEntryStatus::Missing => "missing",
        }
    }
}
