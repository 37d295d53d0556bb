//! One open journal on its shard: collects entries in a record, and writes one record at a time.
//!
//! Invariants: `checkpoint <= written <= position`; no write reaches the records from the checkpoint on, nor those from
//! the checkpoint of the record before it, which a replay takes if the write is torn; after a failed write there is no other.

use super::attachment::{Attached, Attachment, Batches};
use super::files::Created;
use super::format::{
    ENTRY_HEADER_BYTES, Entry, HEADER_BYTES, Header, JournalId, Marker, PAGE_BYTES,
};
use super::{Durability, Limits};
use crate::append::write::LogWriteFailure;
use crate::directory::health::LogDirectoryHealth;
use crate::disk::{self, RingWrite};
use crate::log::Log;
use bytes::{Buf, BufMut, BytesMut};
use ring::MountedFileSystem;
use ring::event::LocalNotify;
use ring::file::File;
use smallvec::smallvec;
use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// The passes are woken whenever the journal has grown by this much.
const PROGRESS_BYTES: u64 = 1 << 20;

pub(crate) struct Journal {
    pub(crate) id: JournalId,
    pub(crate) durability: Durability,
    pub(super) limits: Limits,
    pub(super) health: Arc<LogDirectoryHealth>,
    file: File,
    /// The end of the records whose writes have ended.
    pub(super) position: Cell<u64>,
    /// The entries before it are in their segments.
    pub(super) written: Cell<u64>,
    /// The entries before it are as durable in their segments as here.
    pub(super) checkpoint: Cell<u64>,
    pub(super) attachments: RefCell<Vec<Arc<Attachment>>>,
    last_number: Cell<u32>,
    /// How often the position was noted in a marker.
    pub(super) notes: Cell<usize>,
    /// It takes no more entries.
    pub(super) is_closed: Cell<bool>,
    pub(super) progress: LocalNotify,
    /// The entries since the metrics were last updated.
    pub(super) new_entries: Cell<u64>,
    records: RefCell<Records>,
}

#[derive(Default)]
struct Records {
    /// Takes the entries.
    open: Record,
    /// It is being written, or its memory is unused.
    other: Record,
    /// With the time at which it began.
    write: Option<(RingWrite, Instant)>,
    /// The position of `open`.
    next: u64,
    failure: Option<LogWriteFailure>,
    waiting: Vec<Waker>,
}

#[derive(Default)]
struct Record {
    bytes: BytesMut,
    entries: Vec<(Arc<Attachment>, Batches)>,
}

/// Ends when the journal has an entry. [`Journal::submit`] and [`Journal::complete`] must be called meanwhile.
pub(crate) struct EntryWrite {
    journal: Rc<Journal>,
    /// A position within the entry's record.
    position: u64,
}

impl Journal {
    pub(crate) fn new(
        created: Created,
        durability: Durability,
        limits: Limits,
        health: Arc<LogDirectoryHealth>,
    ) -> Self {
        Self {
            id: created.id,
            durability,
            limits,
            health,
            file: created.file,
            position: Cell::new(created.position),
            written: Cell::new(created.position),
            checkpoint: Cell::new(created.position),
            attachments: RefCell::default(),
            last_number: Cell::new(0),
            notes: Cell::new(0),
            is_closed: Cell::new(false),
            progress: LocalNotify::new(),
            new_entries: Cell::new(0),
            records: RefCell::new(Records {
                next: created.position,
                ..Records::default()
            }),
        }
    }

    pub(crate) fn disk(&self) -> MountedFileSystem {
        self.file.disk()
    }

    /// Whether it takes an entry with `bytes` of batches now.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        let (records, limits) = (self.records.borrow(), self.limits);
        let record = records.open.bytes.len().max(HEADER_BYTES) + ENTRY_HEADER_BYTES + bytes;
        !self.is_closed.get()
            && record as u64 + PAGE_BYTES <= limits.record_bytes_max
            && records.next + 2 * limits.record_bytes_max
                <= self.checkpoint.get() + limits.ring_bytes
    }

    /// Whether entries for this attachment may be added.
    pub(crate) fn has(&self, attachment: &Attachment) -> bool {
        attachment.marker.journal == self.id && !attachment.is_closed()
    }

    /// Begins to attach the log's active segment.
    pub(crate) fn attach(&self, log: &Log) -> Attached {
        self.last_number.update(|it| it.wrapping_add(1));
        let marker = Marker {
            journal: self.id,
            number: self.last_number.get(),
            segment: log.segments.active.base_offset,
        };
        let attachment = Arc::new(Attachment::new(log, marker, self.durability, self.limits));
        self.attachments.borrow_mut().push(attachment.clone());
        Attached(attachment)
    }

    /// Adds an entry, for which it must have room.
    pub(crate) fn add(self: Rc<Self>, attachment: Arc<Attachment>, batches: Batches) -> EntryWrite {
        let mut records = self.records.borrow_mut();
        let (position, record) = (records.next, &mut records.open);
        if record.entries.is_empty() {
            record.begin(self.limits);
        }
        let entry = Entry {
            number: attachment.marker.number,
            position: batches.position,
            batches: &batches.bytes,
        };
        entry.encode(&mut record.bytes);
        record.entries.push((attachment, batches));
        drop(records);
        EntryWrite {
            journal: self,
            position,
        }
    }

    /// Ends when it has all entries so far.
    pub(super) fn last_write(self: Rc<Self>) -> EntryWrite {
        let records = self.records.borrow();
        let position = records.next - u64::from(records.open.entries.is_empty());
        drop(records);
        EntryWrite {
            journal: self,
            position,
        }
    }

    pub(crate) fn can_submit(&self) -> bool {
        let records = self.records.borrow();
        records.write.is_none() && !records.open.entries.is_empty()
    }

    /// Begins to write the open record, unless another is being written.
    pub(crate) fn submit(&self) {
        if !self.can_submit() {
            return;
        }
        let records = &mut *self.records.borrow_mut();
        std::mem::swap(&mut records.open, &mut records.other);
        let (start, bytes) = (records.next, &mut records.other.bytes);
        let header = Header {
            durability: self.durability,
            file_bytes: self.limits.file_bytes() as u32,
            position: start,
            checkpoint: self.checkpoint.get(),
        };
        header.seal(self.id, bytes);
        records.next = header.next(bytes.len());
        // The first write to a page fills it. The kernel would otherwise read it from the device if it was evicted.
        if records.next > start.next_multiple_of(PAGE_BYTES) {
            bytes.resize(
                (records.next.next_multiple_of(PAGE_BYTES) - start) as usize,
                0,
            );
        }
        let (pieces, at) = (
            smallvec![bytes.split().freeze()],
            start % self.limits.ring_bytes,
        );
        records.write = Some((
            disk::write_in_ring(self.file.clone(), pieces, at),
            ring::timer::latest(),
        ));
    }

    /// Makes the batches of a record pending if its write has ended. The calling task must then poll its own
    /// [`EntryWrite`]s, since only other tasks are woken.
    pub(crate) fn complete(&self, context: &mut Context<'_>, on_sync: fn(Duration)) {
        let records = &mut *self.records.borrow_mut();
        let Some(Poll::Ready(written)) =
            (records.write.as_mut()).map(|it| Pin::new(&mut it.0).poll(context))
        else {
            return;
        };
        if let (Some((_, began)), Durability::Synced) = (records.write.take(), self.durability) {
            on_sync(ring::timer::latest().saturating_duration_since(began));
        }
        match written {
            Ok(()) => {
                let entries = &mut records.other.entries;
                self.new_entries.update(|it| it + entries.len() as u64);
                // An unlock waits until its push has reached the cache, so the lists would otherwise be loaded one by one.
                entries.iter().for_each(|it| it.0.pending().prefetch());
                for (attachment, batches) in entries.drain(..) {
                    attachment.pending().push(batches);
                }
                let before = self.position.replace(records.next);
                if before == self.written.get()
                    || before / PROGRESS_BYTES < records.next / PROGRESS_BYTES
                {
                    self.progress.notify();
                }
            }
            Err(error) => {
                // The file may have the record. So each log removes its marker before other batches take those places.
                self.attachments.borrow().iter().for_each(|it| it.close());
                self.is_closed.set(true);
                (records.open, records.other) = Default::default();
                records.failure = Some(LogWriteFailure::before_a_byte(&error));
            }
        }
        let others = records
            .waiting
            .drain(..)
            .filter(|it| !it.will_wake(context.waker()));
        others.for_each(Waker::wake);
    }
}

impl Record {
    /// Uses its memory again, from the start of a page as direct writes need it.
    fn begin(&mut self, limits: Limits) {
        let bytes = &mut self.bytes;
        bytes.reserve((limits.record_bytes_max + PAGE_BYTES) as usize);
        let skipped = bytes.as_ptr().align_offset(PAGE_BYTES as usize);
        bytes.put_bytes(0, skipped + HEADER_BYTES);
        bytes.advance(skipped);
    }
}

impl EntryWrite {
    pub(crate) fn disk(&self) -> MountedFileSystem {
        self.journal.disk()
    }

    pub(crate) fn durability(&self) -> Durability {
        self.journal.durability
    }
}

impl std::fmt::Debug for EntryWrite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.journal.id, self.position)
    }
}

impl Future for EntryWrite {
    type Output = Result<(), LogWriteFailure>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.journal.position.get() > self.position {
            return Poll::Ready(Ok(()));
        }
        let mut records = self.journal.records.borrow_mut();
        if let Some(failure) = &records.failure {
            return Poll::Ready(Err(failure.clone()));
        }
        if !records
            .waiting
            .iter()
            .any(|it| it.will_wake(context.waker()))
        {
            records.waiting.push(context.waker().clone());
        }
        Poll::Pending
    }
}
