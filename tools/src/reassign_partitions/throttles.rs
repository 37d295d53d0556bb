//! Sets and removes the throttles of a reassignment: a rate on each broker, and on each topic the replicas that
//! it applies to.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::json_files::ReassignmentJsonFile;
use super::requests::{CurrentReplicaAssignment, OngoingReassignments};
use super::{ReassignmentToolOutputWriter, plural};
use crate::configs::resources::{ConfigResourceKind, DELETE, SET};
use crate::java_order::{java_hash, map_order};
use crate::tool_error::ToolResult;
use client::join::join;
use client::{ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient, note};

const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const LOG_DIR_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// The rates that Kafka's tool removes.
pub const ALL_RATES: &[&str] = &[LEADER_RATE, FOLLOWER_RATE, LOG_DIR_RATE];
/// The rates of [`set_between_brokers`].
pub const COPY_RATES: &[&str] = &[LEADER_RATE, FOLLOWER_RATE];

/// The longest value of a setting that a request can carry.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// Keys with their new values. A key without a value is deleted.
type ThrottleConfigChanges = Vec<(&'static str, Option<String>)>;

/// The brokers that a partition is copied from, and those that it is copied to.
#[derive(Default)]
struct ReassignmentSourcesAndDestinations {
    sources: BTreeSet<i32>,
    destinations: BTreeSet<i32>,
}

/// Limits the copying between brokers, for the plan and for the reassignments in progress.
pub fn set_between_brokers(
    client: &mut ToolClusterClient,
    plan: &ReassignmentJsonFile,
    (current, ongoing): (&CurrentReplicaAssignment, &OngoingReassignments),
    bytes_per_second: i64,
) -> ToolResult {
    let mut copies: BTreeMap<&ClientTopicPartition, ReassignmentSourcesAndDestinations> =
        BTreeMap::new();
    for (at, it) in ongoing {
        let destinations = BTreeSet::from_iter(it.adding_replicas.iter().copied());
        let sources = &BTreeSet::from_iter(it.replicas.iter().copied()) - &destinations;
        copies.insert(
            at,
            ReassignmentSourcesAndDestinations {
                sources,
                destinations,
            },
        );
    }
    for (at, replicas) in &plan.replicas {
        let copy = copies
            .entry(at)
            .or_insert_with(|| ReassignmentSourcesAndDestinations {
                sources: current
                    .replicas
                    .get(at)
                    .into_iter()
                    .flatten()
                    .copied()
                    .collect(),
                ..Default::default()
            });
        copy.destinations = &BTreeSet::from_iter(replicas.iter().copied()) - &copy.sources;
    }
    let by_topic = ClientTopicPartition::by_topic(copies.iter().map(|(at, copy)| (*at, copy)));
    let topics = by_topic.map(|(name, copies)| {
        let sources = copies.iter().map(|(index, it)| (*index, &it.sources));
        let destinations = copies.iter().map(|(index, it)| (*index, &it.destinations));
        let changes = vec![
            (LEADER_REPLICAS, Some(throttled_replicas(sources))),
            (FOLLOWER_REPLICAS, Some(throttled_replicas(destinations))),
        ];
        (name, changes)
    });
    alter_topics(client, topics)?;
    let rate = Some(bytes_per_second.to_string());
    let rates = vec![(LEADER_RATE, rate.clone()), (FOLLOWER_RATE, rate)];
    let brokers = copies
        .values()
        .flat_map(|it| &it.sources | &it.destinations);
    for broker in BTreeSet::from_iter(brokers) {
        // Replicas are moved away from brokers that have failed, too.
        match (current.is_running(broker)).then(|| alter_broker(client, broker, &rates)) {
            None | Some(Err(ToolClientError::NoSuchBroker(_))) => {
                note!("WARN Broker {broker} is not running, and gets no throttle.");
            }
            Some(altered) => altered?,
        }
    }
    Ok(())
}

/// Limits the copying between the log directories of the brokers that the plan names directories for.
pub fn set_between_log_dirs(
    client: &mut ToolClusterClient,
    plan: &ReassignmentJsonFile,
    bytes_per_second: i64,
) -> ToolResult {
    let rate = vec![(LOG_DIR_RATE, Some(bytes_per_second.to_string()))];
    for broker in BTreeSet::from_iter(plan.log_dirs.keys().map(|replica| replica.broker)) {
        alter_broker(client, broker, &rate)?;
    }
    Ok(())
}

/// Those of `topics` that are throttled for a copy from this broker.
pub fn topics_copied_from<'a>(
    client: &mut ToolClusterClient,
    topics: impl Iterator<Item = &'a str>,
    broker: i32,
) -> ClientResult<BTreeSet<String>> {
    let resources = topics.map(|name| DescribeConfigsResource {
        resource_type: ConfigResourceKind::Topic as i8,
        resource_name: name.into(),
        configuration_keys: Some(vec![LEADER_REPLICAS.into()]),
    });
    let request = DescribeConfigsRequest {
        resources: resources.collect(),
        ..Default::default()
    };
    let (results, ending) = (client.retry_at_any(&request)?.results, format!(":{broker}"));
    let throttled = results.into_iter().filter(|topic| {
        let lists = topic.configs.iter().filter_map(|it| it.value.as_deref());
        (lists.flat_map(|it| it.split(','))).any(|it| it.ends_with(&ending))
    });
    Ok(throttled.map(|it| it.resource_name.into_owned()).collect())
}

/// Removes these rates of all brokers, since the plan does not say which were sources, and the throttles of its topics.
pub fn clear(
    client: &mut ToolClusterClient,
    plan: &ReassignmentJsonFile,
    rates: &[&'static str],
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    client.retry(ToolClusterClient::refresh)?;
    let mut brokers = plan.brokers();
    brokers.extend(client.broker_ids());
    let brokers = map_order(brokers, |id| *id);
    out.line(format_args!(
        "Clearing broker-level throttles on broker{} {}",
        plural(brokers.len()),
        join(&brokers, ",")
    ))?;
    let rates = Vec::from_iter(rates.iter().map(|key| (*key, None)));
    for broker in brokers {
        match alter_broker(client, broker, &rates) {
            Err(error) if error.is_unavailable() => {
                let what = format!("The throttles of broker {broker} are not removed");
                client.warn_lacking(&what, &error);
                note!("Repeat this command when broker {broker} runs again.");
            }
            result => result?,
        }
    }
    clear_topics(client, plan.topics(), out)
}

pub fn clear_topics(
    client: &mut ToolClusterClient,
    topics: BTreeSet<&str>,
    out: &mut ReassignmentToolOutputWriter,
) -> ToolResult {
    let topics = map_order(topics, |name| java_hash(name));
    out.line(format_args!(
        "Clearing topic-level throttles on topic{} {}",
        plural(topics.len()),
        topics.join(",")
    ))?;
    let deletions = vec![(LEADER_REPLICAS, None), (FOLLOWER_REPLICAS, None)];
    let topics = topics.into_iter().map(|name| (name, deletions.clone()));
    Ok(alter_topics(client, topics)?)
}

/// Formats `partition:broker` pairs, sorted as text. Too many become `*`, which also throttles the topic's other
/// replicas while they are not in sync.
fn throttled_replicas<'a>(partitions: impl Iterator<Item = (i32, &'a BTreeSet<i32>)>) -> String {
    let pairs = partitions
        .flat_map(|(index, brokers)| brokers.iter().map(move |id| format!("{index}:{id}")));
    let list = join(BTreeSet::from_iter(pairs), ",");
    match list.len() <= VALUE_BYTES_MAX {
        true => list,
        false => "*".to_owned(),
    }
}

fn alter_topics<'a>(
    client: &mut ToolClusterClient,
    topics: impl Iterator<Item = (&'a str, ThrottleConfigChanges)>,
) -> ClientResult {
    let resources = topics.map(|(name, it)| resource(ConfigResourceKind::Topic, name, &it));
    let request = IncrementalAlterConfigsRequest {
        resources: resources.collect(),
        validate_only: false,
    };
    client.change(|client| {
        let results = client.send_to_any(&request)?.responses.into_iter();
        Ok(results
            .map(|it| (it.error_code, it.error_message))
            .collect())
    })
}

fn alter_broker(
    client: &mut ToolClusterClient,
    broker: i32,
    changes: &ThrottleConfigChanges,
) -> ClientResult {
    let request = IncrementalAlterConfigsRequest {
        resources: vec![resource(
            ConfigResourceKind::Broker,
            &broker.to_string(),
            changes,
        )],
        validate_only: false,
    };
    let mut results = client
        .retry_at_broker(broker, &request)?
        .responses
        .into_iter();
    results.try_for_each(|it| ToolClientError::check(it.error_code, it.error_message))
}

fn resource(
    kind: ConfigResourceKind,
    name: &str,
    changes: &ThrottleConfigChanges,
) -> AlterConfigsResource<'static> {
    let configs = changes.iter().map(|(key, value)| AlterableConfig {
        name: (*key).into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.clone().map(Into::into),
    });
    AlterConfigsResource {
        resource_type: kind as i8,
        resource_name: name.to_owned().into(),
        configs: configs.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_that_no_request_can_carry_becomes_a_wildcard() {
        let brokers = BTreeSet::from([2, 10]);
        let list =
            |indexes: std::ops::Range<i32>| throttled_replicas(indexes.map(|it| (it, &brokers)));
        assert_eq!(list(9..11), "10:10,10:2,9:10,9:2");
        assert_eq!(list(0..3000), "*");
    }
}
