//! Keeps an idempotent producer's batches from overtaking its first one.
//!
//! A log accepts any sequence number of a producer that it does not know. A client may learn of a new topic
//! or leader before the leader does: its first batch is rejected, and those that it sent behind it would be
//! stored. The first one could then never be stored, and librdkafka would report it as delivered.
//!
//! Shared by all shards, since a batch is rejected on the shard of its connection or that of its partition.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use protocol::batch::BatchHeader;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, ProducerId, Uuid};

/// The default `request.timeout.ms` of producers.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);
/// With more rejections all earlier ones are forgotten.
const REJECTIONS_MAX: usize = 50_000;
const _: () = assert!(REJECTIONS_MAX <= u16::MAX as usize);
/// The number of counters among which the hashes of rejections are divided.
const BUCKETS: usize = 4096;

/// The first batches that were rejected, and have not been accepted since.
pub struct RejectedFirstProducerBatchTracker {
    /// Without rejections an append computes no hash.
    has_rejections: AtomicBool,
    /// The number of rejections by the remainder of their hash, changed under the lock. An append takes the lock only
    /// if its number is not 0, so that one rejected producer does not make all shards wait for each other.
    buckets: [AtomicU16; BUCKETS],
    rejections: Mutex<RejectedFirstProducerBatchErrors>,
    hasher: RandomState,
}

#[derive(Default)]
struct RejectedFirstProducerBatchErrors {
    /// By a hash of partition, producer and epoch: the names of unknown topics may have any length.
    errors: HashMap<u64, (ErrorCode, Instant)>,
    last: Option<Instant>,
}

/// A batch of a produce request.
#[derive(Clone, Copy)]
pub struct ProducedBatch<'a> {
    pub topic: ProducedTopic<'a>,
    pub partition: PartitionIndex,
    pub bytes: &'a [u8],
}

/// How a request names a topic. Of one that is not known yet, the node has nothing else.
#[derive(Clone, Copy, Hash)]
pub enum ProducedTopic<'a> {
    Name(&'a str),
    Id(Uuid),
}

impl Default for RejectedFirstProducerBatchTracker {
    fn default() -> RejectedFirstProducerBatchTracker {
        RejectedFirstProducerBatchTracker {
            has_rejections: AtomicBool::new(false),
            buckets: [const { AtomicU16::new(0) }; BUCKETS],
            rejections: Mutex::default(),
            hasher: RandomState::new(),
        }
    }
}

impl RejectedFirstProducerBatchTracker {
    /// A batch was rejected with an error after which producers send it again.
    pub fn on_rejected(&self, batch: ProducedBatch<'_>, error: ErrorCode, now: Instant) {
        let first = self.identify(batch);
        let Some((key, _)) = first.filter(|(_, header)| header.base_sequence == 0) else {
            return;
        };
        let mut rejections = self.lock();
        if rejections.errors.len() == REJECTIONS_MAX {
            self.forget_all(&mut rejections);
        }
        if rejections.errors.insert(key, (error, now)).is_none() {
            self.bucket(key).fetch_add(1, Ordering::Relaxed);
        }
        rejections.last = Some(now);
        self.has_rejections.store(true, Ordering::Release);
    }

    /// Returns the error of the producer's first batch if `batch` would overtake that. `is_known` says whether
    /// the log has a batch of the producer, as it does if another leader has stored the first one.
    #[inline]
    pub fn admit(
        &self,
        batch: ProducedBatch<'_>,
        now: Instant,
        is_known: impl FnOnce(ProducerId) -> bool,
    ) -> Result<(), ErrorCode> {
        if !self.has_rejections.load(Ordering::Acquire) {
            return Ok(());
        }
        let Some((key, header)) = self.identify(batch) else {
            return Ok(());
        };
        if self.bucket(key).load(Ordering::Relaxed) == 0 {
            return Ok(());
        }
        let mut rejections = self.lock();
        if let Some(&(error, at)) = rejections.errors.get(&key)
            && header.base_sequence != 0
            && now < at + REMEMBERED_FOR
            && !is_known(header.producer_id)
        {
            return Err(error);
        }
        if rejections.errors.remove(&key).is_some() {
            self.bucket(key).fetch_sub(1, Ordering::Relaxed);
            if rejections.errors.is_empty() {
                self.forget_all(&mut rejections);
            }
        }
        Ok(())
    }

    /// Forgets the rejections once the last has expired. Their producers may never come back.
    pub fn expire(&self, now: Instant) {
        if !self.has_rejections.load(Ordering::Acquire) {
            return;
        }
        let mut rejections = self.lock();
        if rejections.last.is_some_and(|at| now >= at + REMEMBERED_FOR) {
            self.forget_all(&mut rejections);
        }
    }

    fn forget_all(&self, rejections: &mut RejectedFirstProducerBatchErrors) {
        for key in std::mem::take(rejections).errors.into_keys() {
            self.bucket(key).store(0, Ordering::Relaxed);
        }
        self.has_rejections.store(false, Ordering::Release);
    }

    fn bucket(&self, key: u64) -> &AtomicU16 {
        &self.buckets[key as usize % BUCKETS]
    }

    fn lock(&self) -> MutexGuard<'_, RejectedFirstProducerBatchErrors> {
        self.rejections.lock().expect("lock poisoned")
    }

    /// `None` unless the batch is of an idempotent producer.
    fn identify(&self, batch: ProducedBatch<'_>) -> Option<(u64, BatchHeader)> {
        let header = BatchHeader::parse(batch.bytes).ok()?;
        let (producer, epoch) = (header.producer_id.0, header.producer_epoch.0);
        let key = (batch.topic, batch.partition.0, producer, epoch);
        (producer >= 0).then(|| (self.hasher.hash_one(key), header))
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
    use protocol::ids::ProducerEpoch;

    use super::*;

    const ERROR: ErrorCode = ErrorCode::NotLeaderOrFollower;

    fn bytes(producer: i64, base_sequence: i32) -> Vec<u8> {
        let mut batch = BatchBuilder::new(BatchOptions {
            producer_id: ProducerId(producer),
            producer_epoch: ProducerEpoch(0),
            base_sequence,
            ..BatchOptions::default()
        });
        batch.append(&NewRecord::default());
        batch.finish()
    }

    fn to<'a>(topic: &'a str, bytes: &'a [u8]) -> ProducedBatch<'a> {
        ProducedBatch {
            topic: ProducedTopic::Name(topic),
            partition: PartitionIndex(0),
            bytes,
        }
    }

    #[test]
    fn only_batches_behind_a_refused_first_one_are_refused() {
        let (first_batches, now) = (RejectedFirstProducerBatchTracker::default(), Instant::now());
        first_batches.on_rejected(to("t", &bytes(7, 0)), ERROR, now);
        first_batches.on_rejected(to("t", &bytes(8, 40)), ERROR, now);
        for (topic, producer, sequence, expected) in [
            ("u", 7, 1, Ok(())),
            ("t", 8, 41, Ok(())),
            ("t", 7, 1, Err(ERROR)),
            ("t", 7, 2, Err(ERROR)),
            ("t", 7, 0, Ok(())),
            ("t", 7, 1, Ok(())),
        ] {
            let bytes = bytes(producer, sequence);
            assert_eq!(
                first_batches.admit(to(topic, &bytes), now, |_| false),
                expected
            );
        }
    }

    #[test]
    fn a_refusal_ends_with_time_or_when_the_log_knows_the_producer() {
        let (first_batches, now) = (RejectedFirstProducerBatchTracker::default(), Instant::now());
        for (at, is_known) in [(now + REMEMBERED_FOR, false), (now, true)] {
            first_batches.on_rejected(to("t", &bytes(7, 0)), ERROR, now);
            assert_eq!(
                first_batches.admit(to("t", &bytes(7, 1)), at, |_| is_known),
                Ok(())
            );
            assert!(!first_batches.has_rejections.load(Ordering::Acquire));
        }
    }

    #[test]
    fn other_producers_take_no_lock_and_do_not_end_a_refusal() {
        let (first_batches, now) = (RejectedFirstProducerBatchTracker::default(), Instant::now());
        first_batches.on_rejected(to("t", &bytes(7, 0)), ERROR, now);
        let is_in_other_bucket = |batch: &Vec<u8>| {
            let (key, _) = first_batches.identify(to("t", batch)).unwrap();
            first_batches.bucket(key).load(Ordering::Relaxed) == 0
        };
        let other = (8..)
            .map(|producer| bytes(producer, 1))
            .find(is_in_other_bucket);
        let held = first_batches.lock();
        assert_eq!(
            first_batches.admit(to("t", &other.unwrap()), now, |_| false),
            Ok(())
        );
        drop(held);
        first_batches.expire(now);
        assert_eq!(
            first_batches.admit(to("t", &bytes(7, 1)), now, |_| false),
            Err(ERROR)
        );
        first_batches.expire(now + REMEMBERED_FOR);
        assert!(!first_batches.has_rejections.load(Ordering::Acquire));
        assert!(
            first_batches
                .buckets
                .iter()
                .all(|it| it.load(Ordering::Relaxed) == 0)
        );
    }
}
