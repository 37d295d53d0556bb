//! The two tiers of a topic's partitions.
//!
//! Offsets come from the leaders. Kafka's protocol has neither remote sizes nor what is not copied, so those come from
//! the node's memory: the second only for the partitions that it leads.

use std::collections::BTreeSet;

use client::ClientIsolationLevel::ReadUncommitted;
use serde_json::{Value, json};
use status::TieredPartition;

use super::WebConsoleApiCall;
use crate::cluster::metadata::{WebConsoleClusterMetadata, WebConsoleTopicMetadata, leader_of};
use crate::cluster::offsets::{EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED};
use crate::error::WebConsoleApiResult;
use crate::paging::WebConsoleSortKey::{Number, Position};
use crate::response::long_as_text;

pub(super) fn partitions(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let (given, query) =
        call.list_parameters(&["topic"], &["partition", "remoteSize", "uncopied"])?;
    let mut topic = call.cluster.topic(given.required("topic")?)?;
    // Errors name the store, so they need the right to see settings.
    call.cluster.topic_configs(&topic.name)?;
    topic
        .partitions
        .retain(|it| query.matches([it.partition_index.to_string()]));
    let [starts, local_starts, tiered, ends] = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, LATEST]
        .map(|time| call.cluster.topic_offsets(&topic, time, ReadUncommitted));
    let led = led_here(call, &topic);
    let state = |index| Some(&led[led.binary_search_by_key(&index, |it| it.index).ok()?]);
    let page = query.select(&topic.partitions, |it| match query.sort {
        "remoteSize" => Number(remote_bytes(call, &topic, it.partition_index)),
        "uncopied" => Number(state(it.partition_index).map(|it| it.uncopied.bytes as i64)),
        _ => Position,
    });
    Ok(page.into_json(|partition| {
        let index = partition.partition_index;
        json!({
            "partition": index,
            "leader": leader_of(partition),
            "startOffset": long_as_text(starts.get(&index).copied()),
            "localStartOffset": long_as_text(local_starts.get(&index).copied()),
            "lastTieredOffset": long_as_text(tiered.get(&index).copied().filter(|it| *it >= 0)),
            "endOffset": long_as_text(ends.get(&index).copied()),
            "remoteBytes": long_as_text(remote_bytes(call, &topic, index)),
            "uncopied": state(index).map(|it| json!({
                "bytes": long_as_text(it.uncopied.bytes as i64),
                "closedSegments": it.uncopied.closed_segments,
                "ageMs": it.age.map(|age| age.as_millis() as u64),
                "reason": it.wait.map(|wait| wait.name()),
                "reasonText": it.wait.map(|wait| wait.text()),
                "error": error_of(it),
            })),
        })
    }))
}

/// The figures of a tiered topic.
pub(super) fn summary(call: &WebConsoleApiCall<'_>, topic: &WebConsoleTopicMetadata) -> Value {
    let sizes = topic
        .partitions
        .iter()
        .map(|it| remote_bytes(call, topic, it.partition_index));
    json!({
        "remoteBytes": long_as_text(sizes.sum::<Option<i64>>()),
        "error": led_here(call, topic).iter().find_map(error_of),
    })
}

/// The topics of which this node cannot copy, read or delete a partition's segments, and that the user may describe.
pub(super) fn failing_topics(
    led: &[TieredPartition],
    metadata: &WebConsoleClusterMetadata,
) -> BTreeSet<String> {
    let failing = led.iter().filter(|it| error_of(it).is_some());
    let shown = failing.filter(|it| metadata.topics.contains_key(&*it.topic));
    shown.map(|it| it.topic.to_string()).collect()
}

fn led_here(call: &WebConsoleApiCall<'_>, topic: &WebConsoleTopicMetadata) -> Vec<TieredPartition> {
    let led = call.console.monitor.tiered_partitions(Some(&topic.name));
    led.unwrap_or_else(|error| {
        call.cluster
            .warn(format!("The state of copying is missing: {error}."));
        Vec::new()
    })
}

fn remote_bytes(
    call: &WebConsoleApiCall<'_>,
    topic: &WebConsoleTopicMetadata,
    index: i32,
) -> Option<i64> {
    Some(call.console.monitor.remote_bytes(topic.id, index)? as i64)
}

fn error_of(partition: &TieredPartition) -> Option<String> {
    let errors = [
        ("Copying", &partition.copy_error),
        ("Reading", &partition.read_error),
        ("Deleting", &partition.delete_error),
    ];
    errors.into_iter().find_map(|(what, error)| {
        Some(format!(
            "{what} segments of partition {} fails: {}",
            partition.index,
            error.as_ref()?
        ))
    })
}
