//! The share coordinator: the states of the share partitions in one partition of `__share_group_state`.
//!
//! A request changes memory at once, and `writes` holds its response until its key is stored. The log has snapshots and
//! updates (`record`) and is not compacted: `prune` deletes what precedes every key's latest snapshot.
//!
//! Invariants: a response shows only state that is in the log; only an initialization lowers a start offset.

mod prune;
mod record;
mod writes;

use std::collections::BTreeMap;
use std::ops::Bound;

use protocol::batch::control::TransactionResult;
use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};

use super::state::{Key, NO_START, Operation, Refusal, Request, State, combine};
use crate::state_machine::{
    CoordinatorAction, CoordinatorReplayBatchMetadata, CoordinatorReplayError,
    CoordinatorRequestId, CoordinatorStateMachine, CoordinatorWriteId, ProducerIdAndEpoch,
};
use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};
pub use prune::Prune;
use record::Record;
use writes::{Change, Writes};

/// The ranges of a share partition. Its snapshot then fits into a batch of the default size.
pub const RANGES_MAX: usize = 50_000;

type Actions = Vec<CoordinatorAction<Store>>;

/// The keys `share.coordinator.*`, and the limit of the topic.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// `snapshot.update.records.per.snapshot`.
    pub updates_per_snapshot: usize,
    /// `cold.partition.snapshot.interval.ms`.
    pub cold_snapshot_ms: i64,
    /// `state.topic.prune.interval.ms`.
    pub prune_interval_ms: i64,
    /// `max.message.bytes`.
    pub batch_bytes_max: usize,
}

/// The state of the coordinator.
pub struct Store {
    settings: Settings,
    /// Whether a key's partition is in the cluster's metadata.
    exists: Box<dyn Fn(&Key) -> bool>,
    entries: BTreeMap<Key, Entry>,
    writes: Writes,
    /// The offset after the last record that was replayed or committed.
    log_end: Offset,
    pruning: prune::Schedule,
}

#[derive(Default)]
struct Entry {
    state: State,
    /// `None` before the first one is appended.
    snapshot_epoch: Option<i32>,
    /// Where a replay of this key has to begin, and since when.
    snapshot: Option<(Offset, CoordinatorMonotonicMs)>,
    /// The time of the last snapshot that a request has caused.
    created: TimestampMs,
    /// Since the last snapshot.
    updates: usize,
}

impl Entry {
    fn replace(&mut self, state: State) {
        self.state = State {
            state_epoch: self.state.state_epoch.max(state.state_epoch),
            leader_epoch: self.state.leader_epoch.max(state.leader_epoch),
            ..state
        };
    }

    fn update(&mut self, change: &State) {
        let state = &mut self.state;
        // A write that was given up may arrive after a later one.
        if change.start >= state.start || change.start == NO_START {
            state.start = state.start.max(change.start);
            state.complete = change.complete;
        }
        state.ranges.extend(&change.ranges);
        state.ranges = combine(std::mem::take(&mut state.ranges), state.start);
    }

    fn check_epochs(&self, leader_epoch: LeaderEpoch, state_epoch: i32) -> Result<(), ErrorCode> {
        if leader_epoch != LeaderEpoch::NONE && leader_epoch < self.state.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if state_epoch != -1 && state_epoch < self.state.state_epoch {
            return Err(ErrorCode::FencedStateEpoch);
        }
        Ok(())
    }
}

impl Store {
    /// A coordinator without state. `exists` looks up a key's partition in the current metadata.
    pub fn new(settings: Settings, exists: impl Fn(&Key) -> bool + 'static) -> Self {
        Store {
            settings,
            exists: Box::new(exists),
            entries: BTreeMap::new(),
            writes: Writes::default(),
            log_end: Offset::ZERO,
            pruning: prune::Schedule::default(),
        }
    }

    /// The states in the order of their keys, for metrics. They may not be stored yet.
    pub fn states_after(&self, key: Option<&Key>) -> impl Iterator<Item = (&Key, &State)> {
        let rest = (
            key.map_or(Bound::Unbounded, Bound::Excluded),
            Bound::Unbounded,
        );
        self.entries
            .range::<Key, _>(rest)
            .map(|(key, it)| (key, &it.state))
    }

    /// Makes Kafka's checks in its order.
    fn check(&self, Request { key, operation }: &Request) -> Result<(), Refusal> {
        let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
        if key.partition.0 < 0 {
            return invalid("The partition id cannot be a negative number.");
        }
        if key.group.len() > i16::MAX as usize {
            return invalid("The group id is too long.");
        }
        match (operation, self.entries.get(key)) {
            (Operation::Read(_), None) => {
                return invalid("Read operation on uninitialized share partition not allowed.");
            }
            (Operation::Write(_), None) => {
                return invalid("Write operation on uninitialized share partition not allowed.");
            }
            (Operation::Read(epoch), Some(entry)) => entry.check_epochs(*epoch, -1)?,
            (Operation::Write(change), Some(entry)) => {
                entry.check_epochs(change.leader_epoch, change.state_epoch)?;
                // A range in the middle of another one adds two.
                let stored = &entry.state.ranges;
                let combined = || combine([&stored[..], &change.ranges].concat(), change.start);
                if change.ranges.len() > RANGES_MAX
                    || stored.len() + 2 * change.ranges.len() > RANGES_MAX
                        && combined().len() > RANGES_MAX
                {
                    return invalid(&format!(
                        "A share partition can't have more than {RANGES_MAX} state batches."
                    ));
                }
            }
            (Operation::Initialize { state_epoch, .. }, Some(entry)) => {
                entry.check_epochs(LeaderEpoch::NONE, *state_epoch)?
            }
            (Operation::Initialize { .. } | Operation::Delete | Operation::Summary, _) => {}
        }
        match (self.exists)(key) {
            true => Ok(()),
            false => Err(ErrorCode::UnknownTopicOrPartition.into()),
        }
    }

    /// Applies a checked request, and returns its response.
    fn apply(&mut self, key: &Key, operation: Operation) -> State {
        match (operation, self.entries.get_mut(key)) {
            (Operation::Initialize { state_epoch, start }, _) => {
                self.entries.entry(key.clone()).or_default().replace(State {
                    state_epoch,
                    start,
                    complete: if start == NO_START { -1 } else { 0 },
                    ..State::default()
                });
                self.writes.queue(key, Change::Snapshot);
            }
            (Operation::Read(epoch), Some(entry)) => {
                if epoch > entry.state.leader_epoch {
                    entry.state.leader_epoch = epoch;
                    self.writes.queue(key, Change::Update(Vec::new()));
                }
                return entry.state.clone();
            }
            (Operation::Write(change), Some(entry)) => {
                entry.update(&change);
                self.writes.queue(key, Change::Update(change.ranges));
            }
            (Operation::Delete, Some(_)) => {
                self.entries.remove(key);
                self.writes.queue(key, Change::Deletion);
            }
            (Operation::Summary, Some(entry)) => {
                return State {
                    ranges: Vec::new(),
                    ..entry.state
                };
            }
            (_, None) => {}
        }
        State::default()
    }
}

impl CoordinatorStateMachine for Store {
    type Request = Request;
    type Response = Result<State, Refusal>;
    type Effect = Prune;

    fn replay(
        &mut self,
        _: &CoordinatorReplayBatchMetadata,
        offset: Offset,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), CoordinatorReplayError> {
        let (key, record) = Record::decode(key, value)?;
        let here = (offset, CoordinatorMonotonicMs::default());
        self.log_end = offset.next();
        match record {
            Record::Tombstone => drop(self.entries.remove(&key)),
            Record::Snapshot {
                epoch,
                created,
                state,
            } => {
                let entry = self.entries.entry(key).or_default();
                entry.replace(state);
                (entry.snapshot_epoch, entry.snapshot) = (Some(epoch), Some(here));
                (entry.created, entry.updates) = (created, 0);
            }
            // A pruned log may begin with updates, which a snapshot or a tombstone follows.
            Record::Update(change) => {
                let entry = self.entries.entry(key).or_default();
                entry.update(&change);
                entry.state.leader_epoch = entry.state.leader_epoch.max(change.leader_epoch);
                entry.snapshot.get_or_insert(here);
                entry.updates += 1;
            }
        }
        Ok(())
    }

    fn replay_marker(&mut self, _: ProducerIdAndEpoch, _: TransactionResult, _: Offset) {}

    fn on_loaded(&mut self, now: CoordinatorTime, _: &mut Actions) {
        self.pruning.at = now.elapsed + self.settings.prune_interval_ms;
    }

    fn on_request(
        &mut self,
        now: CoordinatorTime,
        token: CoordinatorRequestId,
        request: Request,
        out: &mut Actions,
    ) {
        if let Err(refusal) = self.check(&request) {
            return out.push(CoordinatorAction::Response(token, Err(refusal)));
        }
        let state = self.apply(&request.key, request.operation);
        self.writes.respond(&request.key, token, state, out);
        self.flush(now, out);
    }

    fn on_appended(
        &mut self,
        now: CoordinatorTime,
        write: CoordinatorWriteId,
        result: Result<Offset, ErrorCode>,
        out: &mut Actions,
    ) {
        assert_eq!(Some(write), self.writes.in_flight(), "the append in flight");
        match result {
            Ok(base) => self.on_stored(now, base, out),
            Err(error) => self.writes.on_failed(now, error, out),
        }
    }

    fn on_time(&mut self, now: CoordinatorTime, out: &mut Actions) {
        if self.pruning.at <= now.elapsed {
            self.prune(now, out);
        }
        self.flush(now, out);
    }

    fn next_deadline(&self) -> Option<CoordinatorMonotonicMs> {
        self.writes
            .retry_at
            .into_iter()
            .chain([self.pruning.at])
            .min()
    }

    /// Responses are only held while an append is in flight.
    fn on_unload(&mut self, _: &mut Actions) {}
}
