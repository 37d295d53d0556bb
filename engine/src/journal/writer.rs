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
use crate::append::copies::{CHUNK_BYTES, Copier, Kept};
use crate::append::write::LogWriteFailure;
use crate::append::write_buffers::{NewBatches, Pieces};
use crate::append::zeroes::ZEROES;
use crate::directory::health::LogDirectoryHealth;
use crate::disk::{self, RingWrite};
use crate::log::Log;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use protocol::ids::{Offset, Position};
use ring::MountedFileSystem;
use ring::event::LocalNotify;
use ring::file::File;
use smallvec::smallvec;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// An entry is in one copy.
pub(crate) const BATCHES_BYTES_MAX: usize = CHUNK_BYTES - ENTRY_HEADER_BYTES;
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
    /// Has the last entries of `open`.
    copier: Copier,
    /// It is being written, or empty.
    other: Record,
    /// The memory of a synced record, which a direct write needs in one piece.
    aligned: BytesMut,
    /// With the time at which it began.
    write: Option<(RingWrite, Instant)>,
    /// The position of `open`.
    next: u64,
    failure: Option<LogWriteFailure>,
    waiting: Vec<Waker>,
}

#[derive(Default)]
struct Record {
    /// The bytes of its entries. Pending batches and readers get slices of them.
    copies: Vec<Bytes>,
    entries_bytes: usize,
    entries: Vec<Added>,
}

/// What becomes pending when its record is written.
struct Added {
    attachment: Arc<Attachment>,
    position: Position,
    offset: Offset,
    /// The index in [`Record::copies`], and the batches' place there.
    copy: usize,
    bytes: Range<usize>,
}

/// The batches of one write of a log.
pub(crate) struct NewEntry<'a> {
    pub(crate) attachment: &'a Arc<Attachment>,
    /// The ends of the segment and the log before them.
    pub(crate) position: Position,
    pub(crate) offset: Offset,
    pub(crate) batches: NewBatches<'a>,
    /// Whether readers get their copy.
    pub(crate) is_kept: bool,
    /// Whether the log is durable up to `offset`.
    pub(crate) is_flushed: bool,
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
        let record = HEADER_BYTES + records.open.entries_bytes + ENTRY_HEADER_BYTES + bytes;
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

    /// Adds an entry, for which it must have room. Returns the place of its batches if they are kept.
    pub(crate) fn add(&self, entry: NewEntry<'_>) -> Option<Kept> {
        let Records { open, copier, .. } = &mut *self.records.borrow_mut();
        let (attachment, bytes) = (entry.attachment.clone(), entry.batches.bytes);
        open.copies
            .extend(copier.reserve(ENTRY_HEADER_BYTES + bytes));
        let awaits_flush = self.durability == Durability::Synced && !entry.is_flushed;
        let header = Entry::header(
            attachment.marker.number,
            entry.position,
            bytes,
            awaits_flush,
        );
        copier.add([header.as_flattened(), &[]]);
        let (start, kept) = (copier.open_bytes(), entry.is_kept.then(|| copier.keep()));
        entry.batches.copy_to(copier);
        open.entries_bytes += ENTRY_HEADER_BYTES + bytes;
        open.entries.push(Added {
            attachment,
            position: entry.position,
            offset: entry.offset,
            copy: open.copies.len(),
            bytes: start..start + bytes,
        });
        kept
    }

    /// Ends when it has all entries so far.
    pub(crate) fn last_write(self: Rc<Self>) -> EntryWrite {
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
        records.open.copies.extend(records.copier.take());
        std::mem::swap(&mut records.open, &mut records.other);
        let (start, record) = (records.next, &records.other);
        let header = Header {
            durability: self.durability,
            file_bytes: self.limits.file_bytes() as u32,
            position: start,
            checkpoint: self.checkpoint.get(),
        };
        let first = Bytes::copy_from_slice(&header.encode(self.id, &record.copies));
        let mut pieces: Pieces = std::iter::once(first)
            .chain(record.copies.iter().cloned())
            .collect();
        let bytes = HEADER_BYTES + record.entries_bytes;
        records.next = header.next(bytes);
        // The first write to a page fills it. The kernel would otherwise read it from the device if it was evicted.
        if records.next > start.next_multiple_of(PAGE_BYTES) {
            let padded = (records.next.next_multiple_of(PAGE_BYTES) - start) as usize;
            pieces.push(Bytes::from_static(&ZEROES[..padded - bytes]));
        }
        if self.durability == Durability::Synced {
            pieces = smallvec![align(&pieces, &mut records.aligned)];
        }
        let at = start % self.limits.ring_bytes;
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
                self.new_entries
                    .update(|it| it + records.other.entries.len() as u64);
                records.other.make_pending();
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
                (records.open, records.other, records.copier) = Default::default();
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
    /// Leaves it empty.
    fn make_pending(&mut self) {
        for added in self.entries.drain(..) {
            let batches = Batches {
                position: added.position,
                offset: added.offset,
                bytes: self.copies[added.copy].slice(added.bytes),
            };
            added.attachment.pending().push(batches);
        }
        self.copies.clear();
        self.entries_bytes = 0;
    }
}

/// Copies the pieces to the start of a page. `memory` is used again once the result is dropped.
fn align(pieces: &[Bytes], memory: &mut BytesMut) -> Bytes {
    memory.reserve(pieces.iter().map(Bytes::len).sum::<usize>() + PAGE_BYTES as usize);
    let skipped = memory.as_ptr().align_offset(PAGE_BYTES as usize);
    memory.put_bytes(0, skipped);
    memory.advance(skipped);
    pieces.iter().for_each(|it| memory.extend_from_slice(it));
    memory.split().freeze()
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
