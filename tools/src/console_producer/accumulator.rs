//! Queues of batches to send, one per partition.
//!
//! Invariant: the records of a partition are sent in order. Only the last batch of a queue accepts
//! new records, and only until it is sent for the first time.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use protocol::batch::{BatchBuilder, BatchOptions, Compression, NewRecord};
use protocol::ids::{ProducerEpoch, ProducerId, TimestampMs};

use super::parse_line::ProducerRecord;
use crate::clock::now_millis;

/// The maximum overhead of a record: lengths, timestamp and offset.
const RECORD_OVERHEAD_MAX: usize = 21;
/// The maximum overhead of a header.
const HEADER_OVERHEAD_MAX: usize = 10;

#[derive(Debug)]
pub struct ConsoleProducerQueuedRecord {
    /// The number of its line in the input, from 1.
    pub line: u64,
    pub record: ProducerRecord,
    timestamp: TimestampMs,
}

impl ConsoleProducerQueuedRecord {
    /// Creates a record with the current time as its timestamp.
    pub fn new(line: u64, record: ProducerRecord) -> ConsoleProducerQueuedRecord {
        ConsoleProducerQueuedRecord {
            line,
            record,
            timestamp: TimestampMs(now_millis()),
        }
    }

    /// Returns the size of key, value and headers.
    pub fn data_bytes(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self.record.headers.iter();
        let headers = headers.map(|(name, value)| name.len() + length(value));
        length(&self.record.key) + length(&self.record.value) + headers.sum::<usize>()
    }

    /// Returns the maximum size of the record in an uncompressed batch.
    pub fn bytes_max(&self) -> usize {
        let overhead = RECORD_OVERHEAD_MAX + HEADER_OVERHEAD_MAX * self.record.headers.len();
        overhead + self.data_bytes()
    }
}

/// The fields by which a broker recognizes a batch that is sent again.
#[derive(Clone, Copy, Debug)]
pub struct ProducerBatchIdentity {
    /// The id of the producer, or -1.
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The sequence number of the first record, or -1.
    pub sequence: i32,
}

impl ProducerBatchIdentity {
    /// The fields of a producer that is not idempotent.
    pub const NONE: ProducerBatchIdentity = ProducerBatchIdentity {
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        sequence: -1,
    };
}

/// Records of a partition that are sent together.
#[derive(Debug)]
pub struct ProducerBatch {
    pub partition: i32,
    /// The records, at least one.
    pub records: Vec<ConsoleProducerQueuedRecord>,
    /// When the first record was added.
    pub since: Instant,
    pub retries: u32,
    /// The fields that it was sent with; `None` until then.
    pub sent_as: Option<ProducerBatchIdentity>,
    /// Whether the batch may be stored although it was not acknowledged.
    pub may_be_stored: bool,
    bytes: usize,
}

impl ProducerBatch {
    fn new(partition: i32, first: ConsoleProducerQueuedRecord) -> ProducerBatch {
        ProducerBatch {
            partition,
            since: Instant::now(),
            retries: 0,
            sent_as: None,
            may_be_stored: false,
            bytes: first.bytes_max(),
            records: vec![first],
        }
    }

    /// Creates a batch with some of the records, as if it was never sent.
    pub fn with(&self, records: Vec<ConsoleProducerQueuedRecord>) -> ProducerBatch {
        ProducerBatch {
            sent_as: None,
            may_be_stored: false,
            bytes: records
                .iter()
                .map(ConsoleProducerQueuedRecord::bytes_max)
                .sum(),
            records,
            ..*self
        }
    }

    /// Returns the maximum size of the batch without compression.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn encode(&self, compression: Compression, identity: ProducerBatchIdentity) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchOptions {
            compression,
            producer_id: identity.producer_id,
            producer_epoch: identity.producer_epoch,
            base_sequence: identity.sequence,
            ..BatchOptions::default()
        });
        for queued in &self.records {
            let headers = queued.record.headers.iter();
            let headers: Vec<(&str, Option<&[u8]>)> = headers
                .map(|(name, value)| (name.as_str(), value.as_deref()))
                .collect();
            builder.append(&NewRecord {
                timestamp: queued.timestamp,
                key: queued.record.key.as_deref(),
                value: queued.record.value.as_deref(),
                headers: &headers,
            });
        }
        builder.finish()
    }
}

#[derive(Default)]
struct ProducerPartitionBatchQueue {
    batches: VecDeque<ProducerBatch>,
    /// When to retry the first batch, after a temporary error.
    retry_at: Option<Instant>,
}

/// The queues of a topic.
pub struct RecordAccumulator {
    partitions: BTreeMap<i32, ProducerPartitionBatchQueue>,
    batch_bytes: usize,
    bytes: usize,
}

impl RecordAccumulator {
    /// Creates empty queues. A batch has at most `batch_bytes`, or one record that is larger.
    pub fn new(batch_bytes: usize) -> RecordAccumulator {
        RecordAccumulator {
            partitions: BTreeMap::new(),
            batch_bytes,
            bytes: 0,
        }
    }

    /// Returns the total size of the queued batches.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends a record to the queue of its partition, in a new batch if it does not fit the last
    /// one.
    pub fn push(&mut self, partition: i32, queued: ConsoleProducerQueuedRecord) {
        let bytes = queued.bytes_max();
        self.bytes += bytes;
        let batches = &mut self.partitions.entry(partition).or_default().batches;
        match batches.back_mut() {
            Some(last) if last.sent_as.is_none() && last.bytes + bytes <= self.batch_bytes => {
                last.bytes += bytes;
                last.records.push(queued);
            }
            _ => batches.push_back(ProducerBatch::new(partition, queued)),
        }
    }

    /// Returns batches to the front of the queues that they were taken from.
    pub fn put_back(&mut self, batches: Vec<ProducerBatch>, retry_at: Option<Instant>) {
        for batch in batches.into_iter().rev() {
            self.bytes += batch.bytes;
            let queue = self.partitions.entry(batch.partition).or_default();
            queue.retry_at = retry_at;
            queue.batches.push_front(batch);
        }
    }

    /// Returns when to send the next batch, if incomplete batches wait for `linger`.
    pub fn next_deadline(&self, linger: Duration) -> Option<Instant> {
        let queues = self.partitions.values();
        queues.filter_map(|it| self.ready_at(it, linger)).min()
    }

    /// Removes and returns the first batch of each partition if it is due.
    pub fn take_ready(&mut self, linger: Duration) -> Vec<ProducerBatch> {
        let now = Instant::now();
        let queues = self.partitions.iter();
        let ready = queues.filter(|(_, queue)| {
            let at = self.ready_at(queue, linger);
            at.is_some_and(|at| at <= now)
        });
        let ready: Vec<i32> = ready.map(|(partition, _)| *partition).collect();
        let take = |partition| {
            let queue = self.partitions.get_mut(&partition)?;
            queue.retry_at = None;
            queue.batches.pop_front()
        };
        let taken: Vec<ProducerBatch> = ready.into_iter().filter_map(take).collect();
        self.bytes -= taken.iter().map(|batch| batch.bytes).sum::<usize>();
        taken
    }

    fn ready_at(&self, queue: &ProducerPartitionBatchQueue, linger: Duration) -> Option<Instant> {
        let first = queue.batches.front()?;
        let is_full = queue.batches.len() > 1 || first.bytes >= self.batch_bytes;
        let ready = match is_full || first.sent_as.is_some() {
            true => first.since,
            false => first.since + linger,
        };
        Some(queue.retry_at.map_or(ready, |at| at.max(ready)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::ZERO;
    const LATER: Duration = Duration::from_secs(3600);

    fn queued(line: u64, bytes: usize) -> ConsoleProducerQueuedRecord {
        let value = Some(vec![b'.'; bytes]);
        let record = ProducerRecord {
            value,
            ..ProducerRecord::default()
        };
        ConsoleProducerQueuedRecord::new(line, record)
    }

    fn lines(batches: &[ProducerBatch]) -> Vec<Vec<u64>> {
        let lines =
            |batch: &ProducerBatch| batch.records.iter().map(|queued| queued.line).collect();
        batches.iter().map(lines).collect()
    }

    #[test]
    fn records_that_do_not_fit_start_a_new_batch() {
        let mut queues = RecordAccumulator::new(1000);
        for (line, bytes) in [(1, 10), (2, 10), (3, 5000), (4, 10)] {
            queues.push(0, queued(line, bytes));
        }
        assert_eq!(lines(&queues.take_ready(LATER)), [[1, 2]]);
        assert_eq!(lines(&queues.take_ready(LATER)), [[3]]);
        assert_eq!(lines(&queues.take_ready(LATER)), [[0; 0]; 0]);
        assert_eq!(lines(&queues.take_ready(NOW)), [[4]]);
        assert_eq!((queues.bytes(), queues.next_deadline(NOW)), (0, None));
    }

    #[test]
    fn returned_batches_are_sent_first_and_alone() {
        let mut queues = RecordAccumulator::new(100);
        for line in 1..=6 {
            queues.push((line % 2) as i32, queued(line, 20));
        }
        let mut taken = queues.take_ready(LATER);
        assert_eq!(lines(&taken), [[2, 4], [1, 3]]);
        let mut odd = taken.pop().unwrap();
        let records = std::mem::take(&mut odd.records).into_iter();
        let halves = records.map(|queued| odd.with(vec![queued])).collect();
        let retry_at = Instant::now() + LATER;
        queues.put_back(halves, Some(retry_at));
        assert_eq!(lines(&queues.take_ready(NOW)), [[6]]);
        assert_eq!(queues.next_deadline(NOW), Some(retry_at));
        queues.put_back(taken, None);
        assert_eq!(lines(&queues.take_ready(NOW)), [[2, 4]]);
    }
}
