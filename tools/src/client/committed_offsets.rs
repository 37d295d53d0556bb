//! Fetches the committed offsets of groups.

use std::collections::BTreeMap;

use protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic};

use super::{ClientError, ClientTopicPartition, ClusterClient, CoordinatorType};

/// A group's committed offset of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCommittedOffset {
    /// The offset of the next record to be consumed.
    pub offset: i64,
    /// The leader epoch of the last consumed record; -1 if unknown.
    pub leader_epoch: i32,
    /// The metadata committed with the offset.
    pub metadata: String,
}

impl ClusterClient {
    /// Returns the committed offsets of these partitions, or of all partitions.
    pub fn committed_offsets(
        &mut self,
        group: &str,
        partitions: Option<&[ClientTopicPartition]>,
    ) -> Result<BTreeMap<ClientTopicPartition, GroupCommittedOffset>, ClientError> {
        let topics = partitions.map(|partitions| {
            let topics = ClientTopicPartition::by_topic(partitions.iter().map(|at| (at, ())));
            let topics = topics.into_iter();
            topics
                .map(|(name, indexes)| OffsetFetchRequestTopic {
                    name: name.to_owned().into(),
                    partition_indexes: indexes.into_iter().map(|(index, ())| index).collect(),
                })
                .collect()
        });
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics,
            ..Default::default()
        };
        self.retry(|client| {
            let coordinator = client.coordinator(CoordinatorType::Group, group)?;
            let response = client.send_to_broker(coordinator, &request)?;
            ClientError::check(response.error_code, None)?;
            let mut committed = BTreeMap::new();
            for topic in response.topics {
                for partition in topic.partitions {
                    ClientError::check(partition.error_code, None)?;
                    let at =
                        ClientTopicPartition::new(topic.name.as_ref(), partition.partition_index);
                    if partition.committed_offset >= 0 {
                        let metadata = partition.metadata.unwrap_or_default();
                        committed.insert(
                            at,
                            GroupCommittedOffset {
                                offset: partition.committed_offset,
                                leader_epoch: partition.committed_leader_epoch,
                                metadata: metadata.into_owned(),
                            },
                        );
                    }
                }
            }
            Ok(committed)
        })
    }
}
