//! `consumer-groups --describe`: prints offsets, members or states.
//!
//! A classic group is printed as by Kafka 3.9, and a group of the type `consumer` as by Kafka 4.3.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use serde_json::{Value, json};

use super::rates::Rates;
use super::{ConsumerGroupCommandOptions, KIND};
use crate::group_command::columns::{padded, partitions_text, width_of};
use crate::group_command::{GroupOptions, print_error};
use crate::java_order::{map_order, partition_hash};
use crate::progress_bar::{ProgressBarUnit, ToolProgressBar};
use crate::table::{NOTHING, or_nothing};
use crate::tool_error::{ToolError, ToolResult};
use client::{
    ClientIsolationLevel, ClientTopicPartition, CommittedOffset, ConsumerGroupDescription,
    GroupEpochs, GroupMemberDescription, OffsetSpec, ToolClusterClient,
};
use client::{note, terminal};

/// A row of the table of offsets.
struct DescribeGroupOffsetsRow {
    at: ClientTopicPartition,
    current: Option<i64>,
    leader_epoch: Option<i32>,
    end: Option<i64>,
    /// Member id, host and client id.
    member: [String; 3],
}

/// Describes the selected groups, sorted by id.
pub fn describe(
    client: &mut ToolClusterClient,
    command: &ConsumerGroupCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let options = &command.groups;
    let mut ids = KIND.chosen(client, options)?;
    ids.sort();
    let rates = command
        .rates
        .then(|| Rates::ask(client, &ids))
        .transpose()?;
    let mut groups: Vec<ConsumerGroupDescription> = Vec::new();
    let bar = ToolProgressBar::new(
        "Describing groups",
        ProgressBarUnit::Items,
        ids.len() as u64,
    );
    for id in bar.counting(&ids) {
        match client.describe_group(id) {
            Err(error) if ids.len() > 1 => KIND.warn_undescribed(client, id, &error),
            group => groups.push(group?),
        }
    }
    drop(bar);
    let is_json = options.output.is_json();
    let mut described = Vec::new();
    let bar = ToolProgressBar::beside_output(
        "Reading offsets",
        ProgressBarUnit::Items,
        groups.len() as u64,
    );
    for group in bar.counting(&groups) {
        if options.members {
            match is_json {
                true => described.push(members_json(group)),
                false => print_members(group, options.verbose, out)?,
            }
        } else if options.state.is_some() {
            match is_json {
                true => described.push(state_json(group)),
                false => print_state(group, options, out)?,
            }
        } else {
            let rows = match rows(client, group) {
                Err(ToolError::Client(error)) if ids.len() > 1 && error.is_unavailable() => {
                    KIND.warn_undescribed(client, &group.id, &error);
                    continue;
                }
                rows => rows?,
            };
            match is_json {
                true => described.push(offsets_json(group, &rows)),
                false => print_offsets(group, &rows, options, out)?,
            }
            match (&rates, described.last_mut()) {
                (Some(rates), Some(json)) => json["rates"] = rates.json(&group.id),
                (Some(rates), None) if !rows.is_empty() => rates.print(&group.id, out)?,
                _ => {}
            }
        }
    }
    if is_json {
        writeln!(out, "{}", json!(described))?;
    }
    Ok(())
}

/// Prints a note if the group is not stable. Returns whether there are rows to print.
fn has_rows(
    group: &ConsumerGroupDescription,
    rows: usize,
    out: &mut dyn Write,
) -> ToolResult<bool> {
    let id = terminal::cell(&group.id);
    match group.state.as_str() {
        "Dead" => print_error(out, &format!("Consumer group '{id}' does not exist."))?,
        "Empty" => note!("\nConsumer group '{id}' has no active members."),
        "Stable" => {}
        _ => note!("\nWarning: Consumer group '{id}' is rebalancing."),
    }
    Ok(group.state != "Dead" && rows > 0)
}

/// Returns the rows of members, those with most partitions first, then those of unassigned
/// partitions with a committed offset.
fn rows(
    client: &mut ToolClusterClient,
    group: &ConsumerGroupDescription,
) -> ToolResult<Vec<DescribeGroupOffsetsRow>> {
    let committed = client.commits(&group.id, None)?;
    let mut members: Vec<&GroupMemberDescription> = group.members.iter().collect();
    members.retain(|member| !member.assignment.is_empty());
    members.sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
    let mut rows = Vec::new();
    let mut unassigned = committed.clone();
    let in_order = |mut rows: Vec<DescribeGroupOffsetsRow>| {
        if group.epochs.is_some() {
            rows.sort_by(|a, b| a.at.cmp(&b.at));
        }
        rows
    };
    for member in members {
        let named = [&member.id, &member.host, &member.client_id].map(String::clone);
        unassigned.retain(|at, _| !member.assignment.contains(at));
        rows.extend(in_order(rows_of(
            client,
            &member.assignment,
            &committed,
            &named,
        )?));
    }
    let unassigned: Vec<ClientTopicPartition> = unassigned.into_keys().collect();
    let no_member = [NOTHING; 3].map(str::to_owned);
    rows.extend(in_order(rows_of(
        client,
        &unassigned,
        &committed,
        &no_member,
    )?));
    Ok(rows)
}

fn rows_of(
    client: &mut ToolClusterClient,
    partitions: &[ClientTopicPartition],
    committed: &BTreeMap<ClientTopicPartition, CommittedOffset>,
    member: &[String; 3],
) -> ToolResult<Vec<DescribeGroupOffsetsRow>> {
    let mut sorted = partitions.to_vec();
    sorted.sort_by_key(|at| at.partition);
    let wanted = sorted.iter().map(|at| (at.clone(), OffsetSpec::Latest));
    let mut ends = client.list_offsets(&wanted.collect(), ClientIsolationLevel::ReadUncommitted)?;
    let mut rows = Vec::new();
    for at in map_order(sorted, partition_hash) {
        let end = match ends.remove(&at) {
            Some(Err(error)) if error.is_temporary() => {
                client.warn_lacking(&format!("The end of partition {at} is not known"), &error);
                None
            }
            end => end.transpose()?,
        };
        rows.push(DescribeGroupOffsetsRow {
            current: committed.get(&at).map(|it| it.offset),
            leader_epoch: committed.get(&at).and_then(|it| it.leader_epoch),
            end,
            at,
            member: member.clone(),
        });
    }
    Ok(rows)
}

impl DescribeGroupOffsetsRow {
    fn lag(&self) -> Option<i64> {
        Some(self.end? - self.current?)
    }
}

fn print_offsets(
    group: &ConsumerGroupDescription,
    rows: &[DescribeGroupOffsetsRow],
    options: &GroupOptions,
    out: &mut dyn Write,
) -> ToolResult {
    const LEADER_EPOCH_COLUMN: usize = 3;
    if !has_rows(group, rows.len(), out)? {
        return Ok(());
    }
    let widest = |text: &dyn Fn(&DescribeGroupOffsetsRow) -> usize| {
        rows.iter().map(text).max().unwrap_or(0).max(15)
    };
    let group_width = width_of(&group.id).max(15);
    let topic_width = widest(&|row| width_of(&row.at.topic));
    let id_width = widest(&|row| width_of(&row.member[0]));
    let host_width = widest(&|row| width_of(&row.member[1]));
    let mut widths = vec![
        group_width,
        topic_width,
        10,
        15,
        15,
        15,
        id_width,
        host_width,
        0,
    ];
    let heading =
        "GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG CONSUMER-ID HOST CLIENT-ID";
    let mut heading: Vec<&str> = heading.split(' ').collect();
    let has_epochs = options.verbose && group.epochs.is_some();
    if has_epochs {
        widths.insert(LEADER_EPOCH_COLUMN, 15);
        heading.insert(LEADER_EPOCH_COLUMN, "LEADER-EPOCH");
    }
    writeln!(out, "\n{}", padded(heading, &widths))?;
    for row in rows {
        let place = [&group.id, &row.at.topic, &row.at.partition.to_string()];
        let epoch = has_epochs.then(|| or_nothing(row.leader_epoch));
        let offsets = [row.current, row.end, row.lag()].map(or_nothing);
        let cells = place
            .into_iter()
            .chain(&epoch)
            .chain(&offsets)
            .chain(&row.member);
        writeln!(out, "{}", padded(cells, &widths))?;
    }
    Ok(())
}

fn print_members(
    group: &ConsumerGroupDescription,
    verbose: bool,
    out: &mut dyn Write,
) -> ToolResult {
    const INSTANCE_COLUMN: usize = 2;
    let mut widths = vec![15, 15, 17, 15, 15, 15];
    let mut has_instances = false;
    if has_rows(group, group.members.len(), out)? {
        for member in &group.members {
            let cells = member_cells(group, member);
            has_instances |= !cells[INSTANCE_COLUMN].is_empty();
            for (width, cell) in widths.iter_mut().zip(cells) {
                *width = (*width).max(width_of(&cell));
            }
        }
    }
    if !has_instances {
        widths.remove(INSTANCE_COLUMN);
    }
    writeln!(out)?;
    let mut print = |mut cells: Vec<String>, assignment: &str| {
        if !has_instances {
            cells.remove(INSTANCE_COLUMN);
        }
        let assignment = if verbose { assignment } else { "" };
        writeln!(out, "{} {assignment}", padded(cells, &widths))
    };
    let heading = "GROUP CONSUMER-ID GROUP-INSTANCE-ID HOST CLIENT-ID #PARTITIONS";
    let mut assignments = assignment_columns(group).into_iter();
    let heading = heading.split(' ').map(String::from).collect();
    print(heading, &assignments.next().unwrap_or_default())?;
    for (member, assignment) in group.members.iter().zip(assignments) {
        print(member_cells(group, member), &assignment)?;
    }
    Ok(())
}

/// What `--verbose` appends to the heading of the members, and then to each of their rows.
fn assignment_columns(group: &ConsumerGroupDescription) -> Vec<String> {
    let Some(epochs) = group.epochs else {
        let rows = group
            .members
            .iter()
            .map(|it| assignment_text(&it.assignment));
        return ["ASSIGNMENT".to_owned()].into_iter().chain(rows).collect();
    };
    let heading = [
        "CURRENT-EPOCH",
        "CURRENT-ASSIGNMENT",
        "TARGET-EPOCH",
        "TARGET-ASSIGNMENT",
        "UPGRADED",
    ];
    let mut rows = vec![heading.map(String::from)];
    let mut protocols = BTreeSet::new();
    for member in &group.members {
        let progress = member.progress.as_ref();
        let is_upgraded = progress.and_then(|it| it.is_upgraded);
        protocols.extend(is_upgraded);
        rows.push([
            or_nothing(progress.map(|it| it.epoch)),
            named_assignment_text(&member.assignment),
            epochs.target.to_string(),
            or_nothing(progress.map(|it| named_assignment_text(&it.target))),
            or_nothing(is_upgraded),
        ]);
    }
    let widest = |column: usize| {
        rows.iter()
            .map(|row| width_of(&row[column]))
            .fold(20, usize::max)
    };
    let mut widths = vec![15, widest(1), 15, widest(3)];
    // The last column is printed only while the group has members of both protocols.
    if protocols.len() > 1 {
        widths.push(0);
    }
    rows.iter().map(|row| padded(row, &widths)).collect()
}

fn member_cells(group: &ConsumerGroupDescription, member: &GroupMemberDescription) -> Vec<String> {
    vec![
        group.id.clone(),
        member.id.clone(),
        member.instance_id.clone().unwrap_or_default(),
        member.host.clone(),
        member.client_id.clone(),
        member.assignment.len().to_string(),
    ]
}

fn print_state(
    group: &ConsumerGroupDescription,
    options: &GroupOptions,
    out: &mut dyn Write,
) -> ToolResult {
    if !has_rows(group, 1, out)? {
        return Ok(());
    }
    let (id, address) = &group.coordinator;
    let coordinator = format!("{address}  ({id})");
    if let Some(epochs) = group.epochs {
        let epochs = options.verbose.then_some(epochs);
        return print_state_of_consumer_type(group, coordinator, epochs, out);
    }
    let widths = [coordinator.chars().count().max(25), 25, 20, 15, 0];
    let heading = "GROUP,COORDINATOR (ID),ASSIGNMENT-STRATEGY,STATE,#MEMBERS";
    let (assignor, members) = (&group.assignor, &group.members.len().to_string());
    let cells = [&group.id, &coordinator, assignor, &group.state, members];
    writeln!(out, "\n{}", padded(heading.split(','), &widths))?;
    Ok(writeln!(out, "{}", padded(cells, &widths))?)
}

fn print_state_of_consumer_type(
    group: &ConsumerGroupDescription,
    coordinator: String,
    epochs: Option<GroupEpochs>,
    out: &mut dyn Write,
) -> ToolResult {
    let assignor = Some(&group.assignor).filter(|it| !it.is_empty());
    let mut columns = vec![
        ("GROUP", width_of(&group.id).max(15), group.id.clone()),
        (
            "COORDINATOR (ID)",
            width_of(&coordinator).max(25),
            coordinator,
        ),
        ("ASSIGNMENT-STRATEGY", 20, or_nothing(assignor)),
        ("STATE", 20, group.state.clone()),
    ];
    if let Some(epochs) = epochs {
        columns.push(("GROUP-EPOCH", 15, epochs.group.to_string()));
        columns.push(("TARGET-ASSIGNMENT-EPOCH", 25, epochs.target.to_string()));
    }
    columns.push(("#MEMBERS", 0, group.members.len().to_string()));
    let widths: Vec<usize> = columns.iter().map(|it| it.1).collect();
    writeln!(out, "\n{}", padded(columns.iter().map(|it| it.0), &widths))?;
    Ok(writeln!(
        out,
        "{}",
        padded(columns.iter().map(|it| &it.2), &widths)
    )?)
}

fn named_assignment_text(partitions: &[ClientTopicPartition]) -> String {
    or_nothing((!partitions.is_empty()).then(|| partitions_text(partitions)))
}

/// Formats the partitions of each topic, without its name: `(0,1), (2)`.
fn assignment_text(partitions: &[ClientTopicPartition]) -> String {
    if partitions.is_empty() {
        return NOTHING.to_owned();
    }
    let mut texts: Vec<String> = Vec::new();
    for (_, indexes) in ClientTopicPartition::indexes_by_topic(partitions) {
        // Kafka's tool sorts them as strings.
        let mut indexes: Vec<String> = indexes.iter().map(i32::to_string).collect();
        indexes.sort();
        texts.push(format!("({})", indexes.join(",")));
    }
    texts.sort();
    texts.join(", ")
}

fn offsets_json(group: &ConsumerGroupDescription, rows: &[DescribeGroupOffsetsRow]) -> Value {
    let rows = rows.iter().map(|row| {
        let cells = row.member.each_ref();
        let [member, host, client] = cells.map(|text| (text != NOTHING).then_some(text));
        json!({
            "topic": row.at.topic,
            "partition": row.at.partition,
            "currentOffset": row.current,
            "logEndOffset": row.end,
            "lag": row.lag(),
            "consumerId": member,
            "host": host,
            "clientId": client,
        })
    });
    let rows: Vec<Value> = rows.collect();
    json!({"group": group.id, "state": group.state, "offsets": rows})
}

fn members_json(group: &ConsumerGroupDescription) -> Value {
    let partitions = |all: &[ClientTopicPartition]| -> Value {
        all.iter()
            .map(|at| json!({"topic": at.topic, "partition": at.partition}))
            .collect()
    };
    let members = group.members.iter().map(|member| {
        let mut json = json!({
            "consumerId": member.id,
            "groupInstanceId": member.instance_id,
            "host": member.host,
            "clientId": member.client_id,
            "partitions": partitions(&member.assignment),
        });
        if let Some(progress) = &member.progress {
            json["memberEpoch"] = progress.epoch.into();
            json["targetPartitions"] = partitions(&progress.target);
            json["upgraded"] = progress.is_upgraded.into();
        }
        json
    });
    let members: Vec<Value> = members.collect();
    json!({"group": group.id, "state": group.state, "members": members})
}

fn state_json(group: &ConsumerGroupDescription) -> Value {
    let (id, address) = &group.coordinator;
    let mut json = json!({
        "group": group.id,
        "coordinator": {"id": id, "address": address},
        "assignmentStrategy": group.assignor,
        "state": group.state,
        "members": group.members.len(),
    });
    if let Some(epochs) = group.epochs {
        json["groupEpoch"] = epochs.group.into();
        json["targetAssignmentEpoch"] = epochs.target.into();
    }
    json
}
