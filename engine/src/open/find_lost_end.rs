//! Sets aside what a recovery cuts, and notes whether the log is shorter than it was (`lost_end`).
//!
//! Blocking: a part of `load`. A log had reached every offset in its checkpoints, in the names of its files, and in the
//! batches that are cut. That is its highest one after a clean shutdown, or if the end of its last segment can still be
//! read. Neither the metadata log nor the copy of a moving log is concerned, since each has rules of its own.

use crate::directory::health::LogDirectoryHealth;
use crate::disk::atomic_file;
use crate::journal::format::Marker;
use crate::lost_end::checkpoints::CheckpointedEnd;
use crate::lost_end::{self, Extent, LostEnd};
use crate::open::load::{LogLoadParams, LogLoader};
use crate::segment::file_name::{self, SegmentFileKind, SegmentFileName, SegmentFileStage};
use crate::set_aside::{Cause, Cut};
use crate::verify::rest::{Content, Rest};
use protocol::ids::{Offset, Position, TimestampMs};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// What is known of the end of a log that is being opened.
pub(crate) struct LostEndFinder {
    directory: PathBuf,
    health: Arc<LogDirectoryHealth>,
    now: TimestampMs,
    checkpointed: CheckpointedEnd,
    is_clean: bool,
    log_start: Offset,
    /// The highest offset in the checkpoints and in the names of files.
    shown: Offset,
    noted: Option<LostEnd>,
}

impl LogLoader {
    /// Returns the loss of a log that ends at `end` after its recovery.
    pub(crate) fn find_lost_end(&mut self, end: Offset) -> io::Result<Option<LostEnd>> {
        let Some(mut finder) = self.lost_end.take() else {
            return Ok(None);
        };
        // A log is emptied before it continues after the store's records, and its checkpoints follow later.
        if self.from.config.has_store && !self.created_files && self.segments.keys().eq([&end]) {
            finder.checkpointed.recovery_point = Offset::ZERO;
            finder.checkpointed.may_have_lost_power = true;
        }
        finder.finish(end)
    }
}

impl LostEndFinder {
    /// `files` are those that the log has before its recovery, and `markers` those of journals that it has come without.
    /// `None` for a log that is not concerned.
    pub(crate) fn new(
        from: &LogLoadParams,
        files: &[SegmentFileName],
        markers: &[Marker],
    ) -> io::Result<Option<Self>> {
        let Some(checkpointed) = from.checkpointed_end else {
            return Ok(None);
        };
        let files = files.iter();
        let current = files.filter(|it| it.stage == SegmentFileStage::Current);
        let listed = checkpointed.recovery_point.max(checkpointed.high_watermark);
        Ok(Some(Self {
            directory: from.directory.clone(),
            health: from.health.clone(),
            now: from.now,
            checkpointed,
            is_clean: from.clean,
            log_start: from.log_start,
            shown: current.map(|it| it.base_offset).fold(listed, Offset::max),
            noted: match markers.is_empty() {
                true => LostEnd::read(&from.directory)?,
                false => Some(LostEnd::UNKNOWN.note(&from.directory)?),
            },
        }))
    }

    fn note(&mut self, lost: LostEnd) -> io::Result<()> {
        self.noted = Some(lost.note(&self.directory)?);
        Ok(())
    }

    /// The segment `base` is about to be cut at a position, after which the log ends at `end`. The segments `behind`
    /// it are then removed.
    pub(crate) fn before_cut(
        &mut self,
        base: Offset,
        (at, end): (Position, Offset),
        behind: &[Offset],
    ) -> io::Result<()> {
        let rest = self.rest(base, (at, end))?;
        if behind.is_empty() {
            self.note_rest(end, rest)?;
        }
        match rest.content {
            Content::Zeroes => Ok(()),
            Content::Torn if self.shown <= end => Ok(()),
            Content::Torn | Content::More => self.cut().keep_end(base, at, end),
        }
    }

    /// The last segments are about to be removed, after which the log ends at `end`.
    pub(crate) fn before_removal(&mut self, bases: &[Offset], end: Offset) -> io::Result<()> {
        let Some(&last) = bases.last() else {
            return Ok(());
        };
        self.note_rest(end, self.rest(last, (Position::ZERO, last))?)?;
        self.cut().keep_segments(bases)
    }

    fn finish(mut self, end: Offset) -> io::Result<Option<LostEnd>> {
        // What was noted with all of this evidence stands, since a later start has less of the other.
        if self.shown > self.noted.map_or(end, |it| it.reached.max(end)) {
            self.note(LostEnd {
                reached: self.shown,
                extent: self.extent(end, Extent::Unknown),
            })?;
        }
        match self.noted {
            Some(lost) if !lost.applies_to(end) => {
                atomic_file::remove(&self.directory.join(lost_end::FILE)).map(|()| None)
            }
            noted => Ok(noted),
        }
    }

    /// `last` is what leaves the log of its last segment.
    fn note_rest(&mut self, end: Offset, last: Rest) -> io::Result<()> {
        let reached = last.reached.max(self.shown);
        if reached <= end && !last.is_open_ended {
            return Ok(());
        }
        let of_rest = match last.is_open_ended || last.reached < self.shown {
            true => Extent::Unknown,
            false => Extent::Known,
        };
        let extent = self.extent(end, of_rest);
        self.note(LostEnd { reached, extent })
    }

    /// `of_segments` is what the segments alone show.
    fn extent(&self, end: Offset, of_segments: Extent) -> Extent {
        let has_synced_records = end.max(self.log_start) >= self.checkpointed.recovery_point;
        if self.is_clean && self.shown > end {
            Extent::Known
        } else if self.checkpointed.may_have_lost_power && has_synced_records {
            Extent::Unsynced
        } else {
            of_segments
        }
    }

    fn rest(&self, base: Offset, from: (Position, Offset)) -> io::Result<Rest> {
        let path = file_name::path(&self.directory, base, SegmentFileKind::Log);
        Rest::read(&path, base, from)
    }

    fn cut(&self) -> Cut<'_> {
        Cut {
            directory: &self.directory,
            health: &self.health,
            cause: Cause::Damage,
            now: self.now,
        }
    }
}
