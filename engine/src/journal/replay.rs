//! Copies the entries of the journals that a crash has left into their segments, and removes the journals.
//!
//! Blocking, and before any log of the directory is opened; the usual recovery follows. It can be repeated from any
//! step: segments are completed, losses are reported, and then the markers, the mark in `meta.properties` and the
//! journals are removed. A journal with batches that no segment has got is kept. While another directory of the node may need
//! a replay, the mark is not removed, but becomes [`JournalMark::Elsewhere`].

pub(crate) mod contents;
mod found;
mod segment;

pub(crate) use found::{has_journal, has_journals, markers_in};

use super::Durability;
use super::format::Entry;
use crate::directory::lock::LogDirectoryLock;
use crate::directory::meta_properties::{self, JournalMark, MetaProperties};
use crate::directory::partition_files::INCOMPLETE;
use crate::directory::{CLEAN_SHUTDOWN, RECOVERY_POINTS, checkpoint};
use crate::disk::atomic_file;
use crate::disk::error::if_valid;
use crate::lost_end::{self, LostEnd};
use crate::segment::file_name::SegmentFileName;
use crate::verify::Offsets;
use crate::verify::layout::{name_of, refusal};
use crate::{TopicPartition, disk, set_aside};
use contents::{ByNumber, Contents};
use found::{JournalFile, Marked, journals_in, logs_in, marked_for};
use protocol::ids::Offset;
use segment::{Copied, Copying, end_of, ends_at};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The journals that an earlier release has removed. A power loss can have brought back their markers.
const REMOVED: &str = "chiplog.removed-journals";

/// The result of a replay.
#[derive(Debug, Default)]
pub struct Replayed {
    /// The number of journals.
    pub journals: usize,
    /// The size of the batches that were copied. The segments had most of them already.
    pub bytes: u64,
    /// What a damaged or missing file has cost.
    pub losses: Vec<Loss>,
    has_synced: bool,
    /// The logs that a loss without a partition may have hit, and what their writes had to survive.
    suspected: Vec<(PathBuf, Durability)>,
    /// The journals with batches that no segment has got.
    kept: Vec<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Replay,
    /// Only finds the losses, and changes no file.
    Preview,
}

/// Records that may have been acknowledged, and that a replay could not bring back.
#[derive(Debug)]
pub struct Loss {
    /// The partition's directory, or the journal or the log directory if the partitions are not known.
    pub path: PathBuf,
    /// From the end of the log to the last offset that is known to have existed. Later ones may be lost too.
    pub offsets: Option<Range<Offset>>,
    pub(crate) cause: String,
    /// `Written` if a power loss could explain it.
    durability: Durability,
    /// The intact batches that follow the lost ones.
    later_batches: Vec<u8>,
}

/// Whether the last batches of this segment may be only in a journal.
pub fn may_lack_batches(segment: &Path) -> bool {
    let base = SegmentFileName::parse(name_of(segment)).map(|it| it.base_offset);
    let markers = markers_in(&segment.with_file_name(".")).unwrap_or_default();
    markers.iter().any(|it| Some(it.segment) == base)
}

/// Fails if a partition needs a journal that none of `all` directories has, which a replay would report as lost for good.
/// `advice` ends the message.
pub fn require_journals(directory: &Path, all: &[PathBuf], advice: &str) -> io::Result<()> {
    if all.len() == 1
        && MetaProperties::mark(directory).is_ok_and(|it| it == Some(JournalMark::Elsewhere))
    {
        return Err(refusal(
            directory,
            &format!("another log directory of its node had a journal, {advice}"),
        ));
    }
    // What cannot be read fails later, in the replay or for its own log.
    let journals = journals_in(directory).unwrap_or_default();
    let marked = marked_for(directory, &journals, all).unwrap_or_default();
    match marked.iter().find(|it| it.lacks_journal(&journals)) {
        None => Ok(()),
        Some(it) => {
            let journal = it.marker.journal;
            let why = format!("its last records are in the journal {journal}, {advice}");
            Err(refusal(&it.directory, &why))
        }
    }
}

/// Replays the journals of a log directory that no node uses. See [`crate::directory::LogDirectory::open_among`] for `all`.
/// `report` gets each loss before its evidence is removed, since a later step may fail.
pub fn replay_offline(
    directory: &Path,
    all: &[PathBuf],
    report: &mut dyn FnMut(&Loss),
) -> io::Result<Replayed> {
    if MetaProperties::read(directory)?.is_none() && journals_in(directory)?.is_empty() {
        return Err(refusal(
            directory,
            "not a log directory: it has no meta.properties",
        ));
    }
    change_offline(directory, || replay(directory, all, report))
}

/// Lets other brokers use a log directory again, once all directories of its node are replayed.
pub fn unmark_offline(directory: &Path) -> io::Result<()> {
    change_offline(directory, || MetaProperties::set_mark(directory, None))
}

fn change_offline<T>(directory: &Path, change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let _lock = LogDirectoryLock::take_offline(directory, directory)?;
    let files = [meta_properties::FILE, RECOVERY_POINTS].map(|it| directory.join(it));
    let before = files.each_ref().map(|it| disk::metadata(it));
    let changed = change();
    // The caller may be root.
    for (file, before) in files.iter().zip(before) {
        if let Ok(before) = before
            && disk::metadata(file)?.ino() != before.ino()
        {
            disk::copy_access(&before, file)?;
        }
    }
    changed
}

/// The losses that a replay would report. None while a node changes the journals, whose files then seem to disagree.
pub(crate) fn preview(directory: &Path, all: &[PathBuf]) -> io::Result<Vec<Loss>> {
    let ends = |journals: &[JournalFile]| {
        let of = |it: &JournalFile| Ok((it.id, it.contents(&[])?.end));
        journals.iter().map(of).collect::<io::Result<Vec<_>>>()
    };
    let journals = journals_in(directory)?;
    let before = ends(&journals)?;
    let marked = marked_for(directory, &journals, all)?;
    let mut losses = Replayed::of(directory, &journals, &marked, Mode::Preview)?.losses;
    if !losses.is_empty()
        && (marked_for(directory, &journals, all)?.len() != marked.len()
            || ends(&journals_in(directory)?)? != before)
    {
        losses.clear();
    }
    Ok(losses)
}

/// A missing journal is not given up while another directory may be the mount point of a disk that is late.
pub(crate) fn require_at_start(directory: &Path, all: &[PathBuf]) -> io::Result<()> {
    let is_away = |it: &&PathBuf| !matches!(MetaProperties::read(it), Ok(Some(_)));
    let Some(away) = all.iter().filter(|it| *it != directory).find(is_away) else {
        return Ok(());
    };
    let advice = format!(
        "which may be in {}. That directory is empty or cannot be read: mount its disk and start again. \
         If the journal is lost, run `chiplog segments replay --accept-missing` with the other log directories",
        away.display()
    );
    require_journals(directory, all, &advice)
}

/// Replays the journals of a locked log directory if it has any, and logs the result.
pub(crate) fn replay_at_start(directory: &Path, all: &[PathBuf]) -> io::Result<()> {
    if MetaProperties::mark(directory)? != Some(JournalMark::Here)
        && journals_in(directory)?.is_empty()
    {
        return Ok(());
    }
    let began = std::time::Instant::now();
    let replayed = replay(directory, all, &mut |loss| tracing::error!("{loss}"));
    let (directory, ms) = (directory.display(), began.elapsed().as_millis());
    match &replayed {
        Ok(replayed) => tracing::info!(%directory, ms, "{replayed}"),
        Err(error) => tracing::error!(
            %directory, %error,
            "cannot replay the journals. They have acknowledged records, so do not delete them; remove the cause and start again"
        ),
    }
    replayed.map(drop)
}

fn replay(
    directory: &Path,
    all: &[PathBuf],
    report: &mut dyn FnMut(&Loss),
) -> io::Result<Replayed> {
    let journals = journals_in(directory)?;
    let marked = marked_for(directory, &journals, all)?;
    for it in &marked {
        // It exists only after changes by hand. The indexes lack the copied batches.
        atomic_file::remove(&it.directory.with_file_name(CLEAN_SHUTDOWN))?;
    }
    let mut replayed = Replayed::of(directory, &journals, &marked, Mode::Replay)?;
    lower_recovery_points(directory, &mut replayed.losses)?;
    replayed.losses.iter().for_each(report);
    if replayed.has_synced {
        sync_segments(directory, &marked)?;
    }
    for loss in &replayed.losses {
        let Some(offsets) = &loss.offsets else {
            continue;
        };
        note_loss(directory, (&loss.path, offsets.end), loss.durability)?;
        if !loss.later_batches.is_empty() {
            set_aside::keep_batches(&loss.path, offsets.start, &loss.later_batches)?;
        }
    }
    for (log, durability) in &replayed.suspected {
        note_loss(directory, (log, Offset::ZERO), *durability)?;
        atomic_file::replace(&log.join(INCOMPLETE), &[])?;
    }
    for it in &marked {
        let marker = it.directory.join(it.marker.to_string());
        match replayed.losses.iter().any(|loss| loss.path == it.directory) {
            true => disk::rename(&marker, &it.directory.join(INCOMPLETE))?,
            false => atomic_file::remove(&marker)?,
        }
    }
    // A marker that outlasted its journal would look like a loss.
    sync_segments(directory, &marked)?;
    // The other directories may still have journals.
    let is_alone = all.iter().all(|it| it == directory);
    let mark = MetaProperties::mark(directory)?.filter(|_| !is_alone);
    MetaProperties::set_mark(directory, mark.map(|_| JournalMark::Elsewhere))?;
    let is_kept_now = |it: &JournalFile| replayed.kept.contains(&it.path);
    for journal in &journals {
        if is_kept_now(journal) {
            journal.keep()?;
        } else if !journal.is_kept || journals.iter().any(|it| is_kept_now(it) && !it.is_kept) {
            // Only those of the last crash are kept.
            atomic_file::remove(&journal.path)?;
        }
    }
    atomic_file::sync_directory(directory)?;
    Ok(replayed)
}

impl Replayed {
    /// Completes the segments.
    fn of(
        directory: &Path,
        journals: &[JournalFile],
        marked: &[Marked],
        mode: Mode,
    ) -> io::Result<Self> {
        let mut replayed = Self::default();
        for journal in journals {
            let own = Vec::from_iter(marked.iter().filter(|it| it.is_of(journal)));
            if (!journal.is_kept || !own.is_empty()) && replayed.add(journal, &own, mode)? {
                replayed.kept.push(journal.path.clone());
            }
        }
        for it in marked.iter().filter(|it| it.lacks_journal(journals)) {
            let removed = atomic_file::read(&directory.join(REMOVED)).ok().flatten();
            let durability =
                match removed.is_some_and(|all| all.contains(&it.marker.journal.to_string())) {
                    true => Durability::Written,
                    false => Durability::Synced,
                };
            let loss = it.loss(("is missing", durability), None, mode)?;
            replayed.losses.push(loss);
        }
        if marked.is_empty()
            && !has_journals(directory)?
            && MetaProperties::mark(directory)? == Some(JournalMark::Here)
        {
            let logs = logs_in(directory)?.into_iter();
            replayed.suspected = logs.map(|it| (it, Durability::Synced)).collect();
            let cause = "its journals were deleted, or were not copied with it";
            let loss = Loss::unknown(directory, cause.to_owned());
            replayed
                .losses
                .extend(replayed.suspected.first().map(|_| loss));
        }
        Ok(replayed)
    }

    /// Copies the entries of one journal. Returns whether it has batches that no segment has got.
    fn add(&mut self, journal: &JournalFile, marked: &[&Marked], mode: Mode) -> io::Result<bool> {
        let contents = journal.contents(marked)?;
        let numbers = BTreeSet::from_iter(marked.iter().map(|it| it.marker.number));
        let mut copies = Vec::from_iter(marked.iter().map(|it| Copying::new(it)));
        let mut unmarked = BTreeMap::new();
        contents.for_each_part(|part| {
            for it in &mut copies {
                it.add(entries_in(part, it.marked.marker.number), mode)?;
            }
            for (number, entries) in part.iter().filter(|it| !numbers.contains(it.0)) {
                if !journal.is_kept
                    && !entries.iter().all(|it| it.awaits_flush)
                    && !contents.is_released(*number)?
                {
                    let positions: &mut Vec<u32> = unmarked.entry(*number).or_default();
                    positions.extend(entries.iter().map(|it| it.position.0));
                }
            }
            Ok(())
        })?;
        let earlier_losses = self.losses.len();
        self.add_losses(&copies, &contents, mode)?;
        if !unmarked.is_empty() {
            self.add_unmarked(journal, &unmarked)?;
        }
        if !contents.is_damaged && mode == Mode::Replay {
            // A repeated replay must not miss the markers that this one removes.
            super::files::release(&journal.path, contents.file_bytes, numbers)?;
        }
        self.journals += 1;
        self.has_synced |= contents.is_synced;
        let mut losses = self.losses[earlier_losses..].iter();
        Ok(losses.any(|it| it.offsets.as_ref().is_none_or(|it| !it.is_empty())))
    }

    /// Reports the entries whose markers somebody has removed, and looks for the logs that they would continue.
    fn add_unmarked(
        &mut self,
        journal: &JournalFile,
        positions_by_number: &BTreeMap<u32, Vec<u32>>,
    ) -> io::Result<()> {
        let cause = format!(
            "it has batches for partitions whose directories or markers are gone ({} of them), and is kept in case they return",
            positions_by_number.len()
        );
        self.losses.push(Loss::unknown(&journal.path, cause));
        let positions = positions_by_number.values().flatten();
        let positions = BTreeSet::from_iter(positions.map(|it| u64::from(*it)));
        for log in logs_in(journal.directory())? {
            if markers_in(&log)?.is_empty() && ends_at(&log, &positions)? {
                self.suspected.push((log, Durability::Written));
            }
        }
        Ok(())
    }

    /// Reports what the segments did not get, with the intact batches that follow it.
    fn add_losses(&mut self, copies: &[Copying<'_>], of: &Contents, mode: Mode) -> io::Result<()> {
        let mut losses = Vec::new();
        for it in copies {
            self.bytes += it.bytes;
            losses.extend(loss_of(it, of, mode)?.map(|loss| (it.marked.marker.number, loss)));
        }
        if losses.iter().any(|(_, it)| it.offsets.is_some()) {
            of.for_each_part(|part| {
                for (number, loss) in &mut losses {
                    let Some(offsets) = &loss.offsets else {
                        continue;
                    };
                    let later = entries_in(part, *number)
                        .iter()
                        .filter(|it| end_of(&[**it]) > Some(offsets.start));
                    later.for_each(|it| loss.later_batches.extend_from_slice(it.batches));
                }
                Ok(())
            })?;
        }
        self.losses.extend(losses.into_iter().map(|it| it.1));
        Ok(())
    }
}

fn entries_in<'a, 'b>(part: &'a ByNumber<'b>, number: u32) -> &'a [Entry<'b>] {
    part.get(&number).map_or(&[], Vec::as_slice)
}

fn loss_of(copying: &Copying<'_>, of: &Contents, mode: Mode) -> io::Result<Option<Loss>> {
    let (marked, journal) = (copying.marked, copying.marked.marker.journal);
    let refuse = |cause| Ok(Some(Loss::unknown(&marked.directory, cause)));
    let state = match copying.copied {
        Copied::UpToOtherRecords => {
            return refuse(format!(
                "another broker has continued this log without the journal {journal}"
            ));
        }
        Copied::NoneOfOtherTopic => {
            return refuse(format!(
                "the journal {journal} is of another topic with this name, and is not replayed"
            ));
        }
        _ if of.is_damaged && of.is_synced => "is damaged",
        _ if of.is_damaged => "is damaged, or incomplete after a power loss",
        Copied::UpToGap => "continues after the end of the segment",
        Copied::All | Copied::UpToUnflushed => return Ok(None),
    };
    // Every journal is synced once, with its first record.
    let durability = match of.is_synced || of.file_bytes == 0 {
        true => Durability::Synced,
        false => Durability::Written,
    };
    marked
        .loss((state, durability), copying.end_offset, mode)
        .map(Some)
}

impl Loss {
    fn unknown(path: &Path, cause: String) -> Self {
        Self {
            path: path.to_owned(),
            offsets: None,
            cause,
            durability: Durability::Synced,
            later_batches: Vec::new(),
        }
    }
}

/// Notes that a log has lost its end, which was at `reached` or later. `lost_end` decides whether it may continue.
fn note_loss(
    directory: &Path,
    (log, reached): (&Path, Offset),
    durability: Durability,
) -> io::Result<()> {
    let lost = match durability {
        Durability::Written => LostEnd::of_unsynced_writes(directory, reached),
        Durability::Synced => LostEnd {
            reached,
            ..LostEnd::UNKNOWN
        },
    };
    lost.note(log)?;
    // The caller may be root.
    disk::copy_access(&disk::metadata(log)?, &log.join(lost_end::FILE))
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

/// Recovery checks no CRC below a recovery point, which may have relied on a journal. That point also shows what existed.
fn lower_recovery_points(directory: &Path, losses: &mut [Loss]) -> io::Result<()> {
    let path = directory.join(RECOVERY_POINTS);
    // A start ignores a damaged checkpoint.
    let mut points = if_valid(checkpoint::read_offsets(&path))?.unwrap_or_default();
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

impl fmt::Display for Replayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.journals == 1 { "" } else { "s" };
        write!(
            f,
            "replayed {} journal{plural} with {} bytes of batches",
            self.journals, self.bytes
        )
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; ", self.path.display(), self.cause)?;
        match &self.offsets {
            None => write!(f, "acknowledged records may be lost here"),
            Some(it) if it.is_empty() => write!(
                f,
                "records from offset {} on are lost here, if there were any",
                it.start
            ),
            Some(it) => write!(f, "lost here: {}, and any later ones", Offsets(it)),
        }
    }
}
