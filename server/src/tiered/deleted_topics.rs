//! Deletes the remote segments of deleted topics, also after a crash, an outage, or without a leader.
//!
//! A topic that is missing from the image may be newer than it, or may have been lost with the metadata log. So a broker that
//! has seen the deletion marks the partitions in the metadata topic, and only marked ones are deleted: by the broker that changed
//! them last, or by the others in turn if that one makes no progress.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use broker::shard::Shard;
use engine::TopicPartition;
use logging::repeated;
use node::{TopicIdPartition, clock};
use tiering::{Event, Index};

use super::{Tiered, expire, remote, report, settings, writer};

/// The time for the image to show a topic that was just restored under its old id.
const IMAGE_DELAY: Duration = Duration::from_secs(1);

/// After this time a partition without a topic and without a mark is reported.
const UNKNOWN_DELAY: Duration = Duration::from_secs(60);

/// A partition without a topic, and since when it has had this number of segments.
struct Seen {
    segments: usize,
    since: Instant,
    is_reported: bool,
}

/// Marks are written at once and do not wait for the store: a broker that starts from a snapshot has not seen the deletion.
pub async fn mark_forever(shard: Rc<Shard>) {
    while !shard.is_stopping() {
        let (image, broker, time) = (shard.image(), shard.node.broker_id, clock::now_ms());
        let mark = |key: TopicIdPartition| {
            let index = remote(&shard).index(&key).filter(|it| !it.is_marked())?;
            let partition = index.segments().next()?.0.id.partition.clone();
            image
                .was_tiered_and_removed(key.topic_id)
                .then_some(Event::DeletePartition {
                    partition,
                    broker,
                    time,
                })
        };
        let marks: Vec<_> = without_topic(&shard).into_iter().filter_map(mark).collect();
        if let Some(first) = marks
            .first()
            .map(|it| TopicPartition::new(&it.partition().topic, it.partition().index))
            && let Err(error) = writer::write(&shard, marks).await
        {
            report("record the deletion of a tiered topic", &first, &error);
        }
        let deleted = shard.service::<Tiered>().topic_deleted.wait();
        let _ = ring::timer::timeout(settings(&shard).task_interval, deleted).await;
    }
}

pub async fn delete_forever(shard: Rc<Shard>) {
    let mut all = HashMap::new();
    while !shard.is_stopping() {
        remote(&shard).forget_empty(|id| shard.image().topic_by_id(id).is_none());
        let mut before: HashMap<_, Seen> = std::mem::take(&mut all);
        for key in without_topic(&shard) {
            let Some(index) = remote(&shard).index(&key) else {
                continue;
            };
            let unchanged = before.remove(&key).filter(|it| it.segments == index.len());
            let mut seen = unchanged.unwrap_or(Seen {
                segments: index.len(),
                since: ring::timer::now(),
                is_reported: false,
            });
            delete_if_due(&shard, key, &index, &mut seen).await;
            all.insert(key, seen);
        }
        let has_new = all.values().any(|it| it.since.elapsed() < IMAGE_DELAY);
        let interval = settings(&shard).task_interval;
        let deleted = shard.service::<Tiered>().topic_deleted.wait();
        let _ = ring::timer::timeout(
            if has_new {
                interval.min(IMAGE_DELAY)
            } else {
                interval
            },
            deleted,
        )
        .await;
    }
}

fn without_topic(shard: &Shard) -> Vec<TopicIdPartition> {
    let all = remote(shard).partitions().into_iter();
    all.filter(|key| lacks_topic(shard, key)).collect()
}

fn lacks_topic(shard: &Shard, key: &TopicIdPartition) -> bool {
    shard.image().topic_by_id(key.topic_id).is_none() && !shard.node.is_cut_off()
}

async fn delete_if_due(shard: &Rc<Shard>, key: TopicIdPartition, index: &Index, seen: &mut Seen) {
    let Some((first, _)) = index.segments().next().filter(|_| lacks_topic(shard, &key)) else {
        return;
    };
    let (partition, topic_id) = (
        TopicPartition::new(&first.id.partition.topic, key.partition),
        key.topic_id,
    );
    if index.is_marked() && seen.since.elapsed() >= delay(shard, index) {
        let segments: Vec<_> = index.segments().map(|it| it.0.clone()).collect();
        match expire::delete(shard, key, &segments).await {
            // The deletion of unfinished copies is repeated for some time.
            Ok(())
                if remote(shard)
                    .index(&key)
                    .is_some_and(|it| it.len() == index.len()) => {}
            Ok(()) => {
                tracing::info!(%partition, %topic_id, "deleted the {} remote segments of a deleted topic", segments.len())
            }
            Err(error) => drop(report(
                "delete the remote segments of a deleted topic",
                &partition,
                &error,
            )),
        }
    } else if !index.is_marked()
        && seen.since.elapsed() >= UNKNOWN_DELAY
        && !std::mem::replace(&mut seen.is_reported, true)
        && repeated::due(format!("unknown tiered topic {topic_id}")).is_some()
    {
        tracing::warn!(
            %partition,
            %topic_id,
            "keeping the remote segments of an unknown topic, since no broker has recorded its deletion; \
             docs/topics_from_bucket.md shows how to restore or delete them"
        );
    }
}

/// How long this broker waits for another one to make progress.
fn delay(shard: &Shard, index: &Index) -> Duration {
    let own = shard.node.broker_id;
    if index.last_writer() == Some(own) || !shard.node.metadata_mode.has_other_brokers() {
        return IMAGE_DELAY;
    }
    let earlier = shard
        .image()
        .brokers()
        .filter(|it| it.is_active() && it.id < own)
        .count();
    settings(shard).task_interval.max(IMAGE_DELAY) * (earlier as u32 + 2)
}
