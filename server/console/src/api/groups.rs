//! The list of groups, and one group with its offsets and members.

use client::{ClientTopicPartition, GroupMemberDescription};
use serde_json::{Value, json};

use super::{WebConsoleApiCall, merged};
use crate::cluster::groups::WebConsoleGroupSummary;
use crate::cluster::lag::Lag;
use crate::cluster::value_at;
use crate::error::{WebConsoleApiResult, bad_request};
use crate::paging::WebConsoleSortKey::{self, Number, Position, Text};
use crate::response::long_as_text;

const TOPICS_IN_ROW_MAX: usize = 5;
const TOPICS_OF_GROUP_MAX: usize = 500;
const PARTITIONS_OF_MEMBER_MAX: usize = 200;
/// The last two are those of groups of the type `consumer`.
const GROUP_STATES: [&str; 7] = [
    "Stable",
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Dead",
    "Assigning",
    "Reconciling",
];

pub(super) fn list(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let columns = ["name", "state", "members", "topics", "lag"];
    let (given, query) = call.list_parameters(&["topic", "state"], &columns)?;
    let (topic, state) = (given.text("topic"), given.text("state"));
    if state.is_some_and(|state| !GROUP_STATES.iter().any(|it| it.eq_ignore_ascii_case(state))) {
        let states = GROUP_STATES.join(", ");
        return Err(bad_request(format!("state must be one of: {states}.")));
    }
    let groups = call.cluster.groups()?;
    let rows = groups.iter().filter_map(|group| {
        let lag = match topic {
            Some(topic) => *group.lag_by_topic.get(topic)?,
            None => group.lag(),
        };
        let has_state = state.is_none_or(|state| state.eq_ignore_ascii_case(&group.state));
        (has_state && query.matches([&group.name])).then_some((group, lag))
    });
    let page = query.select(rows, |(group, lag)| match query.sort {
        "state" => Text(&group.state),
        "members" => WebConsoleSortKey::count(group.members),
        "topics" => WebConsoleSortKey::count(group.lag_by_topic.len()),
        "lag" => Number(lag.records),
        _ => Position,
    });
    Ok(page.into_json(|(group, lag)| summary_json(group, lag)))
}

pub(super) fn describe(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let given = call.parameters(&["group"])?;
    let (group, logs) = call.cluster.group(given.required("group")?)?;
    let (summary, partitions) = (group.summary(&logs), group.partitions(&logs));
    let topics = summary.lag_by_topic.iter().take(TOPICS_OF_GROUP_MAX);
    let topics = topics.map(|(topic, lag)| {
        let of_topic = partitions.range((&**topic, i32::MIN)..=(&**topic, i32::MAX));
        json!({
            "topic": topic,
            "partitions": of_topic.count(),
            "lag": long_as_text(lag.records),
            "lagWithoutCommit": long_as_text(lag.without_commit),
        })
    });
    let details = json!({
        "type": group.group_type,
        "assignor": group.assignor,
        "lagByTopic": topics.collect::<Value>(),
    });
    Ok(merged(summary_json(&summary, summary.lag()), details))
}

pub(super) fn offsets(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let (given, query) =
        call.list_parameters(&["group", "topic"], &["partition", "lag", "client"])?;
    let (group, logs) = call.cluster.group(given.required("group")?)?;
    let rows = group.partitions(&logs).into_iter();
    let rows = rows.filter(|((topic, index), member)| {
        let of_member = member.iter().flat_map(|it| [&*it.client_id, &*it.host]);
        given.text("topic").is_none_or(|only| only == *topic)
            && (query.matches([format!("{topic}-{index}")]) || query.matches(of_member))
    });
    let page = query.select(rows, |((topic, index), member)| match query.sort {
        "lag" => Number(group.lag(&logs, topic, *index).records),
        "client" => Text(member.map_or("", |member| &member.client_id)),
        _ => Position,
    });
    Ok(page.into_json(|((topic, index), member)| {
        let lag = group.lag(&logs, topic, index);
        json!({
            "topic": topic,
            "partition": index,
            "committedOffset": long_as_text(value_at(&group.committed, topic, index).copied()),
            "endOffset": long_as_text(value_at(&logs.ends, topic, index).copied()),
            "lag": long_as_text(lag.records),
            "lagWithoutCommit": long_as_text(lag.without_commit),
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
    Ok(page.into_json(|(member, lag)| member_json(member, lag)))
}

fn summary_json(group: &WebConsoleGroupSummary, lag: Lag) -> Value {
    json!({
        "name": group.name,
        "state": group.state,
        "protocolType": group.protocol_type,
        "coordinator": group.coordinator,
        "members": group.members,
        "topics": group.lag_by_topic.keys().take(TOPICS_IN_ROW_MAX).collect::<Vec<_>>(),
        "topicCount": group.lag_by_topic.len(),
        "lag": long_as_text(lag.records),
        "lagWithoutCommit": long_as_text(lag.without_commit),
    })
}

fn member_json(member: &GroupMemberDescription, lag: Lag) -> Value {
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
        "lag": long_as_text(lag.records),
        "lagWithoutCommit": long_as_text(lag.without_commit),
    })
}
