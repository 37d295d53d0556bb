//! The metadata of one transactional id, and its changes by each request.
//!
//! A [`TransactionMetadata`] is the content of one record. The functions here return the next one,
//! or an error; it takes effect once the coordinator has recorded it. Invariant:
//! `next.state.may_follow(state)` for every change.

use std::collections::BTreeSet;

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::{ProducerEpoch, ProducerId, TimestampMs};

use super::state::TransactionState;
use super::{TransactionVersion, TxnTopicPartition};
use crate::state_machine::ProducerIdAndEpoch;
use crate::time::{CoordinatorExpiryVerdict, CoordinatorPastEventTime, CoordinatorTime};

/// The last epoch assigned to a client. One more is reserved to fence it.
pub(super) const EPOCH_GIVEN_MAX: ProducerEpoch = ProducerEpoch(i16::MAX - 1);
const EPOCH_MAX: ProducerEpoch = ProducerEpoch(i16::MAX);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct TransactionMetadata {
    pub(super) producer: ProducerIdAndEpoch,
    /// The producer id before the latest change, so usually the present one. Records of version 0 lack it.
    pub(super) last_producer_id: ProducerId,
    /// The producer id after the decided transaction, if that has used the last epoch.
    pub(super) next_producer_id: Option<ProducerId>,
    /// The previous epoch, if its producer may continue with the new one (KIP-360). Not recorded.
    pub(super) last_epoch: ProducerEpoch,
    /// The rules of the latest request that has added partitions or ended a transaction.
    pub(super) version: TransactionVersion,
    pub(super) timeout_ms: i32,
    pub(super) state: TransactionState,
    /// The partitions of the transaction without a marker.
    pub(super) partitions: BTreeSet<TxnTopicPartition>,
    /// When the latest transaction got its first partition. Not recorded for an id in state
    /// `Empty`, so lost by a reload.
    pub(super) started: CoordinatorPastEventTime,
    pub(super) updated: CoordinatorPastEventTime,
}

/// A transactional id: its metadata and the pending change.
#[derive(Clone, Debug)]
pub(super) struct TransactionalIdEntry {
    pub(super) metadata: TransactionMetadata,
    /// While set, requests that would change the metadata are rejected with CONCURRENT_TRANSACTIONS.
    pub(super) pending: Option<PendingTxnOperationKind>,
    /// An epoch was allocated to fence a producer but could not be recorded. No client has it, so
    /// the next attempt may use it.
    pub(super) failed_fence: bool,
}

/// The pending change of a transactional id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PendingTxnOperationKind {
    /// An append of its next metadata, or the delay before a retry.
    Write,
    /// The allocation of the producer id that follows the last epoch.
    NextProducerId,
    /// Markers being written, or the delay before a retry.
    Markers,
    /// A partition knows a newer producer or coordinator, which takes over the transaction. Lasts
    /// until the partition of `__transaction_state` is loaded again.
    Superseded,
    /// An append of its tombstone.
    Tombstone,
}

/// The result of InitProducerId.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum InitProducerIdDecision {
    /// The metadata to record, with the assigned producer.
    Next(TransactionMetadata),
    /// The epochs of the producer id are exhausted: a new producer id is needed.
    NeedsProducerId,
    /// The open transaction must be aborted first.
    Fences,
}

impl TransactionalIdEntry {
    /// A transactional id without a pending change.
    pub(super) fn new(metadata: TransactionMetadata) -> Self {
        Self {
            metadata,
            pending: None,
            failed_fence: false,
        }
    }

    /// A transactional id that was never used.
    pub(super) fn unused(producer_id: ProducerId, timeout_ms: i32, now: CoordinatorTime) -> Self {
        Self::new(TransactionMetadata {
            producer: ProducerIdAndEpoch {
                id: producer_id,
                epoch: ProducerEpoch::NONE,
            },
            last_producer_id: ProducerId::NONE,
            next_producer_id: None,
            last_epoch: ProducerEpoch::NONE,
            version: TransactionVersion::V0,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            started: CoordinatorPastEventTime::recorded(TimestampMs::NONE),
            updated: now.stamp(),
        })
    }

    /// Makes the append of `next` the pending change. That may follow a step that has prepared it, but no other append.
    pub(super) fn begin_write(&mut self, next: &TransactionMetadata) {
        use PendingTxnOperationKind::{Markers, NextProducerId, Write};
        let (before, now) = (self.pending.replace(Write), &self.metadata);
        assert!(
            matches!(before, None | Some(Markers | NextProducerId)),
            "{next:?} is appended during the change {before:?}"
        );
        // After a restore from a backup, a new producer id may equal the one that it replaces.
        let may_replace_id = now.is_exhausted() || now.next_producer_id.is_some();
        assert!(
            may_replace_id
                || next.producer.id == now.producer.id && next.producer.epoch >= now.producer.epoch,
            "expected the producer {:?} or a later epoch of it, found {:?}",
            now.producer,
            next.producer
        );
    }

    /// Fences the producer below level 2: its epoch becomes invalid, whether or not that can be recorded. Returns
    /// the metadata to record, in which the transaction is aborted.
    pub(super) fn fence(&mut self, now: CoordinatorTime) -> TransactionMetadata {
        assert!(TransactionState::PrepareEpochFence.may_follow(self.metadata.state));
        // The last epoch is never assigned. A producer that uses it has guessed it, and keeps it.
        if !self.failed_fence && self.metadata.producer.epoch != EPOCH_MAX {
            self.metadata.producer.epoch = next(self.metadata.producer.epoch);
        }
        self.metadata.last_epoch = ProducerEpoch::NONE;
        self.metadata.decided(TransactionResult::Abort, now)
    }
}

impl TransactionMetadata {
    /// Handles InitProducerId (KIP-98, KIP-360). `expected` is the producer's current id and epoch,
    /// `fresh` a new producer id if one was allocated.
    pub(super) fn initialised(
        &self,
        expected: Option<ProducerIdAndEpoch>,
        timeout_ms: i32,
        fresh: Option<ProducerId>,
        now: CoordinatorTime,
    ) -> Result<InitProducerIdDecision, ErrorCode> {
        if expected.is_some_and(|expected| !self.could_be(expected)) {
            return Err(ErrorCode::ProducerFenced);
        }
        match self.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                return Err(ErrorCode::ConcurrentTransactions);
            }
            TransactionState::Ongoing => return Ok(InitProducerIdDecision::Fences),
            TransactionState::Empty
            | TransactionState::CompleteCommit
            | TransactionState::CompleteAbort => {}
            TransactionState::Dead | TransactionState::PrepareEpochFence => {
                unreachable!("these states are never stored")
            }
        }
        let epoch = self.producer.epoch;
        let expected_epoch = expected.map(|expected| expected.epoch);
        let uses_epoch = expected_epoch.is_none_or(|expected| expected == epoch);
        let (id, (epoch, last_epoch)) = if uses_epoch && is_exhausted(epoch) {
            let Some(id) = fresh else {
                return Ok(InitProducerIdDecision::NeedsProducerId);
            };
            let last_epoch = expected_epoch.unwrap_or(ProducerEpoch::NONE);
            (id, (ProducerEpoch(0), last_epoch))
        } else {
            (self.producer.id, self.next_epoch(expected_epoch)?)
        };
        let producer = ProducerIdAndEpoch { id, epoch };
        let last_producer_id = match expected {
            // A repeated request may be repeated again.
            Some(_) if producer == self.producer => self.last_producer_id,
            Some(_) => self.producer.id,
            // The holder of the previous id is fenced, so the record must not name it.
            None => id,
        };
        Ok(InitProducerIdDecision::Next(TransactionMetadata {
            producer,
            last_producer_id,
            last_epoch,
            timeout_ms,
            partitions: BTreeSet::new(),
            ..self.moved(TransactionState::Empty, now)
        }))
    }

    /// Adds partitions to the transaction, or starts one.
    pub(super) fn with_partitions(
        &self,
        added: impl IntoIterator<Item = TxnTopicPartition>,
        version: TransactionVersion,
        now: CoordinatorTime,
    ) -> TransactionMetadata {
        let mut partitions = self.partitions.clone();
        partitions.extend(added);
        let started = self.start_of_transaction(now);
        TransactionMetadata {
            partitions,
            started,
            version,
            ..self.moved(TransactionState::Ongoing, now)
        }
    }

    /// Decides the end of the transaction, under the same epoch.
    pub(super) fn decided(
        &self,
        result: TransactionResult,
        now: CoordinatorTime,
    ) -> TransactionMetadata {
        let state = match result {
            TransactionResult::Commit => TransactionState::PrepareCommit,
            TransactionResult::Abort => TransactionState::PrepareAbort,
        };
        TransactionMetadata {
            version: TransactionVersion::V0,
            ..self.moved(state, now)
        }
    }

    /// Decides the end of the transaction under the next epoch. `fresh` replaces an exhausted producer id.
    pub(super) fn decided_with_next_epoch(
        &self,
        result: TransactionResult,
        fresh: Option<ProducerId>,
        now: CoordinatorTime,
    ) -> TransactionMetadata {
        assert_eq!(fresh.is_some(), self.is_exhausted());
        let ProducerIdAndEpoch { id, epoch } = self.producer;
        TransactionMetadata {
            producer: ProducerIdAndEpoch {
                id,
                epoch: ProducerEpoch(epoch.0.saturating_add(1)),
            },
            next_producer_id: fresh,
            last_epoch: epoch,
            version: TransactionVersion::V2,
            started: self.start_of_transaction(now),
            ..self.decided(result, now)
        }
    }

    /// Completes the transaction after every partition got its marker.
    pub(super) fn completed(&self, now: CoordinatorTime) -> TransactionMetadata {
        let state = match self.state {
            TransactionState::PrepareCommit => TransactionState::CompleteCommit,
            _ => TransactionState::CompleteAbort,
        };
        TransactionMetadata {
            producer: self.next_producer(),
            next_producer_id: None,
            partitions: BTreeSet::new(),
            ..self.moved(state, now)
        }
    }

    /// The producer of the transaction that follows a decided one.
    pub(super) fn next_producer(&self) -> ProducerIdAndEpoch {
        let epoch = ProducerEpoch(0);
        let fresh = self.next_producer_id;
        fresh.map_or(self.producer, |id| ProducerIdAndEpoch { id, epoch })
    }

    /// Whether the producer id has no further epoch for a client.
    pub(super) fn is_exhausted(&self) -> bool {
        is_exhausted(self.producer.epoch)
    }

    /// Whether the latest change has replaced an exhausted producer id.
    pub(super) fn has_new_producer_id(&self) -> bool {
        self.producer.epoch == ProducerEpoch(0)
            && ![ProducerId::NONE, self.producer.id].contains(&self.last_producer_id)
    }

    /// The decided result, if the transaction is not completed yet.
    pub(super) fn result(&self) -> Option<TransactionResult> {
        match self.state {
            TransactionState::PrepareCommit => Some(TransactionResult::Commit),
            TransactionState::PrepareAbort => Some(TransactionResult::Abort),
            _ => None,
        }
    }

    /// Whether the transaction has exceeded its timeout.
    pub(super) fn has_timed_out(&self, now: CoordinatorTime) -> bool {
        let timeout_ms = i64::from(self.timeout_ms);
        self.state == TransactionState::Ongoing
            && self.started.passed(timeout_ms + 1, now) != CoordinatorExpiryVerdict::No
    }

    /// Whether the id has expired.
    pub(super) fn is_expired(&self, now: CoordinatorTime, expiration_ms: i64) -> bool {
        self.state.may_expire()
            && self.updated.passed(expiration_ms, now) != CoordinatorExpiryVerdict::No
    }

    /// Whether a producer with id and epoch `expected` may use this id: the current producer; the
    /// previous one, if its epochs were exhausted and it missed the response; or any if the id is
    /// new.
    fn could_be(&self, expected: ProducerIdAndEpoch) -> bool {
        self.producer.epoch == ProducerEpoch::NONE
            || expected.id == self.producer.id
            || (expected.id == self.last_producer_id && is_exhausted(expected.epoch))
    }

    /// The next epoch, and the previous one if the producer itself requested the change: with that
    /// it can repeat the request and get the same epoch.
    fn next_epoch(
        &self,
        expected: Option<ProducerEpoch>,
    ) -> Result<(ProducerEpoch, ProducerEpoch), ErrorCode> {
        let epoch = self.producer.epoch;
        match expected {
            None => Ok((next(epoch), ProducerEpoch::NONE)),
            Some(expected) if epoch == ProducerEpoch::NONE || expected == epoch => {
                Ok((next(epoch), epoch))
            }
            Some(expected) if expected == self.last_epoch => Ok((epoch, self.last_epoch)),
            Some(_) => Err(ErrorCode::ProducerFenced),
        }
    }

    fn start_of_transaction(&self, now: CoordinatorTime) -> CoordinatorPastEventTime {
        match self.state {
            TransactionState::Ongoing => self.started,
            _ => now.stamp(),
        }
    }

    fn moved(&self, to: TransactionState, now: CoordinatorTime) -> TransactionMetadata {
        assert!(
            to.may_follow(self.state),
            "invalid transition of a transaction from {:?} to {to:?}",
            self.state
        );
        TransactionMetadata {
            state: to,
            last_producer_id: self.producer.id,
            updated: now.stamp(),
            ..self.clone()
        }
    }
}

fn next(epoch: ProducerEpoch) -> ProducerEpoch {
    let next = epoch.0.checked_add(1);
    ProducerEpoch(next.expect("one epoch is reserved for fencing"))
}

fn is_exhausted(epoch: ProducerEpoch) -> bool {
    epoch >= EPOCH_GIVEN_MAX
}
