//! Decides the end of a transaction: for its producer, for the next producer, or after its timeout.
//!
//! The version of a request decides whether the epoch rises. For the coordinator's own aborts the level of
//! `transaction.version` does.

use std::sync::Arc;

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::ProducerId;

use super::metadata::{EPOCH_GIVEN_MAX, PendingTxnOperationKind, TransactionMetadata};
use super::state::TransactionState;
use super::transactional_ids::{
    ActionAfterTxnTransition, TransactionCoordinator, TxnActions, TxnEndCause, reject, respond,
};
use super::{TxnCoordinatorEffect, TxnCoordinatorResponse};
use crate::state_machine::{CoordinatorAction, CoordinatorRequestId, ProducerIdAndEpoch};
use crate::time::CoordinatorTime;

/// The end of a transaction under the next epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ending {
    result: TransactionResult,
    pub(super) cause: TxnEndCause,
}

/// What a valid EndTxn of version 2 asks for.
enum EndRequest {
    /// The end of the present transaction, which may have no partition if it is an abort.
    New,
    /// The end of the previous one, whose response was lost.
    Repeated,
}

impl TransactionCoordinator {
    /// EndTxn of a producer that keeps its epoch.
    pub(super) fn end_in_epoch(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        (id, producer): (Arc<str>, ProducerIdAndEpoch),
        result: TransactionResult,
        out: &mut TxnActions,
    ) {
        let transaction = match self.of_producer(&id, producer) {
            Err(error) => return reject(token, error, out),
            Ok(transaction) => transaction,
        };
        if transaction.pending.is_some() {
            return reject(token, ErrorCode::ConcurrentTransactions, out);
        }
        match (transaction.metadata.state, result) {
            (TransactionState::Ongoing, _) => {
                let to = transaction.metadata.decided(result, now);
                let then = ActionAfterTxnTransition::Decided(TxnEndCause::Producer(token));
                self.record(id, to, then, out);
            }
            (TransactionState::CompleteCommit, TransactionResult::Commit)
            | (TransactionState::CompleteAbort, TransactionResult::Abort) => {
                respond(token, TxnCoordinatorResponse::Done, out)
            }
            _ => reject(token, ErrorCode::InvalidTxnState, out),
        }
    }

    /// EndTxn of a producer that gets the next epoch.
    pub(super) fn end_with_epoch(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        (id, producer): (Arc<str>, ProducerIdAndEpoch),
        result: TransactionResult,
        out: &mut TxnActions,
    ) {
        let Some(transaction) = self.transactions.get(&id) else {
            return reject(token, ErrorCode::InvalidProducerIdMapping, out);
        };
        // Comes first, since the producer may have an id that only the pending record has (KAFKA-18464).
        if transaction.pending.is_some() {
            return reject(token, ErrorCode::ConcurrentTransactions, out);
        }
        match classify(&transaction.metadata, producer, result) {
            Err(error) => reject(token, error, out),
            Ok(EndRequest::Repeated) => {
                let next = transaction.metadata.producer;
                respond(token, TxnCoordinatorResponse::Producer(next), out);
            }
            Ok(EndRequest::New) => {
                let cause = TxnEndCause::Producer(token);
                self.decide(now, id, Ending { result, cause }, None, out);
            }
        }
    }

    /// Aborts the open transaction under a new epoch, which fences its producer.
    pub(super) fn fence(
        &mut self,
        now: CoordinatorTime,
        id: Arc<str>,
        cause: TxnEndCause,
        out: &mut TxnActions,
    ) {
        assert_eq!(self.existing(&id).pending, None);
        if self.level.bumps_epoch() {
            let result = TransactionResult::Abort;
            return self.decide(now, id, Ending { result, cause }, None, out);
        }
        let to = self.existing(&id).fence(now);
        self.record(id, to, ActionAfterTxnTransition::Decided(cause), out);
    }

    /// Handles the result of [`TxnCoordinatorEffect::NextProducerId`].
    pub fn on_next_producer_id(
        &mut self,
        now: CoordinatorTime,
        id: Arc<str>,
        given: Result<ProducerId, ErrorCode>,
        out: &mut TxnActions,
    ) {
        let Some(ending) = self.ending.remove(&id) else {
            return; // The partition was unloaded meanwhile, and the request was completed.
        };
        match given {
            Ok(fresh) => self.decide(now, id, ending, Some(fresh), out),
            Err(error) => {
                if let Some(token) = ending.cause.token() {
                    reject(token, error, out);
                }
                self.existing(&id).pending = None;
                self.release(now, &id, out);
            }
        }
    }

    /// Records the end, or first requests the producer id that it needs.
    fn decide(
        &mut self,
        now: CoordinatorTime,
        id: Arc<str>,
        ending: Ending,
        fresh: Option<ProducerId>,
        out: &mut TxnActions,
    ) {
        let transaction = self.existing(&id);
        let metadata = &transaction.metadata;
        if metadata.is_exhausted() && fresh.is_none() {
            transaction.pending = Some(PendingTxnOperationKind::NextProducerId);
            self.ending.insert(id.clone(), ending);
            let effect = TxnCoordinatorEffect::NextProducerId(id);
            return out.push(CoordinatorAction::Effect(effect));
        }
        let to = metadata.decided_with_next_epoch(ending.result, fresh, now);
        self.record(id, to, ActionAfterTxnTransition::Decided(ending.cause), out);
    }
}

/// The table of EndTxn in version 2, for an id without a pending change. A decided transaction always has one.
fn classify(
    metadata: &TransactionMetadata,
    producer: ProducerIdAndEpoch,
    result: TransactionResult,
) -> Result<EndRequest, ErrorCode> {
    use TransactionResult::{Abort, Commit};
    use TransactionState::{CompleteAbort, CompleteCommit, Ongoing};
    let stored = metadata.producer;
    if producer == stored {
        return match (metadata.state, result) {
            (Ongoing, _) | (_, Abort) => Ok(EndRequest::New),
            (_, Commit) => Err(ErrorCode::InvalidTxnState),
        };
    }
    let is_previous = if producer.id == stored.id {
        // Otherwise the end was that of a successor with the old rules, or a fence below level 2.
        metadata.version.bumps_epoch() && producer.epoch.0.checked_add(1) == Some(stored.epoch.0)
    } else if metadata.has_new_producer_id()
        && (producer.id, producer.epoch) == (metadata.last_producer_id, EPOCH_GIVEN_MAX)
    {
        true
    } else {
        return Err(ErrorCode::InvalidProducerIdMapping);
    };
    match (metadata.state, result) {
        (CompleteCommit, Commit) | (CompleteAbort, Abort) if is_previous => {
            Ok(EndRequest::Repeated)
        }
        (CompleteCommit, Abort) if is_previous => Err(ErrorCode::InvalidTxnState),
        // Also a commit that has lost the race against its timeout (KAFKA-20785).
        _ => Err(ErrorCode::ProducerFenced),
    }
}
