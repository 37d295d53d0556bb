//! The one owner of the active segment's file: its ends, and the space after them.
//!
//! Decides what is done to the file, and `append/write` does it. Readers get only the descriptor and the readable end.
//!
//! Invariants: `flushed <= readable <= written`; the last two differ only while a write is in flight, and there is at
//! most one. Zeroes, cuts and the undoing of a failed write rely on that, so they are steps of a write.

use crate::append::reservation::Reservation;
use crate::append::write_back::{self, WriteBack};
use crate::append::write_buffers::Pieces;
use crate::append::zeroes::ZeroesAhead;
use crate::directory::health::LogDirectoryHealth;
use bytes::Bytes;
use protocol::ids::Position;
use ring::file::File;
use std::ops::Range;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct ActiveFile {
    file: File,
    /// The end when the last flush began, or when the file was opened.
    flushed: Position,
    /// A transaction marker was written since then.
    has_unflushed_marker: bool,
    /// The end of the last acknowledged batch. Later bytes in the file are ignored, and earlier ones may be pending in a journal.
    readable: Position,
    /// The end after the write in flight.
    written: Position,
    /// What the file has got between the last two checks of `directory/cut_segments`.
    pub(crate) grown: Range<Position>,
    /// The bytes that the file had blocks for when it was created. None are added, since appends would wait for that.
    reserved_bytes: u64,
    /// Their share of the limit.
    reservation: Option<Arc<Reservation>>,
    /// A cut has freed the blocks after the end.
    is_cut: bool,
    zeroes: ZeroesAhead,
    write_back: WriteBack,
}

/// What one write does to the file, in this order.
#[derive(Debug)]
pub(crate) struct FileWrite {
    pub(crate) file: File,
    pub(crate) position: u64,
    pub(crate) pieces: Pieces,
    /// If they bypass the page cache, the directory that counts them.
    pub(crate) direct: Option<Arc<LogDirectoryHealth>>,
    pub(crate) write_back: Option<write_back::Step>,
    pub(crate) space: Option<SpaceChange>,
}

/// What is done after the end of the batches.
#[derive(Debug)]
pub(crate) enum SpaceChange {
    Zeroes(Range<u64>),
    /// The reserved blocks are given back.
    Release,
}

impl ActiveFile {
    /// A file whose batches end at `end`.
    pub(crate) fn new(file: File, end: Position) -> Self {
        Self {
            file,
            flushed: end,
            has_unflushed_marker: false,
            readable: end,
            written: end,
            grown: Position::ZERO..end,
            reserved_bytes: 0,
            reservation: None,
            is_cut: false,
            zeroes: ZeroesAhead::new(end.0.into()),
            write_back: WriteBack::new(end.0.into()),
        }
    }

    /// The roll that created the file has reserved blocks for it, and begun its first write.
    pub(crate) fn on_rolled(&mut self, reservation: Option<Arc<Reservation>>, written: Position) {
        self.reserved_bytes = reservation.as_ref().map_or(0, |it| it.bytes());
        self.reservation = reservation;
        self.written = written;
    }

    /// Plans a write at the end. The segment will be closed at `end_max`.
    ///
    /// Appends wait while writeback allocates blocks for their file, so that is put off if it `may_roll_early`.
    pub(crate) fn begin_write(
        &mut self,
        pieces: Pieces,
        end_max: u64,
        may_roll_early: bool,
    ) -> FileWrite {
        let mut write = self.write_at_end(pieces);
        self.extend(write.pieces.iter().map(Bytes::len).sum());
        if !write.pieces.is_empty() {
            let end = self.written.0.into();
            if self.has_reserved_blocks() || !may_roll_early {
                write.write_back = self.due_write_back(end);
            }
            write.space = self.zeroes.due(end, end_max).map(SpaceChange::Zeroes);
        }
        write
    }

    /// Begins a write whose bytes the caller gives to the file or to a journal.
    pub(crate) fn extend(&mut self, bytes: usize) {
        self.written += bytes as u32;
    }

    /// Plans the writeback of what a journal's passes have written, which is all before `end`.
    pub(crate) fn begin_write_back(&mut self, end: Position) -> FileWrite {
        FileWrite {
            write_back: self.due_write_back(end.0.into()),
            ..FileWrite::new(self.file.clone(), self.readable, Pieces::new())
        }
    }

    /// Plans a write that only gives back the blocks after the end.
    pub(crate) fn begin_release(&mut self) -> FileWrite {
        self.on_cut();
        FileWrite {
            space: Some(SpaceChange::Release),
            ..self.write_at_end(Pieces::new())
        }
    }

    /// The next `bytes` of the write in flight are in the file.
    pub(crate) fn accept(&mut self, bytes: u32) {
        self.readable += bytes;
        assert!(self.readable <= self.written, "only written bytes are read");
    }

    /// The write in flight has failed, and the file may have been cut at the readable end.
    pub(crate) fn undo_write(&mut self) {
        self.written = self.readable;
        self.on_cut();
    }

    /// Lets the size of the flush that is about to begin decide whether the file gets zeroes.
    pub(crate) fn expect_like_flushes(&mut self) {
        self.zeroes.on_flush((self.readable - self.flushed).into());
    }

    /// All that is readable is about to be synced.
    pub(crate) fn begin_flush(&mut self) {
        (self.flushed, self.has_unflushed_marker) = (self.readable, false);
    }

    /// An accepted batch ends a transaction.
    pub(crate) fn on_marker(&mut self) {
        self.has_unflushed_marker = true;
    }

    /// Whether it has a transaction marker that no flush has begun to cover.
    pub(crate) fn has_unflushed_marker(&self) -> bool {
        self.has_unflushed_marker
    }

    /// The descriptor, for reads and syncs.
    pub(crate) fn shared(&self) -> &File {
        &self.file
    }

    /// The readable end.
    pub(crate) fn end(&self) -> Position {
        self.readable
    }

    pub(crate) fn has_reserved_blocks(&self) -> bool {
        self.unused_bytes() > 0
    }

    /// The size of the reserved blocks after the end.
    pub(crate) fn unused_bytes(&self) -> u64 {
        match self.is_cut {
            true => 0,
            false => self.reserved_bytes.saturating_sub(self.readable.0.into()),
        }
    }

    pub(crate) fn gets_zeroes(&self) -> bool {
        self.zeroes.are_wanted()
    }

    /// Whether it has ever had reserved blocks.
    pub(crate) fn was_prepared(&self) -> bool {
        self.reserved_bytes > 0
    }

    pub(crate) fn reservation(&self) -> Option<Arc<Reservation>> {
        self.reservation.clone()
    }

    /// The blocks that records have used stop counting for the limit.
    pub(crate) fn count_used_blocks(&self) {
        if let Some(reservation) = &self.reservation {
            reservation.keep(self.unused_bytes());
        }
    }

    fn due_write_back(&mut self, end: u64) -> Option<write_back::Step> {
        self.write_back
            .due(end)
            .inspect(|_| self.count_used_blocks())
    }

    fn on_cut(&mut self) {
        (self.is_cut, self.reservation) = (true, None);
        self.zeroes = ZeroesAhead::new(self.readable.0.into());
    }

    fn write_at_end(&self, pieces: Pieces) -> FileWrite {
        assert_eq!(
            self.written, self.readable,
            "one write is in flight at most"
        );
        FileWrite::new(self.file.clone(), self.readable, pieces)
    }
}

impl FileWrite {
    pub(crate) fn new(file: File, position: Position, pieces: Pieces) -> Self {
        Self {
            file,
            position: position.0.into(),
            pieces,
            direct: None,
            write_back: None,
            space: None,
        }
    }
}
