//! `consumer-groups --reset-offsets`: determines and prints the new offsets of each group without
//! members, and commits them with `--execute`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use serde_json::{Value, json};

use super::reset_plan::{self, OffsetResetPlan};
use super::{ConsumerGroupCommandOptions, chosen_groups, print_error, reset_time, topics};
use crate::clock::now_millis;
use crate::java_order::{map_order, partition_hash};
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::tool_error::{ToolError, ToolResult};
use client::{
    ClientIsolationLevel, ClientTopicPartition, ConsumerGroupDescription, OffsetSpec,
    ToolClusterClient,
};
use client::{note, terminal};

/// Resets offsets, or only prints the new ones.
pub fn reset(
    client: &mut ToolClusterClient,
    options: &ConsumerGroupCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let mut plans: Vec<(String, Vec<(ClientTopicPartition, i64)>)> = Vec::new();
    let groups = chosen_groups(client, options)?;
    let is_only = groups.len() == 1;
    let file = read_file(options, &groups)?;
    // Of several groups, the others are still reset.
    if let Some(plan) = groups
        .first()
        .and_then(|it| file.get(it))
        .filter(|_| is_only)
    {
        require_partitions(client, plan)?;
    }
    let bar = ToolProgressBar::beside_output(
        "Resetting groups",
        ProgressBarUnit::Items,
        groups.len() as u64,
    );
    let mut has_classic_group = false;
    for id in bar.counting(groups) {
        let plan = client
            .describe_group(&id)
            .map_err(ToolError::from)
            .and_then(|group| {
                has_classic_group |= group.epochs.is_none();
                reset_group(client, options, &group, file.get(&id), out)
            });
        match plan {
            Err(ToolError::Client(error)) if !is_only => {
                client.note_lacking(&error);
                print_error(out, &format!("Group '{id}' is not reset: {error}"))?;
            }
            plan => plans.push((id, plan?)),
        }
    }
    drop(bar);
    if options.output.is_json() {
        print_json(&plans, out)
    } else if options.reset.export {
        print_csv(&plans, options, out)
    } else if has_classic_group || plans.is_empty() {
        print_table(&plans, out)
    } else {
        print_fitted_table(&plans, out)
    }
}

/// The plans of `--from-file`, if it is given. It must have one of the groups.
fn read_file(
    options: &ConsumerGroupCommandOptions,
    groups: &[String],
) -> ToolResult<BTreeMap<String, OffsetResetPlan>> {
    let Some(path) = &options.reset.from_file else {
        return Ok(BTreeMap::new());
    };
    let only_group = match &options.group[..] {
        [group] => Some(group.as_str()),
        _ => None,
    };
    let plans = reset_plan::read(path, only_group)?;
    match groups.iter().any(|group| plans.contains_key(group)) {
        true => Ok(plans),
        false => Err(ToolError::message(format!(
            "{} has no offsets of the selected groups",
            path.display()
        ))),
    }
}

/// Resets the offsets of a group, and returns the new ones. Returns none if the group has members.
fn reset_group(
    client: &mut ToolClusterClient,
    options: &ConsumerGroupCommandOptions,
    group: &ConsumerGroupDescription,
    in_file: Option<&OffsetResetPlan>,
    out: &mut dyn Write,
) -> ToolResult<Vec<(ClientTopicPartition, i64)>> {
    let id = &group.id;
    if !matches!(group.state.as_str(), "Empty" | "Dead") {
        let text = format!(
            "Assignments can only be reset if the group '{id}' is inactive, but the current state \
             is {}.",
            group.state
        );
        print_error(out, &text)?;
        return Ok(Vec::new());
    }
    let partitions = scope(client, options, id)?;
    let plan = match in_file {
        Some(wanted) => within_logs(client, wanted.clone())?,
        None => plan(client, options, id, partitions, out)?,
    };
    if options.reset.execute {
        client.alter_offsets(id, &plan)?;
    }
    Ok(map_order(plan, |(at, _)| partition_hash(at)))
}

/// Refuses a file that names a partition which does not exist.
fn require_partitions(client: &mut ToolClusterClient, plan: &OffsetResetPlan) -> ToolResult {
    let mut existing = BTreeSet::new();
    for topic in BTreeSet::from_iter(plan.keys().map(|it| &it.topic)) {
        let found = client
            .topic(topic)
            .map_err(|error| ToolError::message(format!("topic {topic} of the file: {error}")))?;
        existing.extend(found.all_partitions());
    }
    match plan.keys().find(|it| !existing.contains(it)) {
        Some(unknown) => Err(ToolError::message(format!(
            "partition {unknown} of the file does not exist"
        ))),
        None => Ok(()),
    }
}

/// The new offsets of each group, in the order in which Kafka's tool prints them.
type OffsetResetPlans = [(String, Vec<(ClientTopicPartition, i64)>)];

fn print_json(plans: &OffsetResetPlans, out: &mut dyn Write) -> ToolResult {
    let rows = plans.iter().flat_map(|(group, plan)| {
        plan.iter().map(move |(at, offset)| {
            json!({
                "group": group,
                "topic": at.topic,
                "partition": at.partition,
                "newOffset": offset,
            })
        })
    });
    Ok(writeln!(out, "{}", Value::from_iter(rows))?)
}

fn print_csv(
    plans: &OffsetResetPlans,
    options: &ConsumerGroupCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let with_groups = options.group.len() != 1;
    for (group, plan) in plans {
        for (at, offset) in plan {
            let line = reset_plan::line(with_groups.then_some(group.as_str()), at, *offset);
            writeln!(out, "{}", terminal::cell(&line))?;
        }
    }
    writeln!(out)?;
    Ok(())
}

/// Prints the table. Kafka 3.9's tool omits the ends of its lines, which is a defect.
fn print_table(plans: &OffsetResetPlans, out: &mut dyn Write) -> ToolResult {
    if !plans.is_empty() {
        write!(out, "\n{:30} {:30} ", "GROUP", "TOPIC")?;
        writeln!(out, "{:10} {:15}", "PARTITION", "NEW-OFFSET")?;
    }
    for (group, plan) in plans {
        let group = terminal::cell(group);
        for (ClientTopicPartition { topic, partition }, offset) in plan {
            writeln!(out, "{group:30} {topic:30} {partition:<10} {offset:<15}")?;
        }
    }
    Ok(())
}

/// Prints the table as Kafka 4.3 does, whose columns fit their cells.
fn print_fitted_table(plans: &OffsetResetPlans, out: &mut dyn Write) -> ToolResult {
    let groups = plans
        .iter()
        .map(|(group, _)| terminal::cell(group).chars().count());
    let topics = plans
        .iter()
        .flat_map(|(_, plan)| plan)
        .map(|(at, _)| at.topic.len());
    let (first, second) = (groups.fold(15, usize::max), topics.fold(15, usize::max));
    writeln!(
        out,
        "\n{:first$} {:second$} PARTITION  NEW-OFFSET",
        "GROUP", "TOPIC"
    )?;
    for (group, plan) in plans {
        let group = terminal::cell(group);
        for (ClientTopicPartition { topic, partition }, offset) in plan {
            writeln!(
                out,
                "{group:first$} {topic:second$} {partition:<10} {offset}"
            )?;
        }
    }
    Ok(())
}

/// Returns the partitions to reset; none with `--from-file`, which lists them.
fn scope(
    client: &mut ToolClusterClient,
    options: &ConsumerGroupCommandOptions,
    group: &str,
) -> ToolResult<BTreeSet<ClientTopicPartition>> {
    if options.all_topics {
        let committed = client.committed_offsets(group, None)?;
        Ok(committed.into_keys().collect())
    } else if !options.topic.is_empty() {
        let partitions = topics::partitions(client, &options.topic)?;
        Ok(partitions.into_iter().collect())
    } else if options.reset.from_file.is_some() {
        Ok(BTreeSet::new())
    } else {
        Err(ToolError::usage(
            "One of the reset scopes should be defined: --all-topics, --topic.",
        ))
    }
}

fn plan(
    client: &mut ToolClusterClient,
    options: &ConsumerGroupCommandOptions,
    group: &str,
    partitions: BTreeSet<ClientTopicPartition>,
    out: &mut dyn Write,
) -> ToolResult<OffsetResetPlan> {
    let reset = &options.reset;
    if let Some(offset) = reset.to_offset {
        let wanted = partitions.into_iter().map(|at| (at, offset));
        within_logs(client, wanted.collect())
    } else if reset.to_earliest {
        offsets(client, &partitions, OffsetSpec::Earliest)
    } else if reset.to_latest {
        offsets(client, &partitions, OffsetSpec::Latest)
    } else if let Some(shift) = reset.shift_by {
        let committed = client.committed_offsets(group, None)?;
        let mut wanted = OffsetResetPlan::new();
        for at in partitions {
            let Some(committed) = committed.get(&at) else {
                return Err(ToolError::usage(format!(
                    "Cannot shift offset for partition {at} since there is no current committed \
                     offset"
                )));
            };
            wanted.insert(at, committed.saturating_add(shift));
        }
        within_logs(client, wanted)
    } else if let Some(text) = &reset.to_datetime {
        let timestamp = reset_time::datetime(text)?;
        at_time(client, &partitions, timestamp, out)
    } else if let Some(text) = &reset.by_duration {
        let timestamp = now_millis().saturating_sub(reset_time::duration_millis(text)?);
        at_time(client, &partitions, timestamp, out)
    } else if reset.from_file.is_some() {
        print_error(out, &format!("No reset plan for group {group} found"))?;
        Ok(OffsetResetPlan::new())
    } else {
        let committed = client.committed_offsets(group, None)?;
        let without = partitions.iter().filter(|at| !committed.contains_key(*at));
        let mut plan = offsets(client, &without.cloned().collect(), OffsetSpec::Latest)?;
        for at in partitions {
            if let Some(committed) = committed.get(&at) {
                plan.insert(at, *committed);
            }
        }
        Ok(plan)
    }
}

/// Looks up offsets of partitions. Omits unavailable partitions with a warning, so that the
/// committed offset of the group does not change there.
fn offsets(
    client: &mut ToolClusterClient,
    partitions: &BTreeSet<ClientTopicPartition>,
    spec: OffsetSpec,
) -> ToolResult<OffsetResetPlan> {
    let wanted = partitions.iter().map(|at| (at.clone(), spec)).collect();
    let found = client.list_offsets(&wanted, ClientIsolationLevel::ReadUncommitted)?;
    let is_only = found.len() == 1;
    let mut plan = OffsetResetPlan::new();
    for (at, found) in found {
        match found {
            Err(error) if !is_only && error.is_unavailable() => {
                let what = format!("The offset of partition {at} is not reset");
                client.warn_lacking(&what, &error);
            }
            found => {
                plan.insert(at, found?);
            }
        }
    }
    Ok(plan)
}

/// Returns the first offsets with this timestamp or a later one, and the end offsets of partitions
/// without such a record.
fn at_time(
    client: &mut ToolClusterClient,
    partitions: &BTreeSet<ClientTopicPartition>,
    timestamp: i64,
    out: &mut dyn Write,
) -> ToolResult<OffsetResetPlan> {
    let mut plan = offsets(client, partitions, OffsetSpec::Timestamp(timestamp))?;
    let without = plan.iter().filter(|(_, offset)| **offset == -1);
    let without: BTreeSet<ClientTopicPartition> = without.map(|(at, _)| at.clone()).collect();
    for at in map_order(&without, |at| partition_hash(at)) {
        writeln!(
            out,
            "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
            at.partition, at.topic
        )?;
    }
    plan.retain(|at, _| !without.contains(at));
    plan.extend(offsets(client, &without, OffsetSpec::Latest)?);
    Ok(plan)
}

/// Limits offsets to those in the logs, with a warning.
fn within_logs(
    client: &mut ToolClusterClient,
    wanted: OffsetResetPlan,
) -> ToolResult<OffsetResetPlan> {
    let partitions: BTreeSet<ClientTopicPartition> = wanted.keys().cloned().collect();
    let first = offsets(client, &partitions, OffsetSpec::Earliest)?;
    let ends = offsets(client, &first.keys().cloned().collect(), OffsetSpec::Latest)?;
    let mut plan = BTreeMap::new();
    for (at, offset) in wanted {
        let (Some(first), Some(end)) = (first.get(&at).copied(), ends.get(&at).copied()) else {
            continue;
        };
        let (within, other) = match offset {
            offset if offset > end => (end, "higher than latest"),
            offset if offset < first => (first, "lower than earliest"),
            offset => (offset, ""),
        };
        if within != offset {
            note!(
                "WARN New offset ({offset}) is {other} offset for topic partition {at}. Value \
                 will be set to {within}"
            );
        }
        plan.insert(at, within);
    }
    Ok(plan)
}
