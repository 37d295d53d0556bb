//! Keeps the high watermarks of the partitions that other brokers lead, for the lag of this node's groups.
//!
//! A scrape names the topics in which it has found committed offsets, and a timer on the metadata shard asks
//! their leaders from then on (`request_offsets`). So a node that is not scraped sends nothing.

mod request_offsets;

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use broker::outbound::connection::BrokerConnection;
use broker::shard::Shard;
use controller::image::TopicImage;
use node::metrics::turn_budget::ShardTaskYieldBudget;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::NodeHealthAndMetricsSource;

/// Leaders are no longer asked once there has been no scrape for this long.
const WATCHED_FOR: Duration = Duration::from_secs(15 * 60);
/// An offset is used for this long after its next refresh was due.
const OVERDUE_MAX: Duration = Duration::from_secs(60);

/// The offsets of other leaders, shared by scrapes and the timer. Locks are only held to copy a pointer.
#[derive(Default)]
pub(super) struct PeerBrokerHighWatermarkCache(Mutex<Option<Arc<PeerHighWatermarksByTopic>>>);

/// The topics that the last scrape has needed.
pub(super) struct PeerHighWatermarksByTopic {
    scraped_at: Instant,
    topics: BTreeMap<Uuid, Arc<PeerBrokerTopicHighWatermarks>>,
}

/// What the leaders of one topic have reported.
pub(super) struct PeerBrokerTopicHighWatermarks {
    name: Arc<str>,
    created_at: Instant,
    /// A leader has refused to describe the topic to this broker.
    is_describe_denied: AtomicBool,
    /// By index.
    partitions: Box<[PeerBrokerPartitionHighWatermark]>,
}

struct PeerBrokerPartitionHighWatermark {
    /// -1 before the first response.
    offset: AtomicI64,
    /// When it was last known to be current, in milliseconds after `created_at`.
    confirmed_at_ms: AtomicU64,
}

/// A partition about which its leader is asked.
struct PartitionHighWatermarkQuery {
    topic: Arc<PeerBrokerTopicHighWatermarks>,
    partition: PartitionIndex,
    leader_epoch: LeaderEpoch,
}

impl PeerBrokerHighWatermarkCache {
    /// Replaces the watched topics. Returns them, with the offsets that are known so far.
    pub fn watch<'a>(
        &self,
        topics: impl Iterator<Item = &'a TopicImage>,
        now: Instant,
    ) -> Arc<PeerHighWatermarksByTopic> {
        let before = self.lock().clone();
        let entry = |topic: &TopicImage| {
            let known = before.as_ref().and_then(|it| it.topics.get(&topic.id));
            let offsets = match known {
                Some(known) if known.partitions.len() == topic.partitions.len() => known.clone(),
                known => Arc::new(PeerBrokerTopicHighWatermarks::new(
                    topic,
                    known.map(|it| &**it),
                    now,
                )),
            };
            (topic.id, offsets)
        };
        let watched = Arc::new(PeerHighWatermarksByTopic {
            scraped_at: now,
            topics: topics.map(entry).collect(),
        });
        *self.lock() = Some(watched.clone());
        watched
    }

    fn watched(&self, now: Instant) -> Option<Arc<PeerHighWatermarksByTopic>> {
        let watched = self.lock().clone();
        watched.filter(|it| now.saturating_duration_since(it.scraped_at) < WATCHED_FOR)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<PeerHighWatermarksByTopic>>> {
        self.0.lock().expect("lock poisoned")
    }
}

impl PeerHighWatermarksByTopic {
    /// The offset that a partition's leader has reported, unless that is too long before the scrape.
    pub fn offset(
        &self,
        topic: Uuid,
        partition: PartitionIndex,
        refresh_interval: Duration,
    ) -> Option<Offset> {
        let topic = self.topics.get(&topic)?;
        topic.recent(partition, self.scraped_at, refresh_interval)
    }
}

impl PeerBrokerTopicHighWatermarks {
    /// `known` is of the same topic with fewer partitions.
    fn new(topic: &TopicImage, known: Option<&Self>, now: Instant) -> Self {
        let slot = |n: usize| {
            let known = known.and_then(|it| it.partitions.get(n));
            let offset = known.map_or(-1, |it| it.offset.load(Ordering::Relaxed));
            let confirmed_at_ms = known.map_or(0, |it| it.confirmed_at_ms.load(Ordering::Relaxed));
            PeerBrokerPartitionHighWatermark {
                offset: offset.into(),
                confirmed_at_ms: confirmed_at_ms.into(),
            }
        };
        PeerBrokerTopicHighWatermarks {
            name: topic.name.clone(),
            created_at: known.map_or(now, |it| it.created_at),
            is_describe_denied: AtomicBool::new(false),
            partitions: (0..topic.partitions.len()).map(slot).collect(),
        }
    }

    fn set(&self, partition: PartitionIndex, offset: Offset, now: Instant) {
        if let Some(slot) = self.slot(partition) {
            let at_ms = now.saturating_duration_since(self.created_at).as_millis() as u64;
            slot.offset.store(offset.0, Ordering::Relaxed);
            slot.confirmed_at_ms.store(at_ms, Ordering::Relaxed);
        }
    }

    /// Without a leader the high watermark does not move. An offset that is outdated already stays so: it may be
    /// from before this node led the partition, or from before a long time without scrapes.
    fn on_leaderless(&self, partition: PartitionIndex, now: Instant, refresh_interval: Duration) {
        if let Some(offset) = self.recent(partition, now, refresh_interval) {
            self.set(partition, offset, now);
        }
    }

    fn recent(
        &self,
        partition: PartitionIndex,
        now: Instant,
        refresh_interval: Duration,
    ) -> Option<Offset> {
        let slot = self.slot(partition)?;
        let offset = slot.offset.load(Ordering::Relaxed);
        let confirmed_at = Duration::from_millis(slot.confirmed_at_ms.load(Ordering::Relaxed));
        let now = now.saturating_duration_since(self.created_at);
        let is_recent = now.saturating_sub(confirmed_at) <= refresh_interval + OVERDUE_MAX;
        (offset >= 0 && is_recent).then_some(Offset(offset))
    }

    fn slot(&self, partition: PartitionIndex) -> Option<&PeerBrokerPartitionHighWatermark> {
        self.partitions.get(usize::try_from(partition.0).ok()?)
    }
}

/// The connection to each leader; `None` while a task uses or opens it.
type LeaderConnections = RefCell<HashMap<BrokerId, Option<BrokerConnection>>>;

/// Refreshes the watched offsets. It runs on the metadata shard of a broker in a cluster. Each leader has a task
/// of its own, so one that does not respond delays no other.
pub(super) async fn refresh_forever(shard: Rc<Shard>, monitor: Arc<NodeHealthAndMetricsSource>) {
    let connections = Rc::<LeaderConnections>::default();
    while !shard.is_stopping() {
        let queries = match monitor.remote_offsets.watched(ring::timer::now()) {
            Some(watched) => queries_by_leader(&shard, &watched).await,
            None => HashMap::new(),
        };
        connections
            .borrow_mut()
            .retain(|leader, idle| idle.is_none() || queries.contains_key(leader));
        for (leader, queries) in queries {
            let connection = match connections.borrow_mut().insert(leader, None) {
                Some(None) => continue, // The last round has not ended.
                idle => idle.flatten(),
            };
            let (shard, connections) = (shard.clone(), connections.clone());
            ring::spawn(async move {
                match request_offsets::refresh(&shard, leader, connection, &queries).await {
                    Some(open) => connections.borrow_mut().insert(leader, Some(open)),
                    None => connections.borrow_mut().remove(&leader),
                };
            });
        }
        ring::timer::sleep(shard.config.http.metrics.lag_refresh_interval).await;
    }
}

/// The queries of each leader are sorted by topic.
async fn queries_by_leader(
    shard: &Shard,
    watched: &PeerHighWatermarksByTopic,
) -> HashMap<BrokerId, Vec<PartitionHighWatermarkQuery>> {
    let (image, mut budget) = (shard.image(), ShardTaskYieldBudget::begin());
    let interval = shard.config.http.metrics.lag_refresh_interval;
    let mut queries: HashMap<_, Vec<_>> = HashMap::new();
    for (id, topic) in &watched.topics {
        let Some(known) = image.topic_by_id(*id) else {
            continue;
        };
        for (index, state) in &known.partitions {
            match state.leader {
                None => topic.on_leaderless(*index, ring::timer::now(), interval),
                Some(leader) if leader == shard.node.broker_id => {}
                Some(leader) => {
                    queries
                        .entry(leader)
                        .or_default()
                        .push(PartitionHighWatermarkQuery {
                            topic: topic.clone(),
                            partition: *index,
                            leader_epoch: state.leader_epoch,
                        })
                }
            }
            budget.spend().await;
        }
    }
    queries
}

#[cfg(test)]
mod tests {
    use node::state::metadata_mode::unassigned_partition;

    use super::*;

    const ID: Uuid = Uuid([1; 16]);
    const INTERVAL: Duration = Duration::from_secs(5);

    fn topic(partitions: i32) -> TopicImage {
        let mut topic = TopicImage {
            name: "t".into(),
            id: ID,
            partitions: Default::default(),
        };
        for index in 0..partitions {
            let state = unassigned_partition();
            topic.partitions.insert(PartitionIndex(index), state);
        }
        topic
    }

    #[test]
    fn an_offset_outlives_new_partitions_but_not_a_silent_leader() {
        let (offsets, began) = (PeerBrokerHighWatermarkCache::default(), Instant::now());
        let found = |partitions, now| {
            let watched = offsets.watch([topic(partitions)].iter(), now);
            [0, 1].map(|index| watched.offset(ID, PartitionIndex(index), INTERVAL))
        };
        assert_eq!(found(1, began), [None, None]);
        offsets.watched(began).unwrap().topics[&ID].set(PartitionIndex(0), Offset(7), began);
        let last = began + INTERVAL + OVERDUE_MAX;
        assert_eq!(found(2, last), [Some(Offset(7)), None]);
        assert_eq!(found(2, last + INTERVAL), [None, None]);
    }

    #[test]
    fn a_partition_without_a_leader_keeps_only_a_recent_offset() {
        let began = Instant::now();
        let offsets = PeerBrokerTopicHighWatermarks::new(&topic(2), None, began);
        let (old, new) = (PartitionIndex(0), PartitionIndex(1));
        offsets.set(old, Offset(7), began);
        offsets.set(new, Offset(8), began + OVERDUE_MAX);
        let found = [old, new].map(|index| {
            offsets.on_leaderless(index, began + 2 * OVERDUE_MAX, INTERVAL);
            offsets.recent(index, began + 3 * OVERDUE_MAX, INTERVAL)
        });
        assert_eq!(found, [None, Some(Offset(8))]);
    }

    #[test]
    fn nothing_is_watched_without_scrapes() {
        let (offsets, began) = (PeerBrokerHighWatermarkCache::default(), Instant::now());
        assert!(offsets.watched(began).is_none());
        offsets.watch([topic(1)].iter(), began);
        assert!(offsets.watched(began).is_some());
        assert!(offsets.watched(began + WATCHED_FOR).is_none());
    }
}
