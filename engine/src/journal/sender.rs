//! One shard's end of a journal: copies the entries of a turn, queues them for the writer at its end, and learns when they
//! are written. It takes the journal's lock for each 64 KiB, and once to queue them.
//!
//! Invariants: entries are added only within the room that the sender holds, and it holds none after a turn.

use super::Kind;
use super::attachment::Attachment;
use super::format::{ENTRY_HEADER_BYTES, Entry, HEADER_BYTES, PAGE_BYTES};
use super::queue::{Added, Entries, Journal};
use crate::append::copies::{CHUNK_BYTES, Copier, Kept};
use crate::append::write::LogWriteFailure;
use crate::append::write_buffers::NewBatches;
use bytes::Bytes;
use protocol::ids::{Offset, Position};
use ring::MountedFileSystem;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Larger batches of an entry have a copy of their own.
pub(crate) const BATCHES_BYTES_MAX: usize = CHUNK_BYTES - ENTRY_HEADER_BYTES;
/// The entries of a turn may be a record of their own, whose padding ends at a page.
const RECORD_OVERHEAD_BYTES: u64 = HEADER_BYTES as u64 + PAGE_BYTES;
/// Room is reserved in parts of the largest record.
const RESERVATIONS_PER_RECORD: u64 = 32;

pub(crate) struct Sender {
    pub(crate) journal: Arc<Journal>,
    state: RefCell<State>,
}

#[derive(Default)]
struct State {
    /// Those of this turn. Each has at most the size of a record.
    full: Vec<Entries>,
    open: Entries,
    open_bytes: u64,
    /// The writes of this turn that got no room. After the first it asks for no more.
    overflows: u64,
    /// Has the last entries of `open`.
    copier: Copier,
    /// The tickets of the queued [`Entries`] that are not written yet.
    queued: VecDeque<u64>,
    /// The number of those before them.
    written: u64,
    /// That of all later ones.
    failure: Option<LogWriteFailure>,
    waiting: Vec<Waker>,
}

/// The batches of one write of a log.
pub(crate) struct NewEntry<'a> {
    pub(crate) attachment: &'a Arc<Attachment>,
    /// The ends of the segment and the log before them.
    pub(crate) position: Position,
    pub(crate) offset: Offset,
    pub(crate) batches: NewBatches<'a>,
    /// Their own copy, if they have one.
    pub(crate) copy: Option<Bytes>,
    /// Whether readers get the copy that is made otherwise.
    pub(crate) is_kept: bool,
    /// Whether the log is durable up to `offset`.
    pub(crate) is_flushed: bool,
}

/// Ends when the journal has an entry. [`Sender::submit`] and [`Sender::complete`] must be called meanwhile.
pub(crate) struct EntryWrite {
    sender: Rc<Sender>,
    /// That of its [`Entries`] among the sender's.
    number: u64,
}

impl Sender {
    pub(crate) fn new(journal: Arc<Journal>) -> Self {
        let state = RefCell::default();
        Self { journal, state }
    }

    /// No entry has more bytes of batches.
    pub(crate) fn entry_bytes_max(&self) -> usize {
        (self.journal.limits.record_bytes_max - RECORD_OVERHEAD_BYTES) as usize - ENTRY_HEADER_BYTES
    }

    /// Returns whether it holds room for a further entry with `bytes` of batches.
    pub(crate) fn reserve(&self, bytes: usize) -> bool {
        let (state, bytes_max) = (
            &mut *self.state.borrow_mut(),
            self.journal.limits.record_bytes_max,
        );
        let alone = RECORD_OVERHEAD_BYTES + (ENTRY_HEADER_BYTES + bytes) as u64;
        if state.open_bytes > 0 && state.open_bytes + alone > bytes_max {
            state.open.copies.extend(state.copier.take());
            state.full.push(std::mem::take(&mut state.open));
            state.open_bytes = 0;
        }
        let needed = state.open_bytes + alone;
        let (held, wanted) = (
            state.open.reserved_bytes,
            needed.next_multiple_of(bytes_max / RESERVATIONS_PER_RECORD),
        );
        if held < needed
            && wanted <= bytes_max
            && state.overflows == 0
            && self.journal.reserve(wanted - held)
        {
            state.open.reserved_bytes = wanted;
        }
        needed <= state.open.reserved_bytes
    }

    /// Counts a write that goes to its segment for lack of room or memory.
    pub(super) fn on_overflow(&self) {
        self.state.borrow_mut().overflows += 1;
    }

    /// Adds an entry. Returns its write, and the place of its batches if they are kept.
    pub(crate) fn add(self: Rc<Self>, entry: NewEntry<'_>) -> (EntryWrite, Option<Kept>) {
        let mut state = self.state.borrow_mut();
        let number = state.written + (state.queued.len() + state.full.len()) as u64;
        let State {
            open,
            open_bytes,
            copier,
            ..
        } = &mut *state;
        let (attachment, bytes) = (entry.attachment.clone(), entry.batches.bytes);
        *open_bytes += (ENTRY_HEADER_BYTES + bytes) as u64;
        assert!(
            RECORD_OVERHEAD_BYTES + *open_bytes <= open.reserved_bytes,
            "an entry of {bytes} bytes has no room"
        );
        let copied_bytes = if entry.copy.is_some() { 0 } else { bytes };
        (open.copies).extend(copier.reserve(ENTRY_HEADER_BYTES + copied_bytes));
        let awaits_flush = self.journal.kind == Kind::Synced && !entry.is_flushed;
        let header = Entry::header(
            attachment.marker.number,
            entry.position,
            bytes,
            awaits_flush,
        );
        copier.add([header.as_flattened(), &[]]);
        let (start, kept) = match entry.copy {
            Some(_) => {
                open.copies.extend(copier.take());
                (0, None)
            }
            None => {
                let place = (copier.open_bytes(), entry.is_kept.then(|| copier.keep()));
                entry.batches.copy_to(copier);
                place
            }
        };
        open.list.push(Added {
            attachment,
            position: entry.position,
            offset: entry.offset,
            copy: open.copies.len(),
            bytes: start..start + bytes,
        });
        open.copies.extend(entry.copy);
        drop(state);
        (
            EntryWrite {
                sender: self,
                number,
            },
            kept,
        )
    }

    /// Queues the entries of this turn. The writer uses `waker` when [`Sender::complete`] has work.
    pub(crate) fn submit(&self, waker: &Waker) {
        let state = &mut *self.state.borrow_mut();
        if let overflows @ 1.. = std::mem::take(&mut state.overflows) {
            (self.journal.health.journals.overflows).fetch_add(overflows, Relaxed);
        }
        for mut full in state.full.drain(..) {
            full.waker = Some(waker.clone());
            state.queued.extend(self.journal.queue(&mut full, 0));
        }
        if state.open.reserved_bytes == 0 {
            return;
        }
        state.open.copies.extend(state.copier.take());
        state.open.waker = Some(waker.clone());
        let needed = match std::mem::take(&mut state.open_bytes) {
            0 => 0,
            bytes => RECORD_OVERHEAD_BYTES + bytes,
        };
        let unused_bytes = state.open.reserved_bytes - needed;
        state
            .queued
            .extend(self.journal.queue(&mut state.open, unused_bytes));
    }

    /// Takes the results of the writer. The calling task must then poll its own [`EntryWrite`]s, since only other
    /// tasks are woken.
    pub(crate) fn complete(&self, own: &Waker, on_sync: fn(Duration)) {
        let state = &mut *self.state.borrow_mut();
        let before = state.queued.len();
        while let Some(outcome) = state
            .queued
            .front()
            .and_then(|it| self.journal.outcome(*it))
        {
            state.queued.pop_front();
            match outcome {
                Ok(()) => state.written += 1,
                Err(failure) => state.failure = Some(failure.clone()),
            }
        }
        if state.queued.len() == before {
            return;
        }
        // Only one of the shards counts a sync.
        let nanos = &self.journal.sync_nanos;
        if nanos.load(Relaxed) > 0
            && let nanos @ 1.. = nanos.swap(0, Relaxed)
        {
            on_sync(Duration::from_nanos(nanos));
        }
        let others = state.waiting.drain(..).filter(|it| !it.will_wake(own));
        others.for_each(Waker::wake);
    }

    /// Whether its journal takes no more entries, and all results were taken.
    pub(super) fn has_ended(&self) -> bool {
        let state = self.state.borrow();
        let has_room = !state.full.is_empty() || state.open.reserved_bytes > 0;
        self.journal.is_closed() && state.queued.is_empty() && !has_room
    }
}

impl EntryWrite {
    pub(crate) fn disk(&self) -> MountedFileSystem {
        self.sender.journal.disk
    }

    pub(crate) fn kind(&self) -> Kind {
        self.sender.journal.kind
    }
}

impl std::fmt::Debug for EntryWrite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} in list {}", self.sender.journal.id, self.number)
    }
}

impl Future for EntryWrite {
    type Output = Result<(), LogWriteFailure>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.sender.state.borrow_mut();
        if self.number < state.written {
            return Poll::Ready(Ok(()));
        }
        if let Some(failure) = &state.failure {
            return Poll::Ready(Err(failure.clone()));
        }
        if !state.waiting.iter().any(|it| it.will_wake(context.waker())) {
            state.waiting.push(context.waker().clone());
        }
        Poll::Pending
    }
}
