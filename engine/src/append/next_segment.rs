//! Creates the files of a busy log's next segment shortly before the roll, which then only gives them their names.
//!
//! Allocating an inode or blocks may have to read the device. The files have no name until the roll (`O_TMPFILE`),
//! so the kernel removes them when the process ends, and neither Kafka nor a backup ever sees them.

use crate::append::reserve_blocks;
use crate::disk;
use crate::segment::file_name::{self, SegmentFileKind};
use protocol::ids::Offset;
use ring::file::File;
use ring::{DiskCallKind, MountedFileSystem};
use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

/// A segment that a helper thread prepares. If it is not ready in time, the roll creates the files itself.
#[derive(Clone, Debug)]
pub(crate) struct NextSegment(Arc<OnceLock<UnnamedFiles>>);

/// The empty files of a segment.
#[derive(Debug)]
pub(crate) struct UnnamedFiles {
    log: File,
    offset_index: File,
    time_index: File,
    snapshot: File,
    pub(crate) reserved_bytes: u64,
}

impl NextSegment {
    pub(crate) fn prepare(
        on: MountedFileSystem,
        directory: Arc<Path>,
        reserved_bytes: u64,
    ) -> Self {
        let next = Self(Arc::default());
        let files = next.0.clone();
        let create = move || match UnnamedFiles::create(&directory, reserved_bytes) {
            Ok(created) => drop(files.set(created)),
            Err(error) => tracing::debug!(%error, "the next segment is not prepared"),
        };
        // It runs without being awaited.
        drop(disk::offload(on, DiskCallKind::Sync, create));
        next
    }

    pub(crate) fn ready(&self) -> Option<&UnnamedFiles> {
        self.0.get()
    }
}

impl UnnamedFiles {
    fn create(directory: &Path, reserved_bytes: u64) -> io::Result<Self> {
        let create = || disk::create_unnamed(directory).map(File::from_std);
        let log = create()?;
        reserve_blocks::reserve(&log, 0..reserved_bytes, directory)?;
        Ok(Self {
            log,
            offset_index: create()?,
            time_index: create()?,
            snapshot: create()?,
            reserved_bytes,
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
