//! Looks up offsets of partitions: earliest, latest, or by timestamp.

use std::collections::BTreeMap;

use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};

use super::{
    ClientResult, ClientTopicPartition, ResultsByPartition, ToolClientError, ToolClusterClient,
};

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
    /// The first offset that is not in remote storage yet.
    EarliestPendingUpload,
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
            OffsetSpec::EarliestPendingUpload => -6,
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
            OffsetSpec::EarliestPendingUpload => 11,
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

impl ToolClusterClient {
    /// Looks up offsets of partitions at their leaders. An offset is -1 if there is none.
    pub fn list_offsets(
        &mut self,
        wanted: &BTreeMap<ClientTopicPartition, OffsetSpec>,
        isolation: ClientIsolationLevel,
    ) -> ClientResult<ResultsByPartition<i64>> {
        self.send_to_leaders(wanted.keys().cloned(), |client, leader, partitions| {
            let requested = partitions.iter().map(|at| (at, wanted[at])).collect();
            client.list_offsets_of(leader, &requested, isolation)
        })
    }

    /// Like [`ToolClusterClient::list_offsets`], without retrying.
    pub fn list_offsets_once(
        &mut self,
        wanted: &BTreeMap<ClientTopicPartition, OffsetSpec>,
        isolation: ClientIsolationLevel,
    ) -> ClientResult<ResultsByPartition<i64>> {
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
    ) -> ClientResult<ResultsByPartition<i64>> {
        let latest = |at| (at, OffsetSpec::Latest);
        let wanted = partitions.iter().map(latest).collect();
        let request = request(COMPARING, &wanted, ClientIsolationLevel::ReadUncommitted);
        Ok(found(self.send_to_broker_at_least(broker, &request, 1)?))
    }

    fn list_offsets_of(
        &mut self,
        leader: i32,
        wanted: &BTreeMap<&ClientTopicPartition, OffsetSpec>,
        isolation: ClientIsolationLevel,
    ) -> ClientResult<ResultsByPartition<i64>> {
        let request = request(CONSUMER, wanted, isolation);
        let oldest = match isolation {
            ClientIsolationLevel::ReadUncommitted => 1,
            ClientIsolationLevel::ReadCommitted => 2,
        };
        let versions = wanted.values().map(|spec| spec.version_min());
        let oldest = versions.fold(oldest, i16::max);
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
    let topics = topics.map(|(name, specs)| ListOffsetsTopic {
        name: name.into(),
        partitions: specs.into_iter().map(partition).collect(),
    });
    ListOffsetsRequest {
        replica_id,
        isolation_level: isolation as i8,
        topics: topics.collect(),
        ..Default::default()
    }
}

fn found(response: ListOffsetsResponse<'_>) -> ResultsByPartition<i64> {
    let mut found = ResultsByPartition::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let at = ClientTopicPartition::new(topic.name.as_ref(), partition.partition_index);
            let checked = ToolClientError::check(partition.error_code, None);
            found.insert(at, checked.map(|()| partition.offset));
        }
    }
    found
}
