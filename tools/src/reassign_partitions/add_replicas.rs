//! Raises the replicas of all partitions to a number, for `metadata-quorum grow`. A partition keeps its replicas in
//! their order, and so its leader.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use client::ToolClusterClient;
use controller::balance::Scope;

use super::complete::Start;
use super::json_files::ReassignmentJsonFile;
use super::planning::Measured;
use super::plural;
use super::requests::{CurrentReplicaAssignment, OngoingReassignments, ReplicasByPartition};
use crate::tool_error::{ToolError, ToolResult};

/// The planner replaces a replica on a broker that does not exist.
const NO_BROKER: i32 = -1;

/// The partitions that get more replicas, and the cluster before that.
pub struct ReplicationFactorIncrease {
    factor: usize,
    plan: ReassignmentJsonFile,
    start: Start,
}

impl ReplicationFactorIncrease {
    /// Plans at least `factor` replicas for each partition. Changes nothing.
    pub fn plan(client: &mut ToolClusterClient, factor: usize) -> ToolResult<Self> {
        let start = Start::describe(client)?;
        let raised = raised_replicas(&start.current, &start.ongoing, factor)?;
        Ok(Self {
            factor,
            plan: ReassignmentJsonFile::of(raised),
            start,
        })
    }

    pub fn print_dry_run(&self, out: &mut dyn Write) -> ToolResult {
        Ok(writeln!(out, "DRY RUN of raising {}", self.summary())?)
    }

    /// Returns once the new replicas are in sync. `throttle` is in bytes a second for each broker.
    pub fn execute(
        self,
        client: &mut ToolClusterClient,
        throttle: Option<i64>,
        out: &mut dyn Write,
    ) -> ToolResult {
        if !self.plan.replicas.is_empty() {
            writeln!(out, "Raising {}", self.summary())?;
        }
        self.start.complete(client, &self.plan, throttle, out)?;
        let (factor, ending) = (self.factor, plural(self.factor));
        writeln!(
            out,
            "All partitions have at least {factor} replica{ending}."
        )?;
        ToolError::if_incomplete(client)
    }

    fn summary(&self) -> String {
        let (partitions, topics) = (self.plan.replicas.len(), self.plan.topics().len());
        format!(
            "the replication factor of {partitions} partition{} of {topics} topic{} to {}",
            plural(partitions),
            plural(topics),
            self.factor
        )
    }
}

/// Counts the partitions with fewer replicas than the running brokers allow, up to `factor_max`, and names the option
/// that raises them.
pub fn suggest_replication_factor(
    client: &mut ToolClusterClient,
    factor_max: usize,
    out: &mut dyn Write,
) -> ToolResult {
    let current = CurrentReplicaAssignment::describe(client, None)?;
    let factor = current.racks.len().min(factor_max);
    let all = current.replicas.values();
    let count = all.filter(|it| it.len() < factor).count();
    if count > 0 {
        writeln!(
            out,
            "Partitions with fewer than {factor} replicas: {count} of {}. To raise them, repeat the command with \
             --replication-factor {factor}.",
            current.replicas.len()
        )?;
    }
    Ok(())
}

/// Returns the new replicas of the partitions that have fewer than `factor`. `current` is without the replicas that
/// are being added. A reassignment in progress that reaches `factor` keeps its target, and so what it has copied.
fn raised_replicas(
    current: &CurrentReplicaAssignment,
    ongoing: &OngoingReassignments,
    factor: usize,
) -> ToolResult<ReplicasByPartition> {
    if factor > current.racks.len() {
        return Err(ToolError::message(format!(
            "The replication factor {factor} is larger than the number of running brokers, {}.",
            current.racks.len()
        )));
    }
    let mut before = BTreeMap::new();
    for (at, replicas) in current.replicas.iter().filter(|(_, it)| it.len() < factor) {
        let replicas = match ongoing.get(at) {
            None => replicas,
            Some(it) if it.removing_replicas.is_empty() => &it.replicas,
            Some(_) => {
                return Err(ToolError::message(format!(
                    "Partition {at} is being reassigned. Wait for the end of that reassignment, or cancel it."
                )));
            }
        };
        if let Some(id) = replicas.iter().find(|id| !current.is_running(**id)) {
            return Err(ToolError::message(format!(
                "Broker {id} has a replica of {at}, and is not running. Start it, and repeat the command."
            )));
        }
        before.insert(at, replicas);
    }
    let padded = before.iter().map(|(at, replicas)| {
        let mut replicas = (*replicas).clone();
        replicas.resize(factor.max(replicas.len()), NO_BROKER);
        ((*at).clone(), replicas)
    });
    let leaving = BTreeSet::from([NO_BROKER]);
    let measured = Measured::without_sizes(&current.racks, &padded.collect(), &leaving);
    let [_, planned] = measured.files_of(&measured.plan(Scope::Drain)?);
    let raised = before.into_iter().enumerate().map(|(index, (at, kept))| {
        let mut added = planned
            .replicas
            .get(at)
            .cloned()
            .unwrap_or_else(|| kept.clone());
        added.retain(|id| !kept.contains(id));
        added.sort_unstable();
        // Otherwise one broker would take over all partitions of a leader that fails.
        let first = index.checked_rem(added.len()).unwrap_or(0);
        added.rotate_left(first);
        (at.clone(), [kept.as_slice(), &added].concat())
    });
    Ok(raised.collect())
}

#[cfg(test)]
mod tests {
    use client::ClientTopicPartition;
    use protocol::messages::list_partition_reassignments::OngoingPartitionReassignment;

    use super::*;

    /// Brokers 1, 2 and so on in these racks, and one topic.
    fn cluster(racks: &[&str], replicas: &[&[i32]]) -> CurrentReplicaAssignment {
        let partitions = (0..).map(|index| ClientTopicPartition::new("t", index));
        let replicas = replicas.iter().map(|it| it.to_vec());
        let racks = racks.iter().map(|it| Some((*it).to_owned()));
        CurrentReplicaAssignment {
            racks: (1..).zip(racks).collect(),
            replicas: partitions.zip(replicas).collect(),
            ..Default::default()
        }
    }

    fn raised(current: &CurrentReplicaAssignment, factor: usize) -> ToolResult<Vec<Vec<i32>>> {
        let raised = raised_replicas(current, &OngoingReassignments::new(), factor)?;
        Ok(raised.into_values().collect())
    }

    #[test]
    fn present_replicas_stay_first_and_the_added_ones_alternate() {
        let current = cluster(&["a"; 3], &[&[1], &[1], &[3, 1], &[2, 3, 1]]);
        let expected = [[1, 2, 3], [1, 3, 2], [3, 1, 2]];
        assert_eq!(raised(&current, 3).unwrap(), expected);
        assert!(raised(&current, 1).unwrap().is_empty());
    }

    #[test]
    fn added_replicas_go_to_other_racks() {
        let current = cluster(&["a", "a", "b"], &[&[1], &[1]]);
        assert_eq!(raised(&current, 2).unwrap(), [[1, 3], [1, 3]]);
    }

    #[test]
    fn missing_brokers_are_an_error() {
        assert!(raised(&cluster(&["a"; 2], &[&[1]]), 3).is_err());
        assert!(raised(&cluster(&["a"; 3], &[&[4]]), 3).is_err());
    }

    #[test]
    fn an_increase_in_progress_is_continued_and_a_move_is_an_error() {
        let current = cluster(&["a"; 3], &[&[1]]);
        let during = |removing_replicas| {
            let reassignment = OngoingPartitionReassignment {
                partition_index: 0,
                replicas: vec![1, 3],
                adding_replicas: vec![3],
                removing_replicas,
                chiplog_move_rate: 0,
            };
            let ongoing = [(ClientTopicPartition::new("t", 0), reassignment)].into();
            raised_replicas(&current, &ongoing, 2).map(|it| Vec::from_iter(it.into_values()))
        };
        assert_eq!(during(vec![]).unwrap(), [[1, 3]]);
        assert!(during(vec![1]).is_err());
    }
}
