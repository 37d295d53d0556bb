//! The batches of one producer that wait to be sent, as in the accumulator of Kafka's Java producer.
//!
//! It reads no clock and holds no bytes. No step but a change of leaders looks at partitions that have no batch.
//!
//! A partition's batches reach the log in order. After an error or a new leader it has one batch in flight until all
//! its retries are acknowledged. It begins that way too: a broker accepts any sequence from a producer that it does
//! not know, so the second batch could succeed after the first one failed.

use std::collections::VecDeque;

use protocol::batch::sequence_after;
use protocol::ids::TimestampMs;

use super::batch_factory::{BenchBatchContent, BenchBatchFactory};
use super::offset_ranges::BenchRecordTimes;
use crate::clock::Nanos;

/// A batch that is not acknowledged yet.
#[derive(Debug)]
pub struct BenchPendingBatch {
    pub partition: usize,
    pub content: BenchBatchContent,
    /// The sequence of the first record, once the batch was sent.
    pub base_sequence: i32,
    /// When the batch was first sent.
    pub sent_at: Option<Nanos>,
    /// The same by the wall clock. A broker that gets the batch again must get the same bytes.
    pub timestamp: TimestampMs,
    /// Its size after compression, once it was sent.
    pub sent_bytes: usize,
    /// Ascends within a partition.
    number: u64,
    records_max: u32,
    created_at: Nanos,
    intended: Option<BenchIntendedSendTimes>,
}

/// When records were due at a fixed rate.
#[derive(Debug)]
pub enum BenchIntendedSendTimes {
    /// Those of the schedule from `first_index` on.
    Consecutive {
        first_index: u64,
        first: Nanos,
        last: Nanos,
    },
    Listed(Vec<Nanos>),
}

impl BenchPendingBatch {
    /// The times at which the latencies of the records start. The batch must have been sent.
    pub fn times(&self) -> BenchRecordTimes {
        let sent_at = self.sent_at.unwrap_or(self.created_at);
        match self.intended {
            None => BenchRecordTimes::Even(sent_at, sent_at),
            Some(BenchIntendedSendTimes::Consecutive { first, last, .. }) => {
                BenchRecordTimes::Even(first, last)
            }
            Some(BenchIntendedSendTimes::Listed(ref times)) => {
                BenchRecordTimes::Listed(times[..].into())
            }
        }
    }

    fn room(&self) -> u32 {
        match self.sent_at {
            None => self.records_max - self.content.records,
            Some(_) => 0,
        }
    }

    fn lingers_from(&self) -> Nanos {
        match &self.intended {
            None => self.created_at,
            Some(BenchIntendedSendTimes::Consecutive { first, .. }) => *first,
            Some(BenchIntendedSendTimes::Listed(times)) => times[0],
        }
    }
}

/// The batches of a producer.
pub struct BenchRecordAccumulator {
    partitions: Vec<BenchPartitionBatchQueue>,
    leaders: Vec<BenchLeaderBatchQueue>,
    linger: Nanos,
    /// Records that are queued or in flight.
    buffered: u64,
    /// Batches that were sent and are not acknowledged.
    unresolved: usize,
    batch_number_next: u64,
    /// Partitions that have a batch and must be added to a transaction.
    awaiting_transaction: Vec<usize>,
    in_transaction: Vec<usize>,
}

struct BenchPartitionBatchQueue {
    batches: VecDeque<BenchPendingBatch>,
    leader: Option<usize>,
    is_in_leader_queue: bool,
    in_flight: usize,
    is_limited_to_one: bool,
    retry_at: Nanos,
    admission: BenchPartitionAdmission,
    value_next: u64,
    sequence_next: i32,
}

/// Whether a partition may send new batches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BenchPartitionAdmission {
    /// It is in the transaction, or the producer has none.
    Admitted,
    OutsideTransaction,
    AwaitingTransaction,
}

struct BenchLeaderBatchQueue {
    /// The partitions with a batch that may be sent, in the order in which they are served.
    partitions: VecDeque<usize>,
    /// At or before the time when the first of them is full or has lingered.
    ready_at: Nanos,
}

impl BenchRecordAccumulator {
    pub fn new(
        partitions: usize,
        factory: &BenchBatchFactory,
        admission: BenchPartitionAdmission,
    ) -> Self {
        let queue = |partition| BenchPartitionBatchQueue {
            batches: VecDeque::new(),
            leader: None,
            is_in_leader_queue: false,
            in_flight: 0,
            is_limited_to_one: true,
            retry_at: Nanos(0),
            admission,
            value_next: factory.first_value_of(partition, partitions),
            sequence_next: 0,
        };
        Self {
            partitions: (0..partitions).map(queue).collect(),
            leaders: Vec::new(),
            linger: Nanos(0),
            buffered: 0,
            unresolved: 0,
            batch_number_next: 0,
            awaiting_transaction: Vec::new(),
            in_transaction: Vec::new(),
        }
    }

    /// Sets the leader of each partition, as an index of the producer's connections.
    pub fn set_leaders(&mut self, leaders: impl Iterator<Item = Option<usize>>) {
        for (queue, leader) in self.partitions.iter_mut().zip(leaders) {
            if queue.leader != leader {
                (queue.leader, queue.retry_at) = (leader, Nanos(0));
                queue.is_limited_to_one = true;
            }
        }
        self.offer_all();
    }

    pub fn set_linger(&mut self, linger: Nanos) {
        if std::mem::replace(&mut self.linger, linger) != linger {
            self.offer_all();
        }
    }

    /// Adds up to `wanted` records without keys to one batch, and returns their number. `first_index` counts the
    /// producer's records, and `intended` gives the time of an index at a fixed rate.
    pub fn append_many(
        &mut self,
        partition: usize,
        (first_index, wanted): (u64, u64),
        intended: impl Fn(u64) -> Option<Nanos>,
        factory: &BenchBatchFactory,
        now: Nanos,
    ) -> u64 {
        use BenchIntendedSendTimes::Consecutive;
        let continues = |batch: &BenchPendingBatch| match batch.intended {
            Some(Consecutive {
                first_index: own, ..
            }) => own + u64::from(batch.content.records) == first_index,
            _ => true,
        };
        let batch = self.open_batch(partition, continues, factory, now);
        let records = wanted.min(u64::from(batch.room()));
        let own_first = first_index - u64::from(batch.content.records);
        let times = intended(own_first).zip(intended(first_index + records - 1));
        batch.intended = times.map(|(first, last)| Consecutive {
            first_index: own_first,
            first,
            last,
        });
        batch.content.records += records as u32;
        self.appended(partition, records);
        records
    }

    /// Adds a record with a key.
    pub fn append_keyed(
        &mut self,
        partition: usize,
        key: u64,
        intended: Option<Nanos>,
        factory: &BenchBatchFactory,
        now: Nanos,
    ) {
        use BenchIntendedSendTimes::Listed;
        let batch = self.open_batch(partition, |_| true, factory, now);
        batch.content.records += 1;
        batch.content.keys.push(key);
        match (&mut batch.intended, intended) {
            (Some(Listed(times)), Some(time)) => times.push(time),
            (times, time) => *times = time.map(|time| Listed(vec![time])),
        }
        self.appended(partition, 1);
    }

    /// Takes the batches of a leader's next request: none before one is full or has lingered, and then one of each
    /// partition up to `bytes_max`.
    pub fn drain(
        &mut self,
        leader: usize,
        now: Nanos,
        bytes_max: u64,
        factory: &BenchBatchFactory,
    ) -> Vec<BenchPendingBatch> {
        let (mut batches, mut bytes) = (Vec::new(), 0);
        if self.ready_at(leader) > now {
            return batches;
        }
        self.leaders[leader].ready_at = Nanos::NEVER;
        for _ in 0..self.leaders[leader].partitions.len() {
            let waiting = &mut self.leaders[leader];
            let partition = waiting.partitions[0];
            let queue = &mut self.partitions[partition];
            if let Some(next) = queue.sendable().filter(|_| queue.retry_at <= now) {
                bytes += factory.batch_bytes(next.content.first_value, next.content.records);
                if bytes > bytes_max && !batches.is_empty() {
                    waiting.ready_at = now;
                    break;
                }
                self.unresolved += usize::from(next.sent_at.is_none());
                batches.extend(queue.send());
            }
            waiting.partitions.pop_front();
            queue.is_in_leader_queue = false;
            self.offer(partition);
        }
        batches
    }

    /// Ends a batch that was in flight.
    pub fn acknowledge(&mut self, batch: &BenchPendingBatch) {
        let queue = &mut self.partitions[batch.partition];
        queue.in_flight -= 1;
        let has_retry = queue.batches.front().is_some_and(|it| it.sent_at.is_some());
        queue.is_limited_to_one &= has_retry || queue.in_flight > 0;
        self.buffered -= u64::from(batch.content.records);
        self.unresolved -= 1;
        self.offer(batch.partition);
    }

    /// Queues a batch that was in flight again.
    pub fn retry(&mut self, batch: BenchPendingBatch, retry_at: Nanos) {
        let partition = batch.partition;
        let queue = &mut self.partitions[partition];
        queue.in_flight -= 1;
        (queue.is_limited_to_one, queue.retry_at) = (true, retry_at);
        let at = queue.batches.partition_point(|it| it.number < batch.number);
        queue.batches.insert(at, batch);
        self.offer(partition);
    }

    /// Drops the batches that were never sent.
    pub fn discard_unsent(&mut self) {
        for queue in &mut self.partitions {
            while let Some(batch) = queue.batches.pop_back_if(|it| it.sent_at.is_none()) {
                self.buffered -= u64::from(batch.content.records);
            }
            if queue.admission == BenchPartitionAdmission::AwaitingTransaction {
                queue.admission = BenchPartitionAdmission::OutsideTransaction;
            }
        }
        self.awaiting_transaction.clear();
    }

    /// Takes the partitions that must be added to the transaction before they can send.
    pub fn take_awaiting_transaction(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.awaiting_transaction)
    }

    /// Lets partitions send that were added to the transaction.
    pub fn admit(&mut self, partitions: &[usize]) {
        for &partition in partitions {
            self.partitions[partition].admission = BenchPartitionAdmission::Admitted;
            self.offer(partition);
        }
        self.in_transaction.extend(partitions);
    }

    /// Keeps new batches for the next transaction. Retries are still sent.
    pub fn close_transaction(&mut self) {
        for partition in std::mem::take(&mut self.in_transaction) {
            self.partitions[partition].admission = BenchPartitionAdmission::OutsideTransaction;
            self.offer(partition);
        }
    }

    pub fn partitions(&self) -> usize {
        self.partitions.len()
    }

    pub fn has_open_batch(&self, partition: usize) -> bool {
        self.partitions[partition]
            .batches
            .back()
            .is_some_and(|it| it.room() > 0)
    }

    pub fn has_leader(&self, partition: usize) -> bool {
        self.partitions[partition].leader.is_some()
    }

    /// The number of records that are queued or in flight.
    pub fn buffered(&self) -> u64 {
        self.buffered
    }

    /// Whether a batch was sent and is not acknowledged.
    pub fn has_unresolved(&self) -> bool {
        self.unresolved > 0
    }

    /// Whether an earlier batch of the same partition waits for its retry.
    pub fn follows_a_retry(&self, batch: &BenchPendingBatch) -> bool {
        let first = self.partitions[batch.partition].batches.front();
        first.is_some_and(|first| first.number < batch.number)
    }

    /// The earliest time at which `drain` may return batches for a leader.
    pub fn ready_at(&self, leader: usize) -> Nanos {
        let waiting = self.leaders.get(leader);
        waiting.map_or(Nanos::NEVER, |waiting| waiting.ready_at)
    }

    /// The creation time and the partition of the oldest queued batch.
    pub fn oldest(&self) -> Option<(Nanos, usize)> {
        let firsts = self.partitions.iter().filter_map(|it| it.batches.front());
        firsts.map(|it| (it.created_at, it.partition)).min()
    }

    /// The last batch of a partition if it has room and `fits`, or a new one.
    fn open_batch(
        &mut self,
        partition: usize,
        fits: impl Fn(&BenchPendingBatch) -> bool,
        factory: &BenchBatchFactory,
        now: Nanos,
    ) -> &mut BenchPendingBatch {
        let queue = &mut self.partitions[partition];
        if !queue
            .batches
            .back()
            .is_some_and(|it| it.room() > 0 && fits(it))
        {
            self.batch_number_next += 1;
            queue.batches.push_back(BenchPendingBatch {
                partition,
                content: BenchBatchContent {
                    first_value: queue.value_next,
                    ..BenchBatchContent::default()
                },
                base_sequence: -1,
                sent_at: None,
                timestamp: TimestampMs::NONE,
                number: self.batch_number_next,
                sent_bytes: 0,
                records_max: factory.records_max(queue.value_next),
                created_at: now,
                intended: None,
            });
        }
        queue.batches.back_mut().expect("a batch is open")
    }

    fn appended(&mut self, partition: usize, records: u64) {
        self.partitions[partition].value_next += records;
        self.buffered += records;
        self.offer(partition);
    }

    fn offer_all(&mut self) {
        self.leaders.clear();
        for partition in 0..self.partitions.len() {
            self.partitions[partition].is_in_leader_queue = false;
            self.offer(partition);
        }
    }

    /// Puts a partition into the queue of what it waits for. This follows every change of a partition.
    fn offer(&mut self, partition: usize) {
        let queue = &mut self.partitions[partition];
        let has_new = queue.batches.back().is_some_and(|it| it.sent_at.is_none());
        if has_new && queue.admission == BenchPartitionAdmission::OutsideTransaction {
            queue.admission = BenchPartitionAdmission::AwaitingTransaction;
            self.awaiting_transaction.push(partition);
        }
        let (Some(leader), Some(next)) = (queue.leader, queue.sendable()) else {
            return;
        };
        let ready_at = match next.room() == 0 || queue.batches.len() > 1 {
            true => queue.retry_at,
            false => queue.retry_at.max(next.lingers_from().plus(self.linger)),
        };
        while self.leaders.len() <= leader {
            self.leaders.push(BenchLeaderBatchQueue {
                partitions: VecDeque::new(),
                ready_at: Nanos::NEVER,
            });
        }
        let waiting = &mut self.leaders[leader];
        waiting.ready_at = waiting.ready_at.min(ready_at);
        if !std::mem::replace(&mut queue.is_in_leader_queue, true) {
            waiting.partitions.push_back(partition);
        }
    }
}

impl BenchPartitionBatchQueue {
    fn sendable(&self) -> Option<&BenchPendingBatch> {
        let next = self.batches.front()?;
        let is_admitted =
            next.sent_at.is_some() || self.admission == BenchPartitionAdmission::Admitted;
        (is_admitted && !(self.is_limited_to_one && self.in_flight > 0)).then_some(next)
    }

    /// The caller sets `sent_at`.
    fn send(&mut self) -> Option<BenchPendingBatch> {
        let mut batch = self.batches.pop_front()?;
        if batch.sent_at.is_none() {
            batch.base_sequence = self.sequence_next;
            self.sequence_next = sequence_after(self.sequence_next, batch.content.records as i32);
        }
        self.in_flight += 1;
        Some(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::BenchRunPlan;
    use BenchPartitionAdmission::{Admitted, OutsideTransaction};

    /// The records of a full batch in the default plan.
    const FULL: u64 = 16;

    struct AccumulatorUnderTest(BenchRecordAccumulator, BenchBatchFactory);

    impl AccumulatorUnderTest {
        fn new(admission: BenchPartitionAdmission) -> Self {
            let factory = BenchBatchFactory::new(&BenchRunPlan::default());
            let mut accumulator = BenchRecordAccumulator::new(3, &factory, admission);
            accumulator.set_leaders([Some(0); 3].into_iter());
            Self(accumulator, factory)
        }

        /// Record `index` is due at that time.
        fn append(&mut self, partition: usize, index: u64, records: u64) {
            let (wanted, intended) = ((index, records), |index| Some(Nanos(index)));
            let added = (self.0).append_many(partition, wanted, intended, &self.1, Nanos(index));
            assert_eq!(added, records);
        }

        fn drain(&mut self, leader: usize, now: u64) -> Vec<BenchPendingBatch> {
            let mut batches = self.0.drain(leader, Nanos(now), 40_000, &self.1);
            (batches.iter_mut()).for_each(|it| it.sent_at = Some(Nanos(now)));
            batches
        }

        fn only(&mut self, leader: usize, now: u64) -> BenchPendingBatch {
            let [batch] = self.drain(leader, now).try_into().expect("one batch");
            batch
        }
    }

    #[test]
    fn a_request_waits_for_linger_or_a_full_batch_and_keeps_its_limit() {
        let mut it = AccumulatorUnderTest::new(Admitted);
        it.0.set_linger(Nanos(100));
        it.append(1, 0, 2);
        it.append(1, 2, 3);
        assert!(it.drain(0, 99).is_empty());
        let batch = it.only(0, 100);
        it.0.acknowledge(&batch);
        let times = BenchRecordTimes::Even(Nanos(0), Nanos(4));
        assert_eq!(batch.times(), times);
        (0..3).for_each(|partition| it.append(partition, 200, FULL));
        assert_eq!([0; 3].map(|_| it.drain(0, 220).len()), [2, 1, 0]);
    }

    #[test]
    fn retries_go_in_order_and_one_at_a_time_to_the_new_leader() {
        let mut it = AccumulatorUnderTest::new(Admitted);
        (0..5).for_each(|batch| it.append(0, batch * FULL, FULL));
        let first = it.only(0, 100);
        assert!(it.drain(0, 100).is_empty());
        it.0.acknowledge(&first);
        let (second, third) = (it.only(0, 100), it.only(0, 100));
        assert!(!it.0.follows_a_retry(&second));
        it.0.retry(second, Nanos(500));
        it.0.set_leaders([Some(1); 3].into_iter());
        assert!(it.0.follows_a_retry(&third) && it.drain(1, 600).is_empty());
        it.0.retry(third, Nanos(700));
        assert!(it.drain(1, 699).is_empty());
        for sequence in [16, 32] {
            let batch = it.only(1, 700);
            assert!(batch.base_sequence == sequence && it.drain(1, 700).is_empty());
            it.0.acknowledge(&batch);
        }
        assert_eq!([0; 2].map(|_| it.only(1, 700).base_sequence), [48, 64]);
    }

    #[test]
    fn a_closed_transaction_sends_only_its_retries() {
        let mut it = AccumulatorUnderTest::new(OutsideTransaction);
        (0..2).for_each(|batch| it.append(2, batch * FULL, FULL));
        assert!(it.drain(0, 100).is_empty());
        assert_eq!(it.0.take_awaiting_transaction(), [2]);
        it.0.admit(&[2]);
        let batch = it.only(0, 100);
        it.0.close_transaction();
        it.0.retry(batch, Nanos(0));
        let batch = it.only(0, 100);
        it.0.acknowledge(&batch);
        assert!(it.drain(0, 100).is_empty() && !it.0.has_unresolved());
        assert_eq!(it.0.take_awaiting_transaction(), [2]);
        it.0.discard_unsent();
        assert_eq!(it.0.buffered(), 0);
    }
}
