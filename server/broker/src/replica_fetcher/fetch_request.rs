//! Sends a follower's Fetch request for the partitions of its session, and divides the response among their owners.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use node::TopicIdPartition;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
    ReplicaState,
};
use protocol::wire::Records;
use replication::{EpochEnd, FollowerFetchPosition, LeaderFetchResult};

use super::fetch_loop::{FetchError, ReplicaFetcher};
use super::fetch_table::FetchTable;
use super::messages::{Event, PartitionResponse};
use crate::outbound::connection::{BrokerConnection, error_of};
use crate::partition::append_as_follower::LeaderOffsets;
use crate::shard::Shard;

/// The first version with the ids of topics in place of their names.
const BY_ID_SINCE: i16 = 13;
/// The first version with the epoch of the follower's registration.
const REPLICA_STATE_SINCE: i16 = 15;

impl ReplicaFetcher {
    /// Fetches the partitions of the session once.
    pub(super) async fn fetch(
        &self,
        shard: &Shard,
        connection: &BrokerConnection,
    ) -> Result<(), FetchError> {
        let version = self.version(shard);
        let request = self.request(shard, version, connection.round_trip);
        let timeout = shard.config.replication.socket_timeout;
        let encode = |encoder: &mut _, version| request.encode(encoder, version);
        let requested = connection.send_request(ApiKey::Fetch, version, encode)?;
        let received = requested.response(timeout).await?;
        let response = received.decode(FetchResponse::decode)?;
        match error_of(response.error_code) {
            ErrorCode::None => {
                self.divide(&received.frame, response);
            }
            error @ (ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError) => {
                self.table.borrow_mut().session.on_failure(Some(error))
            }
            error => return Err(FetchError::Rejected(error)),
        }
        Ok(())
    }

    /// Topics without ids can only be named.
    fn version(&self, shard: &Shard) -> i16 {
        let version = shard.request_versions().fetch;
        match self.table.borrow().has_topics_without_id {
            true => version.min(BY_ID_SINCE - 1),
            false => version,
        }
    }

    fn divide(&self, frame: &Bytes, response: FetchResponse<'_>) {
        let mut table = self.table.borrow_mut();
        table.session.on_response(response.session_id);
        for topic in response.responses {
            let named = self.topic_ids.borrow().get(&*topic.topic).copied();
            let topic_id = named.unwrap_or(topic.topic_id);
            for data in topic.partitions {
                let key = TopicIdPartition::new(topic_id, PartitionIndex(data.partition_index));
                table.on_response(key, |requested| event_of(requested, frame, data));
            }
        }
    }

    /// A session with names cannot continue one with ids, and cannot name a partition that is no longer replicated.
    fn end_unfit_session(&self, table: &mut FetchTable, version: i16) {
        let is_by_name = version < BY_ID_SINCE;
        let has_removed = std::mem::take(&mut table.has_removed);
        if self.is_session_by_name.replace(is_by_name) != is_by_name || is_by_name && has_removed {
            table.session.on_failure(None);
            self.topic_ids.take();
        }
    }

    fn request(&self, shard: &Shard, version: i16, round_trip: Duration) -> FetchRequest<'static> {
        let settings = &shard.config.replication;
        let wait = self.wait_max(settings.fetch_wait_max);
        let mut table = self.table.borrow_mut();
        self.end_unfit_session(&mut table, version);
        let (session, positions) = table.next_request();
        let mut topics: BTreeMap<Uuid, Vec<FetchPartition>> = BTreeMap::new();
        let max_bytes = self.source.response_bytes_max(shard);
        let most = settings.partition_bytes_max(round_trip).min(max_bytes);
        let range = settings.fetch_bytes_max.min(most)..=most;
        let wanted = positions
            .into_iter()
            .zip(table.sizes(&session.named, range));
        for (key, (position, partition_max_bytes)) in session.named.iter().zip(wanted) {
            topics
                .entry(key.topic_id)
                .or_default()
                .push(FetchPartition {
                    partition: key.partition.0,
                    current_leader_epoch: position.leader_epoch.0,
                    fetch_offset: position.start.0,
                    last_fetched_epoch: position.last_epoch.0,
                    log_start_offset: position.log_start.0,
                    partition_max_bytes,
                    ..Default::default()
                });
        }
        let mut forgotten: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        for key in &session.forgotten {
            let partitions = forgotten.entry(key.topic_id).or_default();
            partitions.push(key.partition.0);
        }
        let mut names = BTreeMap::new();
        if version < BY_ID_SINCE {
            let mut ids = self.topic_ids.borrow_mut();
            let keys = session.named.iter().chain(&session.forgotten);
            names.extend(keys.map(|key| (key.topic_id, table.topic_of(key))));
            ids.extend(names.iter().map(|(id, name)| (name.clone(), *id)));
        }
        let name_of = |id| names.get(&id).map_or("".into(), |it| it.to_string().into());
        let topic = |(topic_id, partitions)| FetchTopic {
            topic: name_of(topic_id),
            topic_id,
            partitions,
        };
        let forgotten_topic = |(topic_id, partitions)| ForgottenTopic {
            topic: name_of(topic_id),
            topic_id,
            partitions,
        };
        let mut request = FetchRequest {
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: settings.fetch_bytes_min,
            max_bytes,
            session_id: session.id,
            session_epoch: session.epoch,
            topics: topics.into_iter().map(topic).collect(),
            forgotten_topics_data: forgotten.into_iter().map(forgotten_topic).collect(),
            ..Default::default()
        };
        let me = shard.node.broker_id.0;
        match version {
            ..REPLICA_STATE_SINCE => request.replica_id = me,
            _ => {
                request.replica_state = ReplicaState {
                    replica_id: me,
                    replica_epoch: shard.node.broker_epoch(&shard.image()).0,
                };
            }
        }
        request
    }
}

fn event_of(requested: FollowerFetchPosition, frame: &Bytes, data: PartitionData<'_>) -> Event {
    let result = match error_of(data.error_code) {
        ErrorCode::None if data.diverging_epoch.end_offset >= 0 => {
            LeaderFetchResult::Diverging(EpochEnd {
                epoch: LeaderEpoch(data.diverging_epoch.epoch),
                end: Offset(data.diverging_epoch.end_offset),
            })
        }
        ErrorCode::None => LeaderFetchResult::Records,
        error => LeaderFetchResult::Rejected(error),
    };
    let records = match data.records {
        Some(Records::Bytes(Cow::Borrowed(records))) => frame.slice_ref(records),
        _ => Bytes::new(),
    };
    let offsets = LeaderOffsets {
        high_watermark: Offset(data.high_watermark),
        log_start: Offset(data.log_start_offset),
    };
    Event::Response(PartitionResponse {
        requested,
        result,
        records,
        offsets,
    })
}
