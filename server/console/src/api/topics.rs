//! The list of topics, one topic, and its partitions.

use std::collections::{BTreeMap, BTreeSet};

use client::ClientIsolationLevel::ReadUncommitted;
use controller::acls::AclOperation;
use protocol::error::ErrorCode;
use protocol::messages::metadata::MetadataResponsePartition;
use serde_json::{Value, json};
use status::traffic::ClusterReport;

use super::{WebConsoleApiCall, merged, tiering};
use crate::cluster::lag::Lag;
use crate::cluster::metadata::{WebConsoleTopicMetadata, is_under_replicated, leader_of};
use crate::cluster::offsets::{EARLIEST, LATEST};
use crate::cluster::{sum_of_known, value_at};
use crate::error::WebConsoleApiResult;
use crate::paging::WebConsoleSortKey::{self, Number, Position};
use crate::response::long_as_text;

struct WebConsoleTopicRow<'a> {
    topic: &'a WebConsoleTopicMetadata,
    groups: usize,
    lag: Lag,
    bytes_in_per_second: Option<f64>,
    /// This and the next are looked up for all topics only to sort by them.
    records: Option<i64>,
    size_bytes: Option<i64>,
}

pub(super) fn list(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let columns = [
        "name",
        "partitions",
        "replicationFactor",
        "records",
        "size",
        "bytesIn",
        "lag",
        "groups",
        "problems",
    ];
    let (given, query) = call.list_parameters(&["internal", "problems"], &columns)?;
    let (has_internal, only_problems) = (given.flag("internal")?, given.flag("problems")?);
    let metadata = call.cluster.metadata()?;
    let topics = metadata.topics.values().filter(|topic| {
        (has_internal || !topic.is_internal)
            && (!only_problems || topic.partitions.iter().any(has_problem))
            && query.matches([&topic.name])
    });
    let traffic = call.cluster.traffic_tables(&call.known_brokers()?)?;
    let mut rows = rows_of(call, &traffic, topics)?;
    match query.sort {
        "records" => add_records(call, &mut rows),
        "size" => add_sizes(call, &mut rows),
        _ => {}
    }
    let mut page = query.select(rows, |row| match query.sort {
        "partitions" => WebConsoleSortKey::count(row.topic.partitions.len()),
        "replicationFactor" => WebConsoleSortKey::count(row.replication_factor()),
        "records" => Number(row.records),
        "size" => Number(row.size_bytes),
        "bytesIn" => WebConsoleSortKey::fraction(row.bytes_in_per_second),
        "lag" => Number(row.lag.records),
        "groups" => WebConsoleSortKey::count(row.groups),
        "problems" => WebConsoleSortKey::count(row.count_partitions(has_problem)),
        _ => Position,
    });
    if query.sort != "records" {
        add_records(call, &mut page.rows);
    }
    if query.sort != "size" {
        add_sizes(call, &mut page.rows);
    }
    let missing = json!({ "missing": traffic.missing });
    Ok(merged(page.into_json(|row| row.to_json()), missing))
}

pub(super) fn describe(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let given = call.parameters(&["topic"])?;
    let topic = call.cluster.topic(given.required("topic")?)?;
    let traffic = call.cluster.traffic_tables(&call.known_brokers()?)?;
    let mut rows = rows_of(call, &traffic, [&topic])?;
    add_records(call, &mut rows);
    add_sizes(call, &mut rows);
    let configs = match call.cluster.topic_configs(&topic.name) {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Vec::new(),
        configs => configs?,
    };
    let config = |name: &str| configs.iter().find(|it| it.name == name)?.value.as_deref();
    let number = |name: &str| config(name)?.trim().parse::<i64>().ok();
    let may_change = call.caller.check_writes().is_ok();
    let is_tiered =
        config("remote.storage.enable").is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
    let details = json!({
        "id": topic.id_as_text(),
        "missing": traffic.missing,
        "cleanupPolicy": config("cleanup.policy"),
        "retentionMs": long_as_text(number("retention.ms")),
        "retentionBytes": long_as_text(number("retention.bytes")),
        "minInsyncReplicas": number("min.insync.replicas"),
        "tiering": is_tiered.then(|| tiering::summary(call, &topic)),
        "can": {
            "read": call.caller.check_records().is_ok() && topic.allows(AclOperation::Read),
            "write": may_change && !topic.is_internal && topic.allows(AclOperation::Write),
            "alter": may_change && !topic.is_internal && topic.allows(AclOperation::Alter),
            "alterConfigs": may_change && topic.allows(AclOperation::AlterConfigs),
            "delete": may_change && !topic.is_internal && topic.allows(AclOperation::Delete),
        },
    });
    Ok(rows
        .iter()
        .fold(details, |all, row| merged(all, row.to_json())))
}

pub(super) fn partitions(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let columns = ["partition", "leader", "records", "size", "end"];
    let (given, query) = call.list_parameters(&["topic", "problems"], &columns)?;
    let only_problems = given.flag("problems")?;
    let mut topic = call.cluster.topic(given.required("topic")?)?;
    topic.partitions.retain(|partition| {
        (!only_problems || has_problem(partition))
            && query.matches([partition.partition_index.to_string()])
    });
    let starts = call
        .cluster
        .topic_offsets(&topic, EARLIEST, ReadUncommitted);
    let ends = call.cluster.topic_offsets(&topic, LATEST, ReadUncommitted);
    let sizes = call.cluster.sizes_of([&topic]);
    let records = |index| records_between(starts.get(&index), ends.get(&index));
    let page = query.select(&topic.partitions, |partition| {
        let index = partition.partition_index;
        match query.sort {
            "leader" => Number(leader_of(partition).map(i64::from)),
            "records" => Number(records(index)),
            "size" => Number(sizes.of_partition(&topic.name, index)),
            "end" => Number(ends.get(&index).copied()),
            _ => Position,
        }
    });
    Ok(page.into_json(|partition| {
        let index = partition.partition_index;
        json!({
            "partition": index,
            "leader": leader_of(partition),
            "replicas": partition.replica_nodes,
            "isr": partition.isr_nodes,
            "offlineReplicas": partition.offline_replicas,
            "startOffset": long_as_text(starts.get(&index).copied()),
            "endOffset": long_as_text(ends.get(&index).copied()),
            "records": long_as_text(records(index)),
            "sizeBytes": long_as_text(sizes.of_partition(&topic.name, index)),
        })
    }))
}

fn rows_of<'a>(
    call: &WebConsoleApiCall<'_>,
    traffic: &ClusterReport,
    topics: impl IntoIterator<Item = &'a WebConsoleTopicMetadata>,
) -> WebConsoleApiResult<Vec<WebConsoleTopicRow<'a>>> {
    let groups = call.cluster.groups()?;
    let mut lags: BTreeMap<&str, Vec<Lag>> = BTreeMap::new();
    for (topic, lag) in groups.iter().flat_map(|group| &group.lag_by_topic) {
        lags.entry(topic).or_default().push(*lag);
    }
    let tables = &traffic.sum.tables;
    let rates = (tables.topics.iter()).filter_map(|it| Some((it.topic.as_ref()?, it.rates)));
    let rates: BTreeMap<_, _> = rates.collect();
    let reporting: BTreeSet<i32> = tables.brokers.iter().filter_map(|it| it.broker).collect();
    let rows = topics.into_iter().map(|topic| {
        let bytes_in = rates.get(&topic.name).map(|it| it.bytes_in);
        // A topic without a row is idle, unless none of its leaders has reported.
        let is_reported = (topic.partitions.iter()).any(|it| reporting.contains(&it.leader_id));
        let lags = lags.get(&*topic.name).map_or(&[][..], Vec::as_slice);
        WebConsoleTopicRow {
            topic,
            groups: lags.len(),
            lag: lags.iter().copied().sum(),
            bytes_in_per_second: bytes_in.or(is_reported.then_some(0.0)),
            records: None,
            size_bytes: None,
        }
    });
    Ok(rows.collect())
}

fn add_records(call: &WebConsoleApiCall<'_>, rows: &mut [WebConsoleTopicRow<'_>]) {
    let [starts, ends] = [EARLIEST, LATEST].map(|timestamp| {
        let topics = rows.iter().map(|row| row.topic);
        call.cluster.offsets(topics, timestamp, ReadUncommitted)
    });
    for row in rows {
        let (name, partitions) = (&row.topic.name, row.topic.partitions.iter());
        let indexes = partitions.map(|partition| partition.partition_index);
        let of = |at| records_between(value_at(&starts, name, at), value_at(&ends, name, at));
        row.records = sum_of_known(indexes.map(of));
    }
}

fn add_sizes(call: &WebConsoleApiCall<'_>, rows: &mut [WebConsoleTopicRow<'_>]) {
    let sizes = call.cluster.sizes_of(rows.iter().map(|row| row.topic));
    for row in rows {
        row.size_bytes = sizes.of_topic(&row.topic.name);
    }
}

/// The number of offsets. Markers of transactions and records that compaction has removed count too.
fn records_between(start: Option<&i64>, end: Option<&i64>) -> Option<i64> {
    Some(end?.saturating_sub(*start?).max(0))
}

fn has_problem(partition: &MetadataResponsePartition) -> bool {
    leader_of(partition).is_none() || is_under_replicated(partition)
}

impl WebConsoleTopicRow<'_> {
    /// The smallest one, since a partition has additional replicas while it is reassigned.
    fn replication_factor(&self) -> usize {
        let partitions = self.topic.partitions.iter();
        partitions
            .map(|it| it.replica_nodes.len())
            .min()
            .unwrap_or(0)
    }

    fn count_partitions(&self, counts: impl Fn(&MetadataResponsePartition) -> bool) -> usize {
        self.topic.partitions.iter().filter(|it| counts(it)).count()
    }

    fn to_json(&self) -> Value {
        let replicas = self
            .topic
            .partitions
            .iter()
            .flat_map(|it| &it.replica_nodes);
        json!({
            "brokers": replicas.collect::<BTreeSet<_>>(),
            "name": self.topic.name,
            "isInternal": self.topic.is_internal,
            "partitions": self.topic.partitions.len(),
            "replicationFactor": self.replication_factor(),
            "underReplicated": self.count_partitions(is_under_replicated),
            "offline": self.count_partitions(|it| leader_of(it).is_none()),
            "records": long_as_text(self.records),
            "sizeBytes": long_as_text(self.size_bytes),
            "bytesIn": self.bytes_in_per_second,
            "groups": self.groups,
            "lag": long_as_text(self.lag.records),
            "recordsWithoutCommit": long_as_text(self.lag.without_commit),
        })
    }
}
