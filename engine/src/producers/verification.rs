//! Transactions that are being verified before their first batch in this log (KIP-890).
//!
//! The first batch of a producer's transaction waits until the transaction coordinator confirms
//! that this partition is part of it. The guard issued before becomes void when the log gets any
//! record of that producer, in particular the marker that ends the transaction. Kept in memory
//! only.
//!
//! With transactions of version 2 the first batch often arrives before the marker of the previous
//! transaction. That marker has the batch's epoch, and leaves the guard valid.

use crate::append::AppendError;
use crate::log::Log;
use crate::producers::entry::{DataBatchForProducerState, ProducerStateEntry};
use protocol::ids::{ProducerEpoch, ProducerId, TimestampMs};
use std::collections::HashMap;

/// Identifies one verification of one producer in one log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerificationGuard(u64);

/// A batch that may be the first of its transaction in a log.
#[derive(Clone, Copy, Debug)]
pub struct BatchToVerify {
    /// Its producer.
    pub producer: ProducerId,
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
    /// The sequence number of its first record.
    pub sequence: i32,
    /// Whether the transaction has version 2: an epoch of its own, in which sequences begin at 0.
    pub has_own_epoch: bool,
}

/// A producer whose transaction has no records here.
#[derive(Debug)]
struct VerificationStateEntry {
    guard: VerificationGuard,
    /// The batch with the lowest sequence in the highest epoch so far. A batch that a later one overtook must
    /// be accepted first, or its producer would retry forever.
    first: BatchToVerify,
    began: TimestampMs,
}

/// The verifications of one log.
#[derive(Debug, Default)]
pub(crate) struct TransactionVerifications {
    by_producer: HashMap<ProducerId, VerificationStateEntry>,
    last_guard: u64,
}

impl TransactionVerifications {
    /// The guard for a batch that needs verification. Stays the same until the producer writes
    /// something.
    pub(crate) fn begin(&mut self, batch: BatchToVerify, now: TimestampMs) -> VerificationGuard {
        let known = self.by_producer.entry(batch.producer).or_insert_with(|| {
            self.last_guard += 1;
            VerificationStateEntry {
                guard: VerificationGuard(self.last_guard),
                first: batch,
                began: now,
            }
        });
        let first = known.first;
        if batch.epoch > first.epoch
            || (batch.epoch == first.epoch && batch.sequence <= first.sequence)
        {
            known.first = batch;
        }
        known.guard
    }

    /// Whether the guard is still valid. `staged` is the producer's state if the write in flight changes it.
    pub(crate) fn is_valid(
        &self,
        producer: ProducerId,
        guard: VerificationGuard,
        staged: Option<&ProducerStateEntry>,
    ) -> bool {
        let known = self.by_producer.get(&producer);
        known
            .is_some_and(|known| known.guard == guard && staged.is_none_or(|it| known.outlasts(it)))
    }

    /// Rejects a batch that overtook an earlier one. `entry` is its producer's state.
    pub(crate) fn check_sequence(
        &self,
        batch: &DataBatchForProducerState,
        entry: &ProducerStateEntry,
    ) -> Result<(), AppendError> {
        let (producer, found) = (batch.producer, batch.first_sequence);
        let known = self.by_producer.get(&producer);
        // A batch of an older epoch gets the error for that.
        let Some(known) = known.filter(|_| batch.epoch >= entry.epoch) else {
            return Ok(());
        };
        let last = if known.first.has_own_epoch && entry.batches().is_empty() && found != 0 {
            entry.last_sequence()
        } else if found > known.first.sequence
            && (!known.first.has_own_epoch || batch.epoch == known.first.epoch)
        {
            known.first.sequence
        } else {
            return Ok(());
        };
        Err(AppendError::OutOfOrderSequence {
            producer,
            found,
            last,
        })
    }

    /// Ends the verification after a write that has left the producer in the state `entry`.
    pub(crate) fn on_written(&mut self, producer: ProducerId, entry: &ProducerStateEntry) {
        let known = self.by_producer.get(&producer);
        if known.is_some_and(|known| !known.outlasts(entry)) {
            self.by_producer.remove(&producer);
        }
    }

    /// Removes verifications that were never completed.
    pub(crate) fn expire(&mut self, now: TimestampMs, expiration_ms: i64) {
        self.by_producer
            .retain(|_, known| now.0.saturating_sub(known.began.0) < expiration_ms);
    }
}

impl VerificationStateEntry {
    /// Whether the write that led to `entry` belongs to an earlier transaction.
    fn outlasts(&self, entry: &ProducerStateEntry) -> bool {
        let epoch = self.first.epoch;
        self.first.has_own_epoch
            && (entry.epoch < epoch || (entry.epoch == epoch && entry.batches().is_empty()))
    }
}

impl Log {
    /// Starts verifying a producer's transaction before its batch is appended. `None` if the batch needs no guard:
    /// its transaction already has records in this log, or its epoch is too old.
    pub fn begin_verification(
        &mut self,
        batch: BatchToVerify,
        now: TimestampMs,
    ) -> Option<VerificationGuard> {
        self.producers.begin_verification(batch, now)
    }
}
