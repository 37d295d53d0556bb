//! Moves all replicas off one broker, for `cluster retire`.

use std::collections::BTreeSet;
use std::io::Write;

use client::ToolClusterClient;
use controller::balance::{Plan, Scope};

use super::complete::Start;
use super::json_files::ReassignmentJsonFile;
use super::planning::Measured;
use crate::tool_error::{ToolError, ToolResult};

/// The default throttle is this many bytes a second more than the moving partitions need for their new records.
const THROTTLE_DEFAULT: u64 = 50_000_000;

/// The moves that are left to empty a broker.
pub struct Drain {
    start: Start,
    measured: Measured,
    plan: Plan,
    /// With the moves that an interrupted command has begun, which keep what they have copied.
    file: ReassignmentJsonFile,
}

impl Drain {
    /// Changes nothing. Fails if a replica cannot move.
    pub fn plan(client: &mut ToolClusterClient, broker: i32) -> ToolResult<Drain> {
        let start = Start::describe(client)?;
        let (mut settled, mut begun) = (start.current.clone(), Vec::new());
        for (at, it) in &start.ongoing {
            let mut target = it.replicas.clone();
            target.retain(|id| !it.removing_replicas.contains(id));
            if target.contains(&broker) {
                return Err(ToolError::message(format!(
                    "Partition {at} is being reassigned with a replica on broker {broker}. Wait for the end of that \
                     reassignment, or cancel it."
                )));
            }
            if it.replicas.contains(&broker) {
                begun.push((at.clone(), target.clone()));
            }
            settled.replicas.insert(at.clone(), target);
        }
        let measured = Measured::ask(client, &settled, &BTreeSet::from([broker]))?;
        let plan = measured.plan(Scope::Drain)?;
        let [_, mut file] = measured.files_of(&plan);
        file.replicas.extend(begun);
        let mut moving = file.replicas.keys();
        if let Some(at) = moving.find(|it| start.current.leaderless.contains(it)) {
            return Err(ToolError::message(format!(
                "Partition {at} has no leader, from which it could be copied. Start its brokers, or see \"A partition \
                 has no leader\" in docs/recover.md."
            )));
        }
        Ok(Drain {
            start,
            measured,
            plan,
            file,
        })
    }

    /// The number of partitions that have to move.
    pub fn partitions(&self) -> usize {
        self.file.replicas.len()
    }

    pub fn print_summary(&self) -> ToolResult {
        self.measured.print_summary(&self.plan)
    }

    /// `throttle` is in bytes a second for each broker.
    pub fn execute(
        self,
        client: &mut ToolClusterClient,
        throttle: Option<i64>,
        out: &mut dyn Write,
    ) -> ToolResult {
        let default = THROTTLE_DEFAULT + self.measured.growth_of(&self.file);
        let throttle = throttle.unwrap_or(default.cast_signed());
        self.start.complete(client, &self.file, Some(throttle), out)
    }
}
