//! The cluster as a whole, and its brokers with their health.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use protocol::ids::BrokerId;
use protocol::messages::metadata::MetadataResponseBroker;
use replication::restart_checks::{
    LISTED_PARTITIONS_MAX, PartitionRiskOnBrokerStop, PartitionStateForRestartCheck,
};
use serde_json::{Value, json};
use status::WebConsoleClusterMode;

use super::partition_faults::{PartitionFaults, min_isr_lookup};
use super::{WebConsoleApiCall, merged};
use crate::cluster::log_dirs::WebConsoleLogDirSizes;
use crate::cluster::metadata::{WebConsoleClusterMetadata, is_under_replicated, leader_of};
use crate::cluster::{WebConsolePartitionMap, sum_of_known, value_at};
use crate::error::{WebConsoleApiError, WebConsoleApiErrorKind, WebConsoleApiResult};
use crate::paging::WebConsoleSortKey::{self, Number, Position, Text};
use crate::response::long_as_text;

/// A broker that is alive, has replicas, or is known to be down.
#[derive(Default)]
struct WebConsoleBrokerRow<'a> {
    /// `None` if it is down.
    alive: Option<&'a MetadataResponseBroker<'static>>,
    /// The counts are those of the topics that the user may describe.
    leaders: usize,
    replicas: usize,
    out_of_sync: usize,
    risks: Vec<(PartitionRiskOnBrokerStop, &'a str, i32)>,
    /// The verdicts are those of the probes, which judge all topics.
    is_behind: bool,
    is_needed: bool,
    has_offline: bool,
}

pub(super) fn cluster(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    call.parameters(&[])?;
    let monitor = &*call.console.monitor;
    let (metadata, sizes) = (call.cluster.metadata()?, call.cluster.all_sizes()?);
    let brokers = rows(call, &metadata);
    let image = call.image()?;
    let mut min_isr_of = min_isr_lookup(monitor, &image);
    let (mut partitions, mut under_replicated, mut under_min_isr, mut offline) = (0, 0, 0, 0);
    for topic in metadata.topics.values() {
        let min_isr = min_isr_of(&topic.name);
        partitions += topic.partitions.len();
        for partition in &topic.partitions {
            let has_leader = leader_of(partition).is_some();
            let needed = min_isr.min(partition.replica_nodes.len());
            offline += usize::from(!has_leader);
            under_replicated += usize::from(is_under_replicated(partition));
            under_min_isr += usize::from(has_leader && partition.isr_nodes.len() < needed);
        }
    }
    let mut hidden = PartitionFaults::default();
    for topic in image.topics() {
        if !metadata.topics.contains_key(&*topic.name) {
            hidden.add(&image, &topic.name, min_isr_of(&topic.name), None);
        }
    }
    let mode = match call.cluster.listener.mode {
        WebConsoleClusterMode::Standalone => "standalone",
        WebConsoleClusterMode::ZooKeeper => "zookeeper",
        WebConsoleClusterMode::Kraft { .. } => "kraft",
    };
    let mut set_aside = monitor.set_aside();
    set_aside.retain(|(name, ..)| metadata.topics.contains_key(&*name.topic));
    set_aside.sort_unstable();
    // As for DescribeLogDirs, paths need the right to describe the cluster.
    let shows_paths = sizes
        .directories
        .contains_key(&call.cluster.listener.node_id);
    let listed = set_aside.iter().take(LISTED_PARTITIONS_MAX);
    let listed = listed.map(|(name, path, bytes)| {
        json!({
            "topic": &*name.topic,
            "partition": name.partition.0,
            "path": shows_paths.then(|| path.to_string_lossy()),
            "sizeBytes": long_as_text(*bytes as i64),
        })
    });
    Ok(json!({
        "setAside": listed.collect::<Value>(),
        "setAsideTotal": set_aside.len(),
        "clusterId": metadata.cluster_id,
        "controllerId": metadata.controller,
        "nodeId": call.cluster.listener.node_id,
        "mode": mode,
        "brokers": brokers.len(),
        "brokersDown": brokers.values().filter(|row| row.alive.is_none()).count(),
        "topics": metadata.topics.len(),
        "partitions": partitions,
        "underReplicated": under_replicated,
        "underMinIsr": under_min_isr,
        "offline": offline,
        "hasHiddenProblems": hidden.offline + hidden.under_replicated > 0,
        "sizeBytes": long_as_text(sum_of_known(metadata.topics.keys().map(|it| sizes.of_topic(it)))),
    }))
}

pub(super) fn list(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let columns = ["id", "host", "rack", "leaders", "replicas", "size"];
    let (_, query) = call.list_parameters(&[], &columns)?;
    let (metadata, sizes) = (call.cluster.metadata()?, call.cluster.all_sizes()?);
    let rows = rows(call, &metadata).into_iter();
    let rows = rows.filter(|(id, row)| query.matches([&*id.to_string(), row.host(), row.rack()]));
    let page = query.select(rows, |(id, row)| match query.sort {
        "host" => Text(row.host()),
        "rack" => Text(row.rack()),
        "leaders" => WebConsoleSortKey::count(row.leaders),
        "replicas" => WebConsoleSortKey::count(row.replicas),
        "size" => Number(sizes.of_broker(*id)),
        _ => Position,
    });
    Ok(page.into_json(|(id, row)| row.to_json(id, call, &metadata, &sizes)))
}

pub(super) fn describe(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let given = call.parameters(&["id"])?;
    let id = given.required_number("id", 0..=i32::MAX)?;
    let (metadata, sizes) = (call.cluster.metadata()?, call.cluster.all_sizes()?);
    let row = rows(call, &metadata).remove(&id);
    let mut row = row.ok_or_else(|| unknown(id))?;
    row.risks.sort_unstable();
    let listed = row.risks.iter().take(LISTED_PARTITIONS_MAX);
    let listed = listed.map(|(risk, topic, partition)| {
        json!({
            "topic": topic,
            "partition": partition,
            "reason": risk.description(),
            "blocks": risk.blocks_stop(),
        })
    });
    let risks =
        json!({ "stopRisks": listed.collect::<Value>(), "stopRisksTotal": row.risks.len() });
    Ok(merged(row.to_json(id, call, &metadata, &sizes), risks))
}

pub(super) fn unknown(id: i32) -> WebConsoleApiError {
    WebConsoleApiErrorKind::NotFound.because(format!("There is no broker {id}."))
}

fn rows<'a>(
    call: &WebConsoleApiCall<'_>,
    metadata: &'a WebConsoleClusterMetadata,
) -> BTreeMap<i32, WebConsoleBrokerRow<'a>> {
    let mut rows: BTreeMap<i32, WebConsoleBrokerRow<'a>> = BTreeMap::new();
    for broker in &metadata.brokers {
        rows.entry(broker.node_id).or_default().alive = Some(broker);
    }
    let monitor = &*call.console.monitor;
    for id in call.console.watch.brokers_down(monitor) {
        rows.entry(id).or_default().alive = None;
    }
    let Some(image) = monitor.image() else {
        return rows;
    };
    let is_alive = |id: BrokerId| image.broker(id).is_some_and(|broker| broker.is_active());
    let mut min_isr_of = min_isr_lookup(monitor, &image);
    // The controller is asked only if a replica is not in sync.
    let being_added = LazyCell::new(|| replicas_being_added(call));
    for topic in image.topics() {
        let min_isr = min_isr_of(&topic.name);
        let visible = metadata.topics.get(&*topic.name);
        for (index, partition) in topic.partitions.iter() {
            let state = PartitionStateForRestartCheck {
                replicas: &partition.replicas,
                isr: &partition.isr,
                leader: partition.leader,
            };
            for id in partition.replicas.iter().copied() {
                let row = rows.entry(id.0).or_default();
                let is_behind = state.is_out_of_sync(id)
                    && !value_at(&being_added, &topic.name, index.0)
                        .is_some_and(|adding| adding.contains(&id.0));
                let risk = state.stop_risk(id, min_isr, is_alive);
                row.is_behind |= is_behind;
                row.has_offline |= partition.leader.is_none();
                row.is_needed |= risk.is_some_and(PartitionRiskOnBrokerStop::blocks_stop);
                if let Some(topic) = visible {
                    row.replicas += 1;
                    row.leaders += usize::from(partition.leader == Some(id));
                    row.out_of_sync += usize::from(is_behind);
                    row.risks
                        .extend(risk.map(|risk| (risk, &*topic.name, index.0)));
                }
            }
        }
    }
    rows
}

/// Empty if the user may not describe the cluster.
fn replicas_being_added(call: &WebConsoleApiCall<'_>) -> WebConsolePartitionMap<Vec<i32>> {
    let topics = call.cluster.reassignments().unwrap_or_default().into_iter();
    let topics = topics.map(|topic| {
        let partitions = topic.partitions.into_iter();
        let adding = partitions.map(|it| (it.partition_index, it.adding_replicas));
        (topic.name.into_owned(), adding.collect())
    });
    topics.collect()
}

impl WebConsoleBrokerRow<'_> {
    fn host(&self) -> &str {
        self.alive.map_or("", |broker| &broker.host)
    }

    fn rack(&self) -> &str {
        let rack = self.alive.and_then(|broker| broker.rack.as_deref());
        rack.unwrap_or_default()
    }

    fn to_json(
        &self,
        id: i32,
        call: &WebConsoleApiCall<'_>,
        metadata: &WebConsoleClusterMetadata,
        sizes: &WebConsoleLogDirSizes,
    ) -> Value {
        let directories = sizes.directories.get(&id).into_iter().flatten();
        let directories = directories.map(|directory| {
            json!({
                "path": directory.path,
                "error": directory.error,
                "isFull": directory.is_full,
                "sizeBytes": long_as_text(directory.log_bytes),
                "totalBytes": long_as_text(directory.total_bytes),
                "usableBytes": long_as_text(directory.usable_bytes),
            })
        });
        json!({
            "id": id,
            "host": self.alive.map(|broker| &broker.host),
            "port": self.alive.map(|broker| broker.port),
            "rack": self.alive.and_then(|broker| broker.rack.as_deref()),
            "isUp": self.alive.is_some(),
            "isController": metadata.controller == Some(id),
            "isThisNode": call.cluster.listener.node_id == id,
            "leaders": self.leaders,
            "replicas": self.replicas,
            "outOfSync": self.out_of_sync,
            "isInSync": self.alive.is_some() && !self.is_behind,
            "hasOffline": self.has_offline,
            "isSafeToStop": !self.is_needed,
            "sizeBytes": long_as_text(sizes.of_broker(id)),
            "logDirs": directories.collect::<Value>(),
        })
    }
}
