//! Snapshots of the metadata log: the `.checkpoint` files in its directory (KIP-630).
//!
//! A snapshot contains the state after all records before its offset, as batches. It is written to
//! a temporary file, synced and renamed, so a file with the final name is complete. Blocking: for
//! start-up and `ring::offload`.

use crate::directory::contents::names_in;
use crate::disk;
use crate::disk::atomic_file;
use crate::disk::atomic_file::sync_directory;
use crate::segment::scan::SegmentBatchScanner;
use protocol::batch::BatchView;
use protocol::ids::{LeaderEpoch, Offset, Position};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

pub(super) const SUFFIX: &str = ".checkpoint";
const PARTIAL_SUFFIX: &str = ".checkpoint.part";
const DELETED_SUFFIX: &str = ".checkpoint.deleted";

/// Identifies a snapshot; later ones compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataSnapshotId {
    /// The epoch of the last record that it includes.
    pub epoch: LeaderEpoch,
    /// The offset after that record.
    pub offset: Offset,
}

impl MetadataSnapshotId {
    /// That of the snapshot which the formatting of a controller writes.
    pub const FIRST: Self = Self {
        epoch: LeaderEpoch(0),
        offset: Offset::ZERO,
    };

    /// The id in a file's name, and the rest of the name.
    pub(crate) fn parse(name: &str) -> Option<(Self, &str)> {
        let (offset, rest) = (name.get(..20)?, name.get(20..)?.strip_prefix('-')?);
        let (epoch, suffix) = (rest.get(..10)?, rest.get(10..)?);
        let id = Self {
            epoch: LeaderEpoch(epoch.parse().ok()?),
            offset: Offset(offset.parse().ok()?),
        };
        Some((id, suffix))
    }

    pub(super) fn path(self, directory: &Path, suffix: &str) -> PathBuf {
        directory.join(format!(
            "{:020}-{:010}{suffix}",
            self.offset.0, self.epoch.0
        ))
    }
}

/// The snapshots in a directory, oldest first. Removes files left by interrupted writes and
/// deletions.
pub fn list(directory: &Path) -> io::Result<Vec<MetadataSnapshotId>> {
    let mut found = Vec::new();
    for entry in disk::list(directory)? {
        let name = entry.file_name();
        let Some((id, suffix)) = name.to_str().and_then(MetadataSnapshotId::parse) else {
            continue;
        };
        if suffix == SUFFIX {
            found.push(id);
        } else if suffix.ends_with(PARTIAL_SUFFIX) || suffix == DELETED_SUFFIX {
            atomic_file::remove(&entry.path())?;
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// The complete snapshots, in any order. Changes no file.
pub(crate) fn complete(directory: &Path) -> io::Result<Vec<MetadataSnapshotId>> {
    let id = |name: String| {
        Some(
            MetadataSnapshotId::parse(&name)
                .filter(|it| it.1 == SUFFIX)?
                .0,
        )
    };
    Ok(names_in(directory)?.into_iter().filter_map(id).collect())
}

/// Writes a durable snapshot. The file is read-only, as in Kafka.
pub fn write(directory: &Path, id: MetadataSnapshotId, batches: &[u8]) -> io::Result<()> {
    let partial = id.path(directory, PARTIAL_SUFFIX);
    let written = disk::create(&partial).and_then(|file| {
        disk::write_at(&file, batches, 0)?;
        disk::sync_all(&file)?;
        disk::set_read_only(&file)?;
        disk::rename(&partial, &id.path(directory, SUFFIX))
    });
    if written.is_err() {
        // Removes it, since the disk may be full.
        let _ = disk::remove_file(&partial);
    }
    written.and_then(|()| sync_directory(directory))
}

/// The file of a snapshot.
pub fn path(directory: &Path, id: MetadataSnapshotId) -> PathBuf {
    id.path(directory, SUFFIX)
}

/// The size of a snapshot in bytes.
pub fn size_bytes(directory: &Path, id: MetadataSnapshotId) -> io::Result<u64> {
    Ok(disk::metadata(&id.path(directory, SUFFIX))?.len())
}

/// Reads up to `bytes_max` bytes of a snapshot's file from `position` on. Also returns the file's size.
pub fn read_part(
    directory: &Path,
    id: MetadataSnapshotId,
    position: u64,
    bytes_max: usize,
) -> io::Result<(Vec<u8>, u64)> {
    let file = disk::open_to_read(&id.path(directory, SUFFIX))?;
    let size = disk::length(&file)?;
    let mut part = vec![0; size.saturating_sub(position).min(bytes_max as u64) as usize];
    disk::read_exact_at(&file, &mut part, position.min(size))?;
    Ok((part, size))
}

/// Calls `each` with every batch of a snapshot, until `each` returns `Break`.
pub fn read(
    directory: &Path,
    id: MetadataSnapshotId,
    each: &mut dyn FnMut(&BatchView<'_>) -> ControlFlow<()>,
) -> io::Result<()> {
    read_file(&id.path(directory, SUFFIX), each)
}

/// The same for any file in the format of a snapshot.
pub fn read_file(
    path: &Path,
    each: &mut dyn FnMut(&BatchView<'_>) -> ControlFlow<()>,
) -> io::Result<()> {
    let file = disk::open_to_read(path)?;
    let end = u32::try_from(disk::length(&file)?).map_err(io::Error::other)?;
    let mut scan = SegmentBatchScanner::new(&file, Position::ZERO, Position(end));
    let scanned = scan.try_for_each(each);
    scanned.map(drop).map_err(|error| error.in_file(path))
}

/// Removes a snapshot.
pub fn remove(directory: &Path, id: MetadataSnapshotId) -> io::Result<()> {
    atomic_file::remove(&id.path(directory, SUFFIX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};
    use std::fs;

    fn id(offset: i64, epoch: i32) -> MetadataSnapshotId {
        MetadataSnapshotId {
            epoch: LeaderEpoch(epoch),
            offset: Offset(offset),
        }
    }

    #[test]
    fn snapshots_are_listed_and_leftovers_removed() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(&NewRecord::default());
        let batch = batch.finish();
        for one in [id(9, 2), id(10, 1)] {
            write(at, one, &[batch.clone(), batch.clone()].concat()).unwrap();
        }
        fs::write(
            at.join("00000000000000000011-0000000002-77.checkpoint.part"),
            "x",
        )
        .unwrap();
        fs::write(
            at.join("00000000000000000008-0000000002.checkpoint.deleted"),
            "x",
        )
        .unwrap();
        fs::write(at.join("00000000000000000008.log"), "x").unwrap();
        assert_eq!(list(at).unwrap(), [id(10, 1), id(9, 2)]);
        assert_eq!(fs::read_dir(at).unwrap().count(), 3);
        let mut batches = 0;
        read(at, id(9, 2), &mut |_| {
            batches += 1;
            ControlFlow::Continue(())
        })
        .unwrap();
        assert_eq!(batches, 2);
        assert_eq!(size_bytes(at, id(9, 2)).unwrap(), 2 * batch.len() as u64);
        remove(at, id(9, 2)).unwrap();
        assert_eq!(list(at).unwrap(), [id(10, 1)]);
    }

    #[test]
    fn a_damaged_snapshot_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), id(1, 1), &[7; 100]).unwrap();
        let read = read(directory.path(), id(1, 1), &mut |_| {
            ControlFlow::Continue(())
        });
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
