//! Moves all replicas off one broker, for `cluster retire`.

use std::collections::BTreeSet;
use std::io::Write;

use client::ToolClusterClient;
use controller::balance::{Plan, Scope};

use super::complete::Start;
use super::json_files::ReassignmentJsonFile;
use super::planning::Measured;
use super::requests::{self, CurrentReplicaAssignment};
use super::{ReassignmentToolOutputWriter, plural, throttles, wait};
use crate::leader_election::{self, LeaderElectionType};
use crate::tool_error::{ToolError, ToolResult};

/// The default throttle is this many bytes a second more than the moving partitions need for their new records.
const THROTTLE_DEFAULT: u64 = 50_000_000;

/// The moves that are left to empty a broker.
pub struct Drain {
    broker: i32,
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
            // A move to a broker that has stopped is planned anew.
            let mut adding = it.adding_replicas.iter();
            if it.removing_replicas.contains(&broker) && adding.any(|id| !settled.is_running(*id)) {
                continue;
            }
            let mut target = it.replicas.clone();
            target.retain(|id| !it.removing_replicas.contains(id));
            if target.contains(&broker) {
                return Err(ToolError::message(format!(
                    "Partition {at} is being reassigned with a replica on broker {broker}. Wait for the end of that \
                     reassignment, or cancel it. If it is of another `retire`, repeat that, or give it --cancel."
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
            broker,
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

    /// The other brokers that run and are not cordoned.
    pub fn open_brokers(&self) -> BTreeSet<i32> {
        self.measured.open_brokers()
    }

    pub fn print_summary(&self) -> ToolResult {
        self.measured.print_summary(&self.plan)
    }

    /// `throttle` is in bytes a second for each broker. Without moves it only removes the throttles that an interrupted
    /// command has left. Replicas may be left if the cluster changes meanwhile.
    pub fn execute(
        self,
        client: &mut ToolClusterClient,
        throttle: Option<i64>,
        out: &mut dyn Write,
    ) -> ToolResult {
        if self.file.replicas.is_empty() {
            return remove_throttles(client, self.start, self.broker, out);
        }
        let default = THROTTLE_DEFAULT + self.measured.growth_of(&self.file);
        let throttle = throttle.unwrap_or(default.cast_signed());
        if let Err(error) = self.start.complete(client, &self.file, Some(throttle), out) {
            let now = CurrentReplicaAssignment::describe(client, Some(&self.file.topics()))?;
            let is_one_deleted = !now.unknown_topics.is_empty();
            return if is_one_deleted { Ok(()) } else { Err(error) };
        }
        let moved = Vec::from_iter(self.file.replicas.into_keys());
        // A preferred leader that cannot be elected now is left to the controller.
        leader_election::elect(client, LeaderElectionType::Preferred, Some(&moved))?;
        Ok(())
    }

    /// Cancels the moves off a broker that are in progress, and removes their throttles.
    pub fn cancel(client: &mut ToolClusterClient, broker: i32, out: &mut dyn Write) -> ToolResult {
        let mut own = Start::describe(client)?.ongoing;
        own.retain(|_, it| it.removing_replicas.contains(&broker));
        let errors = requests::alter(client, own.keys().map(|at| (at, None)))?.join("\n");
        if !errors.is_empty() {
            return Err(ToolError::message(format!(
                "Error cancelling move(s):\n{errors}"
            )));
        }
        writeln!(out, "Cancelled {} move{}.", own.len(), plural(own.len()))?;
        let start = Start::describe(client)?;
        remove_throttles(client, start, broker, out)
    }
}

/// Only if a topic is throttled for a copy from the broker.
fn remove_throttles(
    client: &mut ToolClusterClient,
    mut start: Start,
    broker: i32,
    out: &mut dyn Write,
) -> ToolResult {
    let replicas = &mut start.current.replicas;
    let topics = BTreeSet::from_iter(replicas.keys().map(|it| it.topic.as_str()));
    let own = throttles::topics_copied_from(client, topics.into_iter(), broker)?;
    replicas.retain(|at, _| own.contains(&at.topic));
    if own.is_empty() {
        return Ok(());
    }
    replicas.values_mut().for_each(Vec::clear);
    let plan = ReassignmentJsonFile::of(start.current.replicas);
    let out = &mut ReassignmentToolOutputWriter {
        out,
        is_json: false,
    };
    wait::clear_throttles(client, (&plan, &start.ongoing), throttles::COPY_RATES, out)
}
