//! Carries out a plan that a command has made for itself, from its throttles to their removal. Such a command can be
//! repeated after an interruption, since it plans from the state of the cluster.

use std::io::Write;

use client::{ToolClusterClient, note};

use super::json_files::ReassignmentJsonFile;
use super::requests::{self, CurrentReplicaAssignment, OngoingReassignments};
use super::{ReassignmentToolOutputWriter, log_dir_moves, throttles, wait};
use crate::tool_error::{ToolError, ToolResult};

/// The replicas that a command plans with.
pub struct Start {
    /// Without those that are being added.
    pub current: CurrentReplicaAssignment,
    /// The reassignments of operators, and of an interrupted run of the command.
    pub ongoing: OngoingReassignments,
}

impl Start {
    pub fn describe(client: &mut ToolClusterClient) -> ToolResult<Start> {
        let current = CurrentReplicaAssignment::describe(client, None)?;
        let ongoing = requests::ongoing(client)?;
        Ok(Start {
            current: current.without_added_replicas(&ongoing),
            ongoing: requests::of_operators(ongoing),
        })
    }

    /// Returns once the new replicas are in sync. `throttle` is in bytes a second for each broker.
    pub fn complete(
        self,
        client: &mut ToolClusterClient,
        plan: &ReassignmentJsonFile,
        throttle: Option<i64>,
        out: &mut dyn Write,
    ) -> ToolResult {
        let out = &mut ReassignmentToolOutputWriter {
            out,
            is_json: false,
        };
        if plan.replicas.is_empty() {
            // The copying of an interrupted command may have ended since.
            if throttle.is_some() && self.ongoing.is_empty() {
                let mut all = self.current.replicas;
                all.values_mut().for_each(Vec::clear);
                throttles::clear(client, &ReassignmentJsonFile::of(all), out)?;
            }
            return Ok(());
        }
        note!(
            "If this command is interrupted, the copying continues. The same command completes it."
        );
        if let Some(rate) = throttle {
            throttles::set_between_brokers(client, plan, (&self.current, &self.ongoing), rate)?;
        }
        let targets = plan.replicas.iter().map(|(at, it)| (at, Some(it.clone())));
        let errors = requests::alter(client, targets)?.join("\n");
        if !errors.is_empty() {
            let text = format!("Error reassigning partition(s):\n{errors}");
            return Err(ToolError::message(text));
        }
        log_dir_moves::start(client, plan.log_dirs.clone(), None, out)?;
        let status = wait::wait(client, plan)?;
        if throttle.is_some() {
            wait::clear_throttles(client, &status, out)?;
        }
        match status.is_completed() {
            true => Ok(()),
            false => Err(ToolError::message(
                "The copying has ended, but not all partitions have the planned replicas. Repeat the command.",
            )),
        }
    }
}
