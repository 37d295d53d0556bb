//! The environment of the coordinator: its log, the partitions, the clients and the clock. Each
//! step runs a random action (`clients`, `effects`, `faults`); the checks are in `invariants`.

mod clients;
mod effects;
mod faults;
mod invariants;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use coordinator::state_machine::{
    CoordinatorAction, CoordinatorAppend, CoordinatorRecord, CoordinatorReplayBatchMetadata,
    CoordinatorRequestId, CoordinatorStateMachine, ProducerIdAndEpoch,
};
use coordinator::time::{CoordinatorMonotonicMs, CoordinatorTime};
use coordinator::transaction::{
    TransactionCoordinator, TransactionState, TransactionVersion, TxnCoordinatorEffect,
    TxnCoordinatorRequest, TxnCoordinatorResponse, TxnCoordinatorSettings, TxnMarkersToWrite,
    TxnTopicPartition,
};
use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs};
use protocol::records::transaction::{TransactionLogKey, TransactionLogValue};
use protocol::wire::{WireDecoder, WireEncoder};
use test_rng::Rng;

use crate::partition::{DataPartition, TransactionTag};
use crate::producer::{ProducerCall, TxnProducer};

const IDS: usize = 3;
const CLIENTS: usize = 5;
const PARTITIONS: usize = 4;
const TIMEOUT_MS: i32 = 3_000;
const CHECK_MS: i64 = 1_000;
const EXPIRATION_MS: i64 = 20_000;

/// Events that the schedules must cover.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CoverageEvent {
    Crash,
    ClockSet,
    Unload,
    AppendRejected,
    AppendInDoubt,
    MarkerFailed,
    MarkerOfAnotherTime,
    Committed,
    Aborted,
    Fenced,
    TimedOut,
    Expired,
    Written,
    WriteRejected,
    Deleted,
    NewProducerId,
    AskedTwice,
    LevelChanged,
    NextEpoch,
    NextProducerId,
}

impl CoverageEvent {
    pub const ALL: [CoverageEvent; 20] = [
        CoverageEvent::Crash,
        CoverageEvent::ClockSet,
        CoverageEvent::Unload,
        CoverageEvent::AppendRejected,
        CoverageEvent::AppendInDoubt,
        CoverageEvent::MarkerFailed,
        CoverageEvent::MarkerOfAnotherTime,
        CoverageEvent::Committed,
        CoverageEvent::Aborted,
        CoverageEvent::Fenced,
        CoverageEvent::TimedOut,
        CoverageEvent::Expired,
        CoverageEvent::Written,
        CoverageEvent::WriteRejected,
        CoverageEvent::Deleted,
        CoverageEvent::NewProducerId,
        CoverageEvent::AskedTwice,
        CoverageEvent::LevelChanged,
        CoverageEvent::NextEpoch,
        CoverageEvent::NextProducerId,
    ];
}

/// The recorded metadata of an id.
#[derive(Clone, PartialEq, Debug)]
struct RecordedTxnMetadata {
    producer: ProducerIdAndEpoch,
    state: TransactionState,
    partitions: BTreeSet<TxnTopicPartition>,
    started_ms: i64,
    /// The producer after a decided transaction.
    next: ProducerIdAndEpoch,
}

/// A verified batch that is not appended yet.
struct VerifiedBatch {
    client: usize,
    producer: ProducerIdAndEpoch,
    partition: usize,
    incarnation: u64,
    guard: Option<u64>,
    tag: TransactionTag,
}

pub struct TxnSimulation {
    rng: Rng,
    /// The true time; the machine gets the time of the node's clocks.
    now: TimestampMs,
    loaded_at: TimestampMs,
    /// Difference between the wall clock and the true time.
    wall_ahead_ms: i64,
    machine: TransactionCoordinator,
    level: TransactionVersion,
    coordinator_epoch: i32,
    log: Vec<CoordinatorRecord>,
    /// The recorded metadata of each id.
    recorded: BTreeMap<Arc<str>, RecordedTxnMetadata>,
    appends: VecDeque<CoordinatorAppend>,
    producer_ids: VecDeque<TxnCoordinatorEffect>,
    next_producer_id: i64,
    /// Pending markers, with the incarnations of the partitions when they were sent.
    markers: Vec<(TxnMarkersToWrite, [u64; PARTITIONS])>,
    /// Markers sent by an earlier coordinator.
    stray_markers: Vec<TxnMarkersToWrite>,
    clients: Vec<TxnProducer>,
    /// The waiting requests.
    in_flight: BTreeMap<CoordinatorRequestId, (usize, ProducerCall, TransactionTag)>,
    verifications: BTreeMap<CoordinatorRequestId, VerifiedBatch>,
    verified: Vec<VerifiedBatch>,
    next_token: u64,
    /// Duplicates of requests that may arrive late.
    duplicate_calls: Vec<(usize, ProducerCall)>,
    partitions: Vec<DataPartition>,
    /// The latest producer of each id.
    newest: BTreeMap<usize, ProducerIdAndEpoch>,
    /// The producers whose transactions were aborted under another epoch, by id.
    fenced: Vec<(Arc<str>, ProducerIdAndEpoch)>,
    /// Whether a client or the level has had version 2, with which an aborted producer may continue.
    has_version_2: bool,
    /// Expiry time of unused ids. In some schedules shorter than a transaction.
    id_expiration_ms: i64,
    /// The results that clients received for their transactions.
    reported: BTreeMap<TransactionTag, TransactionResult>,
    faults: bool,
    pub seen: BTreeMap<CoverageEvent, u64>,
}

fn settings(coordinator_epoch: i32, id_expiration_ms: i64) -> TxnCoordinatorSettings {
    TxnCoordinatorSettings {
        coordinator_epoch: LeaderEpoch(coordinator_epoch),
        timeout_ms_max: TIMEOUT_MS,
        id_expiration_ms,
        timed_out_check_interval_ms: CHECK_MS,
        expired_check_interval_ms: CHECK_MS,
        batch_bytes_max: 100,
    }
}

fn id_of(client: usize) -> usize {
    client % IDS
}

fn name(id: usize) -> Arc<str> {
    format!("id {id}").into()
}

fn topic_partition(index: usize) -> TxnTopicPartition {
    TxnTopicPartition {
        topic: if index.is_multiple_of(2) {
            "even"
        } else {
            "odd"
        }
        .into(),
        partition: PartitionIndex(index as i32),
    }
}

impl TxnSimulation {
    pub fn new(seed: u64) -> Self {
        let mut partitions: Vec<DataPartition> = Vec::new();
        partitions.resize_with(PARTITIONS, DataPartition::default);
        partitions.iter_mut().for_each(DataPartition::create);
        let mut clients = Vec::new();
        clients.resize_with(CLIENTS, TxnProducer::default);
        // A third of the schedules has only old clients, a third both kinds, a third only new ones.
        for (at, client) in clients.iter_mut().enumerate() {
            if seed % 3 == 2 || (seed % 3 == 1 && at % 2 == 1) {
                client.version = TransactionVersion::V2;
            }
        }
        let id_expiration_ms = match seed % 8 {
            0 => i64::from(TIMEOUT_MS) / 2,
            _ => EXPIRATION_MS,
        };
        let mut simulation = TxnSimulation {
            rng: Rng::scrambled(seed),
            now: TimestampMs(1_000_000),
            loaded_at: TimestampMs(1_000_000),
            wall_ahead_ms: 0,
            machine: TransactionCoordinator::new(settings(0, id_expiration_ms)),
            level: TransactionVersion::of_level((seed / 3 % 3) as i16),
            coordinator_epoch: 0,
            log: Vec::new(),
            recorded: BTreeMap::new(),
            appends: VecDeque::new(),
            producer_ids: VecDeque::new(),
            next_producer_id: 0,
            markers: Vec::new(),
            stray_markers: Vec::new(),
            clients,
            in_flight: BTreeMap::new(),
            verifications: BTreeMap::new(),
            verified: Vec::new(),
            next_token: 0,
            duplicate_calls: Vec::new(),
            partitions,
            newest: BTreeMap::new(),
            fenced: Vec::new(),
            has_version_2: !seed.is_multiple_of(3),
            id_expiration_ms,
            reported: BTreeMap::new(),
            faults: true,
            seen: BTreeMap::new(),
        };
        simulation.load();
        simulation
    }

    fn note(&mut self, event: CoverageEvent) {
        *self.seen.entry(event).or_default() += 1;
    }

    pub fn run(&mut self, steps: u32) {
        for _ in 0..steps {
            self.step();
        }
    }

    fn step(&mut self) {
        match self.rng.below(1_000) {
            0..=2 => self.crash(),
            3..=4 => self.unload(),
            5..=6 => self.delete_or_create(),
            660..=662 => self.set_clock(),
            663..=665 => self.change_level(),
            7..=8 | 666..=682 => self.exhaust_an_epoch(),
            9 => self.pass(EXPIRATION_MS + 1),
            10..=14 => self.pass(i64::from(TIMEOUT_MS)),
            15..=49 => {
                let ms = self.rng.below(100);
                self.pass(ms as i64);
            }
            50..=379 => self.end_an_append(),
            380..=449 => self.complete_markers(),
            450..=499 => self.give_a_producer_id(),
            500..=599 => self.write_what_was_verified(),
            600..=629 => self.deliver_a_stray_marker(),
            630..=639 => self.give_up_waiting(),
            640..=654 => self.deliver_duplicate_request(),
            _ => self.send_client_request(),
        }
    }

    /// Ends the schedule without faults and new requests, and checks that all transactions end.
    pub fn come_to_an_end(&mut self) {
        self.faults = false;
        for _ in 0..20 {
            self.settle();
            self.pass(CHECK_MS);
        }
        self.settle();
        self.require_that_no_request_waits();
        self.require_that_nothing_is_open();
        self.require_that_every_id_can_be_used();
        self.require_results_to_match_the_data();
    }

    fn settle(&mut self) {
        loop {
            while !self.appends.is_empty() || !self.producer_ids.is_empty() {
                self.end_an_append();
                self.give_a_producer_id();
            }
            if self.markers.is_empty() {
                return;
            }
            self.complete_markers();
        }
    }

    fn call(
        &mut self,
        call: impl FnOnce(
            &mut TransactionCoordinator,
            &mut Vec<CoordinatorAction<TransactionCoordinator>>,
        ),
    ) {
        let mut out = Vec::new();
        self.machine.set_level(self.level);
        self.has_version_2 |= self.level.bumps_epoch();
        call(&mut self.machine, &mut out);
        for action in out {
            match action {
                CoordinatorAction::Response(token, response) => self.responded(token, response),
                CoordinatorAction::Append(append) => {
                    assert!(!append.records.is_empty());
                    self.appends.push_back(append);
                }
                CoordinatorAction::Effect(
                    effect @ (TxnCoordinatorEffect::ProducerId(_)
                    | TxnCoordinatorEffect::NextProducerId(_)),
                ) => self.producer_ids.push_back(effect),
                CoordinatorAction::Effect(TxnCoordinatorEffect::TimedOut(_)) => {}
                CoordinatorAction::Effect(TxnCoordinatorEffect::WriteMarkers(markers)) => {
                    self.require_a_recorded_decision(&markers);
                    let incarnations = self.incarnations();
                    self.markers.push((markers, incarnations));
                }
            }
        }
    }

    /// The time of the node's clocks.
    fn clock(&self) -> CoordinatorTime {
        CoordinatorTime {
            wall: self.now + self.wall_ahead_ms,
            elapsed: CoordinatorMonotonicMs(self.now - self.loaded_at),
        }
    }

    fn pass(&mut self, ms: i64) {
        let end = self.now + ms;
        loop {
            let due = self.machine.next_deadline().map(|at| self.loaded_at + at.0);
            let due = due.filter(|at| *at <= end);
            self.now = due.map_or(end, |at| at.max(self.now));
            let Some(at) = due else { return };
            let now = self.clock();
            let sent = self.markers.len() + self.appends.len();
            self.call(|machine, out| machine.on_time(now, out));
            if self.markers.len() + self.appends.len() > sent {
                self.note(CoverageEvent::TimedOut);
            }
            let next = self.machine.next_deadline();
            let next = next.map(|at| self.loaded_at + at.0);
            assert!(next.is_none_or(|next| next > at), "deadlines advance");
        }
    }

    fn load(&mut self) {
        self.coordinator_epoch += 1;
        self.loaded_at = self.now;
        self.machine =
            TransactionCoordinator::new(settings(self.coordinator_epoch, self.id_expiration_ms));
        let origin = CoordinatorReplayBatchMetadata {
            producer: None,
            timestamp: self.clock().wall,
        };
        self.recorded.clear();
        for offset in 0..self.log.len() {
            let record = self.log[offset].clone();
            let (key, value) = (&record.key, record.value.as_deref());
            let offset = Offset(offset as i64);
            self.machine.replay(&origin, offset, key, value).unwrap();
            self.learn(&record);
        }
        let now = self.clock();
        self.call(|machine, out| machine.on_loaded(now, out));
    }

    fn incarnations(&self) -> [u64; PARTITIONS] {
        std::array::from_fn(|at| self.partitions[at].incarnation)
    }
}

fn key(bytes: &[u8]) -> Arc<str> {
    let key = TransactionLogKey::decode(&mut WireDecoder::new(&bytes[2..]), 0).unwrap();
    key.transactional_id.as_ref().into()
}
