//! What a leader has not copied to tiered storage, and why: for metrics, the probe and the console.
//!
//! The amounts come from the log and not from the task that copies, so they grow while that task waits or fails.

use std::mem::take;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::partition::Partition;
use broker::shard::Shard;
use broker::shard_requests::remote_reads::RemoteReads;
use engine::Untiered;
use node::metrics::turn_budget::ShardTaskYieldBudget;
use node::state::remote_logs::Status;
use node::{TopicIdPartition, clock};
use protocol::ids::{Offset, PartitionIndex, Uuid};

use super::hosted_replicas::HostedReplicasForMetrics;
use super::{NodeHealthAndMetricsSource, ShardUnresponsiveError};
use crate::tiered;

/// The consumer whose read has failed may be gone, so that no later read succeeds at its offset.
const READ_ERROR_SHOWN_FOR_MS: i64 = 5 * 60_000;

/// A partition that this node leads, and that is tiered or still has segments in the store.
#[derive(Clone, Debug, Default)]
pub struct TieredPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's number.
    pub index: i32,
    /// The segments that are not known to be in the store.
    pub uncopied: Untiered,
    /// The age of the oldest of them that is closed.
    pub age: Option<Duration>,
    /// `None` if all closed segments are in the store.
    pub wait: Option<CopyWait>,
    /// The last error of copying or of reading the metadata, unless that has succeeded since.
    pub copy_error: Option<String>,
    /// The same for deleting.
    pub delete_error: Option<String>,
    /// The last error of a recent read.
    pub read_error: Option<String>,
    pub(super) delete_lag_bytes: u64,
    pub(super) delete_lag_segments: usize,
    pub(super) remote_bytes: u64,
    pub(super) remote_segments: usize,
    pub(super) retention_percent: u64,
    pub(super) local_retention_percent: u64,
}

/// Why closed segments are not in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyWait {
    /// The last attempt has failed.
    Error,
    /// The remote segments are not known.
    Metadata,
    /// The next segment ends above the last stable offset.
    Transaction,
    /// It ends above the high watermark.
    Replication,
    /// The topic's settings forbid it.
    Disabled,
    /// It is being uploaded.
    Uploading,
    /// It waits for the next round, or for other partitions.
    Queued,
}

impl CopyWait {
    pub(super) const ALL: [Self; 7] = [
        Self::Error,
        Self::Metadata,
        Self::Transaction,
        Self::Replication,
        Self::Disabled,
        Self::Uploading,
        Self::Queued,
    ];

    /// The value of the label `reason`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Metadata => "metadata",
            Self::Transaction => "transaction",
            Self::Replication => "replication",
            Self::Disabled => "disabled",
            Self::Uploading => "uploading",
            Self::Queued => "queued",
        }
    }

    /// The reason in words.
    pub fn text(self) -> &'static str {
        match self {
            Self::Error => "copying fails",
            Self::Metadata => "waiting for __remote_log_metadata",
            Self::Transaction => "waiting for an open transaction",
            Self::Replication => "waiting for followers",
            Self::Disabled => "copying is disabled",
            Self::Uploading => "uploading",
            Self::Queued => "queued for copying",
        }
    }
}

impl TieredPartition {
    fn of(shard: &Shard, key: &TopicIdPartition) -> Option<TieredPartition> {
        let remote = shard.node.remote.as_ref()?;
        let partition = shard.partition(key).filter(|it| it.leader().is_ok())?;
        let (log, index, status) = (partition.log().ok()?, remote.index(key), remote.status(key));
        let copy_failure = status.copy_failure.or_else(|| tiered::store_failure(shard));
        let status = Status {
            copy_failure,
            ..status
        };
        let stored = TieredPartition {
            topic: partition.topic.clone(),
            index: key.partition.0,
            delete_error: status.delete_failure.as_ref().map(|it| it.text.clone()),
            delete_lag_bytes: status.delete_lag_bytes,
            delete_lag_segments: status.delete_lag_segments,
            remote_bytes: index.as_ref().map_or(0, |it| it.bytes()),
            remote_segments: index.as_ref().map_or(0, |it| it.len()),
            ..TieredPartition::default()
        };
        let Some(tiering) = log.config().tiering else {
            return (stored.remote_segments > 0).then_some(stored);
        };
        let from = log.tiered_end().unwrap_or(log.local_start_offset());
        let (uncopied, metadata_failure) = (log.untiered(from), remote.metadata_failure(key));
        let wait = match uncopied.closed_segments {
            _ if index.is_none() => Some(CopyWait::Metadata),
            0 => None,
            _ if tiering.is_copy_disabled => Some(CopyWait::Disabled),
            _ => Some(wait_of(&partition, &status, |end| {
                log.plan_copy(from, end).is_some()
            })),
        };
        let percent = |bytes: u64, limit: Option<u64>| {
            bytes
                .saturating_mul(100)
                .checked_div(limit.unwrap_or(0))
                .unwrap_or(0)
        };
        let age_ms = uncopied
            .oldest
            .map(|at| clock::now_ms().0.saturating_sub(at.0).max(0));
        let read_failure = shard.service::<RemoteReads>().last_error(key);
        let read_failure =
            read_failure.filter(|it| clock::now_ms().0 - it.at.0 < READ_ERROR_SHOWN_FOR_MS);
        Some(TieredPartition {
            uncopied,
            age: age_ms.map(|ms| Duration::from_millis(ms as u64)),
            wait,
            copy_error: status.copy_failure.or(metadata_failure).map(|it| it.text),
            read_error: read_failure.map(|it| it.cause),
            retention_percent: percent(
                stored.remote_bytes + uncopied.bytes,
                log.config().retention_bytes_max,
            ),
            local_retention_percent: percent(log.size_bytes(), tiering.local_retention_bytes_max),
            ..stored
        })
    }
}

/// `ends_by` returns whether the next segment ends at or below an offset.
fn wait_of(partition: &Partition, status: &Status, ends_by: impl Fn(Offset) -> bool) -> CopyWait {
    if status.copy_failure.is_some() {
        CopyWait::Error
    } else if status.uploading_since.is_some() {
        CopyWait::Uploading
    } else if !ends_by(partition.high_watermark()) {
        CopyWait::Replication
    } else if !partition.last_stable_offset().is_ok_and(ends_by) {
        CopyWait::Transaction
    } else {
        CopyWait::Queued
    }
}

impl NodeHealthAndMetricsSource {
    /// The partitions of one topic or of all, sorted. Blocks.
    ///
    /// # Errors
    /// If a shard does not respond within 5 s.
    pub fn tiered_partitions(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<TieredPartition>, ShardUnresponsiveError> {
        let Some(node) = self.node().filter(|it| it.remote.is_some()) else {
            return Ok(Vec::new());
        };
        let image = node.published.image();
        let mut replicas = HostedReplicasForMetrics::list(node, &image);
        replicas
            .0
            .retain(|it| it.is_assigned_leader && topic.is_none_or(|name| name == &*it.topic.name));
        let mut keys = replicas.keys_by_shard(node.shards);
        let by_shard = self.run_on_shards(|number| {
            let keys = take(&mut keys[number]);
            async move |shard: Rc<Shard>| {
                let (mut budget, mut found) = (ShardTaskYieldBudget::new(), Vec::new());
                for key in &keys {
                    found.extend(TieredPartition::of(&shard, key));
                    budget.spend().await;
                }
                found
            }
        })?;
        let mut all: Vec<_> = by_shard.into_iter().flatten().collect();
        all.sort_unstable_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
        Ok(all)
    }

    /// The size of the readable remote segments of any partition of the cluster; `None` if they are not known.
    pub fn remote_bytes(&self, topic: Uuid, partition: i32) -> Option<u64> {
        let key = TopicIdPartition::new(topic, PartitionIndex(partition));
        Some(self.node()?.remote.as_ref()?.index(&key)?.bytes())
    }
}
