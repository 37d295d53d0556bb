//! Keeps the high watermarks of the topics that this node's groups consume, for their lag.
//!
//! Each of the `lag_rounds` names those topics, and has their leaders asked: other brokers by `request_offsets`.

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
use node::TopicIdPartition;
use node::metrics::turn_budget::ShardTaskYieldBudget;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};

/// A round goes on without the leaders that take longer.
const AWAITED_FOR: Duration = Duration::from_secs(1);
/// An offset is used for this long after its next refresh was due.
const OVERDUE_MAX: Duration = Duration::from_secs(60);

/// The offsets of the leaders, shared by scrapes and the timer. Locks are only held to copy a pointer.
#[derive(Default)]
pub(super) struct LeaderOffsets(Mutex<Arc<PeerHighWatermarksByTopic>>);

/// The topics that the last round has needed.
#[derive(Default)]
pub(super) struct PeerHighWatermarksByTopic {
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

impl LeaderOffsets {
    /// Replaces the watched topics. Returns them, with the offsets that are known so far.
    pub fn watch<'a>(
        &self,
        topics: impl Iterator<Item = &'a TopicImage>,
        now: Instant,
    ) -> Arc<PeerHighWatermarksByTopic> {
        let before = self.lock().clone();
        let entry = |topic: &TopicImage| {
            let known = before.topics.get(&topic.id);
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
            topics: topics.map(entry).collect(),
        });
        *self.lock() = watched.clone();
        watched
    }

    pub fn watched(&self) -> Arc<PeerHighWatermarksByTopic> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Arc<PeerHighWatermarksByTopic>> {
        self.0.lock().expect("lock poisoned")
    }
}

impl PeerHighWatermarksByTopic {
    /// The offset that a partition's leader has reported, unless that is too long ago.
    pub fn offset(
        &self,
        topic: Uuid,
        partition: PartitionIndex,
        now: Instant,
        refresh_interval: Duration,
    ) -> Option<Offset> {
        let topic = self.topics.get(&topic)?;
        topic.recent(partition, now, refresh_interval)
    }

    /// Each topic's name, with its id and the offsets of its partitions.
    pub fn all(
        &self,
        now: Instant,
        refresh_interval: Duration,
    ) -> impl Iterator<Item = (&str, (Uuid, Vec<Option<Offset>>))> {
        self.topics.iter().map(move |(id, topic)| {
            let indexes = (0..).map(PartitionIndex).take(topic.partitions.len());
            let offsets = indexes.map(|it| topic.recent(it, now, refresh_interval));
            (&*topic.name, (*id, offsets.collect()))
        })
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

    /// Without a leader the high watermark does not move. An offset that is outdated already stays so.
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
pub(super) type LeaderConnections = RefCell<HashMap<BrokerId, Option<BrokerConnection>>>;

/// Refreshes the watched offsets. Each other leader has a task of its own, so one that does not respond delays no other.
pub(super) async fn refresh(
    shard: &Rc<Shard>,
    connections: &Rc<LeaderConnections>,
    watched: &Arc<PeerHighWatermarksByTopic>,
) {
    let queries = queries_by_leader(shard, watched).await;
    (connections.borrow_mut())
        .retain(|leader, idle| idle.is_none() || queries.contains_key(leader));
    let (deadline, mut tasks) = (ring::timer::now() + AWAITED_FOR, Vec::new());
    for (leader, queries) in queries {
        let connection = match connections.borrow_mut().insert(leader, None) {
            Some(None) => continue, // The last round has not ended.
            idle => idle.flatten(),
        };
        let (shard, connections) = (shard.clone(), connections.clone());
        let (done, task) = ring::event::oneshot();
        tasks.push(task);
        ring::spawn(async move {
            match request_offsets::refresh(&shard, leader, connection, &queries).await {
                Some(open) => connections.borrow_mut().insert(leader, Some(open)),
                None => connections.borrow_mut().remove(&leader),
            };
            done.send(());
        });
    }
    if !watched.topics.is_empty() {
        let watched = watched.clone();
        (shard.on_all(async move |there| copy_own(&there, &watched).await)).await;
    }
    for task in tasks {
        ring::event::first_of(task, ring::timer::sleep_until(deadline)).await;
    }
}

/// Refreshes the partitions that this shard leads.
async fn copy_own(shard: &Shard, watched: &PeerHighWatermarksByTopic) {
    let mut budget = ShardTaskYieldBudget::begin();
    for partition in shard.partitions() {
        let TopicIdPartition {
            topic_id,
            partition: index,
        } = partition.key;
        if let Some(topic) = watched.topics.get(&topic_id)
            && partition.leader().is_ok_and(|it| it.knows_committed())
        {
            topic.set(index, partition.high_watermark(), ring::timer::now());
        }
        budget.spend().await;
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
        let (offsets, began) = (LeaderOffsets::default(), Instant::now());
        let found = |partitions, now| {
            let watched = offsets.watch([topic(partitions)].iter(), now);
            [0, 1].map(|index| watched.offset(ID, PartitionIndex(index), now, INTERVAL))
        };
        assert_eq!(found(1, began), [None, None]);
        offsets.watched().topics[&ID].set(PartitionIndex(0), Offset(7), began);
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
}
