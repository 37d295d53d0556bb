//! Copies entries into the segment of one marker. Blocking.
//!
//! Invariant: no intact batch is replaced by another. Somebody may have let a broker start without the replay.

use super::found::Marked;
use super::{Loss, Mode};
use crate::directory::partition_files::read_topic_id;
use crate::journal::format::Entry;
use crate::open::leftover_files;
use crate::open::recover_one_segment::has_legacy_crc;
use crate::segment::file_name::{self, SegmentFileKind, SegmentFileStage};
use crate::segment::scan::{ScannedBatchOrLegacyMessage, SegmentBatchScanner, SegmentScanError};
use crate::verify::log_dir::is_same_topic;
use crate::{SliceBatch, disk};
use protocol::ids::{Offset, Position};
use std::fs::{File, OpenOptions};
use std::io;

/// How far the entries were copied.
pub(super) enum Copied {
    All,
    UpToGap,
    UpToOtherRecords,
    /// The marker is left from a topic that had this name.
    NoneOfOtherTopic,
}

impl Marked {
    /// Adds the size of what it writes to `bytes`.
    pub(super) fn copy(
        &self,
        entries: &[Entry<'_>],
        mode: Mode,
        bytes: &mut u64,
    ) -> io::Result<Copied> {
        let Some(end_offset) = end_of(entries) else {
            return Ok(Copied::All);
        };
        if self.is_of_other_topic()? {
            return Ok(Copied::NoneOfOtherTopic);
        }
        let Some(file) = self.open_segment(mode)? else {
            return Ok(Copied::UpToGap);
        };
        if self.has_next_segment_before(end_offset)? {
            return Ok(Copied::UpToOtherRecords);
        }
        let end = |it: &Entry<'_>| u64::from(it.position.0) + it.batches.len() as u64;
        for run in entries.chunk_by(|one, next| end(one) == u64::from(next.position.0)) {
            let position = u64::from(run[0].position.0);
            let Some(rest) = disk::length(&file)?.checked_sub(position) else {
                return Ok(Copied::UpToGap);
            };
            let batches = Vec::from_iter(run.iter().map(|it| it.batches)).concat();
            let mut stored = vec![0; batches.len().min(rest as usize)];
            disk::read_exact_at(&file, &mut stored, position)?;
            // A power loss leaves zeroes, and on some file systems other bytes that are no batches.
            let differs = |(stored, own): (&u8, &u8)| stored != own && *stored != 0;
            if !batches.starts_with(&stored)
                && let Some(at) = stored.iter().zip(&batches).position(differs)
                && position + (at as u64) < u64::from(self.intact_end(&file)?.0.0)
            {
                return Ok(Copied::UpToOtherRecords);
            }
            if mode == Mode::Replay {
                // Also what the page cache has: its sync may have failed.
                disk::write_at(&file, &batches, position)?;
            }
            *bytes += batches.len() as u64;
        }
        Ok(Copied::All)
    }

    /// Only the completed segment shows the offsets.
    pub(super) fn loss(
        &self,
        state_of_journal: &str,
        entries: &[Entry<'_>],
        mode: Mode,
    ) -> io::Result<Loss> {
        let cause = format!("the journal {} {state_of_journal}", self.marker.journal);
        let mut loss = Loss::unknown(&self.directory, cause);
        if mode == Mode::Replay {
            let end = match self.open_segment(mode)? {
                Some(file) => self.intact_end(&file)?.1,
                None => self.marker.segment,
            };
            loss.offsets = Some(end..end_of(entries).unwrap_or(end));
        }
        Ok(loss)
    }

    fn is_of_other_topic(&self) -> io::Result<bool> {
        let present = match read_topic_id(&self.directory) {
            // Opening the log reports that.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            read => read?,
        };
        Ok((self.topic_id.zip(present)).is_some_and(|(own, present)| !is_same_topic(own, present)))
    }

    fn has_next_segment_before(&self, end: Offset) -> io::Result<bool> {
        Ok(leftover_files::list(&self.directory)?.iter().any(|it| {
            (it.kind, it.stage) == (SegmentFileKind::Log, SegmentFileStage::Current)
                && it.base_offset > self.marker.segment
                && it.base_offset < end
        }))
    }

    /// The place after the segment's intact batches. Reads all of them.
    fn intact_end(&self, file: &File) -> io::Result<(Position, Offset)> {
        let length = u32::try_from(disk::length(file)?).unwrap_or(u32::MAX);
        let mut scan = SegmentBatchScanner::new(file, Position::ZERO, Position(length));
        let mut end = (Position::ZERO, self.marker.segment);
        loop {
            let bytes = match scan.next_of_any_format() {
                Ok(Some(ScannedBatchOrLegacyMessage::Batch(batch))) => batch.bytes,
                Ok(Some(ScannedBatchOrLegacyMessage::Legacy(message)))
                    if has_legacy_crc(message) =>
                {
                    message
                }
                Err(SegmentScanError::Io(error)) => return Err(error),
                Ok(_) | Err(SegmentScanError::Damaged(..)) => return Ok(end),
            };
            let Some(batch) = SliceBatch::all(bytes).next() else {
                return Ok(end);
            };
            end = (scan.position(), batch.last_offset.next());
        }
    }

    fn open_segment(&self, mode: Mode) -> io::Result<Option<File>> {
        let path = file_name::path(&self.directory, self.marker.segment, SegmentFileKind::Log);
        match disk::open(
            OpenOptions::new().read(true).write(mode == Mode::Replay),
            &path,
        ) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some),
        }
    }
}

/// The offset after the last batch.
fn end_of(entries: &[Entry<'_>]) -> Option<Offset> {
    Some(
        SliceBatch::all(entries.last()?.batches)
            .last()?
            .last_offset
            .next(),
    )
}
