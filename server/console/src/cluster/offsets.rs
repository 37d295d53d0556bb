//! Looks up the offsets of many partitions, with one request to each leader.

use std::collections::BTreeMap;

use client::{ClientIsolationLevel, ToolClientError};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};

use super::metadata::{WebConsoleTopicMetadata, leader_of};
use super::{WebConsoleClusterAccessContext, WebConsolePartitionMap};

/// The timestamp that stands for the log start offset.
pub const EARLIEST: i64 = -2;
/// The timestamp that stands for the high watermark, or for the last stable offset.
pub const LATEST: i64 = -1;
/// The timestamp that stands for the first offset on the leader's disk.
pub const EARLIEST_LOCAL: i64 = -4;
/// The timestamp that stands for the last offset in tiered storage.
pub const LATEST_TIERED: i64 = -5;

impl WebConsoleClusterAccessContext<'_> {
    /// The offsets of all partitions of these topics for a timestamp. An offset is -1 if no record is that
    /// new. A partition whose leader gives none is left out.
    pub fn offsets<'t>(
        &self,
        topics: impl IntoIterator<Item = &'t WebConsoleTopicMetadata>,
        timestamp: i64,
        isolation: ClientIsolationLevel,
    ) -> WebConsolePartitionMap<i64> {
        let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> =
            BTreeMap::new();
        for topic in topics {
            for partition in &topic.partitions {
                let Some(leader) = leader_of(partition) else {
                    self.warn("Partitions without a leader are left out.".to_owned());
                    continue;
                };
                let of_topic = by_leader.entry(leader).or_default().entry(&topic.name);
                of_topic.or_default().push(ListOffsetsPartition {
                    partition_index: partition.partition_index,
                    timestamp,
                    ..Default::default()
                });
            }
        }
        let responses = self.ask_each(by_leader, |leader, topics| {
            let topics = topics
                .into_iter()
                .map(|(name, partitions)| ListOffsetsTopic {
                    name: name.into(),
                    partitions,
                });
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level: isolation as i8,
                topics: topics.collect(),
                ..Default::default()
            };
            self.send(leader, &request)
        });
        let mut found = WebConsolePartitionMap::new();
        for (leader, response) in responses {
            let mut failure = response.as_ref().err().cloned();
            for topic in response.map(|it| it.topics).unwrap_or_default() {
                let offsets = found.entry(topic.name.into_owned()).or_default();
                for partition in topic.partitions {
                    match ToolClientError::check(partition.error_code, None) {
                        Ok(()) => _ = offsets.insert(partition.partition_index, partition.offset),
                        Err(error) => failure = Some(error),
                    }
                }
            }
            if let Some(error) = failure {
                self.warn_about_broker(leader, "the offsets of some partitions", &error);
            }
        }
        found
    }

    /// Like [`Self::offsets`], for one topic and by partition.
    pub fn topic_offsets(
        &self,
        topic: &WebConsoleTopicMetadata,
        timestamp: i64,
        isolation: ClientIsolationLevel,
    ) -> BTreeMap<i32, i64> {
        let mut found = self.offsets([topic], timestamp, isolation);
        found.remove(&topic.name).unwrap_or_default()
    }
}
