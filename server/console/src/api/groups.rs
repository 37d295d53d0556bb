//! The list of groups, and one group with its offsets and members.

use client::{ClientTopicPartition, GroupMemberDescription};
use protocol::messages::streams_group_describe::TaskIds;
use serde_json::{Value, json};

use super::group_progress::{self, Progress, ProgressByGroup};
use super::partition_faults::{PartitionFaults, min_isr_lookup};
use super::{WebConsoleApiCall, merged};
use crate::cluster::groups::{MemberTasks, WebConsoleGroupSummary};
use crate::cluster::lag::Lag;
use crate::cluster::value_at;
use crate::error::{WebConsoleApiResult, bad_request};
use crate::paging::WebConsoleSortKey::{self, Number, Position, Text};
use crate::response::long_as_text;

const TOPICS_IN_ROW_MAX: usize = 5;
const TOPICS_OF_GROUP_MAX: usize = 500;
const PARTITIONS_OF_MEMBER_MAX: usize = 200;
const GROUP_TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];
/// Classic groups have the first five.
const GROUP_STATES: [&str; 8] = [
    "Stable",
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Dead",
    "Assigning",
    "Reconciling",
    "NotReady",
];

pub(super) fn list(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let columns = [
        "name",
        "type",
        "state",
        "members",
        "topics",
        "lag",
        "lagSeconds",
        "writeRate",
        "readRate",
        "catchUpSeconds",
    ];
    let (given, query) = call.list_parameters(&["topic", "state", "type"], &columns)?;
    let [topic, state, kind] = ["topic", "state", "type"].map(|name| given.text(name));
    for (name, all) in [("state", &GROUP_STATES[..]), ("type", &GROUP_TYPES[..])] {
        let is_known = |text: &str| all.iter().any(|it| it.eq_ignore_ascii_case(text));
        if !given.text(name).is_none_or(is_known) {
            return Err(bad_request(format!(
                "{name} must be one of: {}.",
                all.join(", ")
            )));
        }
    }
    let groups = call.cluster.groups()?;
    let report = call.cluster.group_progress(&call.known_brokers()?)?;
    let progress = ProgressByGroup::new(&report.sum.groups);
    let rows = groups.iter().filter_map(|group| {
        let lag = match topic {
            Some(topic) => *group.lag_by_topic.get(topic)?,
            None => group.lag(),
        };
        let has_state = state.is_none_or(|state| state.eq_ignore_ascii_case(&group.state));
        let has_type = kind.is_none_or(|kind| kind.eq_ignore_ascii_case(&group.group_type));
        (has_state && has_type && query.matches([&group.name]))
            .then(|| (group, lag, progress.of(&group.name, topic)))
    });
    let page = query.select(rows, |(group, lag, progress)| match query.sort {
        "type" => Text(&group.group_type),
        "state" => Text(&group.state),
        "members" => WebConsoleSortKey::count(group.members),
        "topics" => WebConsoleSortKey::count(group.lag_by_topic.len()),
        "lag" => Number(lag.records),
        "lagSeconds" => WebConsoleSortKey::fraction(progress.map(|it| it.lag_seconds)),
        "writeRate" => WebConsoleSortKey::fraction(progress.map(|it| it.write_rate)),
        "readRate" => WebConsoleSortKey::fraction(progress.map(|it| it.read_rate)),
        "catchUpSeconds" => WebConsoleSortKey::fraction(
            progress.map(|it| it.catch_up_seconds.unwrap_or(f64::INFINITY)),
        ),
        _ => Position,
    });
    let image = call.image()?;
    let mut min_isr_of = min_isr_lookup(&*call.console.monitor, &image);
    let page = page.into_json(|(group, lag, progress)| {
        let faults = PartitionFaults::of_group(&image, &mut min_isr_of, group);
        summary_json(group, lag, progress, &faults)
    });
    Ok(merged(page, json!({ "missing": report.missing })))
}

pub(super) fn describe(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let given = call.parameters(&["group"])?;
    let (group, logs) = call.cluster.group(given.required("group")?)?;
    let (summary, partitions) = (group.summary(&logs), group.partitions(&logs));
    let report = group_progress::report_of(call, &summary)?;
    let progress = ProgressByGroup::new(&report.sum.groups);
    let topics = summary.lag_by_topic.iter().take(TOPICS_OF_GROUP_MAX);
    let topics = topics.map(|(topic, lag)| {
        let of_topic = partitions.range((&**topic, i32::MIN)..=(&**topic, i32::MAX));
        json!({
            "topic": topic,
            "partitions": of_topic.count(),
            "progress": progress.of(&group.name, Some(topic)),
            "lag": long_as_text(lag.records),
            "recordsWithoutCommit": long_as_text(lag.without_commit),
        })
    });
    let details = json!({
        "assignor": group.assignor,
        "offsetsDigest": group.offsets_digest(),
        "lagByTopic": topics.collect::<Value>(),
        "missing": report.missing,
    });
    let image = call.image()?;
    let mut min_isr_of = min_isr_lookup(&*call.console.monitor, &image);
    let faults = PartitionFaults::of_group(&image, &mut min_isr_of, &summary);
    Ok(merged(
        summary_json(
            &summary,
            summary.lag(),
            progress.of(&group.name, None),
            &faults,
        ),
        details,
    ))
}

pub(super) fn offsets(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let (given, query) =
        call.list_parameters(&["group", "topic"], &["partition", "lag", "client"])?;
    let (group, logs) = call.cluster.group(given.required("group")?)?;
    let rows = group.partitions(&logs).into_iter();
    let rows = rows.filter(|((topic, index), members)| {
        let of_member = members.iter().flat_map(|it| [&*it.client_id, &*it.host]);
        given.text("topic").is_none_or(|only| only == *topic)
            && (query.matches([format!("{topic}-{index}")]) || query.matches(of_member))
    });
    let page = query.select(rows, |((topic, index), members)| match query.sort {
        "lag" => Number(group.lag(&logs, topic, *index).records),
        "client" => Text(members.first().map_or("", |member| &member.client_id)),
        _ => Position,
    });
    Ok(page.into_json(|((topic, index), members)| {
        let (lag, member) = (group.lag(&logs, topic, index), members.first());
        json!({
            "topic": topic,
            "partition": index,
            "committedOffset": long_as_text(value_at(&group.committed, topic, index).copied()),
            "endOffset": long_as_text(value_at(&logs.ends, topic, index).copied()),
            "lag": long_as_text(lag.records),
            "recordsWithoutCommit": long_as_text(lag.without_commit),
            "members": members.len(),
            "memberId": member.map(|member| &member.id),
            "clientId": member.map(|member| &member.client_id),
            "host": member.map(|member| &member.host),
        })
    }))
}

pub(super) fn members(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let columns = ["client", "host", "partitions", "lag"];
    let (given, query) = call.list_parameters(&["group"], &columns)?;
    let (mut group, logs) = call.cluster.group(given.required("group")?)?;
    group.members.sort_by(|a, b| a.id.cmp(&b.id));
    let rows = group.members.iter().filter(|member| {
        let texts = [&member.id, &member.client_id, &member.host];
        query.matches(texts.into_iter().chain(&member.instance_id))
    });
    let rows = rows.map(|member| {
        let assigned = member.assignment.iter();
        let lags = assigned.map(|at| group.lag(&logs, &at.topic, at.partition));
        (member, lags.sum::<Lag>())
    });
    let page = query.select(rows, |(member, lag)| match query.sort {
        "host" => Text(&member.host),
        "partitions" => WebConsoleSortKey::count(member.assignment.len()),
        "lag" => Number(lag.records),
        _ => Text(&member.client_id),
    });
    Ok(page.into_json(|(member, lag)| member_json(member, group.tasks.get(&member.id), lag)))
}

fn summary_json(
    group: &WebConsoleGroupSummary,
    lag: Lag,
    progress: Option<Progress>,
    faults: &PartitionFaults,
) -> Value {
    json!({
        "offline": faults.offline,
        "underMinIsr": faults.under_min_isr,
        "brokers": faults.brokers,
        "name": group.name,
        "state": group.state,
        "type": group.group_type,
        "protocolType": group.protocol_type,
        "coordinator": group.coordinator,
        "members": group.members,
        "topics": group.lag_by_topic.keys().take(TOPICS_IN_ROW_MAX).collect::<Vec<_>>(),
        "topicCount": group.lag_by_topic.len(),
        "progress": progress,
        "lag": long_as_text(lag.records),
        "recordsWithoutCommit": long_as_text(lag.without_commit),
    })
}

fn member_json(member: &GroupMemberDescription, tasks: Option<&MemberTasks>, lag: Lag) -> Value {
    let mut listed = member.assignment.clone();
    listed.sort_unstable();
    listed.truncate(PARTITIONS_OF_MEMBER_MAX);
    let topics = ClientTopicPartition::indexes_by_topic(&listed);
    let topics = topics.map(|(topic, indexes)| json!({ "topic": topic, "partitions": indexes }));
    json!({
        "memberId": member.id,
        "instanceId": member.instance_id,
        "clientId": member.client_id,
        "host": member.host,
        "partitions": member.assignment.len(),
        "assignment": topics.collect::<Value>(),
        "processId": tasks.map(|it| &it.process_id),
        "activeTasks": tasks.map(|it| tasks_json(&it.active)),
        "standbyTasks": tasks.map(|it| tasks_json(&it.standby)),
        "lag": long_as_text(lag.records),
        "recordsWithoutCommit": long_as_text(lag.without_commit),
    })
}

fn tasks_json(tasks: &[TaskIds<'_>]) -> Value {
    let (mut count, mut listed) = (0, Vec::new());
    for it in tasks {
        let mut partitions = it.partitions.clone();
        partitions.sort_unstable();
        partitions.truncate(PARTITIONS_OF_MEMBER_MAX.saturating_sub(count));
        count += it.partitions.len();
        if !partitions.is_empty() {
            listed.push(json!({ "subtopology": it.subtopology_id, "partitions": partitions }));
        }
    }
    json!({ "count": count, "listed": listed })
}
