//! `reassign-partitions --generate`: proposes new replicas, in Kafka's pattern or with the planner.

use std::collections::BTreeSet;

use controller::balance::Scope;
use controller::{ReplicaPlacementBroker, ZkReplicaPlanner};
use protocol::ids::BrokerId;

use super::json_files::{self, ReassignmentJsonFile};
use super::planning::Measured;
use super::requests::{CurrentReplicaAssignment, ReplicasByPartition};
use super::{ReassignPartitionsCommandOptions, ReassignmentToolOutputWriter};
use crate::connection_options::required;
use crate::input_file;
use crate::json_input::duplicates;
use crate::tool_error::{ToolError, ToolResult};
use client::join::join;
use client::{ClientTopicPartition, ToolClusterClient, note};

/// Prints the current and the proposed replicas. With `--drain` and `--balance` they are those of the partitions that
/// change.
pub fn generate(
    client: &mut ToolClusterClient,
    options: &ReassignPartitionsCommandOptions,
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    let is_minimal = options.balance || options.drain.is_some();
    let file = options.topics_to_move_json_file.as_deref();
    if !is_minimal {
        required(file, "topics-to-move-json-file")?;
        required(options.broker_list.as_deref(), "broker-list")?;
    }
    let listed = options.broker_list.as_deref().map(broker_ids).transpose()?;
    let text = file.map(input_file::text).transpose()?;
    let topics = text.as_deref().map(json_files::parse_topics).transpose()?;
    let topics: Option<BTreeSet<&str>> = topics
        .as_ref()
        .map(|it| it.iter().map(String::as_str).collect());
    let (current, ongoing) = CurrentReplicaAssignment::settled(client, topics.as_ref())?;
    let current = current.with_all_topics()?;
    if is_minimal && let Some(at) = ongoing.keys().find(|at| current.replicas.contains_key(at)) {
        return Err(ToolError::message(format!(
            "Partition {at} is being reassigned. Wait for the end of that reassignment, or cancel it."
        )));
    }
    let files = match is_minimal {
        true => with_planner(client, &current, listed, options)?,
        false => {
            let proposed = in_kafkas_pattern(&current, &listed.unwrap_or_default(), options)?;
            [current.replicas, proposed].map(ReassignmentJsonFile::of)
        }
    };
    let [before, proposed] = files.map(|it| it.format());
    out.json(&proposed)?;
    Ok(out.line(format_args!(
        "Current partition replica assignment\n{before}\n\n\
         Proposed partition reassignment configuration\n{proposed}"
    ))?)
}

/// Places each topic as if it were new.
fn in_kafkas_pattern(
    current: &CurrentReplicaAssignment,
    listed: &BTreeSet<i32>,
    options: &ReassignPartitionsCommandOptions,
) -> ToolResult<ReplicasByPartition> {
    for id in listed.iter().filter(|id| !current.is_running(**id)) {
        note!("WARN Broker {id} is not running, and gets no replicas.");
    }
    let brokers = running_brokers(current, listed, options)?;
    // Any start of the pattern is valid.
    let mut draw = || getrandom::u64().unwrap_or(0);
    let mut proposed = ReplicasByPartition::new();
    for (name, partitions) in ClientTopicPartition::by_topic(&current.replicas) {
        let factor = partitions.first().map_or(0, |(_, replicas)| replicas.len());
        let planner = ZkReplicaPlanner::among(brokers.iter().copied(), factor)
            .map_err(|error| ToolError::Message(error.message.unwrap_or_default()))?;
        let placed = planner.begin(partitions.len(), &mut draw);
        for ((index, _), replicas) in partitions.iter().zip(placed) {
            let ids = replicas.iter().map(|id| id.0).collect();
            proposed.insert(ClientTopicPartition::new(name, *index), ids);
        }
    }
    Ok(proposed)
}

/// Returns the partitions that change, before and after, and prints a summary to standard error.
fn with_planner(
    client: &mut ToolClusterClient,
    current: &CurrentReplicaAssignment,
    listed: Option<BTreeSet<i32>>,
    options: &ReassignPartitionsCommandOptions,
) -> ToolResult<[ReassignmentJsonFile; 2]> {
    let remaining = remaining_ids(current, listed, options)?;
    running_brokers(current, &remaining, options)?;
    let mut measured = Measured::ask(client, current, &(&current.brokers() - &remaining))?;
    if options.disable_rack_aware {
        (measured.cluster.brokers.iter_mut()).for_each(|it| it.rack = None);
    }
    let plan = measured.plan(match options.balance {
        true => Scope::Balance,
        false => Scope::Drain,
    })?;
    measured.print_summary(&plan)?;
    Ok(measured.files_of(&plan))
}

/// The brokers that have the replicas afterwards. All of them run: `--execute` rejects others.
fn remaining_ids(
    current: &CurrentReplicaAssignment,
    listed: Option<BTreeSet<i32>>,
    options: &ReassignPartitionsCommandOptions,
) -> ToolResult<BTreeSet<i32>> {
    let known = current.brokers();
    let drained = options
        .drain
        .as_deref()
        .map(broker_ids)
        .transpose()?
        .unwrap_or_default();
    let mut named = drained.iter().chain(listed.iter().flatten());
    if let Some(id) = named.find(|id| !known.contains(id)) {
        return Err(ToolError::message(format!("Unknown broker id {id}")));
    }
    let remaining = listed.unwrap_or_else(|| &known - &drained);
    match remaining.iter().find(|id| !current.is_running(**id)) {
        None => Ok(remaining),
        Some(id) => Err(ToolError::message(format!(
            "Broker {id} has replicas, but is not running. Start it, or drain it too."
        ))),
    }
}

/// Those of the brokers `ids` that are running, with their racks unless these are to be ignored.
fn running_brokers<'a>(
    current: &'a CurrentReplicaAssignment,
    ids: &BTreeSet<i32>,
    options: &ReassignPartitionsCommandOptions,
) -> ToolResult<Vec<ReplicaPlacementBroker<'a>>> {
    let chosen = current.racks.iter().filter(|(id, _)| ids.contains(id));
    let brokers = chosen.map(|(id, rack)| ReplicaPlacementBroker {
        id: BrokerId(*id),
        rack: rack.as_deref().filter(|_| !options.disable_rack_aware),
    });
    let brokers: Vec<_> = brokers.collect();
    let with_rack = brokers.iter().filter(|it| it.rack.is_some()).count();
    match with_rack == 0 || with_rack == brokers.len() {
        true => Ok(brokers),
        false => Err(ToolError::message(
            "Not all brokers have rack information. Add --disable-rack-aware in command line to make \
             replica assignment without rack information.",
        )),
    }
}

fn broker_ids(list: &str) -> ToolResult<BTreeSet<i32>> {
    // Java drops empty entries at the end.
    let ids = list.trim_end_matches(',').split(',').map(|word| {
        let wrong = |_| {
            note!("A list of brokers has their ids, such as 0,1,2.");
            ToolError::message(format!("For input string: \"{word}\""))
        };
        word.trim().parse().map_err(wrong)
    });
    let ids = ids.collect::<ToolResult<Vec<i32>>>()?;
    match join(duplicates(&ids), ", ").as_str() {
        "" => Ok(ids.into_iter().collect()),
        twice => Err(ToolError::message(format!(
            "Broker list contains duplicate entries: [{twice}]"
        ))),
    }
}
