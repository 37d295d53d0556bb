//! Writes events to `__remote_log_metadata`, and waits until this broker has read them back.
//!
//! A write whose outcome is unknown is repeated. Kafka and chiplog ignore a step that a segment has already taken.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::peers::Peers;
use broker::shard::Shard;
use bytes::Bytes;
use node::{TopicIdPartition, clock};
use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::topic_name::REMOTE_LOG_METADATA;
use tiering::{Event, Index, Segment, State, metadata_partition};

use super::{Error, remote};
use crate::coordination::append_to_leader::Append;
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
        let result = append_once(shard, target, batch.clone(), deadline).await;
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

async fn append_once(
    shard: &Rc<Shard>,
    key: TopicIdPartition,
    batch: Bytes,
    deadline: Instant,
) -> Result<Offset, Error> {
    let append = Append {
        leader: leader_of(shard, REMOTE_LOG_METADATA, key.partition).map_err(Error::Metadata)?,
        topic: REMOTE_LOG_METADATA,
        key,
        batch,
        deadline,
    };
    append
        .send(shard, Peers::Tiered)
        .await?
        .map_err(Error::Metadata)
}
