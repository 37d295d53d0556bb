//! The response to each request in each state, as in Kafka.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::batch::control::TransactionResult;
use protocol::batch::control::TransactionResult::{Abort, Commit};
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs};

use super::TransactionVersion::{V0, V2};
use super::{
    ListTransactionsFilter, TransactionCoordinator, TransactionState, TxnCoordinatorEffect,
    TxnCoordinatorRequest, TxnCoordinatorResponse, TxnCoordinatorSettings, TxnMarkersToWrite,
    TxnTopicPartition,
};
use crate::state_machine::{
    CoordinatorAction, CoordinatorAppend, CoordinatorRecord, CoordinatorReplayBatchMetadata,
    CoordinatorRequestId, CoordinatorStateMachine, ProducerIdAndEpoch,
};
use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};

const TIMEOUT_MS: i32 = 60_000;
const CHECK_MS: i64 = 10_000;
const EXPIRATION_MS: i64 = 1_000_000;

fn settings() -> TxnCoordinatorSettings {
    TxnCoordinatorSettings {
        coordinator_epoch: LeaderEpoch(5),
        timeout_ms_max: 900_000,
        id_expiration_ms: EXPIRATION_MS,
        timed_out_check_interval_ms: CHECK_MS,
        expired_check_interval_ms: 100_000,
        batch_bytes_max: 1_000,
    }
}

/// A coordinator whose appends are finished by the test, and its log.
struct Harness {
    machine: TransactionCoordinator,
    now: CoordinatorTime,
    next_token: u64,
    next_producer_id: i64,
    responses: Vec<(CoordinatorRequestId, TxnCoordinatorResponse)>,
    appends: Vec<CoordinatorAppend>,
    markers: Vec<TxnMarkersToWrite>,
    log: Vec<CoordinatorRecord>,
}

impl Harness {
    fn new() -> Self {
        Self::with_log(Vec::new())
    }

    fn with_log(log: Vec<CoordinatorRecord>) -> Self {
        let mut harness = Harness {
            machine: TransactionCoordinator::new(settings()),
            now: CoordinatorTime {
                wall: TimestampMs(1_000_000_000),
                elapsed: CoordinatorMonotonicMs(0),
            },
            next_token: 0,
            next_producer_id: 1_000,
            responses: Vec::new(),
            appends: Vec::new(),
            markers: Vec::new(),
            log,
        };
        let origin = CoordinatorReplayBatchMetadata {
            producer: None,
            timestamp: harness.now.wall,
        };
        for (offset, record) in harness.log.iter().enumerate() {
            let value = record.value.as_deref();
            let replayed =
                harness
                    .machine
                    .replay(&origin, Offset(offset as i64), &record.key, value);
            replayed.unwrap();
        }
        let now = harness.now;
        harness.call(|machine, out| machine.on_loaded(now, out));
        harness
    }

    fn call(
        &mut self,
        call: impl FnOnce(
            &mut TransactionCoordinator,
            &mut Vec<CoordinatorAction<TransactionCoordinator>>,
        ),
    ) {
        let mut out = Vec::new();
        call(&mut self.machine, &mut out);
        self.take(out);
    }

    fn take(&mut self, actions: Vec<CoordinatorAction<TransactionCoordinator>>) {
        for action in actions {
            match action {
                CoordinatorAction::Response(token, response) => {
                    self.responses.push((token, response))
                }
                CoordinatorAction::Append(append) => self.appends.push(append),
                CoordinatorAction::Effect(TxnCoordinatorEffect::TimedOut(_)) => {}
                CoordinatorAction::Effect(TxnCoordinatorEffect::WriteMarkers(markers)) => {
                    self.markers.push(markers)
                }
                CoordinatorAction::Effect(TxnCoordinatorEffect::NextProducerId(id)) => {
                    let (now, next) = (self.now, ProducerId(self.next_producer_id));
                    self.next_producer_id += 1;
                    self.call(|machine, out| machine.on_next_producer_id(now, id, Ok(next), out));
                }
                CoordinatorAction::Effect(TxnCoordinatorEffect::ProducerId(token)) => {
                    let (now, id) = (self.now, ProducerId(self.next_producer_id));
                    self.next_producer_id += 1;
                    let mut out = Vec::new();
                    self.machine.on_producer_id(now, token, Ok(id), &mut out);
                    self.take(out);
                }
            }
        }
    }

    /// Sends a request, whose response may come later.
    fn ask(&mut self, request: TxnCoordinatorRequest) -> CoordinatorRequestId {
        let (now, token) = (self.now, CoordinatorRequestId(self.next_token));
        self.next_token += 1;
        self.call(|machine, out| machine.on_request(now, token, request, out));
        token
    }

    fn response_to(&mut self, token: CoordinatorRequestId) -> Option<TxnCoordinatorResponse> {
        let at = self.responses.iter().position(|(of, _)| *of == token)?;
        Some(self.responses.swap_remove(at).1)
    }

    /// Finishes the oldest append.
    fn appended(&mut self, result: Result<(), ErrorCode>) {
        let append = self.appends.remove(0);
        let (now, offset) = (self.now, Offset(self.log.len() as i64));
        if result.is_ok() {
            self.log.extend(append.records);
        }
        let result = result.map(|()| offset);
        self.call(|machine, out| machine.on_appended(now, append.write, result, out));
    }

    /// Finishes the oldest attempt to write markers.
    fn marked(&mut self, error: ErrorCode) -> TxnMarkersToWrite {
        let markers = self.markers.remove(0);
        let now = self.now;
        let results = markers.partitions.iter().map(|to| (to.clone(), error));
        let results = results.collect();
        self.call(|machine, out| machine.on_markers(now, markers.id, results, out));
        markers
    }

    /// Sends a request, and lets all appends and markers succeed.
    fn done(&mut self, request: TxnCoordinatorRequest) -> TxnCoordinatorResponse {
        let token = self.ask(request);
        self.settle();
        self.response_to(token).expect("completed")
    }

    fn settle(&mut self) {
        while !self.appends.is_empty() || !self.markers.is_empty() {
            while !self.appends.is_empty() {
                self.appended(Ok(()));
            }
            while !self.markers.is_empty() {
                self.marked(ErrorCode::None);
            }
        }
    }

    fn later(&mut self, ms: i64) {
        self.now += ms;
        let now = self.now;
        self.call(|machine, out| machine.on_time(now, out));
    }

    fn init(&mut self, expected: Option<ProducerIdAndEpoch>) -> TxnCoordinatorResponse {
        self.done(init(expected))
    }

    /// A producer of "id", of a new coordinator or the next one.
    fn producer(&mut self) -> ProducerIdAndEpoch {
        match self.init(None) {
            TxnCoordinatorResponse::Producer(producer) => producer,
            other => panic!("{other:?}"),
        }
    }

    /// A producer with a transaction.
    fn ongoing(&mut self) -> ProducerIdAndEpoch {
        let producer = self.producer();
        assert_eq!(self.done(add(producer, &[0])), TxnCoordinatorResponse::Done);
        producer
    }

    fn state(&mut self) -> TransactionState {
        match self.done(TxnCoordinatorRequest::Describe("id".into())) {
            TxnCoordinatorResponse::Described(of) => {
                TransactionState::of_name(&of.transaction_state).unwrap()
            }
            other => panic!("{other:?}"),
        }
    }

    /// A coordinator that loads this one's log.
    fn reloaded(&self) -> Harness {
        let mut harness = Harness::with_log(self.log.clone());
        harness.machine.set_level(self.machine.level);
        harness.now.wall = self.now.wall;
        harness.next_producer_id = self.next_producer_id;
        harness
    }

    /// A producer with the last assignable epoch.
    fn exhausted(&mut self) -> ProducerIdAndEpoch {
        let producer = self.producer();
        let metadata = &mut self.machine.transactions.get_mut("id").unwrap().metadata;
        metadata.producer.epoch = ProducerEpoch(i16::MAX - 2);
        assert_eq!(producer.epoch, ProducerEpoch(0));
        self.producer()
    }
}

fn rejected(error: ErrorCode) -> TxnCoordinatorResponse {
    TxnCoordinatorResponse::Rejected(error)
}

fn init(expected: Option<ProducerIdAndEpoch>) -> TxnCoordinatorRequest {
    init_with(expected, TIMEOUT_MS)
}

fn init_with(expected: Option<ProducerIdAndEpoch>, timeout_ms: i32) -> TxnCoordinatorRequest {
    TxnCoordinatorRequest::InitProducerId {
        transactional_id: "id".into(),
        timeout_ms,
        expected,
    }
}

fn partitions(indexes: &[i32]) -> BTreeSet<TxnTopicPartition> {
    let topic: Arc<str> = "topic".into();
    let named = indexes.iter().map(|index| TxnTopicPartition {
        topic: topic.clone(),
        partition: PartitionIndex(*index),
    });
    named.collect()
}

fn add(producer: ProducerIdAndEpoch, indexes: &[i32]) -> TxnCoordinatorRequest {
    TxnCoordinatorRequest::AddPartitions {
        version: V0,
        wait_ms_max: 0,
        transactional_id: "id".into(),
        producer,
        partitions: partitions(indexes),
    }
}

fn verify(producer: ProducerIdAndEpoch, indexes: &[i32]) -> TxnCoordinatorRequest {
    TxnCoordinatorRequest::VerifyPartitions {
        transactional_id: "id".into(),
        producer,
        partitions: partitions(indexes),
    }
}

fn end(producer: ProducerIdAndEpoch, result: TransactionResult) -> TxnCoordinatorRequest {
    TxnCoordinatorRequest::EndTransaction {
        transactional_id: "id".into(),
        producer,
        result,
        version: V0,
    }
}

fn with_epoch(producer: ProducerIdAndEpoch, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        epoch: ProducerEpoch(epoch),
        ..producer
    }
}

mod add_partitions;
mod end_txn;
mod init_producer_id;
mod timeouts;
mod version_2;
