//! Copies entries into the segment of one marker. Blocking.
//!
//! Invariant: no intact batch is replaced by another. Somebody may have let a broker start without the replay.

use super::found::Marked;
use super::{Loss, Mode};
use crate::directory::partition_files::read_topic_id;
use crate::disk::error::{if_found, if_valid};
use crate::journal::Durability;
use crate::journal::format::Entry;
use crate::open::leftover_files::segments;
use crate::segment::file_name::{self, SegmentFileKind};
use crate::segment::scan::{SegmentBatchScanner, SegmentScanError};
use crate::verify::log_dir::is_same_topic;
use crate::{SliceBatch, disk};
use protocol::ids::{Offset, Position};
use protocol::log_entry::BatchOrLegacyMessage;
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

/// No batch begins with these.
const ZEROES: [u8; 32] = [0; 32];

/// The copying into one segment, which gets its entries in parts.
pub(super) struct Copying<'a> {
    pub(super) marked: &'a Marked,
    pub(super) copied: Copied,
    /// The size of what was copied.
    pub(super) bytes: u64,
    /// The offset after the last entry so far, whether that was copied or not.
    pub(super) end_offset: Option<Offset>,
    /// The end of the copied entries in the segment. A preview has not written them.
    end: Option<u64>,
    /// The base offset of the segment after it, which is looked up with the first entry.
    next_segment: Option<Offset>,
}

/// How far the entries were copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Copied {
    All,
    /// Up to a gap, after which no entry can have been acknowledged.
    UpToUnflushed,
    UpToGap,
    UpToOtherRecords,
    /// The marker is left from a topic that had this name.
    NoneOfOtherTopic,
}

impl Copied {
    /// There is a gap before these entries.
    fn up_to(rest: &[Entry<'_>]) -> Self {
        match rest.iter().all(|it| it.awaits_flush) {
            true => Self::UpToUnflushed,
            false => Self::UpToGap,
        }
    }
}

impl<'a> Copying<'a> {
    pub(super) fn new(marked: &'a Marked) -> Self {
        Self {
            marked,
            copied: Copied::All,
            bytes: 0,
            end_offset: None,
            end: None,
            next_segment: None,
        }
    }

    /// Takes its next entries.
    pub(super) fn add(&mut self, entries: &[Entry<'_>], mode: Mode) -> io::Result<()> {
        let Some(end_offset) = end_of(entries) else {
            return Ok(());
        };
        if self.end_offset.replace(end_offset).is_none() {
            let bases = segments(&self.marked.directory)?.into_iter().map(|it| it.0);
            self.next_segment = bases.filter(|it| *it > self.marked.marker.segment).min();
            if self.marked.is_of_other_topic()? {
                self.copied = Copied::NoneOfOtherTopic;
            }
        }
        self.copied = match self.copied {
            Copied::All => self.copy(entries, mode)?,
            Copied::UpToUnflushed => Copied::up_to(entries),
            ended => ended,
        };
        Ok(())
    }

    fn copy(&mut self, entries: &[Entry<'_>], mode: Mode) -> io::Result<Copied> {
        let Some(file) = self.marked.open_segment(mode)? else {
            return Ok(Copied::up_to(entries));
        };
        if self.next_segment.is_some() && self.next_segment < self.end_offset {
            return Ok(Copied::UpToOtherRecords);
        }
        let end = |it: &Entry<'_>| u64::from(it.position.0) + it.batches.len() as u64;
        let (base, mut copied) = (self.marked.marker.segment, 0);
        for run in entries.chunk_by(|one, next| end(one) == u64::from(next.position.0)) {
            let (position, length) = (u64::from(run[0].position.0), disk::length(&file)?);
            let batches = Vec::from_iter(run.iter().map(|it| it.batches)).concat();
            let mut stored = vec![0; batches.len().min(length.saturating_sub(position) as usize)];
            disk::read_exact_at(&file, &mut stored, position)?;
            if self.end != Some(position)
                && (length < position
                    || (stored.starts_with(&ZEROES)
                        && batches_end(&file, base, position)? < position))
            {
                return Ok(Copied::up_to(&entries[copied..]));
            }
            // A power loss leaves zeroes, and on some file systems other bytes that are no batches.
            let differs = |(stored, own): (&u8, &u8)| stored != own && *stored != 0;
            if !batches.starts_with(&stored)
                && let Some(at) = stored.iter().zip(&batches).position(differs)
                && position + (at as u64) < u64::from(intact_end(&file, base)?.0.0)
            {
                return Ok(Copied::UpToOtherRecords);
            }
            if mode == Mode::Replay {
                // Also what the page cache has: its sync may have failed.
                disk::write_at(&file, &batches, position)?;
            }
            self.bytes += batches.len() as u64;
            self.end = Some(position + batches.len() as u64);
            copied += run.len();
        }
        Ok(Copied::All)
    }
}

impl Marked {
    /// Only the completed segment shows the offsets. The journal's entries for it reach `end_offset`.
    pub(super) fn loss(
        &self,
        (state_of_journal, durability): (&str, Durability),
        end_offset: Option<Offset>,
        mode: Mode,
    ) -> io::Result<Loss> {
        let cause = format!("the journal {} {state_of_journal}", self.marker.journal);
        let mut loss = Loss::unknown(&self.directory, cause);
        loss.durability = durability;
        if mode == Mode::Replay {
            let end = match self.open_segment(mode)? {
                Some(file) => intact_end(&file, self.marker.segment)?.1,
                None => self.marker.segment,
            };
            loss.offsets = Some(end..end_offset.unwrap_or(end));
        }
        Ok(loss)
    }

    fn is_of_other_topic(&self) -> io::Result<bool> {
        // Opening the log reports a damaged file.
        let present = if_valid(read_topic_id(&self.directory))?.flatten();
        Ok((self.topic_id.zip(present)).is_some_and(|(own, present)| !is_same_topic(own, present)))
    }

    fn open_segment(&self, mode: Mode) -> io::Result<Option<File>> {
        let path = file_name::path(&self.directory, self.marker.segment, SegmentFileKind::Log);
        let writes = mode == Mode::Replay;
        if_found(disk::open(
            OpenOptions::new().read(true).write(writes),
            &path,
        ))
    }
}

/// The offset after the last batch.
pub(super) fn end_of(entries: &[Entry<'_>]) -> Option<Offset> {
    Some(
        SliceBatch::all(entries.last()?.batches)
            .last()?
            .last_offset
            .next(),
    )
}

/// Whether the batches of a log's last segment end at one of these positions.
pub(super) fn ends_at(log: &Path, positions: &BTreeSet<u64>) -> io::Result<bool> {
    let Some((base, path)) = segments(log)?.pop() else {
        return Ok(false);
    };
    let file = disk::open_to_read(&path)?;
    Ok(positions.contains(&batches_end(&file, base, disk::length(&file)?)?))
}

/// Where the batches before `position` end, which may be among zeroes that were written ahead. Only then are they read.
fn batches_end(file: &File, base: Offset, position: u64) -> io::Result<u64> {
    let mut last = ZEROES;
    if let Some(from) = position.checked_sub(last.len() as u64) {
        disk::read_exact_at(file, &mut last, from)?;
    }
    match last == ZEROES {
        true => Ok(position.min(intact_end(file, base)?.0.0.into())),
        false => Ok(position),
    }
}

/// The place after the segment's intact batches. Reads all of them.
fn intact_end(file: &File, base: Offset) -> io::Result<(Position, Offset)> {
    let length = u32::try_from(disk::length(file)?).unwrap_or(u32::MAX);
    let mut scan = SegmentBatchScanner::new(file, Position::ZERO, Position(length));
    let mut end = (Position::ZERO, base);
    loop {
        let next = match scan.next_of_any_format() {
            Ok(Some(BatchOrLegacyMessage::Message(it))) if it.check_crc().is_err() => {
                return Ok(end);
            }
            Ok(Some(entry)) => entry.header().next_offset(),
            Err(SegmentScanError::Io(error)) => return Err(error),
            Ok(None) | Err(SegmentScanError::Damaged(..)) => return Ok(end),
        };
        end = (scan.position(), next);
    }
}
