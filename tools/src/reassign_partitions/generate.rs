//! `reassign-partitions --generate`: proposes new replicas, in Kafka's pattern or with the fewest bytes moved.

use std::collections::{BTreeMap, BTreeSet};

use controller::{ReplicaPlacementBroker, ZkReplicaPlanner};
use indicatif::BinaryBytes;
use protocol::ids::BrokerId;

use super::planner::{self, PartitionBeforeReassignment, ReassignmentDrainOrBalanceMode};
use super::requests::{self, CurrentReplicaAssignment, ReplicasByPartition};
use super::{
    ReassignPartitionsCommandOptions, ReassignmentToolOutputWriter, json_files, log_dir_moves,
    plural,
};
use crate::connection_options::required;
use crate::input_file;
use crate::json_input::duplicates;
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::table::TextTable;
use crate::tool_error::{ToolError, ToolResult};
use client::join::join;
use client::{ClientTopicPartition, ToolClientError, ToolClusterClient, note, terminal};

/// What a broker has before or after a reassignment.
#[derive(Clone, Copy, Default)]
struct BrokerReplicaTotals {
    replicas: usize,
    preferred_leaders: usize,
    bytes: u64,
}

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
    let current = CurrentReplicaAssignment::describe(client, topics.as_ref())?.with_all_topics()?;
    let ongoing = requests::ongoing(client)?;
    let current = current.without_added_replicas(&ongoing);
    if is_minimal && let Some(at) = ongoing.keys().find(|at| current.replicas.contains_key(at)) {
        return Err(ToolError::message(format!(
            "Partition {at} is being reassigned. Wait for the end of that reassignment, or cancel it."
        )));
    }
    let (mut before, proposed) = (
        current.replicas.clone(),
        match is_minimal {
            true => with_fewest_bytes(client, &current, listed, options)?,
            false => in_kafkas_pattern(&current, &listed.unwrap_or_default(), options)?,
        },
    );
    before.retain(|at, _| proposed.contains_key(at));
    let (before, proposed) = (json_files::format(&before), json_files::format(&proposed));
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

/// Returns the new replicas of the partitions that change, and prints a summary to standard error.
fn with_fewest_bytes(
    client: &mut ToolClusterClient,
    current: &CurrentReplicaAssignment,
    listed: Option<BTreeSet<i32>>,
    options: &ReassignPartitionsCommandOptions,
) -> ToolResult<ReplicasByPartition> {
    let remaining = running_brokers(current, &remaining_ids(current, listed, options)?, options)?;
    let partitions = with_sizes(client, current)?;
    let scope = match options.balance {
        true => ReassignmentDrainOrBalanceMode::Balance,
        false => ReassignmentDrainOrBalanceMode::Drain,
    };
    let bar = ToolProgressBar::new("Planning", ProgressBarUnit::Percent, 0);
    let mut total = 0;
    let planned = planner::plan(&partitions, &remaining, scope, &mut |left| {
        total = left.max(total);
        bar.set_total(total as u64);
        bar.set_position((total - left) as u64);
    });
    drop(bar);
    let planned = planned.map_err(|error| ToolError::Message(error.to_string()))?;
    print_summary(&partitions, &planned, &remaining)?;
    let pairs = partitions.into_iter().zip(planned);
    let changed = pairs.filter(|(partition, replicas)| partition.replicas != *replicas);
    Ok(changed.map(|(it, replicas)| (it.at, replicas)).collect())
}

/// The brokers that have the replicas afterwards. All of them run: `--execute` rejects others.
fn remaining_ids(
    current: &CurrentReplicaAssignment,
    listed: Option<BTreeSet<i32>>,
    options: &ReassignPartitionsCommandOptions,
) -> ToolResult<BTreeSet<i32>> {
    let hosts = current.replicas.values().flatten();
    let known: BTreeSet<i32> = hosts.chain(current.racks.keys()).copied().collect();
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

fn with_sizes(
    client: &mut ToolClusterClient,
    current: &CurrentReplicaAssignment,
) -> Result<Vec<PartitionBeforeReassignment>, ToolClientError> {
    let replicas = current.replicas.iter();
    let replicas = replicas.flat_map(|(at, ids)| ids.iter().map(move |id| (*id, at)));
    let logs = log_dir_moves::describe(client, replicas.filter(|(id, _)| current.is_running(*id)))?;
    let sizes = log_dir_moves::partition_sizes(&logs);
    let unseen: Vec<_> = current
        .replicas
        .keys()
        .filter(|at| !sizes.contains_key(at))
        .collect();
    if let Some(at) = unseen.first() {
        let count = unseen.len();
        note!(
            "WARN No running broker has a log of {count} partition{}, such as {at}. A partition cannot be \
             copied until it has a leader.",
            plural(count)
        );
    }
    let partitions = current
        .replicas
        .iter()
        .map(|(at, replicas)| PartitionBeforeReassignment {
            at: at.clone(),
            replicas: replicas.clone(),
            bytes: sizes.get(at).copied().unwrap_or(0),
        });
    Ok(partitions.collect())
}

fn print_summary(
    partitions: &[PartitionBeforeReassignment],
    planned: &[Vec<i32>],
    remaining: &[ReplicaPlacementBroker<'_>],
) -> ToolResult {
    let brokers = remaining.iter().map(|it| (it.id.0, Default::default()));
    let mut totals: BTreeMap<i32, [BrokerReplicaTotals; 2]> = brokers.collect();
    let (mut moves, mut bytes, mut leaders) = (0, 0u64, 0);
    for (partition, after) in partitions.iter().zip(planned) {
        for (side, replicas) in [&partition.replicas, after].into_iter().enumerate() {
            for (position, id) in replicas.iter().enumerate() {
                let total = &mut totals.entry(*id).or_default()[side];
                total.replicas += 1;
                total.preferred_leaders += usize::from(position == 0);
                total.bytes = total.bytes.saturating_add(partition.bytes);
            }
        }
        for _ in after.iter().filter(|id| !partition.replicas.contains(id)) {
            moves += 1;
            bytes = bytes.saturating_add(partition.bytes);
        }
        leaders += usize::from(partition.replicas.first() != after.first());
    }
    let mut table = TextTable::new(&["Broker", "Replicas", "Preferred", "Size"]);
    for (id, [before, after]) in totals {
        table.push(vec![
            id.to_string(),
            format!("{} -> {}", before.replicas, after.replicas),
            format!(
                "{} -> {}",
                before.preferred_leaders, after.preferred_leaders
            ),
            format!(
                "{} -> {}",
                BinaryBytes(before.bytes),
                BinaryBytes(after.bytes)
            ),
        ]);
    }
    table.print(false, &mut terminal::stderr())?;
    note!(
        "The plan copies {} in {moves} replica{}, and changes {leaders} preferred leader{}.",
        BinaryBytes(bytes),
        plural(moves),
        plural(leaders)
    );
    Ok(())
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
