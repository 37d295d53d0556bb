//! Copies the entries of the journals that a crash has left into their segments, and removes the journals.
//!
//! Blocking, and before any log of the directory is opened; the usual recovery follows. It can be repeated from any
//! step: segments are completed, losses are reported, and then the markers, the mark in `meta.properties` and the
//! journals are removed.

use super::format::{Contents, Entry, JournalId, Marker};
use crate::directory::meta_properties::{self, MetaProperties};
use crate::directory::partition_files::INCOMPLETE;
use crate::directory::{CLEAN_SHUTDOWN, RECOVERY_POINTS, checkpoint};
use crate::disk::atomic_file;
use crate::disk::error::invalid_file;
use crate::repair::Lock;
use crate::segment::file_name::{self, SegmentFileKind, SegmentFileName};
use crate::segment::scan::{ScannedBatchOrLegacyMessage, SegmentBatchScanner, SegmentScanError};
use crate::verify::Offsets;
use crate::verify::layout::{list, name_of, partitions_in, refusal};
use crate::{PartitionDirectoryKind, SliceBatch, TopicPartition, disk};
use protocol::ids::{Offset, Position};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::OpenOptions;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The suffix of a journal that has intact entries after a gap. Only those of the last such replay are kept.
const UNREPLAYED: &str = ".unreplayed";

/// The result of a replay.
#[derive(Debug, Default)]
pub struct Replayed {
    /// The number of journals.
    pub journals: usize,
    /// The size of the batches that were copied. The segments had most of them already.
    pub bytes: u64,
    /// The size of the batches without a marker: their segments were closed, truncated, deleted or moved.
    pub skipped_bytes: u64,
    /// What a damaged or missing file has cost.
    pub losses: Vec<Loss>,
}

/// Records that may have been acknowledged, and that a replay could not bring back.
#[derive(Debug)]
pub struct Loss {
    /// The partition's directory, or the log directory if the partitions are not known.
    pub path: PathBuf,
    /// From the end of the log to the last offset that is known to have existed. Later ones may be lost too.
    pub offsets: Option<Range<Offset>>,
    cause: String,
}

/// A marker in its partition's directory.
struct Marked {
    directory: PathBuf,
    marker: Marker,
}

/// Whether the last batches of this segment may be only in a journal.
pub fn may_lack_batches(segment: &Path) -> bool {
    let base = SegmentFileName::parse(name_of(segment)).map(|it| it.base_offset);
    let markers = markers_in(&segment.with_file_name(".")).unwrap_or_default();
    markers.iter().any(|it| Some(it.segment) == base)
}

/// Replays the journals of a log directory that no node uses. See [`crate::directory::LogDirectory::open_among`] for `all`.
pub fn replay_offline(directory: &Path, all: &[PathBuf]) -> io::Result<Replayed> {
    if MetaProperties::read(directory)?.is_none() && journals_in(directory)?.is_empty() {
        return Err(refusal(
            directory,
            "not a log directory: it has no meta.properties",
        ));
    }
    let _lock = Lock::take(directory, directory)?;
    let replayed = replay(directory, all, &mut |_| {});
    // The caller may be root.
    let access = disk::metadata(directory)?;
    let is_changed = !replayed
        .as_ref()
        .is_ok_and(|it| it.journals + it.losses.len() == 0);
    for file in [meta_properties::FILE, RECOVERY_POINTS].map(|it| directory.join(it)) {
        if is_changed && disk::exists(&file)? {
            disk::copy_access(&access, &file)?;
        }
    }
    replayed
}

/// Replays the journals of a locked log directory if it has any, and logs the result.
pub(crate) fn replay_at_start(directory: &Path, all: &[PathBuf]) -> io::Result<()> {
    if !MetaProperties::has_journal_mark(directory)? && journals_in(directory)?.is_empty() {
        return Ok(());
    }
    let began = std::time::Instant::now();
    let replayed = replay(directory, all, &mut |loss| tracing::error!("{loss}"))?;
    let (directory, ms) = (directory.display(), began.elapsed().as_millis());
    tracing::info!(%directory, ms, "{replayed}");
    Ok(())
}

/// `report` gets each loss before its evidence is removed.
fn replay(
    directory: &Path,
    all: &[PathBuf],
    report: &mut dyn FnMut(&Loss),
) -> io::Result<Replayed> {
    let journals = journals_in(directory)?;
    let marked = marked_for(directory, &journals, all)?;
    let mut replayed = Replayed::default();
    let (mut must_sync, mut kept) = (false, Vec::new());
    for it in &marked {
        // It exists only if the partition was put there by hand. The indexes lack the copied batches.
        atomic_file::remove(&it.directory.with_file_name(CLEAN_SHUTDOWN))?;
    }
    for id in &journals {
        let path = directory.join(id.to_string());
        let file = disk::read(&path)?;
        let contents = Contents::of(*id, &file).map_err(|version| {
            invalid_file(&path, format!("a later release has written this journal, with version {version}; let it replay the journal"))
        })?;
        must_sync |= contents.is_synced;
        let has_lost = replayed.add(
            &contents,
            marked.iter().filter(|it| it.marker.journal == *id),
        )?;
        kept.extend(has_lost.then_some(*id));
    }
    for it in marked
        .iter()
        .filter(|it| !journals.contains(&it.marker.journal))
    {
        replayed.losses.push(it.loss("is missing", &[])?);
    }
    if journals.is_empty() && marked.is_empty() && MetaProperties::has_journal_mark(directory)? {
        replayed.losses.push(Loss {
            path: directory.to_owned(),
            offsets: None,
            cause: "its journals were deleted, or were not copied with it".to_owned(),
        });
    }
    lower_recovery_points(directory, &mut replayed.losses)?;
    replayed.losses.iter().for_each(report);
    if must_sync {
        sync_segments(directory, &marked)?;
    }
    for it in &marked {
        let marker = it.directory.join(it.marker.to_string());
        match replayed.losses.iter().any(|loss| loss.path == it.directory) {
            true => disk::rename(&marker, &it.directory.join(INCOMPLETE))?,
            false => atomic_file::remove(&marker)?,
        }
    }
    remove_journals(directory, &journals, &kept)?;
    Ok(replayed)
}

/// One call for each file system takes less time than one for each segment.
fn sync_segments(directory: &Path, marked: &[Marked]) -> io::Result<()> {
    let mut devices = BTreeSet::new();
    for path in std::iter::once(directory).chain(marked.iter().map(|it| &*it.directory)) {
        if devices.insert(disk::metadata(path)?.dev()) {
            disk::sync_file_system(&disk::open_to_read(path)?)?;
        }
    }
    Ok(())
}

fn remove_journals(directory: &Path, all: &[JournalId], kept: &[JournalId]) -> io::Result<()> {
    MetaProperties::unmark_journal(directory)?;
    for older in list(directory)?.iter().filter(|_| !kept.is_empty()) {
        if name_of(older)
            .strip_suffix(UNREPLAYED)
            .and_then(JournalId::parse)
            .is_some()
        {
            atomic_file::remove(older)?;
        }
    }
    for id in all {
        let path = directory.join(id.to_string());
        match kept.contains(id) {
            true => disk::rename(&path, &directory.join(format!("{id}{UNREPLAYED}")))?,
            false => atomic_file::remove(&path)?,
        }
    }
    atomic_file::sync_directory(directory)
}

impl Replayed {
    /// Copies the entries of one journal. Returns whether some follow a gap, and so are lost.
    fn add<'a>(
        &mut self,
        contents: &Contents<'_>,
        marked: impl Iterator<Item = &'a Marked>,
    ) -> io::Result<bool> {
        let mut by_number: BTreeMap<u32, Vec<Entry<'_>>> = BTreeMap::new();
        for entry in &contents.entries {
            by_number.entry(entry.number).or_default().push(*entry);
        }
        let (mut has_lost, mut unmarked) = (false, by_number.clone());
        for it in marked {
            unmarked.remove(&it.marker.number);
            let entries = by_number
                .get(&it.marker.number)
                .map_or(&[][..], Vec::as_slice);
            let (copied, rest) = entries.split_at(it.copy(entries)?);
            self.bytes += bytes_of(copied);
            let cause = match (contents.is_damaged, contents.is_synced) {
                (true, true) => "is damaged",
                (true, false) => "is damaged, or incomplete after a power loss",
                (false, _) if rest.is_empty() => continue,
                (false, _) => {
                    "continues after the end of the segment, as after a power loss or in a copy of a running node"
                }
            };
            let loss = it.loss(cause, entries)?;
            has_lost |= loss.offsets.as_ref().is_some_and(|it| !it.is_empty());
            self.losses.push(loss);
        }
        self.skipped_bytes += unmarked.values().map(|it| bytes_of(it)).sum::<u64>();
        self.journals += 1;
        Ok(has_lost)
    }
}

impl Marked {
    /// Writes the entries up to the first that would leave a gap, and returns their number.
    fn copy(&self, entries: &[Entry<'_>]) -> io::Result<usize> {
        let Some(file) = self.open_segment()? else {
            return Ok(0);
        };
        let end = |it: &Entry<'_>| u64::from(it.position.0) + it.batches.len() as u64;
        let mut copied = 0;
        for run in entries.chunk_by(|one, next| end(one) == u64::from(next.position.0)) {
            let position = run[0].position.0.into();
            if position > disk::length(&file)? {
                break;
            }
            let mut slices = Vec::from_iter(run.iter().map(|it| IoSlice::new(it.batches)));
            disk::write_vectored_at(&file, &mut slices, position)?;
            copied += run.len();
        }
        Ok(copied)
    }

    fn loss(&self, state_of_journal: &str, entries: &[Entry<'_>]) -> io::Result<Loss> {
        let end = self.intact_end()?;
        let last = entries
            .last()
            .and_then(|it| SliceBatch::all(it.batches).last());
        Ok(Loss {
            path: self.directory.clone(),
            offsets: Some(end..last.map_or(end, |it| it.last_offset.next())),
            cause: format!("the journal {} {state_of_journal}", self.marker.journal),
        })
    }

    /// The offset after the segment's intact batches.
    fn intact_end(&self) -> io::Result<Offset> {
        let mut end = self.marker.segment;
        let Some(file) = self.open_segment()? else {
            return Ok(end);
        };
        let length = u32::try_from(disk::length(&file)?).unwrap_or(u32::MAX);
        let mut scan = SegmentBatchScanner::new(file, Position::ZERO, Position(length));
        loop {
            let bytes = match scan.next_of_any_format() {
                Ok(Some(ScannedBatchOrLegacyMessage::Batch(batch))) => batch.bytes,
                Ok(Some(ScannedBatchOrLegacyMessage::Legacy(message))) => message,
                Ok(None) | Err(SegmentScanError::Damaged(..)) => return Ok(end),
                Err(SegmentScanError::Io(error)) => return Err(error),
            };
            end = SliceBatch::all(bytes)
                .next()
                .map_or(end, |it| it.last_offset.next());
        }
    }

    fn open_segment(&self) -> io::Result<Option<std::fs::File>> {
        let path = file_name::path(&self.directory, self.marker.segment, SegmentFileKind::Log);
        match disk::open(OpenOptions::new().read(true).write(true), &path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some),
        }
    }
}

/// Recovery checks no CRC below a recovery point, which may have relied on a journal. That point also shows what existed.
fn lower_recovery_points(directory: &Path, losses: &mut [Loss]) -> io::Result<()> {
    let path = directory.join(RECOVERY_POINTS);
    let mut points = match checkpoint::read_offsets(&path) {
        // A start ignores it.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(()),
        points => points?,
    };
    let mut is_changed = false;
    for loss in losses {
        if let Some((partition, _)) = TopicPartition::from_directory_name(name_of(&loss.path))
            && let Some((point, offsets)) = points.get_mut(&partition).zip(loss.offsets.as_mut())
            && *point > offsets.start
        {
            offsets.end = offsets.end.max(std::mem::replace(point, offsets.start));
            is_changed = true;
        }
    }
    match is_changed {
        true => checkpoint::write_offsets(&path, &Vec::from_iter(points)),
        false => Ok(()),
    }
}

fn bytes_of(entries: &[Entry<'_>]) -> u64 {
    entries.iter().map(|it| it.batches.len() as u64).sum()
}

fn journals_in(directory: &Path) -> io::Result<Vec<JournalId>> {
    let files = list(directory)?;
    Ok(files
        .iter()
        .filter_map(|it| JournalId::parse(name_of(it)))
        .collect())
}

pub(crate) fn markers_in(partition: &Path) -> io::Result<Vec<Marker>> {
    let files = disk::list(partition)?;
    Ok(files
        .iter()
        .filter_map(|it| Marker::parse(it.file_name().to_str()?))
        .collect())
}

/// The markers of a directory's `journals` in `all` directories, and its own markers whose journals are in none.
fn marked_for(
    directory: &Path,
    journals: &[JournalId],
    all: &[PathBuf],
) -> io::Result<Vec<Marked>> {
    let mut marked = marked_in(directory)?;
    let is_own = |it: &Marked| journals.contains(&it.marker.journal);
    // A directory that cannot be read reports its markers when it is back.
    for other in all.iter().filter(|it| *it != directory) {
        let elsewhere = journals_in(other).unwrap_or_default();
        if elsewhere.iter().all(|it| !journals.contains(it)) {
            marked.retain(|it| !elsewhere.contains(&it.marker.journal));
            marked.extend(marked_in(other).into_iter().flatten().filter(is_own));
        }
    }
    Ok(marked)
}

fn marked_in(directory: &Path) -> io::Result<Vec<Marked>> {
    let mut marked = Vec::new();
    let is_current = |it: &PathBuf| {
        TopicPartition::from_directory_name(name_of(it))
            .is_some_and(|it| it.1 == PartitionDirectoryKind::Current)
    };
    for directory in partitions_in(directory)?.into_iter().filter(is_current) {
        for marker in markers_in(&directory)? {
            let directory = directory.clone();
            marked.push(Marked { directory, marker });
        }
    }
    Ok(marked)
}

impl fmt::Display for Replayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.journals == 1 { "" } else { "s" };
        write!(
            f,
            "replayed {} journal{plural} with {} bytes of batches",
            self.journals, self.bytes
        )?;
        match self.skipped_bytes {
            0 => Ok(()),
            bytes => write!(
                f,
                ", and skipped {bytes} bytes for segments that were closed, truncated, deleted or moved"
            ),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; ", self.path.display(), self.cause)?;
        match &self.offsets {
            None => write!(f, "the last records of its partitions may be lost"),
            Some(it) if it.is_empty() => write!(
                f,
                "records from offset {} on are lost here, if there were any",
                it.start
            ),
            Some(it) => write!(f, "lost here: {}, and any later ones", Offsets(it)),
        }
    }
}
