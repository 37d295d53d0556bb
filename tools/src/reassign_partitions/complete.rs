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
        let (current, ongoing) = CurrentReplicaAssignment::settled(client, None)?;
        Ok(Start { current, ongoing })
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
                throttles::clear(
                    client,
                    &ReassignmentJsonFile::of(all),
                    throttles::COPY_RATES,
                    out,
                )?;
            }
            return Ok(());
        }
        if let Some(rate) = throttle {
            throttles::set_between_brokers(client, plan, (&self.current, &self.ongoing), rate)?;
        }
        let targets = plan.replicas.iter().map(|(at, it)| (at, Some(it.clone())));
        let errors = requests::alter(client, targets)?.join("\n");
        if !errors.is_empty() {
            let text = format!("Error reassigning partition(s):\n{errors}");
            return Err(ToolError::message(text));
        }
        let silent = &mut ReassignmentToolOutputWriter {
            out: &mut std::io::sink(),
            is_json: false,
        };
        log_dir_moves::start(client, plan.log_dirs.clone(), None, silent)?;
        note!(
            "If this command is interrupted, the copying continues. The same command completes it."
        );
        let status = wait::wait(client, plan)?;
        if throttle.is_some() {
            wait::clear_throttles(client, (plan, &status.ongoing), throttles::COPY_RATES, out)?;
        }
        match status.is_completed() {
            true => Ok(()),
            false => Err(ToolError::message(
                "The copying has ended, but not all partitions have the planned replicas. Repeat the command.",
            )),
        }
    }
}
