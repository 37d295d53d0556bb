//! Cleans up a partition's directory after an interrupted deletion, compaction or split, before the
//! log is loaded. The result has either the old segments or their replacement, never both.
//!
//! Blocking. `.deleted` files are removed. `.cleaned` files are incomplete and removed, together
//! with every `.swap` file at or above their offsets, which may belong to the same unfinished
//! change. The other `.swap` files are complete: the segments that they replace are removed, and
//! the files renamed.

use crate::directory::contents::names_in;
use crate::directory::partition_files;
use crate::disk;
use crate::disk::atomic_file;
use crate::disk::atomic_file::sync_directory;
use crate::journal::format::Marker;
use crate::log::Log;
use crate::read::batch_walk::find_blocking;
use crate::segment::file_name::SegmentFileStage::{Cleaned, Swap};
use crate::segment::file_name::{SegmentFileKind, SegmentFileName, SegmentFileStage};
use crate::tiered::restart;
use protocol::ids::{Offset, Position};
use std::io;
use std::path::{Path, PathBuf};

/// Cleans up a directory and returns the remaining segment files.
pub(crate) fn clean_up(directory: &Path) -> io::Result<Vec<SegmentFileName>> {
    let mut files = list(directory)?;
    if restart::complete(directory, &files)? {
        files = list(directory)?;
    }
    let staged = |stage| files.iter().copied().filter(move |f| f.stage == stage);
    let cleaned_from = staged(Cleaned).map(|f| f.base_offset).min();
    let (incomplete, swaps): (Vec<_>, Vec<_>) =
        staged(Swap).partition(|f| cleaned_from.is_some_and(|from| f.base_offset >= from));
    let is_deleted = |f: &SegmentFileName| matches!(f.stage, SegmentFileStage::Deleted(_));
    let marked = files.iter().copied().filter(is_deleted);
    let deleted = marked.chain(incomplete).chain(staged(Cleaned));
    let mut changed = !swaps.is_empty();
    for file in deleted {
        tracing::info!(file = %file.within(directory).display(), "removing a file of an interrupted deletion or compaction");
        atomic_file::remove(&file.within(directory))?;
        changed = true;
    }
    complete_swaps(directory, &swaps)?;
    if !changed {
        return Ok(files);
    }
    sync_directory(directory)?;
    list(directory)
}

/// Reports the markers that no replay has removed: the partition came into its log directory without its journal.
/// Returns whether that has happened, or a replay has reported a loss.
pub(super) fn remove_markers(log: &Log, markers: &[Marker]) -> io::Result<bool> {
    let incomplete = log.directory.join(partition_files::INCOMPLETE);
    for marker in markers {
        tracing::error!(
            directory = %log.directory.display(),
            "this partition was moved or copied without the journal {}; records from offset {} on are lost here, if there were any",
            marker.journal, log.log_end
        );
        atomic_file::replace(&incomplete, &[])?;
        atomic_file::remove(&log.directory.join(marker.to_string()))?;
    }
    let is_incomplete = disk::exists(&incomplete)?;
    if is_incomplete {
        log.health.journals.losses().push(incomplete);
    }
    Ok(is_incomplete)
}

fn complete_swaps(directory: &Path, swaps: &[SegmentFileName]) -> io::Result<()> {
    let logs = || swaps.iter().filter(|f| f.kind == SegmentFileKind::Log);
    let Some(first) = logs().map(|f| f.base_offset).min() else {
        return rename_all(directory, swaps);
    };
    // Also removes a segment with the same base offset if the new one is empty.
    let mut end = first.next();
    for log in logs() {
        end = end.max(next_offset(&log.within(directory), log.base_offset)?);
    }
    for file in list(directory)? {
        let replaced = file.base_offset >= first && file.base_offset < end;
        if file.stage == SegmentFileStage::Current && replaced {
            atomic_file::remove(&file.within(directory))?;
        }
    }
    tracing::info!(
        directory = %directory.display(), from = %first, to = %end,
        "completing an interrupted compaction"
    );
    rename_all(directory, swaps)
}

fn rename_all(directory: &Path, swaps: &[SegmentFileName]) -> io::Result<()> {
    for swap in swaps {
        let settled = SegmentFileName {
            stage: SegmentFileStage::Current,
            ..*swap
        };
        disk::rename(&swap.within(directory), &settled.within(directory))?;
    }
    Ok(())
}

/// The segments' files, of every stage.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<SegmentFileName>> {
    let names = names_in(directory)?.into_iter();
    Ok(names.filter_map(|it| SegmentFileName::parse(&it)).collect())
}

/// The base offsets and the files of a log's segments, in order.
pub(crate) fn segments(directory: &Path) -> io::Result<Vec<(Offset, PathBuf)>> {
    let files = list(directory)?.into_iter().filter(|it| it.is_segment());
    let mut segments = Vec::from_iter(files.map(|it| (it.base_offset, it.within(directory))));
    segments.sort();
    Ok(segments)
}

fn next_offset(path: &Path, base_offset: Offset) -> io::Result<Offset> {
    let file = disk::open_to_read(path)?;
    let end = Position(u32::try_from(disk::length(&file)?).map_err(io::Error::other)?);
    let mut next = base_offset;
    find_blocking(&file, Position::ZERO..end, |batch| {
        next = batch.last_offset.next();
        false
    })?;
    Ok(next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::fs;

    fn settled(files: &[&str]) -> BTreeSet<String> {
        let directory = tempfile::tempdir().unwrap();
        for file in files {
            fs::write(directory.path().join(file), batch(file)).unwrap();
        }
        clean_up(directory.path()).unwrap();
        let left = fs::read_dir(directory.path()).unwrap();
        left.map(|e| e.unwrap().file_name().into_string().unwrap())
            .collect()
    }

    /// For a segment with base offset 5, a batch with the offsets 5 to 14.
    fn batch(file: &str) -> Vec<u8> {
        use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
        if !file.contains(".log") {
            return Vec::new();
        }
        let base_offset = Offset(file[..20].parse().unwrap());
        let mut batch = BatchBuilder::new(BatchOptions {
            base_offset,
            ..BatchOptions::default()
        });
        for _ in 0..10 {
            batch.append(&NewRecord::default());
        }
        batch.finish()
    }

    #[test]
    fn deleted_and_incomplete_files_are_removed() {
        let left = settled(&[
            "00000000000000000000.log",
            "00000000000000000005.log.deleted",
            "00000000000000000005.index.deleted",
            "00000000000000000005.index.1.deleted",
            "00000000000000000000.log.cleaned",
            "00000000000000000007.log.swap",
            "00000000000000000000-0000000001.checkpoint.deleted",
            "notes.txt",
        ]);
        let expected = [
            "00000000000000000000.log",
            "00000000000000000000-0000000001.checkpoint.deleted",
            "notes.txt",
        ];
        assert_eq!(left, expected.map(str::to_owned).into());
    }

    #[test]
    fn a_complete_replacement_is_installed() {
        let left = settled(&[
            "00000000000000000000.log",
            "00000000000000000005.log",
            "00000000000000000005.snapshot",
            "00000000000000000012.log",
            "00000000000000000012.index",
            "00000000000000000015.log",
            "00000000000000000005.log.swap",
            "00000000000000000005.index.swap",
            "00000000000000000040.log.cleaned",
        ]);
        let expected = [
            "00000000000000000000.log",
            "00000000000000000005.log",
            "00000000000000000005.index",
            "00000000000000000015.log",
        ];
        assert_eq!(left, expected.map(str::to_owned).into());
    }
}
