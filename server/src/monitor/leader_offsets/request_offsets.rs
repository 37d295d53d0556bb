//! Asks one leader for the high watermarks of its partitions, on the listener between brokers.
//!
//! ListOffsets needs the right Describe on a topic, which brokers that are no super users may lack. Such a topic
//! is asked for with OffsetForLeaderEpoch instead, for which the right ClusterAction suffices. That returns the
//! log end offset, so the lag then includes records that are not committed yet.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker::outbound::connection::{BrokerConnection, CONNECT_TIMEOUT, OutboundError, error_of};
use broker::outbound::endpoint::endpoint_of;
use broker::shard::Shard;
use logging::rate_limit::LineLimit;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};

use super::{PartitionHighWatermarkQuery, PeerBrokerTopicHighWatermarks};

/// Requests are sent one after the other, and each is little work for both brokers.
const PARTITIONS_PER_REQUEST_MAX: usize = 512;
/// The newest version of Kafka 2.8, the oldest release in a cluster.
const OFFSET_FOR_LEADER_EPOCH_VERSION: i16 = 4;
/// The timestamp in ListOffsets that stands for the high watermark.
const LATEST: i64 = -1;

/// Refreshes the offsets of `queries`. Returns the connection, if it can be used again.
pub async fn refresh(
    shard: &Shard,
    leader: BrokerId,
    connection: Option<BrokerConnection>,
    queries: &[PartitionHighWatermarkQuery],
) -> Option<BrokerConnection> {
    static FAILURES: LineLimit = LineLimit::few();
    // A leader that has just left the cluster has no address, and is about to be replaced.
    let endpoint = endpoint_of(shard, leader)?;
    let refreshed = async {
        let connection = match connection.filter(|it| !it.is_closed()) {
            Some(open) => open,
            None => {
                let client_id = format!("broker-{}-consumer-lag", shard.node.broker_id);
                let listeners = &shard.node.listener_security;
                BrokerConnection::open(listeners, &endpoint, client_id, CONNECT_TIMEOUT).await?
            }
        };
        for queries in queries.chunks(PARTITIONS_PER_REQUEST_MAX) {
            list_offsets(shard, &connection, queries).await?;
            request_log_ends(shard, &connection, queries).await?;
        }
        Ok::<_, OutboundError>(connection)
    };
    let logged = |error: &OutboundError| {
        if let Some(more) = FAILURES.due(leader.0).filter(|_| !shard.is_stopping()) {
            tracing::warn!(
                leader = leader.0,
                %error,
                "could not get the high watermarks of a leader; the lag of consumers in its partitions is \
                 outdated or missing while this lasts{more}"
            );
        }
    };
    refreshed.await.inspect_err(logged).ok()
}

async fn list_offsets(
    shard: &Shard,
    connection: &BrokerConnection,
    queries: &[PartitionHighWatermarkQuery],
) -> Result<(), OutboundError> {
    let asked = by_topic(queries, |topic| !topic.is_denied());
    if asked.is_empty() {
        return Ok(());
    }
    let partition = |query: &PartitionHighWatermarkQuery| ListOffsetsPartition {
        partition_index: query.partition.0,
        current_leader_epoch: LeaderEpoch::NONE.0,
        timestamp: LATEST,
        ..Default::default()
    };
    let topics = asked.iter().map(|(name, queries)| ListOffsetsTopic {
        name: Cow::Borrowed(*name),
        partitions: queries.iter().map(partition).collect(),
    });
    let request = ListOffsetsRequest {
        // A follower would get the log end offset.
        replica_id: BrokerId::NONE.0,
        topics: topics.collect(),
        ..Default::default()
    };
    let version = shard.request_versions().list_offsets;
    let encode = |encoder: &mut _, version| request.encode(encoder, version);
    let pending = connection.send_request(ApiKey::ListOffsets, version, encode)?;
    let received = pending.response(shard.config.request_timeout).await?;
    for topic in received.decode(ListOffsetsResponse::decode)?.topics {
        let Some([query, ..]) = asked.get(&*topic.name) else {
            continue;
        };
        for it in topic.partitions {
            match error_of(it.error_code) {
                ErrorCode::TopicAuthorizationFailed => query.topic.on_denied(),
                error => query
                    .topic
                    .on_response(it.partition_index, error, it.offset),
            }
        }
    }
    Ok(())
}

/// The end of the current leader epoch is the end of the log.
async fn request_log_ends(
    shard: &Shard,
    connection: &BrokerConnection,
    queries: &[PartitionHighWatermarkQuery],
) -> Result<(), OutboundError> {
    let asked = by_topic(queries, PeerBrokerTopicHighWatermarks::is_denied);
    if asked.is_empty() {
        return Ok(());
    }
    let partition = |query: &PartitionHighWatermarkQuery| OffsetForLeaderPartition {
        partition: query.partition.0,
        current_leader_epoch: query.leader_epoch.0,
        leader_epoch: query.leader_epoch.0,
    };
    let topics = asked.iter().map(|(name, queries)| OffsetForLeaderTopic {
        topic: Cow::Borrowed(*name),
        partitions: queries.iter().map(partition).collect(),
    });
    let request = OffsetForLeaderEpochRequest {
        replica_id: shard.node.broker_id.0,
        topics: topics.collect(),
    };
    let (api, version) = (
        ApiKey::OffsetForLeaderEpoch,
        OFFSET_FOR_LEADER_EPOCH_VERSION,
    );
    let encode = |encoder: &mut _, version| request.encode(encoder, version);
    let pending = connection.send_request(api, version, encode)?;
    let received = pending.response(shard.config.request_timeout).await?;
    for topic in received
        .decode(OffsetForLeaderEpochResponse::decode)?
        .topics
    {
        let Some([query, ..]) = asked.get(&*topic.topic) else {
            continue;
        };
        for it in topic.partitions {
            let error = error_of(it.error_code);
            query.topic.on_response(it.partition, error, it.end_offset);
        }
    }
    Ok(())
}

/// The queries of the wanted topics, by name.
fn by_topic(
    queries: &[PartitionHighWatermarkQuery],
    is_wanted: impl Fn(&PeerBrokerTopicHighWatermarks) -> bool,
) -> HashMap<&str, &[PartitionHighWatermarkQuery]> {
    let topics = queries.chunk_by(|a, b| Arc::ptr_eq(&a.topic, &b.topic));
    let wanted = topics.filter(|it| is_wanted(&it[0].topic));
    wanted.map(|it| (&*it[0].topic.name, it)).collect()
}

impl PeerBrokerTopicHighWatermarks {
    fn is_denied(&self) -> bool {
        self.is_describe_denied.load(Ordering::Relaxed)
    }

    fn on_denied(&self) {
        static DENIALS: LineLimit = LineLimit::few();
        if !self.is_describe_denied.swap(true, Ordering::Relaxed)
            && let Some(more) = DENIALS.due(&self.name)
        {
            tracing::info!(
                topic = %self.name,
                "this broker may not describe a topic; the lag of its consumers is measured from the log end \
                 offsets of other leaders, not from their high watermarks{more}"
            );
        }
    }

    fn on_response(&self, partition: i32, error: ErrorCode, offset: i64) {
        static REJECTIONS: LineLimit = LineLimit::few();
        match error {
            ErrorCode::None if offset >= 0 => {
                self.set(
                    PartitionIndex(partition),
                    Offset(offset),
                    ring::timer::now(),
                );
            }
            // The leadership is changing, and the next round has newer metadata.
            ErrorCode::None
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch => {}
            error => {
                if let Some(more) = REJECTIONS.due(error) {
                    tracing::warn!(
                        topic = %self.name,
                        partition,
                        error = error.name(),
                        "a leader has refused to report its offset; the lag of consumers in the partition is \
                         outdated or missing while this lasts{more}"
                    );
                }
            }
        }
    }
}
