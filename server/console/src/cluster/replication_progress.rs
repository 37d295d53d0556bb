//! Checks that a leader serves and replicates its partitions. Behind a link that is cut between two other brokers, the
//! metadata lists a follower as in sync until `replica.lag.time.max.ms` has passed.
//!
//! A partition is sound once its high watermark is seen at the log end from the start of the check. An error shows
//! nothing: a new leader gives no high watermark until its followers have fetched.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use client::ClientResult;
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use protocol::messages::metadata::MetadataResponsePartition;

use super::metadata::{WebConsoleClusterMetadata, WebConsoleTopicMetadata};
use super::offsets::LATEST;
use super::{WebConsoleClusterAccessContext, WebConsolePartitionMap, value_at};

/// With this replica id ListOffsets returns the high watermark.
const CONSUMER: i32 = -1;
/// With this one it returns the log end.
const DEBUGGING_REPLICA: i32 = -2;
/// Before each request for high watermarks. Together they are the time that followers have.
const PAUSES_MS: [u64; 6] = [0, 10, 40, 150, 300, 500];

type Led<'m> = (&'m WebConsoleTopicMetadata, &'m MetadataResponsePartition);

/// What is wrong with the partitions of one leader.
#[derive(Default)]
pub struct LeaderFaults {
    /// Whether it gives no offset of one.
    pub has_unserved: bool,
    /// The in-sync followers of those whose records are not committed. At least one of each has not fetched them.
    pub awaited_followers: BTreeSet<i32>,
}

impl WebConsoleClusterAccessContext<'_> {
    /// Judges the topics that the user may describe.
    pub(super) fn check_leader(
        &self,
        leader: i32,
        metadata: &WebConsoleClusterMetadata,
    ) -> ClientResult<LeaderFaults> {
        let all = metadata.topics.values();
        let all = all.flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let mut pending: Vec<Led<'_>> = all.filter(|(_, it)| it.leader_id == leader).collect();
        let mut replicated = pending.clone();
        replicated.retain(|(_, it)| it.isr_nodes.len() > 1);
        let ends = self.latest_offsets(leader, DEBUGGING_REPLICA, &replicated)?;
        for pause_ms in PAUSES_MS {
            thread::park_timeout(Duration::from_millis(pause_ms));
            let committed = self.latest_offsets(leader, CONSUMER, &pending)?;
            pending.retain(|led| {
                offset_of(&committed, led).is_none_or(|it| Some(it) < offset_of(&ends, led))
            });
            if pending.is_empty() {
                return Ok(LeaderFaults::default());
            }
        }
        // Meanwhile a topic may have been deleted, or a leadership may have moved.
        let later = WebConsoleClusterAccessContext {
            begun_at: Instant::now(),
            ..self.without_warnings()
        };
        let reloaded = later.metadata();
        let topics = &reloaded.as_deref().unwrap_or(metadata).topics;
        let mut faults = LeaderFaults::default();
        for led @ (topic, partition) in &pending {
            let now = topics.get(&topic.name).filter(|it| it.id == topic.id);
            let now = now.and_then(|it| it.partition(partition.partition_index));
            if let Some(now) = now.filter(|it| it.leader_id == leader) {
                let followers = now.isr_nodes.iter().filter(|id| **id != leader);
                match offset_of(&ends, led) {
                    Some(_) => faults.awaited_followers.extend(followers),
                    None => faults.has_unserved = true,
                }
            }
        }
        Ok(faults)
    }

    /// Leaves out the partitions with an error.
    fn latest_offsets(
        &self,
        leader: i32,
        replica_id: i32,
        partitions: &[Led<'_>],
    ) -> ClientResult<WebConsolePartitionMap<i64>> {
        if partitions.is_empty() {
            return Ok(WebConsolePartitionMap::new());
        }
        let topics = partitions.chunk_by(|a, b| a.0.name == b.0.name).map(|led| {
            let partitions = led.iter().map(|(_, it)| ListOffsetsPartition {
                partition_index: it.partition_index,
                timestamp: LATEST,
                ..Default::default()
            });
            ListOffsetsTopic {
                name: led[0].0.name.as_str().into(),
                partitions: partitions.collect(),
            }
        });
        let request = ListOffsetsRequest {
            replica_id,
            topics: topics.collect(),
            ..Default::default()
        };
        let response = self.send(leader, &request)?;
        let topics = response.topics.into_iter().map(|topic| {
            let known = topic.partitions.iter().filter(|it| it.error_code == 0);
            let offsets = known.map(|it| (it.partition_index, it.offset)).collect();
            (topic.name.into_owned(), offsets)
        });
        Ok(topics.collect())
    }
}

fn offset_of(offsets: &WebConsolePartitionMap<i64>, (topic, partition): &Led<'_>) -> Option<i64> {
    value_at(offsets, &topic.name, partition.partition_index).copied()
}
