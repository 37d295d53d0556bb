//! Transactions that are being verified before their first batch in this log (KIP-890).
//!
//! The first batch of a producer's transaction waits until the transaction coordinator confirms
//! that this partition is part of it. The guard issued before becomes void when the log gets any
//! record of that producer, in particular the marker that ends the transaction. Kept in memory
//! only.

use crate::append::AppendError;
use crate::log::Log;
use protocol::ids::{ProducerEpoch, ProducerId, TimestampMs};
use std::collections::HashMap;

/// Identifies one verification of one producer in one log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerificationGuard(u64);

/// A producer whose transaction has no records here.
#[derive(Debug)]
struct VerificationStateEntry {
    guard: VerificationGuard,
    epoch: ProducerEpoch,
    /// The lowest sequence of the batches received so far. A batch that a later one overtook must
    /// be accepted first, or its producer would retry forever.
    lowest_sequence: i32,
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
    pub(crate) fn begin(
        &mut self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        sequence: i32,
        now: TimestampMs,
    ) -> VerificationGuard {
        let known = self.by_producer.entry(producer).or_insert_with(|| {
            self.last_guard += 1;
            VerificationStateEntry {
                guard: VerificationGuard(self.last_guard),
                epoch,
                lowest_sequence: sequence,
                began: now,
            }
        });
        if epoch > known.epoch {
            known.epoch = epoch;
            known.lowest_sequence = sequence;
        } else if epoch == known.epoch {
            known.lowest_sequence = known.lowest_sequence.min(sequence);
        }
        known.guard
    }

    /// Whether the guard is still valid: the producer wrote nothing since it was issued.
    pub(crate) fn is_valid(&self, producer: ProducerId, guard: VerificationGuard) -> bool {
        let known = self.by_producer.get(&producer);
        known.is_some_and(|known| known.guard == guard)
    }

    /// Rejects a batch that overtook an earlier one.
    pub(crate) fn check_sequence(
        &self,
        producer: ProducerId,
        sequence: i32,
    ) -> Result<(), AppendError> {
        match self.by_producer.get(&producer) {
            Some(known) if sequence > known.lowest_sequence => {
                Err(AppendError::OutOfOrderSequence {
                    producer,
                    found: sequence,
                    last: known.lowest_sequence,
                })
            }
            _ => Ok(()),
        }
    }

    /// Ends the verification after the producer has written.
    pub(crate) fn end(&mut self, producer: ProducerId) {
        if !self.by_producer.is_empty() {
            self.by_producer.remove(&producer);
        }
    }

    /// Removes verifications that were never completed.
    pub(crate) fn expire(&mut self, now: TimestampMs, expiration_ms: i64) {
        self.by_producer
            .retain(|_, known| now.0.saturating_sub(known.began.0) < expiration_ms);
    }
}

impl Log {
    /// Starts verifying a producer's transaction before its batch, which begins with `sequence`, is
    /// appended. `None` if the transaction already has records in this log.
    pub fn begin_verification(
        &mut self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        sequence: i32,
        now: TimestampMs,
    ) -> Option<VerificationGuard> {
        self.producers
            .begin_verification(producer, epoch, sequence, now)
    }
}
