//! Handles the requests of producers and brokers.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::ids::ProducerId;

use super::metadata::{InitProducerIdDecision, TransactionalIdEntry};
use super::state::TransactionState;
use super::transactional_ids::{
    ActionAfterTxnTransition, TransactionCoordinator, TxnActions, TxnEndCause, reject, respond,
};
use super::{
    TransactionVersion, TxnCoordinatorEffect, TxnCoordinatorRequest, TxnCoordinatorResponse,
    TxnTopicPartition,
};
use crate::state_machine::{CoordinatorAction, CoordinatorRequestId, ProducerIdAndEpoch};
use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};

/// An InitProducerId request that waits for a new producer id.
#[derive(Clone, Debug)]
pub(super) struct InitAwaitingProducerId {
    transactional_id: Arc<str>,
    timeout_ms: i32,
    expected: Option<ProducerIdAndEpoch>,
}

/// A request that adds partitions.
#[derive(Debug)]
pub(super) struct Addition {
    pub(super) token: CoordinatorRequestId,
    pub(super) transactional_id: Arc<str>,
    producer: ProducerIdAndEpoch,
    partitions: BTreeSet<TxnTopicPartition>,
    version: TransactionVersion,
    /// Until when it waits for a pending change.
    pub(super) deadline: CoordinatorMonotonicMs,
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
                version,
                wait_ms_max,
            } => {
                let request = Addition {
                    token,
                    transactional_id,
                    producer,
                    partitions,
                    version,
                    deadline: now.elapsed + wait_ms_max,
                };
                self.add_partitions(now, request, out);
            }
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
                version,
            } => match version.bumps_epoch() {
                true => self.end_with_epoch(now, token, (transactional_id, producer), result, out),
                false => self.end_in_epoch(now, token, (transactional_id, producer), result, out),
            },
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
        let Some(transaction) = self.transactions.get(&id) else {
            return self.request_producer_id(token, pending_init, out);
        };
        if transaction.pending.is_some() {
            return reject(token, ErrorCode::ConcurrentTransactions, out);
        }
        let metadata = &transaction.metadata;
        match metadata.initialised(pending_init.expected, timeout_ms, fresh, now) {
            Err(error) => reject(token, error, out),
            Ok(InitProducerIdDecision::NeedsProducerId) => {
                self.request_producer_id(token, pending_init, out)
            }
            Ok(InitProducerIdDecision::Next(to)) => {
                self.record(id, to, ActionAfterTxnTransition::Initialised(token), out)
            }
            Ok(InitProducerIdDecision::Fences) => {
                self.fence(now, id, TxnEndCause::Successor(token), out)
            }
        }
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

    pub(super) fn add_partitions(
        &mut self,
        now: CoordinatorTime,
        request: Addition,
        out: &mut TxnActions,
    ) {
        let (id, token) = (&request.transactional_id, request.token);
        let is_pending = self
            .transactions
            .get(id)
            .is_some_and(|it| it.pending.is_some());
        // With version 2 the producer may have an id or epoch that only the pending record has.
        if is_pending && request.version.bumps_epoch() {
            return self.held.hold(now, request, out);
        }
        let metadata = match self.of_producer(id, request.producer) {
            Err(error) => return reject(token, error, out),
            Ok(_) if is_pending => return self.held.hold(now, request, out),
            Ok(transaction) => &transaction.metadata,
        };
        let partitions = request.partitions;
        if metadata.state == TransactionState::Ongoing && partitions.is_subset(&metadata.partitions)
        {
            return respond(token, TxnCoordinatorResponse::Done, out);
        }
        let to = metadata.with_partitions(partitions, request.version, now);
        self.record(id.clone(), to, ActionAfterTxnTransition::Added(token), out);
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

    /// Returns a transactional id if it belongs to this producer.
    pub(super) fn of_producer(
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
}
