//! Looks up offsets of partitions: earliest, latest, or by timestamp.

use std::collections::BTreeMap;

use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};

use super::{ClientError, ClientTopicPartition, ClusterClient, ResultsByPartition};

/// The id in place of a broker's in requests of consumers.
const CONSUMER: i32 = -1;
/// The same for tools that compare replicas: followers respond to them too.
const COMPARING: i32 = -2;

/// Which offset of a partition to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log end offset; for read_committed, the last stable offset.
    Latest,
    /// The first offset that can be fetched.
    Earliest,
    /// The offset of the record with the largest timestamp.
    MaxTimestamp,
    /// The first offset on the broker's disk.
    EarliestLocal,
    /// The last offset in remote storage.
    LatestTiered,
    /// The first offset with this timestamp in milliseconds, or a later one.
    Timestamp(i64),
}

impl OffsetSpec {
    fn to_wire(self) -> i64 {
        match self {
            OffsetSpec::Latest => -1,
            OffsetSpec::Earliest => -2,
            OffsetSpec::MaxTimestamp => -3,
            OffsetSpec::EarliestLocal => -4,
            OffsetSpec::LatestTiered => -5,
            OffsetSpec::Timestamp(millis) => millis,
        }
    }

    /// The oldest version of ListOffsets that supports this lookup.
    fn version_min(self) -> i16 {
        match self {
            OffsetSpec::Latest | OffsetSpec::Earliest | OffsetSpec::Timestamp(_) => 1,
            OffsetSpec::MaxTimestamp => 7,
            OffsetSpec::EarliestLocal => 8,
            OffsetSpec::LatestTiered => 9,
        }
    }
}

/// Which records are visible.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientIsolationLevel {
    /// All records below the high watermark.
    #[default]
    ReadUncommitted = 0,
    /// Only records below the last stable offset.
    ReadCommitted = 1,
}

/// The result of a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset; -1 if there is none.
    pub offset: i64,
    /// The timestamp of the record; -1 if unknown.
    pub timestamp: i64,
}

impl ClusterClient {
    /// Looks up offsets of partitions at their leaders.
    pub fn list_offsets(
        &mut self,
        wanted: &BTreeMap<ClientTopicPartition, OffsetSpec>,
        isolation: ClientIsolationLevel,
    ) -> Result<ResultsByPartition<ListedOffset>, ClientError> {
        self.send_to_leaders(wanted.keys().cloned(), |client, leader, partitions| {
            let requested = partitions.iter().map(|at| (at, wanted[at])).collect();
            client.list_offsets_of(leader, &requested, isolation)
        })
    }

    /// Like [`ClusterClient::list_offsets`], without retrying.
    pub fn list_offsets_once(
        &mut self,
        wanted: &BTreeMap<ClientTopicPartition, OffsetSpec>,
        isolation: ClientIsolationLevel,
    ) -> Result<ResultsByPartition<ListedOffset>, ClientError> {
        let partitions: Vec<ClientTopicPartition> = wanted.keys().cloned().collect();
        self.send_to_leaders_once(&partitions, |client, leader, partitions| {
            let requested = partitions.iter().map(|at| (at, wanted[at])).collect();
            client.list_offsets_of(leader, &requested, isolation)
        })
    }

    /// Returns where the logs of a broker end, whether it leads the partitions or not, without retrying.
    pub fn log_ends(
        &mut self,
        broker: i32,
        partitions: &[ClientTopicPartition],
    ) -> Result<ResultsByPartition<i64>, ClientError> {
        let wanted = partitions.iter().map(|at| (at, OffsetSpec::Latest));
        let request = request(
            COMPARING,
            &wanted.collect(),
            ClientIsolationLevel::ReadUncommitted,
        );
        let response = self.send_to_broker_at_least(broker, &request, 1)?;
        let ends = found(response).into_iter();
        Ok(ends
            .map(|(at, end)| (at, end.map(|end| end.offset)))
            .collect())
    }

    fn list_offsets_of(
        &mut self,
        leader: i32,
        wanted: &BTreeMap<&ClientTopicPartition, OffsetSpec>,
        isolation: ClientIsolationLevel,
    ) -> Result<ResultsByPartition<ListedOffset>, ClientError> {
        let request = request(CONSUMER, wanted, isolation);
        let oldest = wanted.values().map(|spec| spec.version_min());
        let oldest =
            oldest
                .max()
                .unwrap_or(1)
                .max(if isolation == ClientIsolationLevel::ReadCommitted {
                    2
                } else {
                    1
                });
        let response = self.send_to_broker_at_least(leader, &request, oldest)?;
        Ok(found(response))
    }
}

fn request<'a>(
    replica_id: i32,
    wanted: &BTreeMap<&'a ClientTopicPartition, OffsetSpec>,
    isolation: ClientIsolationLevel,
) -> ListOffsetsRequest<'a> {
    let partition = |(index, spec): (i32, OffsetSpec)| ListOffsetsPartition {
        partition_index: index,
        timestamp: spec.to_wire(),
        ..Default::default()
    };
    let topics = ClientTopicPartition::by_topic(wanted.iter().map(|(at, spec)| (*at, *spec)));
    let topics = topics.into_iter().map(|(name, specs)| ListOffsetsTopic {
        name: name.into(),
        partitions: specs.into_iter().map(partition).collect(),
    });
    ListOffsetsRequest {
        replica_id,
        isolation_level: isolation as i8,
        topics: topics.collect(),
    }
}

fn found(response: ListOffsetsResponse<'_>) -> ResultsByPartition<ListedOffset> {
    let mut found = ResultsByPartition::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let at = ClientTopicPartition::new(topic.name.as_ref(), partition.partition_index);
            let offset = ListedOffset {
                offset: partition.offset,
                timestamp: partition.timestamp,
            };
            let checked = ClientError::check(partition.error_code, None);
            found.insert(at, checked.map(|()| offset));
        }
    }
    found
}
