//! An open journal as all threads see it: shards reserve room and queue entries, its writer takes them, and its passes
//! wait for it to grow. No lock here is held during a system call.
//!
//! Invariants: entries are written in the order of their tickets; a closed journal gives no more room, so no entry comes
//! once its reserved room is released; after a failed write there is no other.

use super::attachment::{Attached, Attachment};
use super::format::{JournalId, Marker};
use super::passes::Pace;
use super::positions::Positions;
use super::{Durability, Kind, Limits};
use crate::append::write::LogWriteFailure;
use crate::directory::health::LogDirectoryHealth;
use crate::log::Log;
use bytes::Bytes;
use protocol::ids::{Offset, Position};
use ring::MountedFileSystem;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};
use std::task::Waker;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Journal {
    pub(crate) id: JournalId,
    pub(crate) kind: Kind,
    pub(super) limits: Limits,
    pub(super) disk: MountedFileSystem,
    pub(super) health: Arc<LogDirectoryHealth>,
    /// The duration of the last synced write, until a shard takes it for the metrics.
    pub(super) sync_nanos: AtomicU64,
    attachments: Mutex<Vec<Arc<Attachment>>>,
    /// Shared with the attachments of the logs that it has taken for being busy.
    places: Arc<()>,
    last_number: AtomicU32,
    is_closed: AtomicBool,
    /// The entries with lower tickets are written. It does not change once `failure` is set.
    written_tickets: AtomicU64,
    failure: OnceLock<LogWriteFailure>,
    state: Mutex<State>,
    /// The writer waits for this.
    queued: Condvar,
    /// The passes wait for this.
    grown: Condvar,
}

#[derive(Debug)]
struct State {
    positions: Positions,
    queue: VecDeque<Entries>,
    next_ticket: u64,
    /// Empty ones, so that a turn allocates nothing.
    spare: Vec<Entries>,
    is_writer_waiting: bool,
    /// The ends for which the two kinds of passes wait.
    wanted: [u64; 2],
}

/// What one shard has added in one turn.
#[derive(Debug, Default)]
pub(super) struct Entries {
    /// Their bytes. Pending batches and readers get slices of them.
    pub(super) copies: Vec<Bytes>,
    pub(super) list: Vec<Added>,
    /// The room that they hold.
    pub(super) reserved_bytes: u64,
    /// That of the task which completes the shard's writes.
    pub(super) waker: Option<Waker>,
}

/// What becomes pending when its record is written.
#[derive(Debug)]
pub(super) struct Added {
    pub(super) attachment: Arc<Attachment>,
    pub(super) position: Position,
    pub(super) offset: Offset,
    /// The index in [`Entries::copies`], and the batches' place there.
    pub(super) copy: usize,
    pub(super) bytes: Range<usize>,
}

/// For shards.
impl Journal {
    pub(super) fn new(
        (id, end): (JournalId, u64),
        kind: Kind,
        limits: Limits,
        health: Arc<LogDirectoryHealth>,
    ) -> Self {
        Self {
            id,
            kind,
            limits,
            disk: health.journals.disk().expect("journals are on"),
            health,
            sync_nanos: AtomicU64::new(0),
            attachments: Mutex::default(),
            places: Arc::default(),
            last_number: AtomicU32::new(0),
            is_closed: AtomicBool::new(false),
            written_tickets: AtomicU64::new(0),
            failure: OnceLock::new(),
            state: Mutex::new(State {
                positions: Positions::new(limits, end),
                queue: VecDeque::new(),
                next_ticket: 0,
                spare: Vec::new(),
                is_writer_waiting: false,
                wanted: [u64::MAX; 2],
            }),
            queued: Condvar::new(),
            grown: Condvar::new(),
        }
    }

    /// Returns whether the caller has got that much room.
    pub(super) fn reserve(&self, bytes: u64) -> bool {
        let mut state = self.state();
        !self.is_closed() && state.positions.reserve(bytes)
    }

    /// Whether it takes this log for being busy, which then keeps its place until it is detached. Each such log must get a
    /// large piece in a pass.
    pub(super) fn has_place(&self, attachment: Option<&Attachment>) -> bool {
        let is_free = || Arc::strong_count(&self.places) <= Pace::busy_logs_max(self.limits);
        match attachment.filter(|it| self.has(it)) {
            None => is_free(),
            Some(own) => {
                own.has_place() || (is_free() && own.place.set(self.places.clone()).is_ok())
            }
        }
    }

    /// Begins to attach the log's active segment. The caller must hold room, so that a removal finds the attachment.
    pub(crate) fn attach(&self, log: &Log) -> Attached {
        let marker = Marker {
            journal: self.id,
            number: self.last_number.fetch_add(1, Relaxed).wrapping_add(1),
            segment: log.segments.active.base_offset,
        };
        let attachment = Arc::new(Attachment::new(log, marker, self.kind, self.limits));
        self.attachments().push(attachment.clone());
        Attached(attachment)
    }

    /// Takes the entries, and releases the room that they do not need. Returns their ticket, unless there are none.
    pub(super) fn queue(&self, entries: &mut Entries, unused_bytes: u64) -> Option<u64> {
        let mut state = self.state();
        state.positions.release(unused_bytes);
        entries.reserved_bytes -= unused_bytes;
        let ticket = (!entries.list.is_empty()).then_some(state.next_ticket);
        if ticket.is_some() {
            let next = state.spare.pop().unwrap_or_default();
            state.queue.push_back(std::mem::replace(entries, next));
            state.next_ticket += 1;
        }
        let must_wake =
            (ticket.is_some() || self.is_closed()) && std::mem::take(&mut state.is_writer_waiting);
        drop(state);
        if must_wake {
            self.queued.notify_one();
        }
        ticket
    }

    /// `None` until the entries with this ticket are written, or will never be.
    pub(super) fn outcome(&self, ticket: u64) -> Option<Result<(), &LogWriteFailure>> {
        let failure = self.failure.get();
        match ticket < self.written_tickets.load(Acquire) {
            true => Some(Ok(())),
            false => failure.map(Err),
        }
    }

    /// Whether entries for this attachment may be added.
    pub(crate) fn has(&self, attachment: &Attachment) -> bool {
        attachment.marker.journal == self.id && !attachment.is_closed()
    }

    pub(crate) fn durability(&self) -> Durability {
        self.kind.durability()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }
}

/// For the writer.
impl Journal {
    /// Waits until entries are queued. Returns false if none will come.
    pub(super) fn wait_for_entries(&self) -> bool {
        let must_wait = |state: &mut State| {
            let may_come = !self.is_closed() || state.positions.has_reserved();
            state.is_writer_waiting = state.queue.is_empty() && may_come;
            state.is_writer_waiting
        };
        let state = self.queued.wait_while(self.state(), must_wait);
        !state.expect("lock poisoned").queue.is_empty()
    }

    /// Moves the oldest entries into `record`, as many as fit. Returns its position and its checkpoint, unless it is not to be written.
    pub(super) fn begin_record(&self, record: &mut Vec<Entries>) -> Option<(u64, u64)> {
        let (mut state, mut bytes) = (self.state(), 0);
        let bytes_max = self.limits.record_bytes_max;
        while let Some(next) = state
            .queue
            .pop_front_if(|it| bytes + it.reserved_bytes <= bytes_max)
        {
            bytes += next.reserved_bytes;
            record.push(next);
        }
        (bytes > 0 && self.failure.get().is_none()).then(|| state.positions.begin_record(bytes))
    }

    /// The record is written, and its batches are pending.
    pub(super) fn on_record_written(&self, record: &[Entries], next: u64) {
        let mut state = self.state();
        state.positions.end_record(next);
        self.written_tickets.fetch_add(record.len() as u64, Release);
        if state.wanted.iter().any(|it| *it <= next) {
            state.wanted = [u64::MAX; 2];
            drop(state);
            self.grown.notify_all();
        }
    }

    /// The file may have the record. So each log removes its marker before other batches take those places.
    pub(super) fn on_record_failed(&self, failure: LogWriteFailure) {
        self.close();
        self.attachments().iter().for_each(|it| it.close());
        self.failure.set(failure).expect("it was the last write");
    }

    /// Takes back the emptied entries of a record, and their room.
    pub(super) fn recycle(&self, record: &mut Vec<Entries>) {
        let mut state = self.state();
        for mut entries in record.drain(..) {
            state
                .positions
                .release(std::mem::take(&mut entries.reserved_bytes));
            state.spare.push(entries);
        }
    }
}

/// For the passes.
impl Journal {
    /// Waits until the records reach `end`, for at most `timeout`. Returns their end, unless the journal is closed.
    pub(super) fn wait_for_end(
        &self,
        passes: Durability,
        end: u64,
        timeout: Duration,
    ) -> Option<u64> {
        let must_wait = |state: &mut State| {
            state.wanted[passes as usize] = end;
            state.positions.end() < end && !self.is_closed()
        };
        let waited = self
            .grown
            .wait_timeout_while(self.state(), timeout, must_wait);
        let mut state = waited.expect("lock poisoned").0;
        state.wanted[passes as usize] = u64::MAX;
        (!self.is_closed()).then(|| state.positions.end())
    }

    /// It gives no more room, and its passes end. Its writer ends after the entries that have room.
    pub(super) fn close(&self) {
        let state = self.state();
        self.is_closed.store(true, Relaxed);
        drop(state);
        self.queued.notify_one();
        self.grown.notify_all();
    }

    pub(super) fn failure(&self) -> Option<&LogWriteFailure> {
        self.failure.get()
    }

    pub(super) fn positions<T>(&self, call: impl FnOnce(&mut Positions) -> T) -> T {
        call(&mut self.state().positions)
    }

    pub(super) fn attachments(&self) -> MutexGuard<'_, Vec<Arc<Attachment>>> {
        self.attachments.lock().expect("lock poisoned")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock poisoned")
    }
}
