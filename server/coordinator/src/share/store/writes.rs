//! Appends the keys that have changed, and holds each response until its key is committed.
//!
//! One append is in flight, and all changes of a key meanwhile become one record of the next. A failed append may be in the
//! log or not, so its keys get snapshots. Memory needs no rollback, since an error leaves the outcome of a request open.

use std::collections::BTreeMap;

use protocol::error::ErrorCode;
use protocol::ids::Offset;

use super::{Actions, Entry, Store, record};
use crate::share::state::{Key, Refusal, State, StateRange, combine};
use crate::state_machine::{
    CoordinatorAction, CoordinatorAppend, CoordinatorRecord, CoordinatorRequestId,
    CoordinatorWriteId,
};
use crate::time::{CoordinatorMonotonicMs, CoordinatorTime};

/// The wait before a failed append is repeated without a request.
const RETRY_MS: i64 = 1_000;

/// What the log lacks of a key. A later variant includes the earlier ones.
#[derive(Default)]
pub enum Change {
    /// Nothing, but its snapshot is old.
    #[default]
    Cold,
    Update(Vec<StateRange>),
    Snapshot,
    /// A snapshot follows the tombstone if the key exists again. Without the tombstone its former epochs would stay.
    Deletion,
}

#[derive(Default)]
struct Pending {
    change: Change,
    held: Vec<(CoordinatorRequestId, State)>,
    /// The index of its snapshot in the append.
    snapshot: Option<usize>,
}

#[derive(Default)]
pub struct Writes {
    queued: BTreeMap<Key, Pending>,
    in_flight: BTreeMap<Key, Pending>,
    records_in_flight: usize,
    /// The key that did not fit into the last append. The next one begins with it, so that no key waits for ever.
    resume_at: Option<Key>,
    appends: u64,
    pub retry_at: Option<CoordinatorMonotonicMs>,
}

impl Writes {
    pub fn queue(&mut self, key: &Key, change: Change) {
        match (
            &mut self.queued.entry(key.clone()).or_default().change,
            change,
        ) {
            (Change::Update(ranges), Change::Update(more)) => ranges.extend(more),
            (Change::Deletion, _) | (Change::Snapshot, Change::Update(_) | Change::Cold) => {}
            (queued @ Change::Update(_), Change::Cold) => *queued = Change::Snapshot,
            (queued, change) => *queued = change,
        }
    }

    /// Responds once the key's changes so far are committed.
    pub fn respond(
        &mut self,
        key: &Key,
        token: CoordinatorRequestId,
        state: State,
        out: &mut Actions,
    ) {
        match self.queued.get_mut(key).or(self.in_flight.get_mut(key)) {
            Some(pending) => pending.held.push((token, state)),
            None => out.push(CoordinatorAction::Response(token, Ok(state))),
        }
    }

    pub fn in_flight(&self) -> Option<CoordinatorWriteId> {
        (!self.in_flight.is_empty()).then_some(CoordinatorWriteId(self.appends))
    }

    /// Whether a key has left memory but not yet the log.
    pub fn has_deletions(&self) -> bool {
        let mut all = self.queued.values().chain(self.in_flight.values());
        all.any(|it| matches!(it.change, Change::Deletion))
    }

    pub fn on_failed(&mut self, now: CoordinatorTime, error: ErrorCode, out: &mut Actions) {
        let code = match error {
            ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => {
                ErrorCode::NotCoordinator
            }
            _ => ErrorCode::CoordinatorNotAvailable,
        };
        let refusal = Refusal::new(
            code,
            format!("Unable to write share group state: {}", error.message()),
        );
        let all = self.in_flight.values_mut().chain(self.queued.values_mut());
        for (token, _) in all.flat_map(|it| it.held.drain(..)) {
            out.push(CoordinatorAction::Response(token, Err(refusal.clone())));
        }
        for (key, pending) in std::mem::take(&mut self.in_flight) {
            self.queue(&key, Change::Snapshot);
            self.queue(&key, pending.change);
        }
        self.retry_at = Some(now.elapsed + RETRY_MS);
    }
}

impl Store {
    /// Appends the next batch, unless one is in flight.
    pub(super) fn flush(&mut self, now: CoordinatorTime, out: &mut Actions) {
        let writes = &mut self.writes;
        writes.retry_at = None;
        if !writes.in_flight.is_empty() || writes.queued.is_empty() {
            return;
        }
        let mut next = match writes.resume_at.take() {
            Some(key) => writes.queued.split_off(&key),
            None => std::mem::take(&mut writes.queued),
        };
        let (mut records, mut bytes) = (Vec::new(), 0);
        while let Some(first) = next.first_entry() {
            let entry = self.entries.get_mut(first.key());
            bytes += record::bytes_max(
                first.key(),
                entry.as_ref().map_or(0, |it| it.state.ranges.len()),
            );
            if bytes > self.settings.batch_bytes_max && !records.is_empty() {
                writes.resume_at = Some(first.key().clone());
                break;
            }
            let (key, mut pending) = first.remove_entry();
            if matches!(pending.change, Change::Deletion) {
                records.push(record::tombstone(&key));
            }
            if let Some(entry) = entry {
                let update = entry.next_update(
                    &key,
                    &mut pending.change,
                    self.settings.updates_per_snapshot,
                );
                pending.snapshot = update.is_none().then_some(records.len());
                records.push(
                    update.unwrap_or_else(|| entry.next_snapshot(&key, &pending.change, now)),
                );
            }
            writes.in_flight.insert(key, pending);
        }
        writes.queued.append(&mut next);
        writes.records_in_flight = records.len();
        writes.appends += 1;
        out.push(CoordinatorAction::Append(CoordinatorAppend {
            write: CoordinatorWriteId(writes.appends),
            records,
            producer: None,
        }));
    }

    pub(super) fn on_stored(&mut self, now: CoordinatorTime, base: Offset, out: &mut Actions) {
        self.log_end = base + self.writes.records_in_flight as i64;
        for (key, pending) in std::mem::take(&mut self.writes.in_flight) {
            if let Some(index) = pending.snapshot
                && let Some(entry) = self.entries.get_mut(&key)
            {
                entry.snapshot = Some((base + index as i64, now.elapsed));
            }
            for (token, state) in pending.held {
                out.push(CoordinatorAction::Response(token, Ok(state)));
            }
        }
        self.flush(now, out);
    }
}

impl Entry {
    /// `None` if a snapshot is due, or would be smaller.
    fn next_update(
        &mut self,
        key: &Key,
        change: &mut Change,
        updates_max: usize,
    ) -> Option<CoordinatorRecord> {
        let Change::Update(ranges) = change else {
            return None;
        };
        let ranges = combine(std::mem::take(ranges), self.state.start);
        self.updates += 1;
        (self.updates <= updates_max && ranges.len() <= self.state.ranges.len())
            .then(|| record::update(key, self, &ranges))
    }

    fn next_snapshot(
        &mut self,
        key: &Key,
        change: &Change,
        now: CoordinatorTime,
    ) -> CoordinatorRecord {
        self.snapshot_epoch = Some(self.snapshot_epoch.map_or(0, |it| it.wrapping_add(1)));
        self.updates = 0;
        // Kafka recognizes the snapshot of an idle key by its two different times.
        if !matches!(change, Change::Cold) {
            self.created = now.wall;
        }
        record::snapshot(key, self, now.wall)
    }
}
