//! Reads all partitions of `__remote_log_metadata` from their leaders, and creates that topic when the first tiered one exists.
//!
//! A partition that this broker leads has a task on its shard (`local`), and each other leader has one on the metadata shard (`network`).
//! The high watermark of a new leader may be too low (KIP-207). Loading waits until it is not, or segments would seem to be missing.

mod local;
mod network;

use std::cell::RefCell;
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::shard::Shard;
use engine::TopicPartition;
use logging::repeated;
use node::TopicIdPartition;
use node::state::remote_logs::{Cursor, Failure};
use protocol::batch::{BatchError, BatchView};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use protocol::topic_name::REMOTE_LOG_METADATA;
use tiering::{Event, EventError};

use super::{Error, remote, report};
use crate::coordination::internal_topic::{self, leader_of};

/// How soon a new leader is noticed, and the pause after an error.
const INTERVAL: Duration = Duration::from_millis(250);

/// The pause between attempts to create the topic.
const CREATE_DELAY: Duration = Duration::from_secs(1);

/// The bytes of a partition that are applied in one turn of a shard.
const CHUNK_BYTES: u32 = 64 << 10;

const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;

/// What an operator can do about lost records of the metadata topic.
const REMEDY: &str = "Remote segments that it no longer lists stay in the store, and can be read once the leaders of \
    their partitions have recorded them again. chiplog's leaders do that by themselves; where Kafka leads, see \
    docs/topics_from_bucket.md";

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Task {
    Local(TopicIdPartition),
    Network(BrokerId),
}

pub async fn follow_forever(shard: Rc<Shard>) {
    let running: Rc<RefCell<HashSet<Task>>> = Rc::default();
    while !shard.is_stopping() {
        let sources = internal_topic::partitions(&shard, REMOTE_LOG_METADATA);
        let id = sources.first().map(|it| it.topic_id).unwrap_or_default();
        if remote(&shard).set_topic(id, sources.len()) {
            tracing::error!("{REMOTE_LOG_METADATA} was deleted or has more partitions. {REMEDY}");
        }
        let has_lost_tiering = remote(&shard).has_lost_tiering.load(Ordering::Relaxed);
        if sources.is_empty()
            && (has_lost_tiering || controller::tiered::has_topics(&shard.image()))
        {
            create(&shard).await;
            continue;
        }
        for source in sources {
            match leader_of(&shard, REMOTE_LOG_METADATA, source.partition) {
                Ok(leader) if leader == shard.node.broker_id => {
                    run(&shard, &running, Task::Local(source))
                }
                Ok(leader) => run(&shard, &running, Task::Network(leader)),
                Err(error) => on_error(&shard, source, &Error::Metadata(error)),
            }
        }
        ring::timer::sleep(INTERVAL).await;
    }
}

async fn create(shard: &Rc<Shard>) {
    let _ = internal_topic::ensure(shard, REMOTE_LOG_METADATA).await; // It logs the cause.
    if internal_topic::partitions(shard, REMOTE_LOG_METADATA).is_empty() {
        let cause = "__remote_log_metadata cannot be created; the broker's log has the cause";
        remote(shard).set_topic_failure(Failure::now(&cause));
        ring::timer::sleep(CREATE_DELAY).await;
    }
}

/// Starts a task unless it is running. It ends with its leader's leadership, or after an error.
fn run(shard: &Rc<Shard>, running: &Rc<RefCell<HashSet<Task>>>, task: Task) {
    if !running.borrow_mut().insert(task) {
        return;
    }
    let (shard, running) = (shard.clone(), running.clone());
    ring::spawn(async move {
        match task {
            Task::Local(source) => {
                shard
                    .send_request(shard.owner(&source), local::Follow(source))
                    .await
            }
            Task::Network(leader) => network::follow(&shard, leader).await,
        }
        running.borrow_mut().remove(&task);
    });
}

fn name(source: TopicIdPartition) -> TopicPartition {
    TopicPartition::new(REMOTE_LOG_METADATA, source.partition)
}

fn on_error(shard: &Shard, source: TopicIdPartition, error: &Error) {
    use ErrorCode::{
        FencedLeaderEpoch, NotLeaderOrFollower, OffsetNotAvailable, UnknownLeaderEpoch,
        UnknownTopicId, UnknownTopicOrPartition,
    };
    let failure = match error {
        // Two brokers have different images for a moment, or a leader is new.
        Error::Metadata(
            FencedLeaderEpoch
            | NotLeaderOrFollower
            | OffsetNotAvailable
            | UnknownLeaderEpoch
            | UnknownTopicId
            | UnknownTopicOrPartition,
        ) => Failure::now(error),
        _ if shard.is_stopping() => return,
        _ => report("read the metadata of tiered storage", &name(source), error),
    };
    remote(shard).set_read_failure(source, failure);
}

/// The first read begins at the start of the leader's log.
fn on_log_start(shard: &Shard, source: TopicIdPartition, next: Offset) {
    remote(shard).seek(
        source,
        None,
        Some(Cursor {
            next,
            last_epoch: LeaderEpoch::NONE,
        }),
    );
}

/// The leader's log does not continue what was read.
fn on_truncation(shard: &Shard, source: TopicIdPartition, from: Cursor) {
    tracing::error!(partition = %name(source), offset = from.next.0, "{REMOTE_LOG_METADATA} has lost records, and is read again. {REMEDY}");
    remote(shard).seek(source, Some(from), None);
}

/// Applies the complete batches that were read from a cursor.
fn on_batches(
    shard: &Shard,
    source: TopicIdPartition,
    from: Cursor,
    mut bytes: &[u8],
    high_watermark: Offset,
) -> Result<(), Error> {
    let (mut to, mut events, mut scratch) = (from, Vec::new(), Vec::new());
    while !bytes.is_empty() {
        let damaged = move |error: BatchError| Error::Record(to.next, error.to_string());
        let batch = match BatchView::first_of(bytes) {
            Err(BatchError::Truncated { .. }) => break,
            other => other.map_err(damaged)?,
        };
        batch.validate_relaxed().map_err(damaged)?;
        for record in batch
            .records_in(&mut scratch, DECOMPRESSED_BYTES_MAX)
            .map_err(damaged)?
        {
            let record = record.map_err(damaged)?;
            let is_event = record.offset >= from.next && !batch.header.attributes.is_control();
            match record
                .value
                .filter(|it| is_event && !it.is_empty())
                .map(Event::decode)
            {
                None => {}
                Some(Ok(event)) => events.push(event),
                // It may delete a segment, on which local retention would still rely.
                Some(Err(error @ EventError::Unknown(..))) => {
                    return Err(Error::Record(record.offset, error.to_string()));
                }
                Some(Err(error)) => skip(shard, source, record.offset, &error),
            }
        }
        to = Cursor {
            next: batch.header.last_offset().next(),
            last_epoch: batch.header.leader_epoch,
        };
        bytes = &bytes[batch.bytes.len()..];
    }
    remote(shard).apply(source, [from, to], &events, high_watermark);
    Ok(())
}

fn skip(shard: &Shard, source: TopicIdPartition, offset: Offset, error: &EventError) {
    remote(shard)
        .skipped_records
        .fetch_add(1, Ordering::Relaxed);
    if let Some(more) = repeated::due("invalid metadata of tiered storage".to_owned()) {
        tracing::warn!(partition = %name(source), offset = offset.0, %error, "skipping a record that no broker has written{more}");
    }
}
