//! Delayed removal of deleted files, which reads in progress may still use.
//!
//! Until then they have the suffix `.deleted`. A segment with the same base offset may be created
//! meanwhile, by compaction or after a truncation, and be deleted as well. Its files are then
//! renamed to `.1.deleted` and so on, so that they do not replace the first ones. Invariant:
//! segments of one log are not deleted concurrently.

use crate::append::reserve_blocks;
use crate::compact::batch_list;
use crate::directory::partition_files;
use crate::disk;
use crate::disk::atomic_file;
use crate::disk::error::if_found;
use crate::journal::format::Marker;
use crate::lost_end;
use crate::segment::file_name::SegmentFileStage::{Current, Deleted};
use crate::segment::file_name::{SegmentFileKind, SegmentFileName, path_at_stage};
use crate::segment::sealed::SealedSegment;
use crate::set_aside;
use protocol::ids::Offset;
use ring::{DiskCallKind, MountedFileSystem};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Files to remove after a delay. If the process ends before, the next start removes it.
#[derive(Debug)]
#[must_use = "a removal must be run"]
pub struct DelayedFileRemoval {
    what: FilesOrDirectoryToRemove,
    disk: MountedFileSystem,
    delay: Duration,
    paced_bytes: u64,
}

/// How much longer than its delay a removal may wait for its turn.
const PACED_WAIT_MAX: Duration = Duration::from_secs(8);

/// The files of a segment.
const SEGMENT_FILES: [SegmentFileKind; 4] = SegmentFileKind::OF_SEGMENT;

#[derive(Clone, Debug)]
enum FilesOrDirectoryToRemove {
    Files(Vec<PathBuf>),
    Directory(PathBuf),
}

impl DelayedFileRemoval {
    /// Blocking.
    pub(crate) fn of_files(files: Vec<PathBuf>, delay_ms: i64) -> Self {
        Self {
            disk: MountedFileSystem::holding(files.first().map_or(Path::new(""), PathBuf::as_path)),
            what: FilesOrDirectoryToRemove::Files(files),
            paced_bytes: 0,
            delay: delay(delay_ms),
        }
    }

    /// Blocking.
    pub(crate) fn of_directory(directory: PathBuf, delay_ms: i64) -> Self {
        Self {
            disk: MountedFileSystem::holding(&directory),
            what: FilesOrDirectoryToRemove::Directory(directory),
            paced_bytes: 0,
            delay: delay(delay_ms),
        }
    }

    /// Lets the files, which have this size, wait for their turn after the delay, unless that is 0.
    pub(crate) fn paced(self, paced_bytes: u64) -> Self {
        Self {
            paced_bytes,
            ..self
        }
    }

    /// Waits for the delay, then removes the files. Failures are logged; the next start removes
    /// what is left.
    pub async fn run(self) {
        self.wait_for_delay().await;
        let on = self.disk;
        if self.paced_bytes > 0 && !self.delay.is_zero() {
            ring::timer::sleep(on.pace_removal(
                self.paced_bytes,
                PACED_WAIT_MAX,
                ring::timer::now(),
            ))
            .await;
        }
        disk::offload(on, DiskCallKind::Removal, move || self.run_blocking()).await;
    }

    /// Like [`DelayedFileRemoval::run`], on the given threads.
    pub async fn run_on(self, helpers: &ring::LowPriorityThreadPool) {
        self.wait_for_delay().await;
        helpers.run(move || self.run_blocking()).await;
    }

    /// Readers need only the batches, so the reserved blocks after them are freed before the delay.
    async fn wait_for_delay(&self) {
        let (delay, what) = (ring::timer::sleep(self.delay), self.what.clone());
        let release = move || match what {
            FilesOrDirectoryToRemove::Directory(path) => reserve_blocks::release_in(&path),
            FilesOrDirectoryToRemove::Files(files) => {
                files.iter().for_each(|it| reserve_blocks::release_at(it))
            }
        };
        disk::offload(self.disk, DiskCallKind::Release, release).await;
        delay.await;
    }

    /// Removes the files at once, on the calling thread.
    pub fn run_blocking(self) {
        let failed = |path: PathBuf, removed| Some((path, if_found(removed).err()?));
        let failure = match self.what {
            FilesOrDirectoryToRemove::Directory(path) => {
                failed(path.clone(), remove_partition(&path))
            }
            FilesOrDirectoryToRemove::Files(files) => {
                let failures = files
                    .iter()
                    .filter_map(|it| failed(it.clone(), atomic_file::remove(it)));
                failures.reduce(|_, later| later)
            }
        };
        if let Some((path, error)) = failure {
            tracing::warn!(path = %path.display(), %error, "cannot remove a deleted log or segment; the next start will retry");
        }
    }
}

/// Removes a partition's directory. If it is a symbolic link, only removes the log's own files in
/// the target, and the target directory if it is then empty.
fn remove_partition(directory: &Path) -> io::Result<()> {
    let Some(target) = disk::target_of_link(directory)? else {
        return disk::remove_tree(directory);
    };
    if disk::exists(&target)? {
        if_found(disk::remove_tree(&target.join(set_aside::DIRECTORY)))?;
        for entry in disk::list(&target)? {
            if entry.file_name().to_str().is_some_and(is_of_log) {
                disk::remove_file(&entry.path())?;
            }
        }
        if let Err(error) = disk::remove_directory(&target) {
            tracing::warn!(%error, "removed a log behind a symbolic link, but not its directory");
        }
    }
    disk::remove_file(directory)
}

/// Whether a file in a partition's directory belongs to the log, including temporary files.
fn is_of_log(name: &str) -> bool {
    let name = name.strip_suffix(atomic_file::BESIDE).unwrap_or(name);
    [
        partition_files::EPOCHS,
        partition_files::NEXT_EPOCHS,
        partition_files::TIERED,
        partition_files::METADATA,
        partition_files::INCOMPLETE,
        batch_list::FILE,
        lost_end::FILE,
    ]
    .contains(&name)
        || Marker::parse(name).is_some()
        || SegmentFileName::parse(name).is_some()
}

/// Renames the files of a sealed segment, and returns their new paths. Reads in progress find them
/// there.
pub(crate) fn mark_sealed_deleted(
    directory: &Path,
    segment: &SealedSegment,
) -> io::Result<Vec<PathBuf>> {
    let number = free_number(directory, segment.base_offset, &SEGMENT_FILES)?;
    segment.file_state.begin_rename(number);
    let renamed = rename_all(directory, segment.base_offset, &SEGMENT_FILES, number)?;
    segment.file_state.finish_rename();
    Ok(renamed)
}

/// Like [`mark_sealed_deleted`], for a tiered segment, which is read again if a power loss restores it. It must then
/// have its index of aborted transactions, and the segments after it.
pub(crate) fn mark_tiered_deleted(
    directory: &Path,
    segment: &SealedSegment,
) -> io::Result<Vec<PathBuf>> {
    let number = free_number(directory, segment.base_offset, &SEGMENT_FILES)?;
    segment.file_state.begin_rename(number);
    let rename = |kinds: &[_]| rename_all(directory, segment.base_offset, kinds, number);
    let mut renamed = rename(&[SegmentFileKind::Log])?;
    atomic_file::sync_directory(directory)?;
    renamed.extend(rename(&SEGMENT_FILES)?);
    segment.file_state.finish_rename();
    Ok(renamed)
}

/// Renames a segment's files, and returns their new paths.
pub(crate) fn mark_deleted(directory: &Path, base_offset: Offset) -> io::Result<Vec<PathBuf>> {
    let number = free_number(directory, base_offset, &SEGMENT_FILES)?;
    rename_all(directory, base_offset, &SEGMENT_FILES, number)
}

/// Renames the snapshot at an offset, if it exists, and returns its new path.
pub(crate) fn mark_snapshot_deleted(directory: &Path, at: Offset) -> io::Result<Vec<PathBuf>> {
    let number = free_number(directory, at, &[SegmentFileKind::Snapshot])?;
    rename_all(directory, at, &[SegmentFileKind::Snapshot], number)
}

/// The first number that no deleted file uses.
fn free_number(
    directory: &Path,
    base_offset: Offset,
    kinds: &[SegmentFileKind],
) -> io::Result<u32> {
    let path = |kind, number| path_at_stage(directory, base_offset, kind, Deleted(number));
    let mut number = 0;
    'taken: loop {
        for kind in kinds {
            if disk::exists(&path(*kind, number))? {
                number += 1;
                continue 'taken;
            }
        }
        return Ok(number);
    }
}

fn rename_all(
    directory: &Path,
    base_offset: Offset,
    kinds: &[SegmentFileKind],
    number: u32,
) -> io::Result<Vec<PathBuf>> {
    let mut renamed = Vec::new();
    for kind in kinds {
        let path = |stage| path_at_stage(directory, base_offset, *kind, stage);
        let deleted = path(Deleted(number));
        if if_found(disk::rename(&path(Current), &deleted))?.is_some() {
            renamed.push(deleted);
        }
    }
    Ok(renamed)
}

fn delay(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
