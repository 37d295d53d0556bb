//! The partitions that are being reassigned. The progress is the size of the new replicas, compared with
//! that of the leader.

use protocol::messages::list_partition_reassignments::OngoingPartitionReassignment;
use protocol::messages::metadata::MetadataResponsePartition;
use serde_json::{Value, json};

use super::{WebConsoleApiCall, merged, needing};
use crate::cluster::log_dirs::WebConsoleLogDirSizes;
use crate::cluster::sum_of_known;
use crate::error::WebConsoleApiResult;
use crate::paging::WebConsoleSortKey::{Number, Position};
use crate::response::long_as_text;

struct WebConsoleReassignmentRow<'a> {
    topic: &'a str,
    reassignment: &'a OngoingPartitionReassignment,
    isr: &'a [i32],
    /// `None` while the leader's size is unknown.
    progress: Option<ReassignmentCopiedAndTotalBytes>,
}

#[derive(Clone, Copy)]
struct ReassignmentCopiedAndTotalBytes {
    copied: i64,
    total: i64,
}

pub(super) fn list(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    let (_, query) = call.list_parameters(&[], &["partition", "progress", "size"])?;
    let moving = call.cluster.reassignments();
    let moving = moving.map_err(needing("Describe on the cluster"))?;
    let metadata = call.cluster.metadata()?;
    let moving = moving.iter();
    let moving = moving.filter_map(|it| Some((metadata.topics.get(&*it.name)?, &it.partitions)));
    let sizes = call
        .cluster
        .sizes_of(moving.clone().map(|(topic, _)| topic));
    let mut rows = Vec::new();
    for (topic, reassignments) in moving {
        for reassignment in reassignments {
            let partition = topic.partition(reassignment.partition_index);
            let progress =
                |it| ReassignmentCopiedAndTotalBytes::of(&topic.name, it, reassignment, &sizes);
            rows.push(WebConsoleReassignmentRow {
                topic: &topic.name,
                reassignment,
                isr: partition.map_or(&[], |partition| &partition.isr_nodes),
                progress: partition.and_then(progress),
            });
        }
    }
    let sum = |of: fn(ReassignmentCopiedAndTotalBytes) -> i64| {
        long_as_text(sum_of_known(rows.iter().map(|row| row.progress.map(of))).unwrap_or(0))
    };
    let sums = json!({ "sizeBytes": sum(|it| it.total), "copiedBytes": sum(|it| it.copied) });
    rows.retain(|row| {
        query.matches([format!(
            "{}-{}",
            row.topic, row.reassignment.partition_index
        )])
    });
    rows.sort_by_key(|row| (row.topic, row.reassignment.partition_index));
    let page = query.select(rows, |row| match query.sort {
        "progress" => Number(row.progress.map(|it| (it.share() * 1e6) as i64)),
        "size" => Number(row.progress.map(|it| it.total)),
        _ => Position,
    });
    Ok(merged(page.into_json(|row| row.to_json()), sums))
}

impl ReassignmentCopiedAndTotalBytes {
    fn of(
        topic: &str,
        partition: &MetadataResponsePartition,
        reassignment: &OngoingPartitionReassignment,
        sizes: &WebConsoleLogDirSizes,
    ) -> Option<Self> {
        let size_on = |broker| sizes.of_replica(topic, partition.partition_index, broker);
        let whole = size_on(partition.leader_id)?;
        let (mut copied, mut total) = (0_i64, 0_i64);
        for broker in &reassignment.adding_replicas {
            // Retention and compaction give replicas in sync different sizes.
            copied = copied.saturating_add(match partition.isr_nodes.contains(broker) {
                true => whole,
                false => size_on(*broker).unwrap_or(0).min(whole),
            });
            total = total.saturating_add(whole);
        }
        Some(Self { copied, total })
    }

    fn share(self) -> f64 {
        match self.total {
            0 => 1.0,
            total => self.copied as f64 / total as f64,
        }
    }
}

impl WebConsoleReassignmentRow<'_> {
    fn to_json(&self) -> Value {
        json!({
            "topic": self.topic,
            "partition": self.reassignment.partition_index,
            "replicas": self.reassignment.replicas,
            "adding": self.reassignment.adding_replicas,
            "removing": self.reassignment.removing_replicas,
            "isr": self.isr,
            "sizeBytes": long_as_text(self.progress.map(|it| it.total)),
            "copiedBytes": long_as_text(self.progress.map(|it| it.copied)),
            "progress": self.progress.map(ReassignmentCopiedAndTotalBytes::share),
        })
    }
}
