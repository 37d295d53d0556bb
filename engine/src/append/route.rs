//! Decides whether the batches of a write go to a journal or to their segment, and what a journal needs in the second case.
//!
//! A segment is attached by a write that still goes to its file, and detached before it is closed or cut.

use crate::append::in_flight::InFlightWrite;
use crate::direct::Bypass;
use crate::journal::attachment::{Attached, Attachment};
use crate::journal::sender::{BATCHES_BYTES_MAX, EntryWrite, NewEntry, Sender};
use crate::journal::{Durability, Kind};
use crate::log::Log;
use crate::read::tail::TAIL_BYTES_MAX;
use protocol::ids::{Offset, Position, TimestampMs};
use ring::DiskCallKind;
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// The time after which a log tries again to create a marker.
const ATTACH_RETRY_MS: i64 = 60_000;
/// After a write that needs no sync, a log keeps away from the synced journal for this time.
const UNSYNCED_MS: i64 = 10_000;

/// A log's part in journals.
#[derive(Debug, Default)]
pub(crate) struct Journaling {
    /// That of the active segment.
    attached: Option<Attached>,
    mean_write_bytes: usize,
    /// The time of the last write that needed no sync.
    unsynced_at: Option<TimestampMs>,
    /// The last consecutive offsets that a synced journal has taken.
    synced: Range<Offset>,
    attach_failed_at: Option<TimestampMs>,
}

/// What was chosen for a write before its batches are known.
#[derive(Default)]
pub(crate) struct Way {
    /// It has reserved room for all queued batches, or for as many as fit into one entry.
    pub(crate) sender: Option<Rc<Sender>>,
    pub(crate) bypass: Bypass,
}

pub(super) enum Route {
    Journal(Rc<Sender>),
    Segment(Option<JournalStep>),
}

/// What a write does for a journal besides its batches.
#[derive(Debug)]
pub(super) enum JournalStep {
    /// Before anything else is written to the log's files.
    Prepare(Arc<Attachment>),
    /// After the batches, so that the flush for them also syncs the marker's name.
    Attach(Attached),
}

impl Journaling {
    /// Counts a write, and returns the mean size of about the last eight.
    pub(crate) fn mean_with(&mut self, bytes: usize) -> usize {
        self.mean_write_bytes = (7 * self.mean_write_bytes + bytes) / 8;
        self.mean_write_bytes
    }

    /// The durability of the journal for a write. With mixed acks the writes that need a sync get it from a flush, so that
    /// the others wait for none.
    pub(crate) fn durability_for(&mut self, needed: Durability, now: TimestampMs) -> Durability {
        if needed == Durability::Written {
            self.unsynced_at = Some(now);
        }
        match self.unsynced_at {
            Some(at) if (now.0 - at.0).abs() < UNSYNCED_MS => Durability::Written,
            _ => Durability::Synced,
        }
    }

    pub(crate) fn attachment(&self) -> Option<&Arc<Attachment>> {
        self.attached.as_ref().map(|it| &it.0)
    }

    /// The attachment, if the file lacks some of its batches. A plan that reads the file writes them first.
    pub(crate) fn unwritten(&self) -> Option<Arc<Attachment>> {
        let has_pending = |it: &&Arc<Attachment>| !it.pending().is_stored(Durability::Written);
        self.attachment().filter(has_pending).cloned()
    }

    /// The same for a blocking call.
    pub(crate) fn write_pending(&self) -> io::Result<()> {
        self.attachment().map_or(Ok(()), |it| it.write())
    }

    /// See [`Attachment::detach`].
    pub(crate) fn detach(&mut self) -> io::Result<()> {
        self.attachment().map_or(Ok(()), |it| it.detach())?;
        *self = Self::default();
        Ok(())
    }
}

impl JournalStep {
    /// The threads for [`JournalStep::prepare`].
    pub(super) fn kind(attachment: &Attachment) -> DiskCallKind {
        let syncs = attachment.is_urgent() && attachment.kind == Kind::Synced;
        match syncs || (attachment.has_place() && attachment.pending().is_being_written()) {
            true => DiskCallKind::Sync,
            false => DiskCallKind::Write,
        }
    }

    /// Blocking.
    pub(super) fn prepare(attachment: &Attachment) -> io::Result<()> {
        match attachment.is_urgent() {
            true => attachment.detach(),
            false => attachment.write(),
        }
    }
}

impl Log {
    /// The sender has room for the batches.
    pub(super) fn route(&self, write: &InFlightWrite, sender: Option<Rc<Sender>>) -> Route {
        let Some(attachment) = self.journaling.attachment() else {
            let failed_at = self.journaling.attach_failed_at;
            let is_due = failed_at.is_none_or(|at| (write.now.0 - at.0).abs() >= ATTACH_RETRY_MS);
            let sender = sender.filter(|_| is_due);
            return Route::Segment(sender.map(|it| JournalStep::Attach(it.journal.attach(self))));
        };
        match sender {
            Some(sender) if sender.journal.has(attachment) => return Route::Journal(sender),
            // Detaching would make this write wait for the disk.
            Some(_) => attachment.leave(),
            None if write.rolls_to.is_none() => {}
            None => attachment.close(),
        }
        Route::Segment(self.step_before_file())
    }

    /// The position and the offset up to which the active segment's file has all batches.
    pub(crate) fn end_of_file(&self) -> (Position, Offset) {
        let first_pending =
            |it: &Arc<Attachment>| it.pending().first().map(|it| (it.position, it.offset));
        let first = self.journaling.attachment().and_then(first_pending);
        first.unwrap_or((self.segments.active.file.end(), self.log_end))
    }

    pub(super) fn step_before_file(&self) -> Option<JournalStep> {
        let urgent = self.journaling.attachment().filter(|it| it.is_urgent());
        let due = urgent.cloned().or_else(|| self.journaling.unwritten());
        due.map(JournalStep::Prepare)
    }

    /// Adds the batches of a write to the journal that [`Log::route`] has returned.
    pub(super) fn add_entry(
        &mut self,
        sender: Rc<Sender>,
        write: &mut InFlightWrite,
    ) -> EntryWrite {
        let (active, batches) = (&mut self.segments.active, write.new_batches(&self.queue));
        // A copy that logs share stays in memory until the last of them is written.
        let is_synced = sender.journal.kind == Kind::Synced;
        let shared_bytes_max = match is_synced {
            // Followers may read it before its write has ended.
            true => TAIL_BYTES_MAX as usize,
            false => BATCHES_BYTES_MAX,
        };
        let is_large = batches.bytes > shared_bytes_max || write.bypass != Bypass::Off;
        let copy = (write.copy.clone()).or_else(|| is_large.then(|| batches.copy()));
        let entry_copy = copy.as_ref().filter(|_| is_synced).cloned();
        let entry = NewEntry {
            attachment: self.journaling.attachment().expect("it is attached"),
            position: active.file.end(),
            offset: self.log_end,
            is_flushed: self.recovery_point == self.log_end
                && self.flush.deleted_unsynced.is_none(),
            is_kept: copy.is_none() && active.tail.admit(batches.bytes),
            copy,
            batches,
        };
        active.file.extend(batches.bytes);
        if is_large {
            active.file.count_used_blocks();
        }
        let (entry, kept) = sender.add(entry);
        (write.kept, write.journal) = (kept, Some(entry.kind()));
        write.entry_copy = entry_copy;
        entry
    }

    /// A write to the segment has ended, and perhaps tried to attach it.
    pub(super) fn update_attachment(
        &mut self,
        attached: Option<io::Result<Attached>>,
        now: TimestampMs,
    ) {
        let own = &mut self.journaling;
        self.flush.directory_changed |= own.attached.take_if(|it| it.0.is_detached()).is_some();
        match attached {
            None => {}
            Some(Ok(attached)) => {
                (own.attached, self.flush.directory_changed) = (Some(attached), true);
            }
            Some(Err(error)) => {
                tracing::warn!(%error, "a log cannot use the journal; trying again in a minute");
                own.attach_failed_at = Some(now);
            }
        }
    }

    /// A synced journal has the records from `first` to the end of the log.
    pub(super) fn on_synced_entry(&mut self, first: Offset) {
        let synced = &mut self.journaling.synced;
        if synced.end != first {
            synced.start = first;
        }
        synced.end = self.log_end;
        self.extend_recovery_point();
    }

    /// The entries of a synced journal count once all records before them are durable.
    pub(super) fn extend_recovery_point(&mut self) {
        if self.journaling.synced.contains(&self.recovery_point)
            && self.flush.deleted_unsynced.is_none()
        {
            self.recovery_point = self.journaling.synced.end;
        }
    }
}
