//! Fetches and commits the offsets of groups.

use std::collections::BTreeMap;

use protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};

use super::{ClientResult, ClientTopicPartition, ToolClientError, ToolClusterClient};

/// What a group has committed for a partition.
#[derive(Clone, Copy, Debug)]
pub struct CommittedOffset {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last record that was read, if the consumer has committed it.
    pub leader_epoch: Option<i32>,
}

impl ToolClusterClient {
    /// Returns the committed offsets of these partitions, or of all partitions.
    pub fn committed_offsets(
        &mut self,
        group: &str,
        partitions: Option<&[ClientTopicPartition]>,
    ) -> ClientResult<BTreeMap<ClientTopicPartition, i64>> {
        let commits = self.commits(group, partitions)?.into_iter();
        Ok(commits.map(|(at, it)| (at, it.offset)).collect())
    }

    /// Like [`ToolClusterClient::committed_offsets`], with the leader epochs.
    pub fn commits(
        &mut self,
        group: &str,
        partitions: Option<&[ClientTopicPartition]>,
    ) -> ClientResult<BTreeMap<ClientTopicPartition, CommittedOffset>> {
        let topics = partitions.map(|partitions| {
            let topic = |(name, partition_indexes): (&str, _)| OffsetFetchRequestTopic {
                name: name.to_owned().into(),
                partition_indexes,
            };
            let topics = ClientTopicPartition::indexes_by_topic(partitions);
            topics.map(topic).collect()
        });
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics,
            ..Default::default()
        };
        self.retry(|client| {
            let response = client.send_to_group(group, &request)?;
            ToolClientError::check(response.error_code, None)?;
            let mut committed = BTreeMap::new();
            for topic in response.topics {
                for partition in topic.partitions {
                    ToolClientError::check(partition.error_code, None)?;
                    if partition.committed_offset >= 0 {
                        let at = ClientTopicPartition::new(&*topic.name, partition.partition_index);
                        let commit = CommittedOffset {
                            offset: partition.committed_offset,
                            leader_epoch: Some(partition.committed_leader_epoch)
                                .filter(|it| *it >= 0),
                        };
                        committed.insert(at, commit);
                    }
                }
            }
            Ok(committed)
        })
    }

    /// Commits offsets for a group that has no members.
    pub fn alter_offsets(
        &mut self,
        group: &str,
        offsets: &BTreeMap<ClientTopicPartition, i64>,
    ) -> ClientResult {
        let request = commit_request(group, offsets);
        self.retry(|client| check_commit(&client.send_to_group(group, &request)?))
    }
}

/// Creates the commit of a client that is no member of the group.
pub fn commit_request<'a>(
    group: &'a str,
    offsets: &'a BTreeMap<ClientTopicPartition, i64>,
) -> OffsetCommitRequest<'a> {
    let partition = |(partition_index, offset): (i32, &i64)| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: *offset,
        committed_metadata: Some("".into()),
        ..Default::default()
    };
    let topics = ClientTopicPartition::by_topic(offsets);
    let topics = topics.map(|(name, offsets)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: offsets.into_iter().map(partition).collect(),
        ..Default::default()
    });
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Returns the first error of a partition.
pub fn check_commit(response: &OffsetCommitResponse<'_>) -> ClientResult {
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| ToolClientError::check(partition.error_code, None))
}
