//! Creates the files of a busy log's next segment shortly before the roll, which then only gives them their names.
//!
//! Allocating an inode or blocks may have to read the device. The files have no name until the roll (`O_TMPFILE`),
//! so the kernel removes them when the process ends, and neither Kafka nor a backup ever sees them.

use crate::append::reserve_blocks;
use crate::disk;
use crate::segment::file_name::{self, SegmentFileKind};
use crate::segment::open_files::{self, PreparedSegmentPermit};
use protocol::ids::{Offset, TimestampMs};
use ring::file::File;
use ring::{DiskCallKind, MountedFileSystem};
use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

const LOAD_INTERVAL_MS_MIN: i64 = 20;
/// A larger directory is loaded only in part.
const LOADED_NAMES_MAX: usize = 4096;

/// A segment that a helper thread prepares. If it is not ready in time, the roll creates the files itself.
#[derive(Debug)]
pub(crate) struct NextSegment {
    /// Shared with the helper's call that is in progress.
    files: Arc<OnceLock<UnnamedFiles>>,
    loaded_at: TimestampMs,
}

/// The empty files of a segment.
#[derive(Debug)]
pub(crate) struct UnnamedFiles {
    log: File,
    offset_index: File,
    time_index: File,
    snapshot: File,
    pub(crate) reserved_bytes: u64,
    _permit: PreparedSegmentPermit,
}

impl NextSegment {
    pub(crate) fn prepare(
        on: MountedFileSystem,
        directory: Arc<Path>,
        reserved_bytes: u64,
    ) -> Self {
        let next = Self {
            files: Arc::default(),
            loaded_at: TimestampMs::NONE,
        };
        let files = next.files.clone();
        let create = move || match UnnamedFiles::create(&directory, reserved_bytes) {
            Ok(created) => drop(files.set(created)),
            Err(error) => tracing::debug!(%error, "the next segment is not prepared"),
        };
        // It runs without being awaited.
        drop(disk::offload(on, DiskCallKind::Sync, create));
        next
    }

    /// Keeps the directory in memory, so that the roll can add names without reading the device. When memory is
    /// short it may be evicted at any time, so it is loaded more often as the roll gets closer.
    pub(crate) fn keep_loaded(
        &mut self,
        on: MountedFileSystem,
        directory: &Arc<Path>,
        now: TimestampMs,
        roll_in_ms: i64,
    ) {
        if (now.0 - self.loaded_at.0).abs() < (roll_in_ms / 2).max(LOAD_INTERVAL_MS_MIN)
            || Arc::strong_count(&self.files) > 1
        {
            return;
        }
        self.loaded_at = now;
        let (directory, running) = (directory.clone(), self.files.clone());
        drop(disk::offload(on, DiskCallKind::Sync, move || {
            if let Err(error) = disk::load_directory(&directory, LOADED_NAMES_MAX) {
                tracing::debug!(%error, "the directory is not loaded before the roll");
            }
            drop(running);
        }));
    }

    pub(crate) fn ready(&self) -> Option<&UnnamedFiles> {
        self.files.get()
    }
}

impl UnnamedFiles {
    fn create(directory: &Path, reserved_bytes: u64) -> io::Result<Self> {
        let permit = open_files::of_process().reserve_prepared();
        let permit =
            permit.ok_or_else(|| io::Error::other("the limit on open files is too low"))?;
        let create = || disk::create_unnamed(directory).map(File::from_std);
        let log = create()?;
        reserve_blocks::reserve(&log, 0..reserved_bytes, directory)?;
        Ok(Self {
            log,
            offset_index: create()?,
            time_index: create()?,
            snapshot: create()?,
            reserved_bytes,
            _permit: permit,
        })
    }

    /// Names the files, and returns the one for batches. Blocking.
    pub(crate) fn link(
        &self,
        directory: &Path,
        base_offset: Offset,
        snapshot: Option<&[u8]>,
    ) -> io::Result<std::fs::File> {
        let path = |kind| file_name::path(directory, base_offset, kind);
        disk::link(&self.offset_index, &path(SegmentFileKind::OffsetIndex))?;
        disk::link(&self.time_index, &path(SegmentFileKind::TimeIndex))?;
        disk::link(&self.log, &path(SegmentFileKind::Log))?;
        if let Some(content) = snapshot {
            disk::write_at(&disk::second_descriptor(&self.snapshot)?, content, 0)?;
            disk::link(&self.snapshot, &path(SegmentFileKind::Snapshot))?;
        }
        // The first descriptor stays without a name, in `lsof` and in error messages.
        disk::open(
            OpenOptions::new().read(true).write(true),
            &path(SegmentFileKind::Log),
        )
    }
}
