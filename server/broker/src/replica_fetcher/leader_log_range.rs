//! Requests the leader's log start and end offsets, after a fetch was out of range, and before a log without
//! leader epochs is truncated.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use replication::LeaderFetchResult;

use super::fetch_loop::{FetchError, ReplicaFetcher};
use super::fetch_state::FollowedPartition;
use crate::outbound::connection::{
    BrokerConnection, OutboundError, ResponseFrame, SentRequest, error_of,
};
use crate::partition::Partition;
use crate::shard::Shard;

/// The requested offset, as its timestamp in ListOffsets.
#[derive(Clone, Copy)]
pub(super) enum OffsetQuery {
    /// The end of the log, for followers.
    End = -1,
    Start = -2,
    LocalStart = -4,
}

/// An offset for each topic name and partition index.
pub(super) struct Offsets(HashMap<(String, i32), Result<Offset, ErrorCode>>);

impl Offsets {
    pub fn of(&self, partition: &Partition) -> Result<Offset, ErrorCode> {
        let name = (partition.topic.to_string(), partition.key.partition.0);
        *self.0.get(&name).ok_or(ErrorCode::UnknownServerError)?
    }
}

impl ReplicaFetcher {
    /// Finds the ranges of the partitions that are out of range, and where to continue.
    pub(super) async fn find_ranges(
        self: &Rc<Self>,
        shard: &Shard,
        connection: &BrokerConnection,
    ) -> Result<(), FetchError> {
        let replicas = self.out_of_range.take();
        if replicas.is_empty() {
            return Ok(());
        }
        let queries = [OffsetQuery::End, OffsetQuery::Start];
        let [ends, starts] = match list_offsets(shard, connection, &replicas, queries).await {
            Ok(found) => found,
            Err(error) => {
                // The next connection repeats the request.
                self.out_of_range.borrow_mut().extend(replicas);
                return Err(error.into());
            }
        };
        for replica in &replicas {
            let partition = &replica.partition;
            let range = starts
                .of(partition)
                .and_then(|start| Ok(start..ends.of(partition)?));
            let requested = replica.requested.get().expect("a fetch was out of range");
            let step = match range {
                Ok(range) => partition.step_in_range(&requested, range),
                Err(error) => {
                    partition.step_after_fetch(&requested, LeaderFetchResult::Rejected(error))
                }
            };
            self.take_step(replica, step);
        }
        Ok(())
    }
}

/// Sends both requests, and then waits for their responses.
pub(super) async fn list_offsets(
    shard: &Shard,
    connection: &BrokerConnection,
    replicas: &[Rc<FollowedPartition>],
    [first, second]: [OffsetQuery; 2],
) -> Result<[Offsets; 2], OutboundError> {
    let timeout = shard.config.replication.socket_timeout;
    let first = send_request(shard, connection, replicas, first)?;
    let second = send_request(shard, connection, replicas, second)?;
    let first = offsets(&first.response(timeout).await?)?;
    let second = offsets(&second.response(timeout).await?)?;
    Ok([first, second])
}

fn send_request(
    shard: &Shard,
    connection: &BrokerConnection,
    replicas: &[Rc<FollowedPartition>],
    bound: OffsetQuery,
) -> Result<SentRequest, OutboundError> {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for FollowedPartition { partition, .. } in replicas.iter().map(|replica| &**replica) {
        let partitions = topics.entry(&partition.topic).or_default();
        partitions.push(ListOffsetsPartition {
            partition_index: partition.key.partition.0,
            current_leader_epoch: partition.leader_epoch().0,
            timestamp: bound as i64,
            ..Default::default()
        });
    }
    let topic = |(name, partitions)| ListOffsetsTopic {
        name: Cow::Borrowed(name),
        partitions,
    };
    let request = ListOffsetsRequest {
        replica_id: shard.node.broker_id.0,
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    let version = match bound {
        OffsetQuery::End | OffsetQuery::Start => shard.request_versions().list_offsets,
        // Every broker with tiered storage has it.
        OffsetQuery::LocalStart => 8,
    };
    let encode = |encoder: &mut _, version| request.encode(encoder, version);
    connection.send_request(ApiKey::ListOffsets, version, encode)
}

fn offsets(received: &ResponseFrame) -> Result<Offsets, OutboundError> {
    let response = received.decode(ListOffsetsResponse::decode)?;
    let mut offsets = HashMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let offset = match error_of(partition.error_code) {
                ErrorCode::None => Ok(Offset(partition.offset)),
                error => Err(error),
            };
            let name = (topic.name.to_string(), partition.partition_index);
            offsets.insert(name, offset);
        }
    }
    Ok(Offsets(offsets))
}
