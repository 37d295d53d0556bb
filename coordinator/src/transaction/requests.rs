//! Handles the requests of producers and brokers.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::ProducerId;

use super::metadata::{Initialised, Pending, Transaction};
use super::state::State;
use super::transactional_ids::{Coordinator, DecidedBy, Out, Then, Transition, refuse};
use super::{Effect, Reply, Request, TopicPartition};
use crate::machine::{Action, Producer, Token};
use crate::time::Now;

/// An InitProducerId request that waits for a new producer id.
#[derive(Clone, Debug)]
pub(super) struct PendingInit {
    transactional_id: Arc<str>,
    timeout_ms: i32,
    expected: Option<Producer>,
}

impl Coordinator {
    pub(super) fn serve(&mut self, now: Now, token: Token, request: Request, out: &mut Out) {
        if let Some(refusal) = request.refusal(self.settings.timeout_ms_max) {
            return refuse(token, refusal, out);
        }
        match request {
            Request::InitProducerId {
                transactional_id,
                timeout_ms,
                expected,
            } => {
                let asked = PendingInit {
                    transactional_id,
                    timeout_ms,
                    expected,
                };
                self.initialise(now, token, asked, None, out);
            }
            Request::AddPartitions {
                transactional_id,
                producer,
                partitions,
            } => self.add_partitions(now, token, (transactional_id, producer), partitions, out),
            Request::VerifyPartitions {
                transactional_id,
                producer,
                partitions,
            } => {
                let reply = match self.verify(&transactional_id, producer, partitions) {
                    Ok(verified) => Reply::Verified(verified),
                    Err(error) => Reply::Refused(error),
                };
                out.push(Action::Reply(token, reply));
            }
            Request::EndTransaction {
                transactional_id,
                producer,
                result,
            } => self.end(now, token, (transactional_id, producer), result, out),
            Request::Describe(id) => out.push(Action::Reply(token, self.describe(&id))),
            Request::List(filter, after) => {
                let page = self.list(now, &filter, after.as_deref());
                out.push(Action::Reply(token, Reply::Listed(page)));
            }
        }
    }

    /// Handles the result of [`Effect::ProducerId`].
    pub fn on_producer_id(
        &mut self,
        now: Now,
        token: Token,
        given: Result<ProducerId, ErrorCode>,
        out: &mut Out,
    ) {
        let Some(asked) = self.initialising.remove(&token) else {
            return; // The partition was unloaded meanwhile, and the request was completed.
        };
        match given {
            Ok(fresh) => self.initialise(now, token, asked, Some(fresh), out),
            Err(error) => refuse(token, error, out),
        }
    }

    fn initialise(
        &mut self,
        now: Now,
        token: Token,
        asked: PendingInit,
        fresh: Option<ProducerId>,
        out: &mut Out,
    ) {
        let timeout_ms = asked.timeout_ms;
        let id = asked.transactional_id.clone();
        if let (None, Some(fresh)) = (self.transactions.get(&id), fresh) {
            let new = Transaction::unused(fresh, timeout_ms, now);
            self.transactions.insert(id.clone(), new);
        }
        let Some(transaction) = self.transactions.get_mut(&id) else {
            return self.ask_producer_id(token, asked, out);
        };
        if transaction.pending.is_some() {
            return refuse(token, ErrorCode::ConcurrentTransactions, out);
        }
        let metadata = &transaction.metadata;
        let (to, then) = match metadata.initialised(asked.expected, timeout_ms, fresh, now) {
            Err(error) => return refuse(token, error, out),
            Ok(Initialised::NeedsProducerId) => return self.ask_producer_id(token, asked, out),
            Ok(Initialised::Next(to)) => (to, Then::Initialised(token)),
            Ok(Initialised::Fences) => {
                let to = transaction.fence(now);
                (to, Then::Decided(DecidedBy::Successor(token)))
            }
        };
        let to_make = Transition {
            transactional_id: id,
            to,
            then,
        };
        self.record(to_make, out);
    }

    fn ask_producer_id(&mut self, token: Token, asked: PendingInit, out: &mut Out) {
        self.initialising.insert(token, asked);
        out.push(Action::Effect(Effect::ProducerId(token)));
    }

    fn add_partitions(
        &mut self,
        now: Now,
        token: Token,
        (id, producer): (Arc<str>, Producer),
        partitions: BTreeSet<TopicPartition>,
        out: &mut Out,
    ) {
        let transaction = match self.of_producer(&id, producer) {
            Err(error) => return refuse(token, error, out),
            Ok(transaction) => transaction,
        };
        let metadata = &transaction.metadata;
        if transaction.pending.is_some() || metadata.result().is_some() {
            return refuse(token, ErrorCode::ConcurrentTransactions, out);
        }
        if metadata.state == State::Ongoing && partitions.is_subset(&metadata.partitions) {
            return out.push(Action::Reply(token, Reply::Done));
        }
        let to_make = Transition {
            to: metadata.with_partitions(partitions, now),
            transactional_id: id,
            then: Then::Added(token),
        };
        self.record(to_make, out);
    }

    /// Ignores a pending change, since the partition's log checks again.
    fn verify(
        &self,
        id: &str,
        producer: Producer,
        partitions: BTreeSet<TopicPartition>,
    ) -> Result<Vec<(TopicPartition, ErrorCode)>, ErrorCode> {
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
        now: Now,
        token: Token,
        (id, producer): (Arc<str>, Producer),
        result: TransactionResult,
        out: &mut Out,
    ) {
        let transaction = match self.of_producer(&id, producer) {
            Err(error) => return refuse(token, error, out),
            Ok(transaction) => transaction,
        };
        if transaction.pending.is_some() {
            return refuse(token, ErrorCode::ConcurrentTransactions, out);
        }
        let same = |done: TransactionResult| match done == result {
            true => Reply::Done,
            false => Reply::Refused(ErrorCode::InvalidTxnState),
        };
        let reply = match transaction.metadata.state {
            State::Ongoing => {
                let to_make = Transition {
                    to: transaction.metadata.decided(result, now),
                    transactional_id: id,
                    then: Then::Decided(DecidedBy::Producer(token)),
                };
                return self.record(to_make, out);
            }
            State::CompleteCommit => same(TransactionResult::Commit),
            State::CompleteAbort => same(TransactionResult::Abort),
            State::Empty => Reply::Refused(ErrorCode::InvalidTxnState),
            State::PrepareCommit | State::PrepareAbort => {
                unreachable!("decided transactions have pending markers")
            }
            State::Dead | State::PrepareEpochFence => unreachable!("these states are never stored"),
        };
        out.push(Action::Reply(token, reply));
    }

    /// Returns a transactional id if it belongs to this producer.
    fn of_producer(&self, id: &str, producer: Producer) -> Result<&Transaction, ErrorCode> {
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
    pub(super) fn abort_timed_out(&mut self, now: Now, id: &Arc<str>, out: &mut Out) {
        let transaction = self.transactions.get_mut(id).expect("an existing id");
        assert_eq!(transaction.pending, None::<Pending>);
        let to_make = Transition {
            to: transaction.fence(now),
            transactional_id: id.clone(),
            then: Then::Decided(DecidedBy::Timeout),
        };
        out.push(Action::Effect(Effect::TimedOut(id.clone())));
        self.record(to_make, out);
    }
}
