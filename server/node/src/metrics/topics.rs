//! Counts bytes, records, appends and reads for each topic and for the broker: Kafka's `BrokerTopicMetrics`.
//!
//! A shard keeps a topic's counters until the topic is deleted, so that the node's sum does not decrease when one of
//! its replicas is removed. A scrape has the topics of which any shard has a replica.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;
use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use slab::Slab;

use super::scalars::ShardLocalCounter;
use super::with_counters;

/// Deleted topics are looked for when the number of topics has doubled, and grown by this many.
const SWEEP_GROWTH_MIN: usize = 64;

/// The counters of a topic.
#[derive(Clone, Copy, Debug)]
pub enum TopicCounterKind {
    BytesIn,
    MessagesIn,
    BytesOut,
    BytesRejected,
    TotalProduceRequests,
    FailedProduceRequests,
    TotalFetchRequests,
    FailedFetchRequests,
    ProduceMessageConversions,
    FetchMessageConversions,
}

const TOPIC_COUNTER_KINDS: usize = TopicCounterKind::FetchMessageConversions as usize + 1;

/// The values of a topic's counters, indexed by [`TopicCounterKind`].
pub(super) type TopicCounterValues = [u64; TOPIC_COUNTER_KINDS];

/// The counters of one topic on one shard. Its partitions there hold them.
pub struct TopicCounters {
    own: [ShardLocalCounter; TOPIC_COUNTER_KINDS],
    of_broker: Rc<[ShardLocalCounter; TOPIC_COUNTER_KINDS]>,
    /// The topic's name and the number of its replicas on this shard, if there are any.
    replicas: RefCell<Option<(Arc<str>, usize)>>,
    sessions: RefCell<Slab<SessionFetches>>,
}

/// A record set as the leader has received it.
#[derive(Clone, Copy)]
pub struct ProducedRecordSetSize {
    bytes: u32,
    /// It has format 0 or 1, and so is converted.
    is_legacy: bool,
}

impl ProducedRecordSetSize {
    pub fn bytes(self) -> u32 {
        self.bytes
    }

    pub fn of(record_set: &[u8]) -> ProducedRecordSetSize {
        const MAGIC_AT: usize = 16;
        ProducedRecordSetSize {
            bytes: u32::try_from(record_set.len()).unwrap_or(u32::MAX),
            is_legacy: matches!(record_set.get(MAGIC_AT), Some(0 | 1)),
        }
    }
}

impl TopicCounters {
    /// This shard's counters of a topic that exists.
    pub fn of(topic_id: Uuid) -> Rc<TopicCounters> {
        with_counters(|counters| {
            let new = || {
                Rc::new(TopicCounters {
                    own: Default::default(),
                    of_broker: counters.topics.of_broker.clone(),
                    replicas: RefCell::default(),
                    sessions: RefCell::default(),
                })
            };
            let mut by_id = counters.topics.by_id.borrow_mut();
            by_id.entry(topic_id).or_insert_with(new).clone()
        })
    }

    /// Adds to the counter of the topic and to that of the broker.
    #[inline]
    pub fn add(&self, kind: TopicCounterKind, amount: u64) {
        self.own[kind as usize].add(amount);
        self.of_broker[kind as usize].add(amount);
    }

    /// Counts an append as the leader. As in Kafka, a batch that a producer repeats counts again.
    #[inline]
    pub fn on_appended(&self, size: ProducedRecordSetSize, records: u64) {
        self.add(TopicCounterKind::BytesIn, u64::from(size.bytes));
        self.add(TopicCounterKind::MessagesIn, records);
        if size.is_legacy {
            self.add(TopicCounterKind::ProduceMessageConversions, records);
        }
    }

    /// Counts an append that stored nothing. Kafka does not count the errors that it expects as failures.
    pub fn on_append_failed(&self, size: ProducedRecordSetSize, error: ErrorCode) {
        match error {
            ErrorCode::MessageTooLarge => {
                self.add(TopicCounterKind::BytesRejected, u64::from(size.bytes));
            }
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::RecordListTooLarge
            | ErrorCode::CorruptMessage
            | ErrorCode::KafkaStorageError => {}
            _ => self.add(TopicCounterKind::FailedProduceRequests, 1),
        }
    }

    /// Counts a read that failed, if neither the client, a change of the metadata nor the disk explains it.
    pub fn on_read_failed(&self, error: ErrorCode) {
        if matches!(
            error,
            ErrorCode::CorruptMessage | ErrorCode::UnknownServerError
        ) {
            self.add(TopicCounterKind::FailedFetchRequests, 1);
        }
    }

    pub fn on_replica_opened(&self, topic: &Arc<str>) {
        let mut replicas = self.replicas.borrow_mut();
        replicas.get_or_insert_with(|| (topic.clone(), 0)).1 += 1;
    }

    pub fn on_replica_closed(&self) {
        self.replicas.borrow_mut().take_if(|(_, count)| {
            *count -= 1;
            *count == 0
        });
    }

    /// Counts the fetches of a session since the last call.
    fn count_fetches(&self, session: &mut SessionFetches) {
        let fetches = session.fetches.get();
        let new = fetches - std::mem::replace(&mut session.counted, fetches);
        self.own[TopicCounterKind::TotalFetchRequests as usize].add(new * session.partitions);
    }
}

/// Counts for the broker alone, because the shard does not have the partition.
pub fn count_without_topic(kind: TopicCounterKind, amount: u64) {
    with_counters(|counters| counters.topics.of_broker[kind as usize].add(amount));
}

/// Frees the counters of deleted topics from time to time.
pub fn forget_deleted_topics(exists: impl Fn(Uuid) -> bool) {
    with_counters(|counters| {
        let (topics, mut by_id) = (&counters.topics, counters.topics.by_id.borrow_mut());
        if by_id.len() >= 2 * topics.after_last_sweep.get() + SWEEP_GROWTH_MIN {
            by_id.retain(|id, topic| Rc::strong_count(topic) > 1 || exists(*id));
            topics.after_last_sweep.set(by_id.len());
        }
    });
}

/// Counts the fetches of a session on one shard.
///
/// Each of them is a read of all its partitions, although only those that changed are looked at. A topic therefore
/// multiplies its partitions in the session by the fetches when it is scraped, or when that number changes.
#[derive(Default)]
pub struct SessionFetchCounter {
    fetches: Rc<ShardLocalCounter>,
    /// The session's key in each of its topics, by the address of the topic's counters.
    keys: BTreeMap<usize, usize>,
}

struct SessionFetches {
    fetches: Rc<ShardLocalCounter>,
    partitions: u64,
    /// The fetches that are in the topic's counter.
    counted: u64,
}

impl SessionFetchCounter {
    /// Counts a fetch of the session, which has this number of partitions.
    pub fn on_fetch(&self, partitions: usize) {
        self.fetches.add(1);
        count_without_topic(TopicCounterKind::TotalFetchRequests, partitions as u64);
    }

    /// The caller keeps `topic` until it calls [`Self::remove_partition`].
    pub fn add_partition(&mut self, topic: &Rc<TopicCounters>) {
        let mut sessions = topic.sessions.borrow_mut();
        let key = *self
            .keys
            .entry(Rc::as_ptr(topic).addr())
            .or_insert_with(|| {
                sessions.insert(SessionFetches {
                    fetches: self.fetches.clone(),
                    partitions: 0,
                    counted: self.fetches.get(),
                })
            });
        topic.count_fetches(&mut sessions[key]);
        sessions[key].partitions += 1;
    }

    pub fn remove_partition(&mut self, topic: &Rc<TopicCounters>) {
        let (mut sessions, address) = (topic.sessions.borrow_mut(), Rc::as_ptr(topic).addr());
        let key = self.keys[&address];
        topic.count_fetches(&mut sessions[key]);
        sessions[key].partitions -= 1;
        if sessions[key].partitions == 0 {
            sessions.remove(key);
            self.keys.remove(&address);
        }
    }
}

/// The topic counters of a shard.
#[derive(Default)]
pub(super) struct ShardTopicCounters {
    /// Ordered, so that a copy can continue after other tasks have changed it.
    by_id: RefCell<BTreeMap<Uuid, Rc<TopicCounters>>>,
    of_broker: Rc<[ShardLocalCounter; TOPIC_COUNTER_KINDS]>,
    after_last_sweep: Cell<usize>,
}

/// A copy of one shard's counters of a topic.
#[derive(Clone, Debug)]
pub(super) struct TopicCountersSnapshot {
    pub id: Uuid,
    /// `None` if the shard has no replica of the topic.
    pub name: Option<Arc<str>>,
    pub values: TopicCounterValues,
}

impl ShardTopicCounters {
    pub fn broker_values(&self) -> TopicCounterValues {
        self.of_broker.each_ref().map(ShardLocalCounter::get)
    }

    pub fn count(&self) -> usize {
        self.by_id.borrow().len()
    }

    /// Appends up to `count_max` topics that follow the last one in `copied`. Returns their number.
    pub fn copy_next(&self, copied: &mut Vec<TopicCountersSnapshot>, count_max: usize) -> usize {
        let (by_id, before) = (self.by_id.borrow(), copied.len());
        let after = copied.last().map(|it| Bound::Excluded(it.id));
        let next = by_id.range((after.unwrap_or(Bound::Unbounded), Bound::Unbounded));
        copied.extend(next.take(count_max).map(|(id, topic)| {
            (topic.sessions.borrow_mut().iter_mut()).for_each(|(_, it)| topic.count_fetches(it));
            let replicas = topic.replicas.borrow();
            TopicCountersSnapshot {
                id: *id,
                name: replicas.as_ref().map(|(name, _)| name.clone()),
                values: topic.own.each_ref().map(ShardLocalCounter::get),
            }
        }));
        copied.len() - before
    }
}

/// Adds the shards' counters of each topic that has a replica on the node. The result is ordered by name.
pub(super) fn sum_by_topic<'a>(
    of_all_shards: impl Iterator<Item = &'a TopicCountersSnapshot>,
) -> BTreeMap<&'a str, TopicCounterValues> {
    let mut sorted: Vec<_> = of_all_shards.collect();
    sorted.sort_by_key(|topic| topic.id);
    let mut sums = BTreeMap::<_, TopicCounterValues>::new();
    for of_topic in sorted.chunk_by(|a, b| a.id == b.id) {
        if let Some(name) = of_topic.iter().find_map(|topic| topic.name.as_deref()) {
            let sum = sums.entry(name).or_default();
            for topic in of_topic {
                sum.iter_mut().zip(topic.values).for_each(|(a, b)| *a += b);
            }
        }
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;

    const FETCHES: usize = TopicCounterKind::TotalFetchRequests as usize;

    fn id(number: usize) -> Uuid {
        Uuid((number as u128).to_be_bytes())
    }

    fn copy() -> Vec<TopicCountersSnapshot> {
        let mut copied = Vec::new();
        while with_counters(|counters| counters.topics.copy_next(&mut copied, 7)) > 0 {}
        copied
    }

    #[test]
    fn a_fetch_of_a_session_counts_for_each_of_its_partitions() {
        let (topic, other_topic) = (TopicCounters::of(id(1)), TopicCounters::of(id(2)));
        let mut sessions: [SessionFetchCounter; 2] = Default::default();
        sessions[0].add_partition(&topic);
        sessions[0].on_fetch(1);
        sessions[0].add_partition(&topic);
        sessions[0].add_partition(&other_topic);
        sessions[1].add_partition(&topic);
        sessions[0].on_fetch(3);
        sessions[1].on_fetch(1);
        sessions
            .iter_mut()
            .for_each(|it| it.remove_partition(&topic));
        sessions[0].on_fetch(2);
        let counts: Vec<_> = copy().iter().map(|it| it.values[FETCHES]).collect();
        assert_eq!(counts, [5, 2]);
        assert_eq!(with_counters(|it| it.topics.broker_values())[FETCHES], 7);
    }

    #[test]
    fn a_sum_keeps_the_share_of_a_shard_that_lost_its_replica() {
        let topic = TopicCounters::of(id(1));
        topic.on_replica_opened(&"orders".into());
        topic.add(TopicCounterKind::TotalFetchRequests, 3);
        let with_replica = copy();
        topic.on_replica_closed();
        let without = copy();
        let sums = sum_by_topic(without.iter().chain(&with_replica));
        assert_eq!(sums["orders"][FETCHES], 6);
        assert!(sum_by_topic(without.iter()).is_empty());
    }

    #[test]
    fn counters_of_deleted_topics_do_not_accumulate() {
        let in_use = TopicCounters::of(id(0));
        for number in 1..1000 {
            TopicCounters::of(id(number)).add(TopicCounterKind::TotalFetchRequests, 1);
            forget_deleted_topics(|topic| topic == id(1));
        }
        let copied = copy();
        assert!(copied.len() < 2 * SWEEP_GROWTH_MIN);
        assert_eq!((copied[1].id, copied[1].values[FETCHES]), (id(1), 1));
        assert!(Rc::ptr_eq(&in_use, &TopicCounters::of(id(0))));
        assert_eq!(with_counters(|it| it.topics.broker_values())[FETCHES], 999);
    }
}
