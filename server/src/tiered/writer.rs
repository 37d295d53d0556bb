//! Writes events to `__remote_log_metadata`, and waits until this broker has read them back.
//!
//! A write whose outcome is unknown is repeated. Kafka and chiplog ignore a step that a segment has already taken.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::outbound::connection::error_of;
use broker::partition::Acks;
use broker::shard::Shard;
use broker::shard_requests::append_records::{AppendParams, AppendShardRequest, PartitionToAppend};
use bytes::Bytes;
use engine::append::AppendOrigin;
use node::{TopicIdPartition, clock};
use protocol::api::ApiKey;
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Offset};
use protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use protocol::topic_name::REMOTE_LOG_METADATA;
use protocol::wire::{Records, WireEncoder};
use tiering::{Event, Index, Segment, State, metadata_partition};

use super::{Error, Tiered, remote, succeeded};
use crate::coordination::internal_topic::leader_of;

/// For how long a batch is repeated, and how long it may then take to be read back.
const TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(200);
const BATCH_EVENTS_MAX: usize = 128;

/// This broker's event for a new state.
pub fn update(shard: &Shard, segment: &Segment, state: State) -> Event {
    Event::update(segment, state, shard.node.broker_id, clock::now_ms())
}

/// The events that make complete segments of the store readable, as far as `index` lacks them.
pub fn finished(shard: &Shard, index: &Index, segments: &[Arc<Segment>]) -> Vec<Event> {
    let mut events = Vec::new();
    for segment in segments {
        let state = index.state(segment.id.uuid);
        events.extend(state.is_none().then(|| Event::Add(segment.clone())));
        if state.is_none_or(|it| it == State::CopyStarted) {
            events.push(update(shard, segment, State::CopyFinished));
        }
    }
    events
}

/// The events of a partition keep their order. After an error some may have been written.
pub async fn write(shard: &Rc<Shard>, events: Vec<Event>) -> Result<(), Error> {
    let topic = shard
        .image()
        .topic(REMOTE_LOG_METADATA)
        .map(|it| (it.id, it.partitions.len().max(1)));
    let mut by_target: BTreeMap<_, Vec<Event>> = BTreeMap::new();
    for event in events {
        let (id, count) = topic.ok_or(Error::Metadata(ErrorCode::UnknownTopicOrPartition))?;
        let index = metadata_partition(event.partition().topic_id, event.partition().index, count);
        by_target.entry((id, index)).or_default().push(event);
    }
    for ((id, index), events) in by_target {
        let target = TopicIdPartition::new(id, index);
        for chunk in events.chunks(BATCH_EVENTS_MAX) {
            let base = append(shard, target, batch_of(chunk)).await?;
            let read = remote(shard)
                .wait_until(|| remote(shard).cursor(target).filter(|it| it.next > base));
            let read = ring::timer::timeout(TIMEOUT, read).await;
            read.map_err(|_| {
                Error::Record(
                    base,
                    format!("it was written, but has not arrived within {TIMEOUT:?}"),
                )
            })?;
        }
    }
    Ok(())
}

fn batch_of(events: &[Event]) -> Bytes {
    let (mut batch, timestamp) = (BatchBuilder::new(BatchOptions::default()), clock::now_ms());
    for event in events {
        batch.append(&NewRecord {
            timestamp,
            value: Some(&event.encode()),
            ..Default::default()
        });
    }
    batch.finish().into()
}

/// Returns the offset of the committed batch.
async fn append(
    shard: &Rc<Shard>,
    target: TopicIdPartition,
    batch: Bytes,
) -> Result<Offset, Error> {
    let deadline = ring::timer::now() + TIMEOUT;
    loop {
        let result = match leader_of(shard, REMOTE_LOG_METADATA, target.partition) {
            Ok(leader) if leader == shard.node.broker_id => {
                append_here(shard, target, batch.clone(), deadline).await
            }
            Ok(leader) => produce(shard, leader, target, &batch).await,
            Err(error) => Err(Error::Metadata(error)),
        };
        let is_refused = matches!(
            result,
            Err(Error::Metadata(ErrorCode::TopicAuthorizationFailed))
        );
        if result.is_ok() || is_refused || ring::timer::now() >= deadline || shard.is_stopping() {
            return result;
        }
        ring::timer::sleep(RETRY_DELAY).await;
    }
}

async fn append_here(
    shard: &Rc<Shard>,
    key: TopicIdPartition,
    batches: Bytes,
    deadline: Instant,
) -> Result<Offset, Error> {
    let partitions = vec![PartitionToAppend {
        key,
        batches,
        origin: AppendOrigin::Client,
    }];
    let request = AppendShardRequest {
        params: AppendParams {
            acks: Acks::All,
            deadline,
            stall_max: None,
        },
        partitions,
    };
    let outcome = &shard.send_request(shard.owner(&key), request).await[0];
    succeeded(outcome.error).map(|()| outcome.base_offset)
}

async fn produce(
    shard: &Shard,
    leader: BrokerId,
    target: TopicIdPartition,
    batch: &[u8],
) -> Result<Offset, Error> {
    let data = PartitionProduceData {
        index: target.partition.0,
        records: Some(Records::Bytes(batch.into())),
    };
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: TIMEOUT.as_millis() as i32,
        topic_data: vec![TopicProduceData {
            name: REMOTE_LOG_METADATA.into(),
            partition_data: vec![data],
            ..Default::default()
        }],
    };
    let encode = |encoder: &mut WireEncoder, version| request.encode(encoder, version);
    let connections = &shard.service::<Tiered>().connections;
    let response = connections
        .try_send_request(shard, leader, (ApiKey::Produce, 3..=9), encode)
        .await?;
    let response = response.decode(ProduceResponse::decode)?;
    let outcome = response
        .responses
        .first()
        .and_then(|it| it.partition_responses.first());
    let outcome = outcome.ok_or(Error::Metadata(ErrorCode::UnknownServerError))?;
    succeeded(error_of(outcome.error_code)).map(|()| Offset(outcome.base_offset))
}
