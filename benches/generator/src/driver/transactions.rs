//! The transactions of one producer. A thread of its own sends the requests to the coordinator, one at a time.
//!
//! A batch belongs to the transaction that is open when it is first sent. Once a transaction has lasted its time, new
//! batches wait, those in flight are completed, and it ends.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use client::CoordinatorType;
use protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use protocol::messages::end_txn::EndTxnRequest;
use protocol::messages::init_producer_id::InitProducerIdRequest;

use super::coordinator_client::{BenchCoordinatorClient, first_error};
use super::mailbox::{BenchClientMessage, BenchTransactionResponse};
use super::offset_ranges::BenchTimedOffsetRange;
use super::partition_ledger::BenchBatchOutcome;
use super::plan::BenchTransactionsPlan;
use super::record_accumulator::BenchRecordAccumulator;
use super::thread_services::{BenchLoadThreadServices, spawn};
use crate::Result;
use crate::clock::Nanos;

/// The default of `transaction.timeout.ms`. The planned duration of a transaction is added to it.
const TRANSACTION_TIMEOUT: Nanos = Nanos(60_000_000_000);

pub struct BenchProducerTransactions {
    plan: BenchTransactionsPlan,
    state: BenchTransactionState,
    is_adding_partitions: bool,
    /// The number of the current transaction, from 1.
    number: u32,
    /// The acknowledged batches of the current transaction, with their partitions.
    batches: Vec<(usize, BenchTimedOffsetRange)>,
    requests: Sender<BenchTransactionRequest>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BenchTransactionState {
    Idle,
    OpenUntil(Nanos),
    /// Waits for the batches in flight.
    Closed,
    Ending(BenchBatchOutcome),
}

enum BenchTransactionRequest {
    AddPartitions(Vec<usize>),
    End(BenchBatchOutcome),
}

impl BenchProducerTransactions {
    /// Starts the thread, which first requests the producer's id.
    pub fn start(
        plan: BenchTransactionsPlan,
        id: String,
        (topic, client): (usize, usize),
        services: &BenchLoadThreadServices,
    ) -> Result<Self> {
        let (requests, received) = channel();
        let (run, mailbox) = (Arc::clone(&services.run), services.mailbox().clone());
        spawn("bench-txn", move || {
            let respond = |it| mailbox.send_to_client(client, BenchClientMessage::Transaction(it));
            let of = CoordinatorType::Transaction;
            let mut coordinator = BenchCoordinatorClient::new(Arc::clone(&run), of, id.clone());
            let names = (id.as_str(), run.topics[topic].name.as_str());
            if let Err(error) = serve(&mut coordinator, names, plan, &received, respond) {
                run.errors.fail(error);
            }
        })?;
        Ok(Self {
            plan,
            state: BenchTransactionState::Idle,
            is_adding_partitions: false,
            number: 1,
            batches: Vec::new(),
            requests,
        })
    }

    /// Sends the next request if one is due, and returns when to call again. With `is_last` no batch is left.
    pub fn advance(
        &mut self,
        accumulator: &mut BenchRecordAccumulator,
        is_last: bool,
        now: Nanos,
    ) -> Nanos {
        use BenchTransactionState::{Closed, Ending, Idle, OpenUntil};
        if self.is_adding_partitions {
            return Nanos::NEVER;
        }
        let has_batches = !self.batches.is_empty() || accumulator.has_unresolved();
        if matches!(self.state, OpenUntil(end) if is_last || (now >= end && has_batches)) {
            accumulator.close_transaction();
            self.state = Closed;
        }
        match self.state {
            Idle | OpenUntil(_) => {
                let partitions = accumulator.take_awaiting_transaction();
                if !partitions.is_empty() {
                    self.is_adding_partitions = true;
                    self.request(BenchTransactionRequest::AddPartitions(partitions));
                }
            }
            Closed if !accumulator.has_unresolved() => {
                let outcome = match self.number.checked_rem(self.plan.abort_every) {
                    Some(0) => BenchBatchOutcome::Aborted,
                    _ => BenchBatchOutcome::Committed,
                };
                self.state = Ending(outcome);
                self.request(BenchTransactionRequest::End(outcome));
            }
            Closed | Ending(_) => {}
        }
        match self.state {
            OpenUntil(end) if end > now => end,
            _ => Nanos::NEVER,
        }
    }

    pub fn on_partitions_added(&mut self, now: Nanos) {
        self.is_adding_partitions = false;
        if self.state == BenchTransactionState::Idle {
            self.state = BenchTransactionState::OpenUntil(now.plus(self.plan.duration));
        }
    }

    pub fn on_acknowledged(&mut self, partition: usize, batch: BenchTimedOffsetRange) {
        self.batches.push((partition, batch));
    }

    /// Returns how the transaction ended, and its batches.
    pub fn on_ended(&mut self) -> (BenchBatchOutcome, Vec<(usize, BenchTimedOffsetRange)>) {
        let BenchTransactionState::Ending(outcome) = self.state else {
            unreachable!("a transaction ends only on request");
        };
        (self.state, self.number) = (BenchTransactionState::Idle, self.number.wrapping_add(1));
        (outcome, std::mem::take(&mut self.batches))
    }

    pub fn is_idle(&self) -> bool {
        self.state == BenchTransactionState::Idle && !self.is_adding_partitions
    }

    fn request(&self, request: BenchTransactionRequest) {
        // If the thread has ended, its error ends the run.
        let _ = self.requests.send(request);
    }
}

/// Serves a producer's requests until the producer is dropped, and then aborts its open transaction.
fn serve(
    coordinator: &mut BenchCoordinatorClient,
    (id, topic): (&str, &str),
    plan: BenchTransactionsPlan,
    requests: &Receiver<BenchTransactionRequest>,
    respond: impl Fn(BenchTransactionResponse),
) -> Result<()> {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: TRANSACTION_TIMEOUT.plus(plan.duration).millis() as i32,
        ..InitProducerIdRequest::default()
    };
    let identity = coordinator.call(&request, |it| it.error_code)?;
    let (producer_id, producer_epoch) = (identity.producer_id, identity.producer_epoch);
    respond(BenchTransactionResponse::Initialized(
        producer_id,
        producer_epoch,
    ));
    let end = |outcome| EndTxnRequest {
        transactional_id: id.into(),
        producer_id,
        producer_epoch,
        committed: outcome == BenchBatchOutcome::Committed,
    };
    let mut is_open = false;
    for request in requests {
        is_open = matches!(request, BenchTransactionRequest::AddPartitions(_));
        match request {
            BenchTransactionRequest::AddPartitions(partitions) => {
                let request = AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: id.into(),
                    v3_and_below_producer_id: producer_id,
                    v3_and_below_producer_epoch: producer_epoch,
                    v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                        name: topic.into(),
                        partitions: partitions.iter().map(|it| *it as i32).collect(),
                    }],
                    transactions: Vec::new(),
                };
                coordinator.call(&request, |response| {
                    let topics = response.results_by_topic_v3_and_below.iter();
                    let results = topics.flat_map(|it| &it.results_by_partition);
                    first_error(results.map(|it| it.partition_error_code))
                })?;
                respond(BenchTransactionResponse::PartitionsAdded(partitions));
            }
            BenchTransactionRequest::End(outcome) => {
                coordinator.call(&end(outcome), |it| it.error_code)?;
                respond(BenchTransactionResponse::Ended);
            }
        }
    }
    if is_open {
        // After an error, the transaction times out.
        let _ = coordinator.call(&end(BenchBatchOutcome::Aborted), |it| it.error_code);
    }
    Ok(())
}
