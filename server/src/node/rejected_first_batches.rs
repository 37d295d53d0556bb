//! Keeps an idempotent producer's batches from overtaking its first one.
//!
//! A log accepts any sequence number of a producer that it does not know. A client may learn of a new topic
//! or leader before the leader does: its first batch is rejected, and those that it sent behind it would be
//! stored. The first one could then never be stored, and librdkafka would report it as delivered.
//!
//! Shared by all shards, since a batch is rejected on the shard of its connection or that of its partition.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use protocol::batch::BatchHeader;
use protocol::error::ErrorCode;
use protocol::ids::{PartitionIndex, ProducerId};

/// The default `request.timeout.ms` of producers.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);
/// With more rejections all earlier ones are forgotten.
const REJECTIONS_MAX: usize = 50_000;

/// The first batches that were rejected, and have not been accepted since.
#[derive(Default)]
pub struct RejectedFirstProducerBatchTracker {
    /// Without rejections an append takes no lock.
    has_rejections: AtomicBool,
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
pub struct ProduceRequestPartitionBatch<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub bytes: &'a [u8],
}

impl RejectedFirstProducerBatchTracker {
    /// A batch was rejected with an error after which producers send it again.
    pub fn on_rejected(
        &self,
        batch: ProduceRequestPartitionBatch<'_>,
        error: ErrorCode,
        now: Instant,
    ) {
        let first = self.identify(batch);
        let Some((key, _)) = first.filter(|(_, header)| header.base_sequence == 0) else {
            return;
        };
        let mut rejections = self.rejections.lock().expect("lock poisoned");
        if rejections.errors.len() == REJECTIONS_MAX {
            rejections.errors.clear();
        }
        rejections.errors.insert(key, (error, now));
        rejections.last = Some(now);
        self.has_rejections.store(true, Ordering::Release);
    }

    /// Returns the error of the producer's first batch if `batch` would overtake that. `is_known` says whether
    /// the log has a batch of the producer, as it does if another leader has stored the first one.
    pub fn admit(
        &self,
        batch: ProduceRequestPartitionBatch<'_>,
        now: Instant,
        is_known: impl FnOnce(ProducerId) -> bool,
    ) -> Result<(), ErrorCode> {
        if !self.has_rejections.load(Ordering::Acquire) {
            return Ok(());
        }
        let Some((key, header)) = self.identify(batch) else {
            return Ok(());
        };
        let is_recent = |at: Instant| now < at + REMEMBERED_FOR;
        let mut rejections = self.rejections.lock().expect("lock poisoned");
        if let Some(&(error, at)) = rejections.errors.get(&key)
            && header.base_sequence != 0
            && is_recent(at)
            && !is_known(header.producer_id)
        {
            return Err(error);
        }
        rejections.errors.remove(&key);
        if rejections.errors.is_empty() || !rejections.last.is_some_and(is_recent) {
            *rejections = RejectedFirstProducerBatchErrors::default();
            self.has_rejections.store(false, Ordering::Release);
        }
        Ok(())
    }

    /// `None` unless the batch is of an idempotent producer.
    fn identify(&self, batch: ProduceRequestPartitionBatch<'_>) -> Option<(u64, BatchHeader)> {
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

    fn to<'a>(topic: &'a str, bytes: &'a [u8]) -> ProduceRequestPartitionBatch<'a> {
        ProduceRequestPartitionBatch {
            topic,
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
}
