//! All transactional ids of one partition of `__transaction_state`, the appends in flight, and the
//! waiting requests.
//!
//! Invariants: an id has at most one pending change; metadata takes effect once its record is in
//! the log; a record that may be in the log although its append failed is appended again until that
//! succeeds, so that the log never contradicts the state in memory.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::Offset;

use super::end::Ending;
use super::held::HeldRequests;
use super::metadata::{PendingTxnOperationKind, TransactionMetadata, TransactionalIdEntry};
use super::requests::InitAwaitingProducerId;
use super::state::TransactionState;
use super::timers::TxnCoordinatorTimers;
use super::{
    TransactionVersion, TxnCoordinatorRequest, TxnCoordinatorResponse, TxnCoordinatorSettings,
    TxnMarkerWriteAttemptId, record,
};
use crate::state_machine::{
    CoordinatorAction, CoordinatorAppend, CoordinatorRecord, CoordinatorReplayBatchMetadata,
    CoordinatorReplayError, CoordinatorRequestId, CoordinatorStateMachine, CoordinatorWriteId,
    ProducerIdAndEpoch,
};
use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};

pub(super) type TxnActions = Vec<CoordinatorAction<TransactionCoordinator>>;

/// The transaction coordinator of one partition. Created for each load.
#[derive(Debug)]
pub struct TransactionCoordinator {
    pub(super) settings: TxnCoordinatorSettings,
    /// The level of `transaction.version`.
    pub(super) level: TransactionVersion,
    /// Ordered, so that operations on all ids are deterministic.
    pub(super) transactions: BTreeMap<Arc<str>, TransactionalIdEntry>,
    /// The ids with an open transaction, which may time out. Usually few.
    pub(super) ongoing: BTreeSet<Arc<str>>,
    /// Appends in flight.
    writes: HashMap<CoordinatorWriteId, PendingTxnWrite>,
    /// Requests that wait for a producer id.
    pub(super) initialising: HashMap<CoordinatorRequestId, InitAwaitingProducerId>,
    /// Ends of transactions that wait for the next producer id.
    pub(super) ending: HashMap<Arc<str>, Ending>,
    pub(super) held: HeldRequests,
    /// Markers being written, with the id of their transaction.
    pub(super) marking: HashMap<TxnMarkerWriteAttemptId, Arc<str>>,
    pub(super) timers: TxnCoordinatorTimers,
    next_id: u64,
}

/// The purpose of an append.
#[derive(Debug)]
pub(super) enum PendingTxnWrite {
    /// The next metadata of an id.
    TransactionMetadata(TxnTransition),
    /// Tombstones of these ids.
    Tombstones(Vec<Arc<str>>),
    /// The same, but an earlier attempt may have succeeded.
    TombstonesInDoubt(Vec<Arc<str>>),
}

/// A change of an id's metadata.
#[derive(Clone, Debug)]
pub(super) struct TxnTransition {
    pub(super) transactional_id: Arc<str>,
    pub(super) to: TransactionMetadata,
    pub(super) then: ActionAfterTxnTransition,
}

/// The next step after a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ActionAfterTxnTransition {
    /// Respond to InitProducerId.
    Initialised(CoordinatorRequestId),
    /// Respond to AddPartitionsToTxn or AddOffsetsToTxn.
    Added(CoordinatorRequestId),
    /// Respond to the request that decided the end, and write markers.
    Decided(TxnEndCause),
    /// Nothing: the transaction is completed.
    Completed,
    /// Nothing: the request was already completed.
    Nothing,
}

/// The cause of a decision to end a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TxnEndCause {
    /// A request of its producer.
    Producer(CoordinatorRequestId),
    /// The next producer's InitProducerId, which must be repeated.
    Successor(CoordinatorRequestId),
    /// A retry of a decision whose request was already completed.
    Retry,
    /// The timeout, which fences the producer.
    Timeout,
}

impl TransactionCoordinator {
    /// A coordinator without ids.
    #[must_use]
    pub fn new(settings: TxnCoordinatorSettings) -> Self {
        Self {
            settings,
            level: TransactionVersion::V0,
            transactions: BTreeMap::new(),
            ongoing: BTreeSet::new(),
            writes: HashMap::new(),
            initialising: HashMap::new(),
            ending: HashMap::new(),
            held: HeldRequests::default(),
            marking: HashMap::new(),
            timers: TxnCoordinatorTimers::default(),
            next_id: 0,
        }
    }

    /// Sets the level of `transaction.version`, at any time. It decides the version of further records, and the
    /// rules of the coordinator's own aborts.
    pub fn set_level(&mut self, level: TransactionVersion) {
        self.level = level;
    }

    /// Starts to record a change.
    pub(super) fn record(
        &mut self,
        transactional_id: Arc<str>,
        to: TransactionMetadata,
        then: ActionAfterTxnTransition,
        out: &mut TxnActions,
    ) {
        self.existing(&transactional_id).begin_write(&to);
        let transition = TxnTransition {
            transactional_id,
            to,
            then,
        };
        self.append(PendingTxnWrite::TransactionMetadata(transition), out);
    }

    pub(super) fn existing(&mut self, id: &str) -> &mut TransactionalIdEntry {
        let transaction = self.transactions.get_mut(id);
        transaction.expect("only existing ids change")
    }

    pub(super) fn append(&mut self, makes: PendingTxnWrite, out: &mut TxnActions) {
        let write = CoordinatorWriteId(self.next_id());
        let records = makes.records(self.level);
        self.writes.insert(write, makes);
        out.push(CoordinatorAction::Append(CoordinatorAppend {
            write,
            records,
            producer: None,
        }));
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    fn recorded(&mut self, now: CoordinatorTime, made: TxnTransition, out: &mut TxnActions) {
        let (id, producer) = (made.transactional_id, made.to.next_producer());
        let bumps_epoch = made.to.version.bumps_epoch();
        match made.to.state {
            TransactionState::Ongoing => self.ongoing.insert(id.clone()),
            _ => self.ongoing.remove(&id),
        };
        let transaction = self.existing(&id);
        let expected = Some(PendingTxnOperationKind::Write);
        assert_eq!(transaction.pending, expected, "the pending change of {id}");
        transaction.metadata = made.to;
        transaction.pending = None;
        match made.then {
            ActionAfterTxnTransition::Initialised(token) => {
                respond(token, TxnCoordinatorResponse::Producer(producer), out)
            }
            ActionAfterTxnTransition::Added(token) => {
                respond(token, TxnCoordinatorResponse::Done, out)
            }
            ActionAfterTxnTransition::Completed => transaction.failed_fence = false,
            ActionAfterTxnTransition::Nothing => {}
            ActionAfterTxnTransition::Decided(by) => {
                match by {
                    TxnEndCause::Producer(token) if bumps_epoch => {
                        respond(token, TxnCoordinatorResponse::Producer(producer), out)
                    }
                    TxnEndCause::Producer(token) => {
                        respond(token, TxnCoordinatorResponse::Done, out)
                    }
                    TxnEndCause::Successor(token) => {
                        reject(token, ErrorCode::ConcurrentTransactions, out);
                    }
                    TxnEndCause::Retry | TxnEndCause::Timeout => {}
                }
                return self.send_markers(now, &id, out);
            }
        }
        self.release(now, &id, out);
    }

    fn not_recorded(
        &mut self,
        now: CoordinatorTime,
        mut failed: TxnTransition,
        error: ErrorCode,
        out: &mut TxnActions,
    ) {
        if let Some(token) = failed.then.token() {
            reject(token, client_error(error), out);
        }
        if failed.then.is_certain() || may_be_stored(error) {
            failed.then = match failed.then {
                ActionAfterTxnTransition::Initialised(_)
                | ActionAfterTxnTransition::Added(_)
                | ActionAfterTxnTransition::Nothing => ActionAfterTxnTransition::Nothing,
                ActionAfterTxnTransition::Decided(_) => {
                    ActionAfterTxnTransition::Decided(TxnEndCause::Retry)
                }
                ActionAfterTxnTransition::Completed => ActionAfterTxnTransition::Completed,
            };
            let write = PendingTxnWrite::TransactionMetadata(failed);
            return self.timers.write_later(now, write);
        }
        let transaction = self.existing(&failed.transactional_id);
        transaction.pending = None;
        if let ActionAfterTxnTransition::Decided(by) = failed.then {
            transaction.failed_fence |= by.fences() && !failed.to.version.bumps_epoch();
        }
        self.release(now, &failed.transactional_id, out);
    }

    fn forgotten(
        &mut self,
        now: CoordinatorTime,
        ids: &[Arc<str>],
        result: Result<Offset, ErrorCode>,
        out: &mut TxnActions,
    ) {
        for id in ids {
            if result.is_ok() {
                self.transactions.remove(id);
            } else if let Some(transaction) = self.transactions.get_mut(id) {
                transaction.pending = None;
            }
            self.release(now, id, out);
        }
    }
}

impl CoordinatorStateMachine for TransactionCoordinator {
    type Request = TxnCoordinatorRequest;
    type Response = TxnCoordinatorResponse;
    type Effect = super::TxnCoordinatorEffect;

    fn replay(
        &mut self,
        _origin: &CoordinatorReplayBatchMetadata,
        _offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), CoordinatorReplayError> {
        match record::decode(key, value)? {
            (id, None) => self.transactions.remove(&id),
            (id, Some(transaction)) => self.transactions.insert(id, transaction),
        };
        Ok(())
    }

    /// This log has no transactional records.
    fn replay_marker(&mut self, _: ProducerIdAndEpoch, _: TransactionResult, _: Offset) {}

    fn on_loaded(&mut self, now: CoordinatorTime, out: &mut TxnActions) {
        self.timers.start(now, &self.settings);
        let all = self.transactions.iter();
        let ongoing = all.filter(|(_, of)| of.metadata.state == TransactionState::Ongoing);
        self.ongoing = ongoing.map(|(id, _)| id.clone()).collect();
        let decided = |(id, of): (&Arc<str>, &TransactionalIdEntry)| {
            of.metadata.result().is_some().then(|| id.clone())
        };
        let decided: Vec<_> = self.transactions.iter().filter_map(decided).collect();
        for id in decided {
            self.send_markers(now, &id, out);
        }
    }

    fn on_request(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: TxnCoordinatorRequest,
        out: &mut TxnActions,
    ) {
        self.serve(now, token, request, out);
    }

    fn on_appended(
        &mut self,
        now: CoordinatorTime,
        write: CoordinatorWriteId,
        result: Result<Offset, ErrorCode>,
        out: &mut TxnActions,
    ) {
        use PendingTxnWrite::{Tombstones, TombstonesInDoubt, TransactionMetadata};
        let write = self.writes.remove(&write);
        match (write.expect("each append is finished once"), result) {
            (TransactionMetadata(made), Ok(_)) => self.recorded(now, made, out),
            (TransactionMetadata(failed), Err(error)) => self.not_recorded(now, failed, error, out),
            (Tombstones(ids), Err(error)) if may_be_stored(error) => {
                self.timers.write_later(now, TombstonesInDoubt(ids))
            }
            (write @ TombstonesInDoubt(_), Err(_)) => self.timers.write_later(now, write),
            (Tombstones(ids) | TombstonesInDoubt(ids), result) => {
                self.forgotten(now, &ids, result, out)
            }
        }
    }

    fn on_time(&mut self, now: CoordinatorTime, out: &mut TxnActions) {
        self.on_timers(now, out);
    }

    fn next_deadline(&self) -> Option<CoordinatorMonotonicMs> {
        let timer = self.timers.next_deadline(!self.transactions.is_empty());
        timer.into_iter().chain(self.held.next_deadline()).min()
    }

    fn on_unload(&mut self, out: &mut TxnActions) {
        let tokens = self.writes.values().filter_map(|write| match write {
            PendingTxnWrite::TransactionMetadata(under_way) => under_way.then.token(),
            PendingTxnWrite::Tombstones(_) | PendingTxnWrite::TombstonesInDoubt(_) => None,
        });
        let mut tokens: Vec<_> = tokens.chain(self.initialising.keys().copied()).collect();
        tokens.extend(self.ending.values().filter_map(|it| it.cause.token()));
        tokens.extend(self.held.tokens());
        tokens.sort_unstable();
        for token in tokens {
            reject(token, ErrorCode::NotCoordinator, out);
        }
        *self = Self::new(self.settings.clone());
    }
}

impl PendingTxnWrite {
    fn records(&self, level: TransactionVersion) -> Vec<CoordinatorRecord> {
        match self {
            Self::TransactionMetadata(to_make) => {
                vec![record::of(&to_make.transactional_id, &to_make.to, level)]
            }
            Self::Tombstones(ids) | Self::TombstonesInDoubt(ids) => {
                ids.iter().map(|id| record::tombstone(id)).collect()
            }
        }
    }
}

impl ActionAfterTxnTransition {
    /// The waiting request.
    fn token(self) -> Option<CoordinatorRequestId> {
        match self {
            Self::Initialised(token) | Self::Added(token) => Some(token),
            Self::Decided(cause) => cause.token(),
            Self::Completed | Self::Nothing => None,
        }
    }

    /// Whether the change must be made: it cannot be undone, or an earlier attempt may have
    /// succeeded.
    fn is_certain(self) -> bool {
        matches!(
            self,
            Self::Completed | Self::Nothing | Self::Decided(TxnEndCause::Retry)
        )
    }
}

impl TxnEndCause {
    /// The waiting request.
    pub(super) fn token(self) -> Option<CoordinatorRequestId> {
        match self {
            Self::Producer(token) | Self::Successor(token) => Some(token),
            Self::Retry | Self::Timeout => None,
        }
    }

    /// Whether the producer gets a new epoch.
    fn fences(self) -> bool {
        matches!(self, TxnEndCause::Successor(_) | TxnEndCause::Timeout)
    }
}

pub(super) fn reject(token: CoordinatorRequestId, error: ErrorCode, out: &mut TxnActions) {
    respond(token, TxnCoordinatorResponse::Rejected(error), out);
}

pub(super) fn respond(
    token: CoordinatorRequestId,
    response: TxnCoordinatorResponse,
    out: &mut TxnActions,
) {
    out.push(CoordinatorAction::Response(token, response));
}

/// Whether the records may be in the log, now or later, although the append failed.
fn may_be_stored(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend
    )
}

/// The error code for clients after a failed append.
fn client_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => ErrorCode::UnknownServerError,
        other => other,
    }
}
