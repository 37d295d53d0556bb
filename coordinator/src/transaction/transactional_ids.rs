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

use super::metadata::{Pending, Transaction, TransactionMetadata};
use super::requests::PendingInit;
use super::state::State;
use super::timers::Timers;
use super::{MarkersId, Reply, Request, Settings, record};
use crate::machine::{
    Action, Append, BatchOrigin, Machine, Producer, Record, ReplayError, Token, WriteId,
};
use crate::time::{ElapsedMs, Now};

/// The resulting actions.
pub(super) type Out = Vec<Action<Coordinator>>;

/// The transaction coordinator of one partition. Created for each load.
#[derive(Debug)]
pub struct Coordinator {
    pub(super) settings: Settings,
    /// Ordered, so that operations on all ids are deterministic.
    pub(super) transactions: BTreeMap<Arc<str>, Transaction>,
    /// The ids with an open transaction, which may time out. Usually few.
    pub(super) ongoing: BTreeSet<Arc<str>>,
    /// Appends in flight.
    writes: HashMap<WriteId, Write>,
    /// Requests that wait for a producer id.
    pub(super) initialising: HashMap<Token, PendingInit>,
    /// Markers being written, with the id of their transaction.
    pub(super) marking: HashMap<MarkersId, Arc<str>>,
    pub(super) timers: Timers,
    next_id: u64,
}

/// The purpose of an append.
#[derive(Debug)]
pub(super) enum Write {
    /// The next metadata of an id.
    TransactionMetadata(Transition),
    /// Tombstones of these ids.
    Tombstones(Vec<Arc<str>>),
    /// The same, but an earlier attempt may have succeeded.
    TombstonesInDoubt(Vec<Arc<str>>),
}

/// A change of an id's metadata.
#[derive(Clone, Debug)]
pub(super) struct Transition {
    pub(super) transactional_id: Arc<str>,
    pub(super) to: TransactionMetadata,
    pub(super) then: Then,
}

/// The next step after a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Then {
    /// Respond to InitProducerId.
    Initialised(Token),
    /// Respond to AddPartitionsToTxn or AddOffsetsToTxn.
    Added(Token),
    /// Respond to the request that decided the end, and write markers.
    Decided(DecidedBy),
    /// Nothing: the transaction is completed.
    Completed,
    /// Nothing: the request was already completed.
    Nothing,
}

/// The cause of a decision to end a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DecidedBy {
    /// A request of its producer.
    Producer(Token),
    /// The next producer's InitProducerId, which must be repeated.
    Successor(Token),
    /// A retry of a decision whose request was already completed.
    Retry,
    /// The timeout, which fences the producer.
    Timeout,
}

impl Coordinator {
    /// A coordinator without ids.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            transactions: BTreeMap::new(),
            ongoing: BTreeSet::new(),
            writes: HashMap::new(),
            initialising: HashMap::new(),
            marking: HashMap::new(),
            timers: Timers::default(),
            next_id: 0,
        }
    }

    /// Starts to record a change.
    pub(super) fn record(&mut self, to_make: Transition, out: &mut Out) {
        let id = &to_make.transactional_id;
        let transaction = self
            .transactions
            .get_mut(id)
            .expect("only existing ids change");
        transaction.pending = Some(Pending::Write);
        self.append(Write::TransactionMetadata(to_make), out);
    }

    pub(super) fn append(&mut self, makes: Write, out: &mut Out) {
        let write = WriteId(self.next_id());
        let records = makes.records();
        self.writes.insert(write, makes);
        out.push(Action::Append(Append {
            write,
            records,
            producer: None,
        }));
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    fn recorded(&mut self, now: Now, made: Transition, out: &mut Out) {
        let Transition {
            transactional_id: id,
            to,
            then,
        } = made;
        let transaction = self
            .transactions
            .get_mut(&id)
            .expect("an id with a pending change");
        let producer = to.producer;
        transaction.metadata = to;
        transaction.pending = None;
        match transaction.metadata.state {
            State::Ongoing => self.ongoing.insert(id.clone()),
            _ => self.ongoing.remove(&id),
        };
        match then {
            Then::Initialised(token) => out.push(Action::Reply(token, Reply::Producer(producer))),
            Then::Added(token) => out.push(Action::Reply(token, Reply::Done)),
            Then::Completed => transaction.failed_fence = false,
            Then::Nothing => {}
            Then::Decided(by) => {
                match by {
                    DecidedBy::Producer(token) => out.push(Action::Reply(token, Reply::Done)),
                    DecidedBy::Successor(token) => {
                        refuse(token, ErrorCode::ConcurrentTransactions, out);
                    }
                    DecidedBy::Retry | DecidedBy::Timeout => {}
                }
                self.send_markers(now, &id, out);
            }
        }
    }

    fn not_recorded(&mut self, now: Now, mut failed: Transition, error: ErrorCode, out: &mut Out) {
        if let Some(token) = failed.then.token() {
            refuse(token, client_error(error), out);
        }
        if failed.then.is_certain() || may_be_stored(error) {
            failed.then = match failed.then {
                Then::Initialised(_) | Then::Added(_) | Then::Nothing => Then::Nothing,
                Then::Decided(_) => Then::Decided(DecidedBy::Retry),
                Then::Completed => Then::Completed,
            };
            return self
                .timers
                .write_later(now, Write::TransactionMetadata(failed));
        }
        let id = &failed.transactional_id;
        let transaction = self
            .transactions
            .get_mut(id)
            .expect("an id with a pending change");
        transaction.pending = None;
        if let Then::Decided(by) = failed.then {
            transaction.failed_fence |= by.fences();
        }
    }

    fn forgotten(&mut self, ids: &[Arc<str>], result: Result<Offset, ErrorCode>) {
        for id in ids {
            if result.is_ok() {
                self.transactions.remove(id);
            } else if let Some(transaction) = self.transactions.get_mut(id) {
                transaction.pending = None;
            }
        }
    }
}

impl Machine for Coordinator {
    type Request = Request;
    type Reply = Reply;
    type Effect = super::Effect;

    fn replay(
        &mut self,
        _origin: &BatchOrigin,
        _offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), ReplayError> {
        match record::decode(key, value)? {
            (id, None) => self.transactions.remove(&id),
            (id, Some(transaction)) => self.transactions.insert(id, transaction),
        };
        Ok(())
    }

    /// This log has no transactional records.
    fn replay_marker(&mut self, _producer: Producer, _result: TransactionResult, _offset: Offset) {}

    fn on_loaded(&mut self, now: Now, out: &mut Out) {
        self.timers.start(now, &self.settings);
        let all = self.transactions.iter();
        let ongoing = all.filter(|(_, of)| of.metadata.state == State::Ongoing);
        self.ongoing = ongoing.map(|(id, _)| id.clone()).collect();
        let decided = |(id, of): (&Arc<str>, &Transaction)| {
            of.metadata.result().is_some().then(|| id.clone())
        };
        let decided: Vec<_> = self.transactions.iter().filter_map(decided).collect();
        for id in decided {
            self.send_markers(now, &id, out);
        }
    }

    fn on_request(&mut self, now: Now, token: Token, request: Request, out: &mut Out) {
        self.serve(now, token, request, out);
    }

    fn on_appended(
        &mut self,
        now: Now,
        write: WriteId,
        result: Result<Offset, ErrorCode>,
        out: &mut Out,
    ) {
        let write = self
            .writes
            .remove(&write)
            .expect("each append is finished once");
        match (write, result) {
            (Write::TransactionMetadata(made), Ok(_)) => self.recorded(now, made, out),
            (Write::TransactionMetadata(failed), Err(error)) => {
                self.not_recorded(now, failed, error, out)
            }
            (Write::Tombstones(ids), Err(error)) if may_be_stored(error) => {
                self.timers.write_later(now, Write::TombstonesInDoubt(ids));
            }
            (Write::TombstonesInDoubt(ids), Err(_)) => {
                self.timers.write_later(now, Write::TombstonesInDoubt(ids));
            }
            (Write::Tombstones(ids) | Write::TombstonesInDoubt(ids), result) => {
                self.forgotten(&ids, result);
            }
        }
    }

    fn on_time(&mut self, now: Now, out: &mut Out) {
        self.on_timers(now, out);
    }

    fn next_deadline(&self) -> Option<ElapsedMs> {
        self.timers.next_deadline(!self.transactions.is_empty())
    }

    fn on_unload(&mut self, out: &mut Out) {
        let tokens = self.writes.values().filter_map(|write| match write {
            Write::TransactionMetadata(under_way) => under_way.then.token(),
            Write::Tombstones(_) | Write::TombstonesInDoubt(_) => None,
        });
        let mut tokens: Vec<_> = tokens.chain(self.initialising.keys().copied()).collect();
        tokens.sort_unstable();
        for token in tokens {
            refuse(token, ErrorCode::NotCoordinator, out);
        }
        *self = Self::new(self.settings.clone());
    }
}

impl Write {
    fn records(&self) -> Vec<Record> {
        match self {
            Write::TransactionMetadata(to_make) => {
                vec![record::of(&to_make.transactional_id, &to_make.to)]
            }
            Write::Tombstones(ids) | Write::TombstonesInDoubt(ids) => {
                ids.iter().map(|id| record::tombstone(id)).collect()
            }
        }
    }
}

impl Then {
    /// The waiting request.
    fn token(self) -> Option<Token> {
        match self {
            Then::Initialised(token)
            | Then::Added(token)
            | Then::Decided(DecidedBy::Producer(token) | DecidedBy::Successor(token)) => {
                Some(token)
            }
            Then::Decided(DecidedBy::Retry | DecidedBy::Timeout)
            | Then::Completed
            | Then::Nothing => None,
        }
    }

    /// Whether the change must be made: it cannot be undone, or an earlier attempt may have
    /// succeeded.
    fn is_certain(self) -> bool {
        matches!(
            self,
            Then::Completed | Then::Nothing | Then::Decided(DecidedBy::Retry)
        )
    }
}

impl DecidedBy {
    /// Whether the producer gets a new epoch.
    fn fences(self) -> bool {
        matches!(self, DecidedBy::Successor(_) | DecidedBy::Timeout)
    }
}

pub(super) fn refuse(token: Token, error: ErrorCode, out: &mut Out) {
    out.push(Action::Reply(token, Reply::Refused(error)));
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
