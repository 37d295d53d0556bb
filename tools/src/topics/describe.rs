//! `topics --describe`: a line for each topic, and one for each of its partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use protocol::ids::Uuid;
use protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, RequestCursor, TopicRequest,
};
use protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, OngoingPartitionReassignment,
};
use serde_json::{Value, json};

use super::{TopicCommandOptions, chosen_topics, ensure_topic_exists};
use crate::java_order::{java_hash, map_order, sized_map_order};
use crate::tool_error::{ToolError, ToolResult};
use client::join::join;
use client::terminal;
use client::{
    ClientPartitionMetadata, ClientTopicMetadata, ClientTopicPartition, ToolClientError,
    ToolClusterClient,
};

/// The resource type of topics.
const TOPIC: i8 = 2;
/// The source of default values.
const DEFAULT_CONFIG: i8 = 5;

struct TopicConfigEntry {
    name: String,
    value: String,
    is_default: bool,
}

type ReassignmentsByPartition = BTreeMap<ClientTopicPartition, OngoingPartitionReassignment>;

struct TopicDescription<'a> {
    topic: &'a ClientTopicMetadata,
    settings: &'a [TopicConfigEntry],
    reassignments: &'a ReassignmentsByPartition,
    live_brokers: &'a BTreeSet<i32>,
}

pub fn describe(
    client: &mut ToolClusterClient,
    options: &TopicCommandOptions,
    out: &mut dyn Write,
) -> ToolResult {
    let mut topics = topics_to_describe(client, options)?;
    let limit = options.partition_size_limit_per_response;
    add_eligible_leaders(client, &mut topics, limit)?;
    let topics = sized_map_order(topics, |topic| java_hash(&topic.name));
    let settings = settings_of(client, &topics)?;
    client.retry(ToolClusterClient::refresh)?;
    let live_brokers: BTreeSet<i32> = client.broker_ids().into_iter().collect();
    let reassignments = reassignments(client)?;
    let mut rows = Vec::new();
    for topic in &topics {
        let described = TopicDescription {
            topic,
            settings: settings.get(&topic.name).map_or(&[], Vec::as_slice),
            reassignments: &reassignments,
            live_brokers: &live_brokers,
        };
        match options.output.is_json() {
            true => rows.extend(described.json(options)),
            false => described.print(options, out)?,
        }
    }
    if options.output.is_json() {
        writeln!(out, "{}", json!(rows))?;
    }
    ToolError::if_incomplete(client)
}

fn topics_to_describe(
    client: &mut ToolClusterClient,
    options: &TopicCommandOptions,
) -> ToolResult<Vec<ClientTopicMetadata>> {
    let id = match &options.topic_id {
        None => Uuid::ZERO,
        Some(text) => text
            .parse()
            .map_err(|_| ToolError::message(format!("Input string `{text}` is not a topic id")))?,
    };
    if id.is_zero() {
        let topics = chosen_topics(client, options)?;
        ensure_topic_exists(&topics, options)?;
        return Ok(topics);
    }
    let mut topics = client.all_topics()?;
    topics.retain(|topic| topic.id == id);
    match topics.is_empty() && !options.if_exists {
        true => Err(ToolError::message(format!(
            "TopicId '{id}' does not exist as expected"
        ))),
        false => Ok(topics),
    }
}

/// Adds the eligible leader replicas, if the broker supports DescribeTopicPartitions.
fn add_eligible_leaders(
    client: &mut ToolClusterClient,
    topics: &mut [ClientTopicMetadata],
    limit: i32,
) -> ToolResult {
    if topics.is_empty() || !client.supports::<DescribeTopicPartitionsRequest<'_>>(0)? {
        return Ok(());
    }
    let mut cursor: Option<(String, i32)> = None;
    loop {
        let from = cursor.as_ref().map_or("", |(name, _)| name);
        let names = topics.iter().map(|topic| topic.name.clone());
        let names = names.filter(|name| name.as_str() >= from);
        let request = DescribeTopicPartitionsRequest {
            topics: names
                .map(|name| TopicRequest { name: name.into() })
                .collect(),
            response_partition_limit: limit,
            cursor: cursor.take().map(|(name, partition_index)| RequestCursor {
                topic_name: name.into(),
                partition_index,
            }),
        };
        let response = client.retry_at_any(&request)?;
        for described in response.topics {
            let name = described.name.unwrap_or_default();
            let Some(topic) = topics.iter_mut().find(|topic| topic.name == name) else {
                continue;
            };
            for described in described.partitions {
                let mut known = topic.partitions.iter_mut();
                if let Some(known) = known.find(|known| known.index == described.partition_index) {
                    known.eligible_leaders = described.eligible_leader_replicas;
                    known.last_known_eligible = described.last_known_elr;
                }
            }
        }
        match response.next_cursor {
            Some(next) => cursor = Some((next.topic_name.into_owned(), next.partition_index)),
            None => return Ok(()),
        }
    }
}

fn settings_of(
    client: &mut ToolClusterClient,
    topics: &[ClientTopicMetadata],
) -> ToolResult<BTreeMap<String, Vec<TopicConfigEntry>>> {
    let resource = |topic: &ClientTopicMetadata| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.name.clone().into(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest {
        resources: topics.iter().map(resource).collect(),
        ..Default::default()
    };
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let response = client.retry_at_any(&request)?;
    let mut of_topics = BTreeMap::new();
    for result in response.results {
        ToolClientError::check(result.error_code, result.error_message)?;
        let settings = result.configs.into_iter().map(|config| TopicConfigEntry {
            name: config.name.into_owned(),
            value: config.value.as_deref().unwrap_or("null").to_owned(),
            is_default: config.config_source == DEFAULT_CONFIG,
        });
        let settings = map_order(settings, |setting| java_hash(&setting.name));
        of_topics.insert(result.resource_name.into_owned(), settings);
    }
    Ok(of_topics)
}

/// Returns the ongoing reassignments; none if the broker does not support the request, or with a
/// warning if there is no controller.
fn reassignments(client: &mut ToolClusterClient) -> ToolResult<ReassignmentsByPartition> {
    let request = ListPartitionReassignmentsRequest {
        timeout_ms: client.settings().request_timeout.as_millis() as i32,
        topics: None,
    };
    let response = client.retry(|client| {
        let checked = client.send_to_controller(&request).and_then(|response| {
            let checked = ToolClientError::check_item(response.error_code, response.error_message)?;
            Ok(checked.map(|()| response.topics))
        });
        match checked {
            // A controller that does not respond is replaced when its session ends.
            Err(error) if error.is_connection_error() => Err(error),
            Err(error) if error.is_retriable() && !client.may_wait_for_election() => Ok(Err(error)),
            checked => checked,
        }
    });
    let topics = match response {
        Err(error) | Ok(Err(error)) if error.is_unavailable() => {
            client.warn_lacking("Reassignments are not known without the controller", &error);
            return Ok(BTreeMap::new());
        }
        Err(ToolClientError::Unsupported { .. }) | Ok(Err(_)) => return Ok(BTreeMap::new()),
        Ok(Ok(topics)) => topics,
        Err(error) => return Err(error.into()),
    };
    let mut all = BTreeMap::new();
    for topic in topics {
        for partition in topic.partitions {
            let at = ClientTopicPartition::new(topic.name.as_ref(), partition.partition_index);
            all.insert(at, partition);
        }
    }
    Ok(all)
}

impl TopicDescription<'_> {
    fn print(&self, options: &TopicCommandOptions, out: &mut dyn Write) -> ToolResult {
        if self.shows_head(options) {
            let set = self
                .overrides()
                .map(|it| format!("{}={}", it.name, it.value));
            write!(out, "Topic: {}", self.topic.name)?;
            if !self.topic.id.is_zero() {
                write!(out, "\tTopicId: {}", self.topic.id)?;
            }
            let count = self.topic.partitions.len();
            write!(out, "\tPartitionCount: {count}")?;
            write!(out, "\tReplicationFactor: {}", self.replication_factor())?;
            writeln!(out, "\tConfigs: {}", terminal::cell(&join(set, ",")))?;
        }
        for partition in self.shown_partitions(options) {
            self.print_partition(partition, out)?;
        }
        Ok(())
    }

    fn print_partition(
        &self,
        partition: &ClientPartitionMetadata,
        out: &mut dyn Write,
    ) -> ToolResult {
        let joined = |ids: &[i32]| join(ids, ",");
        let or_not_known = |ids: Option<&[i32]>| ids.map_or("N/A".to_owned(), joined);
        let leader = partition.leader.map(|id| id.to_string());
        let leader = leader.as_deref().unwrap_or("none");
        write!(out, "\tTopic: {}", self.topic.name)?;
        write!(out, "\tPartition: {}\tLeader: {leader}", partition.index)?;
        write!(out, "\tReplicas: {}", joined(&partition.replicas))?;
        write!(out, "\tIsr: {}", joined(&partition.in_sync))?;
        if let Some(reassignment) = self.reassignment(partition) {
            let adding = joined(&reassignment.adding_replicas);
            let removing = joined(&reassignment.removing_replicas);
            write!(out, "\tAdding Replicas: {adding}")?;
            write!(out, "\tRemoving Replicas: {removing}")?;
        }
        let eligible = or_not_known(partition.eligible_leaders.as_deref());
        let last_known = or_not_known(partition.last_known_eligible.as_deref());
        Ok(writeln!(
            out,
            "\tElr: {eligible}\tLastKnownElr: {last_known}"
        )?)
    }

    fn json(&self, options: &TopicCommandOptions) -> Option<Value> {
        let partitions = self.shown_partitions(options).map(|partition| {
            json!({
                "partition": partition.index,
                "leader": partition.leader,
                "replicas": partition.replicas,
                "isr": partition.in_sync,
                "elr": partition.eligible_leaders,
                "lastKnownElr": partition.last_known_eligible,
                "addingReplicas": self.reassignment(partition).map(|at| &at.adding_replicas),
                "removingReplicas": self.reassignment(partition).map(|at| &at.removing_replicas),
            })
        });
        let partitions: Vec<Value> = partitions.collect();
        let set = self.overrides().map(|it| (&it.name, &it.value));
        let configs: BTreeMap<&String, &String> = set.collect();
        (self.shows_head(options) || !partitions.is_empty()).then(|| {
            json!({
                "topic": self.topic.name,
                "topicId": self.topic.id.to_string(),
                "partitionCount": self.topic.partitions.len(),
                "replicationFactor": self.replication_factor(),
                "configs": configs,
                "partitions": partitions,
            })
        })
    }

    /// Returns the settings that are not defaults.
    fn overrides(&self) -> impl Iterator<Item = &TopicConfigEntry> {
        self.settings.iter().filter(|setting| !setting.is_default)
    }

    fn shows_head(&self, options: &TopicCommandOptions) -> bool {
        let has_overrides = self.overrides().next().is_some();
        !options.filters_partitions() && (!options.topics_with_overrides || has_overrides)
    }

    fn shown_partitions<'s>(
        &'s self,
        options: &'s TopicCommandOptions,
    ) -> impl Iterator<Item = &'s ClientPartitionMetadata> {
        let partitions = self.topic.partitions.iter();
        partitions.filter(|partition| self.shows(partition, options))
    }

    fn shows(&self, partition: &ClientPartitionMetadata, options: &TopicCommandOptions) -> bool {
        if options.topics_with_overrides {
            return false;
        }
        let (leader, in_sync) = (partition.leader, partition.in_sync.len());
        let has_live_leader = leader.is_some_and(|id| self.live_brokers.contains(&id));
        let is_under_min_isr = leader.is_none() || in_sync < self.min_in_sync();
        !options.filters_partitions()
            || (options.under_replicated_partitions && in_sync < self.replicas_wanted(partition))
            || (options.unavailable_partitions && !has_live_leader)
            || (options.under_min_isr_partitions && is_under_min_isr)
            || (options.at_min_isr_partitions && in_sync == self.min_in_sync())
    }

    fn min_in_sync(&self) -> usize {
        let mut settings = self.settings.iter();
        let min = settings.find(|setting| setting.name == "min.insync.replicas");
        min.and_then(|setting| setting.value.parse().ok())
            .unwrap_or(1)
    }

    fn replication_factor(&self) -> usize {
        let first = self.topic.partitions.first();
        first.map_or(0, |partition| self.replicas_wanted(partition))
    }

    /// The number of replicas that the partition should have: during a reassignment, the number
    /// before it.
    fn replicas_wanted(&self, partition: &ClientPartitionMetadata) -> usize {
        let moving = self.reassignment(partition).filter(|reassignment| {
            let adding = reassignment.adding_replicas.iter();
            let mut changing = adding.chain(&reassignment.removing_replicas);
            changing.any(|id| partition.replicas.contains(id))
        });
        match moving {
            Some(moving) => moving.replicas.len() - moving.adding_replicas.len(),
            None => partition.replicas.len(),
        }
    }

    fn reassignment(
        &self,
        partition: &ClientPartitionMetadata,
    ) -> Option<&OngoingPartitionReassignment> {
        let at = ClientTopicPartition::new(&self.topic.name, partition.index);
        self.reassignments.get(&at)
    }
}
