//! The offsets of one group: committed ones, ones being appended, and ones in open transactions.
//!
//! The order in the log decides: of two values for a partition, the one appended later is valid,
//! whichever became known first. A value in a transaction counts by its own offset in the log, not
//! by that of the marker. So the state in memory always equals that of a replay.

use std::collections::{BTreeMap, BTreeSet};

use protocol::batch::control::TransactionResult;
use protocol::ids::{LeaderEpoch, Offset, ProducerId, TimestampMs, Uuid};

use super::partition_map::TopicPartitionMap;
use crate::state_machine::CoordinatorWriteId;
use crate::time::CoordinatorPastEventTime;

type OwnedTopicPartition = (String, i32);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommittedOffset {
    /// Offset of the next record to consume.
    pub offset: Offset,
    /// The leader epoch of the last record consumed, -1 if not known (KIP-320).
    pub leader_epoch: LeaderEpoch,
    /// The client's metadata.
    pub metadata: Box<str>,
    pub commit_timestamp: CoordinatorPastEventTime,
    /// When it expires, if set by the client (OffsetCommit versions 2 to 4).
    pub expire_timestamp: Option<TimestampMs>,
    /// Only with Kafka 4's features. It is zero for a transactional commit.
    pub topic_id: Option<Uuid>,
}

impl CommittedOffset {
    /// Whether it is known to belong to the topic with this id; `None` if either id is unknown.
    pub fn is_of(&self, topic: Uuid) -> Option<bool> {
        let own = self.topic_id.filter(|it| !it.is_zero() && !topic.is_zero());
        own.map(|it| it == topic)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct CommittedOffsetWithLogPosition {
    at: Offset,
    value: CommittedOffset,
}

/// At least one of the fields is set.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
struct PendingTxnOffset {
    /// The value in the log.
    stored: Option<CommittedOffsetWithLogPosition>,
    /// The latest append in flight.
    pending: Option<CoordinatorWriteId>,
}

impl PendingTxnOffset {
    fn is_nothing(&self) -> bool {
        self.stored.is_none() && self.pending.is_none()
    }
}

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct GroupOffsets {
    committed: TopicPartitionMap<CommittedOffsetWithLogPosition>,
    /// The latest append in flight for each partition.
    pending: TopicPartitionMap<CoordinatorWriteId>,
    transactions: BTreeMap<ProducerId, TopicPartitionMap<PendingTxnOffset>>,
}

impl GroupOffsets {
    /// Records the start of a commit's append.
    pub fn begin(&mut self, topic: &str, partition: i32, write: CoordinatorWriteId) {
        self.pending.insert(topic, partition, write);
    }

    /// Finishes a commit's append. `stored` has its offset in the log, or `None` if the append
    /// failed.
    pub fn finish(
        &mut self,
        topic: &str,
        partition: i32,
        write: CoordinatorWriteId,
        stored: Option<(Offset, CommittedOffset)>,
    ) {
        if self.pending.get(topic, partition) == Some(&write) {
            self.pending.remove(topic, partition);
        }
        if let Some((at, value)) = stored {
            self.put(topic, partition, at, value);
        }
    }

    /// Adds a value found in the log at `at`. Values of one batch have the same `at`; the last one
    /// is valid.
    pub fn put(&mut self, topic: &str, partition: i32, at: Offset, value: CommittedOffset) {
        let newer = self.committed.get(topic, partition);
        if newer.is_none_or(|known| known.at <= at) {
            self.committed.insert(
                topic,
                partition,
                CommittedOffsetWithLogPosition { at, value },
            );
        }
    }

    /// Applies a tombstone at `at`. Also removes earlier values in open transactions.
    pub fn remove(&mut self, topic: &str, partition: i32, at: Offset) {
        let known = self.committed.get(topic, partition);
        if known.is_some_and(|known| known.at < at) {
            self.committed.remove(topic, partition);
        }
        for offsets in self.transactions.values_mut() {
            let Some(open) = offsets.get_mut(topic, partition) else {
                continue;
            };
            open.stored.take_if(|stored| stored.at < at);
            if open.is_nothing() {
                offsets.remove(topic, partition);
            }
        }
        self.transactions.retain(|_, offsets| !offsets.is_empty());
    }

    /// Records the start of the append of a transactional commit.
    pub fn begin_in_transaction(
        &mut self,
        producer: ProducerId,
        topic: &str,
        partition: i32,
        write: CoordinatorWriteId,
    ) {
        let change = |open: &mut PendingTxnOffset| open.pending = Some(write);
        self.change_in_transaction(producer, topic, partition, change);
    }

    /// Finishes the append of a transactional commit.
    pub fn finish_in_transaction(
        &mut self,
        producer: ProducerId,
        topic: &str,
        partition: i32,
        write: CoordinatorWriteId,
        stored: Option<(Offset, CommittedOffset)>,
    ) {
        let change = |open: &mut PendingTxnOffset| {
            if open.pending == Some(write) {
                open.pending = None;
            }
            if let Some((at, value)) = stored {
                open.stored = Some(CommittedOffsetWithLogPosition { at, value });
            }
        };
        self.change_in_transaction(producer, topic, partition, change);
    }

    /// Applies a value or tombstone found in the log at `at`, within a transaction.
    pub fn replay_in_transaction(
        &mut self,
        producer: ProducerId,
        topic: &str,
        partition: i32,
        at: Offset,
        value: Option<CommittedOffset>,
    ) {
        let stored = value.map(|value| CommittedOffsetWithLogPosition { at, value });
        let change = |open: &mut PendingTxnOffset| open.stored = stored;
        self.change_in_transaction(producer, topic, partition, change);
    }

    fn change_in_transaction(
        &mut self,
        producer: ProducerId,
        topic: &str,
        partition: i32,
        change: impl FnOnce(&mut PendingTxnOffset),
    ) {
        let offsets = self.transactions.entry(producer).or_default();
        if offsets.get(topic, partition).is_none() {
            offsets.insert(topic, partition, PendingTxnOffset::default());
        }
        let open = offsets.get_mut(topic, partition).expect("an open value");
        change(open);
        if open.is_nothing() {
            offsets.remove(topic, partition);
        }
        if offsets.is_empty() {
            self.transactions.remove(&producer);
        }
    }

    /// Ends a producer's transaction. Appends in flight belong to the next one. Returns whether the
    /// producer has no more values here.
    pub fn end_transaction(&mut self, producer: ProducerId, result: TransactionResult) -> bool {
        let ended = self.transactions.remove(&producer).unwrap_or_default();
        for (topic, partition, open) in ended.iter() {
            if let (TransactionResult::Commit, Some(stored)) = (result, &open.stored) {
                self.put(topic, partition, stored.at, stored.value.clone());
            }
            if let Some(write) = open.pending {
                self.begin_in_transaction(producer, topic, partition, write);
            }
        }
        !self.has_producer(producer)
    }

    /// Whether a producer has values in an open transaction.
    pub fn has_producer(&self, producer: ProducerId) -> bool {
        self.transactions.contains_key(&producer)
    }

    /// The producers with values in open transactions.
    pub fn producers(&self) -> Vec<ProducerId> {
        self.transactions.keys().copied().collect()
    }

    pub fn committed(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        let known = self.committed.get(topic, partition);
        known.map(|known| &known.value)
    }

    /// All committed offsets in order, starting at a partition.
    pub fn all_from<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
    ) -> impl Iterator<Item = (&'a str, i32, &'a CommittedOffset)> {
        let all = self.committed.iter_from(topic, partition);
        all.map(|(topic, partition, known)| (topic, partition, &known.value))
    }

    /// All committed offsets, in order.
    pub fn all(&self) -> impl Iterator<Item = (&str, i32, &CommittedOffset)> {
        self.all_from("", i32::MIN)
    }

    /// The partitions of a topic that have an offset or a pending one.
    pub fn of_topic(&self, topic: &str) -> Vec<i32> {
        let mut partitions: Vec<i32> = self.committed.of_topic(topic).collect();
        partitions.extend(self.pending.of_topic(topic));
        for offsets in self.transactions.values() {
            partitions.extend(offsets.of_topic(topic));
        }
        partitions.sort_unstable();
        partitions.dedup();
        partitions
    }

    /// About `count_max` partitions that have an offset, starting at a partition, and all with a
    /// pending one in that range; and the next partition if there are more.
    pub fn known_from(
        &self,
        topic: &str,
        partition: i32,
        count_max: usize,
    ) -> (Vec<OwnedTopicPartition>, Option<OwnedTopicPartition>) {
        let owned = |(topic, partition): (&str, i32)| (topic.to_owned(), partition);
        let mut committed = self.committed.iter_from(topic, partition);
        let some = committed.by_ref().take(count_max);
        let some: Vec<(&str, i32)> = some.map(|(topic, p, _)| (topic, p)).collect();
        let next = committed.next().map(|(topic, p, _)| (topic, p));
        let pending = self.pending.iter().map(|(topic, p, _)| (topic, p));
        let transactions = self.transactions.values();
        let open = transactions.flat_map(|offsets| offsets.iter().map(|(topic, p, _)| (topic, p)));
        let is_between =
            |at: &(&str, i32)| *at >= (topic, partition) && next.is_none_or(|next| *at < next);
        let under_way = pending.chain(open).filter(is_between);
        let all: BTreeSet<(&str, i32)> = some.into_iter().chain(under_way).collect();
        (all.into_iter().map(owned).collect(), next.map(owned))
    }

    /// Whether a partition has an offset or a pending one.
    pub fn is_known(&self, topic: &str, partition: i32) -> bool {
        self.committed(topic, partition).is_some() || self.is_unstable(topic, partition)
    }

    /// Whether a non-transactional commit is being appended.
    pub fn is_pending(&self, topic: &str, partition: i32) -> bool {
        self.pending.get(topic, partition).is_some()
    }

    /// Whether an open transaction may replace the committed offset (KIP-447).
    pub fn is_unstable(&self, topic: &str, partition: i32) -> bool {
        let mut transactions = self.transactions.values();
        self.is_pending(topic, partition)
            || transactions.any(|offsets| offsets.get(topic, partition).is_some())
    }

    /// Whether no offset is committed or pending.
    pub fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.pending.is_empty() && self.transactions.is_empty()
    }
}
