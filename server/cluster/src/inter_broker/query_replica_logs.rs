//! Asks another broker how far its replicas are committed beyond the end of this broker's logs.
//!
//! Followers respond to a consumer's fetch also while the partition has no leader (KIP-392). A response that is out
//! of range has no offsets, so the log starts are requested with it. Of tiered logs the local starts are, which also
//! decide while the store cannot be read.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use broker::outbound::connection::{BrokerConnection, OutboundError, error_of};
use broker::shard::Shard;
use controller::image::{AdvertisedEndpoint, MetadataImage};
use controller::tiered::is_tiered;
use node::TopicIdPartition;
use node::state::replica_comparisons::PendingReplicaComparison;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use replication::missing_committed::{ComparedReplicaLog, missing_up_to};

/// The first version with the ids of topics, which an earlier topic of the same name does not match.
const FETCH_VERSION: i16 = 13;
/// The timestamp of the log start, and the first version of ListOffsets with leader epochs.
const EARLIEST: (i64, i16) = (-2, 4);
/// The timestamp of the local start, and the first version that has it.
const EARLIEST_LOCAL: (i64, i16) = (-4, 8);
/// The replica id for which followers respond to ListOffsets.
const DEBUGGING_REPLICA: i32 = -2;

pub type ComparedReplicaLogs = HashMap<TopicIdPartition, Result<ComparedReplicaLog, ErrorCode>>;

type ComparisonsByTopic<'a> = BTreeMap<Uuid, Vec<&'a PendingReplicaComparison>>;

/// Opens a connection for this one query. `timeout` applies to each step.
pub async fn query(
    shard: &Shard,
    endpoint: &AdvertisedEndpoint,
    comparisons: &[PendingReplicaComparison],
    timeout: Duration,
) -> Result<ComparedReplicaLogs, OutboundError> {
    let (node, image) = (&shard.node, shard.image());
    let mut topics = ComparisonsByTopic::new();
    for one in comparisons {
        topics.entry(one.key.topic_id).or_default().push(one);
    }
    let client_id = format!("broker-{}-comparison", node.broker_id.0);
    let connection =
        BrokerConnection::open(&node.listener_security, endpoint, client_id, timeout).await?;
    let fetched = connection.send_request(ApiKey::Fetch, FETCH_VERSION, |encoder, version| {
        fetch_request(&topics).encode(encoder, version)
    })?;
    let has_tiered = topics
        .keys()
        .filter_map(|id| image.topic_by_id(*id))
        .any(|it| is_tiered(&image, &it.name));
    let (timestamp, version) = if has_tiered { EARLIEST_LOCAL } else { EARLIEST };
    let listed = connection.send_request(ApiKey::ListOffsets, version, |encoder, version| {
        log_start_request(&image, &topics, timestamp).encode(encoder, version)
    })?;
    let fetched = fetched.response(timeout).await?;
    let listed = listed.response(timeout).await?;
    let starts = log_starts(&image, &listed.decode(ListOffsetsResponse::decode)?);
    let mut logs = combine(&fetched.decode(FetchResponse::decode)?, &starts);
    for one in comparisons.iter().filter(|_| has_tiered) {
        if let Some(Err(
            ErrorCode::ReplicaNotAvailable
            | ErrorCode::KafkaStorageError
            | ErrorCode::UnknownServerError,
        )) = logs.get(&one.key)
            && let Some(Ok(start)) = starts.get(&one.key)
            && missing_up_to(one.at_start, *start).is_some()
        {
            logs.insert(one.key, Ok(*start));
        }
    }
    Ok(logs)
}

fn fetch_request(topics: &ComparisonsByTopic<'_>) -> FetchRequest<'static> {
    let partition = |one: &&PendingReplicaComparison| FetchPartition {
        partition: one.key.partition.0,
        fetch_offset: one.at_start.end.0,
        last_fetched_epoch: one.at_start.epoch.0,
        partition_max_bytes: 1,
        ..Default::default()
    };
    let topics = topics.iter().map(|(topic_id, comparisons)| FetchTopic {
        topic: Cow::Borrowed(""),
        topic_id: *topic_id,
        partitions: comparisons.iter().map(partition).collect(),
    });
    FetchRequest {
        max_bytes: 1,
        topics: topics.collect(),
        ..Default::default()
    }
}

fn log_start_request<'a>(
    image: &'a MetadataImage,
    topics: &ComparisonsByTopic<'_>,
    timestamp: i64,
) -> ListOffsetsRequest<'a> {
    let partition = |one: &&PendingReplicaComparison| ListOffsetsPartition {
        partition_index: one.key.partition.0,
        current_leader_epoch: LeaderEpoch::NONE.0,
        timestamp,
        ..Default::default()
    };
    let topics = topics.iter().filter_map(|(topic_id, comparisons)| {
        Some(ListOffsetsTopic {
            name: Cow::Borrowed(&*image.topic_by_id(*topic_id)?.name),
            partitions: comparisons.iter().map(partition).collect(),
        })
    });
    ListOffsetsRequest {
        replica_id: DEBUGGING_REPLICA,
        topics: topics.collect(),
        ..Default::default()
    }
}

fn log_starts(image: &MetadataImage, response: &ListOffsetsResponse<'_>) -> ComparedReplicaLogs {
    let mut starts = ComparedReplicaLogs::new();
    for topic in &response.topics {
        let Some(known) = image.topic(&topic.name) else {
            continue;
        };
        for data in &topic.partitions {
            let start = match error_of(data.error_code) {
                ErrorCode::None => Ok(ComparedReplicaLog::OutOfRange {
                    log_start: Offset(data.offset),
                    epoch: (data.leader_epoch >= 0).then_some(LeaderEpoch(data.leader_epoch)),
                }),
                error => Err(error),
            };
            let index = PartitionIndex(data.partition_index);
            starts.insert(TopicIdPartition::new(known.id, index), start);
        }
    }
    starts
}

fn combine(response: &FetchResponse<'_>, starts: &ComparedReplicaLogs) -> ComparedReplicaLogs {
    let mut logs = ComparedReplicaLogs::new();
    for topic in &response.responses {
        for data in &topic.partitions {
            let index = PartitionIndex(data.partition_index);
            let key = TopicIdPartition::new(topic.topic_id, index);
            let diverging_end = data.diverging_epoch.end_offset;
            let log = match error_of(data.error_code) {
                ErrorCode::None => Ok(ComparedReplicaLog::InRange {
                    high_watermark: Offset(data.high_watermark),
                    diverging_end: (diverging_end >= 0).then_some(Offset(diverging_end)),
                }),
                error @ ErrorCode::OffsetOutOfRange => {
                    starts.get(&key).copied().unwrap_or(Err(error))
                }
                error => Err(error),
            };
            logs.insert(key, log);
        }
    }
    logs
}
