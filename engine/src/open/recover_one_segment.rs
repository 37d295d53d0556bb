//! Recovery of one segment after an unclean shutdown: checks every batch that may not be durable,
//! truncates the segment after the last valid one, and completes the indexes.
//!
//! Blocking. `load` decides which segments need it. Below the recovery point only headers are read,
//! starting from the last index entry. The truncation is not synced: the next start would find the
//! same damage and truncate again, and file systems do not restore truncated bytes after data
//! written later.

use crate::append::zeroes;
use crate::disk;
use crate::disk::atomic_file;
use crate::index::entry::{
    OffsetIndexEntry, TimeIndexEntry, entries_while, is_valid, last, relative,
};
use crate::index::repair::OffsetAndTimeIndexBuilder;
use crate::leader_epochs::LeaderEpochCache;
use crate::read::batch_walk::{BatchLocation, find_blocking};
use crate::segment::file_name;
use crate::segment::file_name::SegmentFileKind;
use crate::segment::scan::{SegmentBatchScanner, SegmentScanError};
use protocol::batch::{BATCH_OVERHEAD, BatchHeader, LOG_OVERHEAD};
use protocol::ids::{Offset, Position};
use protocol::log_entry::BatchOrLegacyMessage;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

/// The result of a segment's recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentRecoveryResult {
    /// The offset after the last valid batch.
    pub(crate) next_offset: Offset,
    /// Number of bytes removed from the end.
    pub(crate) cut_bytes: u64,
    /// The removed bytes were zeroes written ahead of the log, and no durable record is missing.
    pub(crate) cut_zeroes: bool,
    /// The segment has transaction markers.
    pub(crate) has_markers: bool,
}

#[derive(Clone)]
struct SegmentRecoveryProgress {
    base_offset: Offset,
    built: OffsetAndTimeIndexBuilder,
    next_offset: Offset,
    has_markers: bool,
}

/// What a recovery reads, and what it may remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// Records below this offset are durable. The segment ends before any damage.
    From(Offset),
    /// The segment is closed and durable, so its damage is no torn write, and is left to `repair`.
    OnlyIndexes,
}

/// Checks and repairs one segment. Adds leader epochs that are missing in `epochs`. Before it removes more than zeroes,
/// `before_cut` gets the position and the offset at which the segment will end.
pub(crate) fn recover_segment(
    directory: &Path,
    base_offset: Offset,
    recovery: Recovery,
    index_interval_bytes: u32,
    epochs: &mut LeaderEpochCache,
    before_cut: impl FnOnce(Position, Offset) -> io::Result<()>,
) -> io::Result<SegmentRecoveryResult> {
    let recovery_point = match recovery {
        Recovery::From(point) => point,
        Recovery::OnlyIndexes => Offset::ZERO,
    };
    let path = file_name::path(directory, base_offset, SegmentFileKind::Log);
    let file = disk::open_to_change(&path)?;
    let length = disk::length(&file)?;
    let end = Position(u32::try_from(length).unwrap_or(u32::MAX));
    let fresh = SegmentRecoveryProgress::new(base_offset, index_interval_bytes);
    let mut from = Position::ZERO;
    let mut indexes = fresh.clone();
    if recovery_point > base_offset {
        let start = resume_at_entry(directory, &file, recovery_point, fresh.clone());
        let (resumed, start) = start.unwrap_or((fresh, Position::ZERO));
        if let Some(walked) = walk_durable(&file, start..end, recovery_point, resumed, epochs) {
            (indexes, from) = walked;
        }
    }
    let mut scan = SegmentBatchScanner::new(&file, from, end);
    let damage = loop {
        let position = scan.position();
        let located = match scan.next_of_any_format() {
            Ok(Some(scanned)) => locate(&scanned, position),
            Ok(None) => break None,
            Err(SegmentScanError::Damaged(_, why)) => Err(why.to_string()),
            Err(SegmentScanError::Io(error)) => return Err(error),
        };
        let batch = match located {
            Ok(batch) => batch,
            Err(why) => break Some((position, why)),
        };
        if !indexes.take(&batch) {
            let why = "the offsets do not follow the previous batch";
            break Some((position, why.to_owned()));
        }
        if let (Recovery::From(_), Some(header)) = (recovery, batch.header) {
            epochs.remove_outdated(header.leader_epoch, header.base_offset, batch.last_offset);
        }
        add_epoch(epochs, &batch);
    };
    let mut sound = damage.as_ref().map_or(scan.position(), |(at, _)| *at);
    let mut cut_bytes = length - u64::from(sound.0);
    let mut cut_zeroes = false;
    if let Some((position, why)) = damage {
        cut_zeroes =
            indexes.next_offset >= recovery_point && is_zeroes_ahead(&file, position, end)?;
        if cut_zeroes {
            tracing::info!(
                file = %path.display(), %position, cut_bytes,
                "removing zeroes written ahead of the log"
            );
        } else if recovery == Recovery::OnlyIndexes {
            tracing::error!(file = %path.display(), %position, why, "a segment is damaged, and its readers fail there; see `chiplog segments repair`");
            (sound, cut_bytes) = (end, 0);
        } else {
            tracing::warn!(
                file = %path.display(), %position, cut_bytes, why,
                "truncating a segment after its last valid batch"
            );
            before_cut(position, indexes.next_offset)?;
        }
    }
    // Also releases blocks reserved ahead, which would otherwise stay allocated.
    if cut_bytes > 0 || disk::has_blocks_behind_end(&file)? {
        disk::trim(&file, u64::from(sound.0))?;
    }
    indexes.store(directory)?;
    Ok(SegmentRecoveryResult {
        next_offset: indexes.next_offset,
        cut_bytes,
        cut_zeroes,
        has_markers: indexes.has_markers,
    })
}

/// Whether the rest of the file consists of zeroes written by `append/zeroes`. Fewer zeroes than a
/// batch's offset and length fields may be the beginning of a batch.
fn is_zeroes_ahead(file: &File, from: Position, end: Position) -> io::Result<bool> {
    let bytes = (end.0 - from.0) as usize;
    if !(LOG_OVERHEAD..=zeroes::ZEROES.len()).contains(&bytes) {
        return Ok(false);
    }
    let mut behind = vec![0; bytes];
    disk::read_exact_at(file, &mut behind, u64::from(from.0))?;
    Ok(behind == zeroes::ZEROES[..behind.len()])
}

/// Locates a batch, or returns why it is invalid. For messages of formats 0 and 1, also checks the
/// CRC (IEEE, over all following bytes). Zeroes look like format 0, but have an invalid length.
fn locate(scanned: &BatchOrLegacyMessage<'_>, position: Position) -> Result<BatchLocation, String> {
    if matches!(scanned, BatchOrLegacyMessage::Message(it) if it.check_crc().is_err()) {
        return Err("the CRC is wrong".to_owned());
    }
    BatchLocation::parse(scanned.bytes(), position).map_err(|error| error.to_string())
}

/// Resumes at the last index entry below the recovery point, if the index files are valid and the
/// entry matches its batch. Unsynced index files may end at different offsets; batches missing in
/// the time index are then processed again.
fn resume_at_entry(
    directory: &Path,
    file: &File,
    recovery_point: Offset,
    mut indexes: SegmentRecoveryProgress,
) -> Option<(SegmentRecoveryProgress, Position)> {
    let base = indexes.base_offset;
    let read = |kind| disk::read(&file_name::path(directory, base, kind)).ok();
    let offsets = read(SegmentFileKind::OffsetIndex)?;
    let times = read(SegmentFileKind::TimeIndex)?;
    if !is_valid::<OffsetIndexEntry>(&offsets) || !is_valid::<TimeIndexEntry>(&times) {
        return None;
    }
    let newest: TimeIndexEntry = last(&times)?;
    let durable = |entry: &OffsetIndexEntry| {
        base + i64::from(entry.relative_offset) < recovery_point
            && entry.relative_offset <= newest.relative_offset
    };
    let offsets = entries_while(&offsets, durable).to_vec();
    let entry: OffsetIndexEntry = last(&offsets)?;
    let mut header = [0; BATCH_OVERHEAD];
    disk::read_exact_at(file, &mut header, u64::from(entry.position.0)).ok()?;
    let batch = BatchLocation::parse(&header, entry.position).ok()?;
    if batch.last_offset != base + i64::from(entry.relative_offset) {
        return None;
    }
    let is_before = |it: &TimeIndexEntry| it.relative_offset <= entry.relative_offset;
    let times = entries_while(&times, is_before).to_vec();
    let rule = indexes.built.rule.resume(last(&times));
    indexes.next_offset = first_offset(&batch);
    indexes.built = OffsetAndTimeIndexBuilder {
        rule,
        offsets,
        times,
    };
    Some((indexes, entry.position))
}

/// Reads the headers of the durable part. `None` if they are not in order; then the whole segment
/// must be checked.
fn walk_durable(
    file: &File,
    positions: Range<Position>,
    recovery_point: Offset,
    mut indexes: SegmentRecoveryProgress,
    epochs: &mut LeaderEpochCache,
) -> Option<(SegmentRecoveryProgress, Position)> {
    let (mut sound, mut end) = (true, None);
    let last = find_blocking(file, positions, |batch| {
        if batch.last_offset >= recovery_point {
            end = Some(batch.position);
            return true;
        }
        sound &= indexes.take(batch);
        if sound {
            add_epoch(epochs, batch);
        }
        end = Some(batch.end());
        !sound || batch.last_offset.next() >= recovery_point
    });
    last.ok()?;
    sound.then_some((indexes, end?))
}

impl SegmentRecoveryProgress {
    fn new(base_offset: Offset, index_interval_bytes: u32) -> Self {
        Self {
            base_offset,
            built: OffsetAndTimeIndexBuilder::new(base_offset, index_interval_bytes),
            next_offset: base_offset,
            has_markers: false,
        }
    }

    /// Adds a batch. Returns false if its offsets are out of order or out of range.
    fn take(&mut self, batch: &BatchLocation) -> bool {
        let (first_offset, last_offset) = (first_offset(batch), batch.last_offset);
        let follows = first_offset >= self.next_offset && last_offset >= first_offset;
        if !follows || relative(last_offset, self.base_offset).is_none() {
            return false;
        }
        self.next_offset = last_offset.next();
        let marker = |h: BatchHeader| h.attributes.is_control() && h.has_producer();
        self.has_markers |= batch.header.is_some_and(marker);
        self.built.add(batch);
        true
    }

    /// Writes changed indexes to new files, since readers may have mapped the old ones.
    fn store(&mut self, directory: &Path) -> io::Result<()> {
        self.built.finish();
        for (kind, entries) in self.built.files() {
            let path = file_name::path(directory, self.base_offset, kind);
            let existing = disk::read(&path);
            if existing.as_ref().is_ok_and(|existing| existing == entries) {
                continue;
            }
            // After a crash the end may be missing. Entries in a wrong order are damage.
            let sound = |existing: &Vec<u8>| match kind {
                SegmentFileKind::OffsetIndex => is_valid::<OffsetIndexEntry>(existing),
                _ => is_valid::<TimeIndexEntry>(existing),
            };
            if existing.is_ok_and(|existing| !sound(&existing)) {
                tracing::warn!(file = %path.display(), "rebuilt a damaged index from its segment");
            }
            atomic_file::replace_derived(&path, entries)?;
        }
        Ok(())
    }
}

/// The smallest possible first offset of a batch: a message of format 0 or 1 only has its last
/// offset.
fn first_offset(batch: &BatchLocation) -> Offset {
    batch.header.map_or(batch.last_offset, |h| h.base_offset)
}

/// Adds the batch's leader epoch if it is newer than the checkpoint. Formats 0 and 1 have no
/// epochs and end those before them, as in an append.
fn add_epoch(epochs: &mut LeaderEpochCache, batch: &BatchLocation) {
    let Some(header) = batch.header else {
        return epochs.remove_through(batch.last_offset);
    };
    if Some(header.leader_epoch) > epochs.latest() {
        epochs.assign(header.leader_epoch, header.base_offset);
    }
}
