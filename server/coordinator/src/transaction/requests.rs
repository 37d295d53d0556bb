//! Handles the requests of producers and brokers.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::ProducerId;

use super::metadata::{InitProducerIdDecision, PendingTxnOperationKind, TransactionalIdEntry};
use super::state::TransactionState;
use super::transactional_ids::{
    ActionAfterTxnTransition, TransactionCoordinator, TxnActions, TxnEndCause, reject, respond,
};
use super::{
    TxnCoordinatorEffect, TxnCoordinatorRequest, TxnCoordinatorResponse, TxnTopicPartition,
};
use crate::state_machine::{CoordinatorAction, CoordinatorRequestId, ProducerIdAndEpoch};
use crate::time::CoordinatorTime;

/// An InitProducerId request that waits for a new producer id.
#[derive(Clone, Debug)]
pub(super) struct InitAwaitingProducerId {
    transactional_id: Arc<str>,
    timeout_ms: i32,
    expected: Option<ProducerIdAndEpoch>,
}

impl TransactionCoordinator {
    pub(super) fn serve(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: TxnCoordinatorRequest,
        out: &mut TxnActions,
    ) {
        if let Some(rejection) = request.rejection(self.settings.timeout_ms_max) {
            return reject(token, rejection, out);
        }
        match request {
            TxnCoordinatorRequest::InitProducerId {
                transactional_id,
                timeout_ms,
                expected,
            } => {
                let pending_init = InitAwaitingProducerId {
                    transactional_id,
                    timeout_ms,
                    expected,
                };
                self.initialise(now, token, pending_init, None, out);
            }
            TxnCoordinatorRequest::AddPartitions {
                transactional_id,
                producer,
                partitions,
            } => self.add_partitions(now, token, (transactional_id, producer), partitions, out),
            TxnCoordinatorRequest::VerifyPartitions {
                transactional_id,
                producer,
                partitions,
            } => {
                let response = match self.verify(&transactional_id, producer, partitions) {
                    Ok(verified) => TxnCoordinatorResponse::Verified(verified),
                    Err(error) => TxnCoordinatorResponse::Rejected(error),
                };
                respond(token, response, out);
            }
            TxnCoordinatorRequest::EndTransaction {
                transactional_id,
                producer,
                result,
            } => self.end(now, token, (transactional_id, producer), result, out),
            TxnCoordinatorRequest::Describe(id) => respond(token, self.describe(&id), out),
            TxnCoordinatorRequest::List(filter, after) => {
                let page = self.list(now, &filter, after.as_deref());
                respond(token, TxnCoordinatorResponse::Listed(page), out);
            }
        }
    }

    /// Handles the result of [`TxnCoordinatorEffect::ProducerId`].
    pub fn on_producer_id(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        given: Result<ProducerId, ErrorCode>,
        out: &mut TxnActions,
    ) {
        let Some(pending_init) = self.initialising.remove(&token) else {
            return; // The partition was unloaded meanwhile, and the request was completed.
        };
        match given {
            Ok(fresh) => self.initialise(now, token, pending_init, Some(fresh), out),
            Err(error) => reject(token, error, out),
        }
    }

    fn initialise(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        pending_init: InitAwaitingProducerId,
        fresh: Option<ProducerId>,
        out: &mut TxnActions,
    ) {
        let timeout_ms = pending_init.timeout_ms;
        let id = pending_init.transactional_id.clone();
        if let (None, Some(fresh)) = (self.transactions.get(&id), fresh) {
            let new = TransactionalIdEntry::unused(fresh, timeout_ms, now);
            self.transactions.insert(id.clone(), new);
        }
        let Some(transaction) = self.transactions.get_mut(&id) else {
            return self.request_producer_id(token, pending_init, out);
        };
        if transaction.pending.is_some() {
            return reject(token, ErrorCode::ConcurrentTransactions, out);
        }
        let metadata = &transaction.metadata;
        let (to, then) = match metadata.initialised(pending_init.expected, timeout_ms, fresh, now) {
            Err(error) => return reject(token, error, out),
            Ok(InitProducerIdDecision::NeedsProducerId) => {
                return self.request_producer_id(token, pending_init, out);
            }
            Ok(InitProducerIdDecision::Next(to)) => {
                (to, ActionAfterTxnTransition::Initialised(token))
            }
            Ok(InitProducerIdDecision::Fences) => {
                let cause = TxnEndCause::Successor(token);
                (
                    transaction.fence(now),
                    ActionAfterTxnTransition::Decided(cause),
                )
            }
        };
        self.record(id, to, then, out);
    }

    fn request_producer_id(
        &mut self,
        token: CoordinatorRequestId,
        pending_init: InitAwaitingProducerId,
        out: &mut TxnActions,
    ) {
        self.initialising.insert(token, pending_init);
        let effect = TxnCoordinatorEffect::ProducerId(token);
        out.push(CoordinatorAction::Effect(effect));
    }

    fn add_partitions(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        (id, producer): (Arc<str>, ProducerIdAndEpoch),
        partitions: BTreeSet<TxnTopicPartition>,
        out: &mut TxnActions,
    ) {
        let transaction = match self.of_producer(&id, producer) {
            Err(error) => return reject(token, error, out),
            Ok(transaction) => transaction,
        };
        let metadata = &transaction.metadata;
        if transaction.pending.is_some() || metadata.result().is_some() {
            return reject(token, ErrorCode::ConcurrentTransactions, out);
        }
        if metadata.state == TransactionState::Ongoing && partitions.is_subset(&metadata.partitions)
        {
            return respond(token, TxnCoordinatorResponse::Done, out);
        }
        let to = metadata.with_partitions(partitions, now);
        self.record(id, to, ActionAfterTxnTransition::Added(token), out);
    }

    /// Ignores a pending change, since the partition's log checks again.
    fn verify(
        &self,
        id: &str,
        producer: ProducerIdAndEpoch,
        partitions: BTreeSet<TxnTopicPartition>,
    ) -> Result<Vec<(TxnTopicPartition, ErrorCode)>, ErrorCode> {
        let metadata = &self.of_producer(id, producer)?.metadata;
        if metadata.result().is_some() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let verified = partitions.into_iter().map(|partition| {
            let error = match metadata.partitions.contains(&partition) {
                true => ErrorCode::None,
                false => ErrorCode::TransactionAbortable,
            };
            (partition, error)
        });
        Ok(verified.collect())
    }

    fn end(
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
        let same = |done: TransactionResult| match done == result {
            true => TxnCoordinatorResponse::Done,
            false => TxnCoordinatorResponse::Rejected(ErrorCode::InvalidTxnState),
        };
        let response = match transaction.metadata.state {
            TransactionState::Ongoing => {
                let to = transaction.metadata.decided(result, now);
                let then = ActionAfterTxnTransition::Decided(TxnEndCause::Producer(token));
                return self.record(id, to, then, out);
            }
            TransactionState::CompleteCommit => same(TransactionResult::Commit),
            TransactionState::CompleteAbort => same(TransactionResult::Abort),
            TransactionState::Empty => TxnCoordinatorResponse::Rejected(ErrorCode::InvalidTxnState),
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                unreachable!("decided transactions have pending markers")
            }
            TransactionState::Dead | TransactionState::PrepareEpochFence => {
                unreachable!("these states are never stored")
            }
        };
        respond(token, response, out);
    }

    /// Returns a transactional id if it belongs to this producer.
    fn of_producer(
        &self,
        id: &str,
        producer: ProducerIdAndEpoch,
    ) -> Result<&TransactionalIdEntry, ErrorCode> {
        let known = self.transactions.get(id);
        let transaction = known
            .filter(|known| known.metadata.producer.id == producer.id)
            .ok_or(ErrorCode::InvalidProducerIdMapping)?;
        if transaction.metadata.producer.epoch != producer.epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        Ok(transaction)
    }

    /// Aborts a transaction that exceeded its timeout, under a new epoch.
    pub(super) fn abort_timed_out(
        &mut self,
        now: CoordinatorTime,
        id: &Arc<str>,
        out: &mut TxnActions,
    ) {
        let transaction = self.transactions.get_mut(id).expect("an existing id");
        assert_eq!(transaction.pending, None::<PendingTxnOperationKind>);
        let to = transaction.fence(now);
        let effect = TxnCoordinatorEffect::TimedOut(id.clone());
        out.push(CoordinatorAction::Effect(effect));
        let then = ActionAfterTxnTransition::Decided(TxnEndCause::Timeout);
        self.record(id.clone(), to, then, out);
    }
}
