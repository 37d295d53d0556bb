//! Creates the files of a busy log's next segment shortly before the roll, which then only gives them their names.
//!
//! Allocating an inode or blocks may have to read the device. The files have no name until the roll (`O_TMPFILE`),
//! so the kernel removes them when the process ends, and neither Kafka nor a backup ever sees them.
//!
//! Reserving blocks holds a file's lock, so it is never done in the active segment. A log that is written fast and
//! has no blocks left rolls early instead.

use crate::append::reserve_blocks;
use crate::append::write_rate::WINDOW_MS;
use crate::disk;
use crate::log::Log;
use crate::segment::file_name::{self, SegmentFileKind};
use crate::segment::open_files::{self, PreparedSegmentPermit};
use protocol::ids::{Offset, TimestampMs};
use ring::file::File;
use ring::{DiskCallKind, MountedFileSystem};
use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

/// The bytes that are reserved for each that was written lately (`write_rate`): enough for 5 to 10 minutes.
pub(crate) const RESERVED_PER_RECENT_BYTE: i64 = 64;
/// A log rolls early only if it has this many recent bytes, and its active segment as many.
pub(crate) const EARLY_ROLL_BYTES_MIN: u64 = 16 << 20;
const LOAD_INTERVAL_MS_MIN: i64 = 20;
/// A larger directory is loaded only in part.
const LOADED_NAMES_MAX: usize = 4096;

/// A segment that a helper thread prepares. If it is not ready in time, the roll creates the files itself.
#[derive(Debug)]
pub(crate) struct NextSegment {
    /// Shared with the helper's call that is in progress.
    files: Arc<OnceLock<UnnamedFiles>>,
    loaded_at: TimestampMs,
    /// The log rolls as soon as the files are ready.
    is_early: bool,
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

impl Log {
    /// Begins to prepare the next segment if it is needed within seconds after a write of `bytes`.
    pub(super) fn prepare_next_segment(&mut self, bytes: u64, recent_bytes: u64, now: TimestampMs) {
        if recent_bytes == 0 {
            return;
        }
        let (active, config) = (&self.segments.active, &self.config);
        let (end, end_max) = (
            u64::from(active.file.end().0) + bytes,
            u64::from(config.segment_bytes_max),
        );
        let full_in_ms = WINDOW_MS * end_max.saturating_sub(end) as i64 / recent_bytes as i64;
        let age_ms = active.age.waited_ms(now, active.rule.max_timestamp().0);
        let old_in_ms = config
            .segment_age_ms_max
            .saturating_sub(age_ms.saturating_add(active.age.jitter_ms));
        let roll_in_ms = full_in_ms.min(old_in_ms);
        let is_early = roll_in_ms >= WINDOW_MS;
        if is_early && !self.needs_early_roll(end, recent_bytes) {
            return;
        }
        let (on, directory) = (active.file.shared().disk(), &self.directory);
        let windows = (config.segment_age_ms_max / WINDOW_MS + 1).min(RESERVED_PER_RECENT_BYTE);
        let reserved_bytes = end_max.min(recent_bytes * windows as u64);
        let prepare = || NextSegment::prepare(on, directory.clone(), reserved_bytes, is_early);
        self.next_segment
            .get_or_insert_with(prepare)
            .keep_loaded(on, directory, now, roll_in_ms);
    }

    fn needs_early_roll(&self, end: u64, recent_bytes: u64) -> bool {
        let file = &self.segments.active.file;
        // A log that is written in bursts must not get a small segment for each.
        let is_large_enough =
            !file.was_prepared() || end >= u64::from(self.config.segment_bytes_max) / 4;
        end.min(recent_bytes) >= EARLY_ROLL_BYTES_MIN
            && is_large_enough
            && !file.has_reserved_blocks()
    }

    /// Whether an early roll is being prepared, or the log's rate is not known yet.
    pub(super) fn may_roll_early(&self, now: TimestampMs) -> bool {
        match &self.next_segment {
            Some(next) => next.is_early && next.is_running(),
            None => self.write_rate.is_newly_busy(now),
        }
    }

    pub(super) fn is_early_roll_due(&self) -> bool {
        self.next_segment
            .as_ref()
            .is_some_and(|next| next.is_early && next.ready().is_some())
    }
}

impl NextSegment {
    fn prepare(
        on: MountedFileSystem,
        directory: Arc<Path>,
        reserved_bytes: u64,
        is_early: bool,
    ) -> Self {
        let next = Self {
            files: Arc::default(),
            loaded_at: TimestampMs::NONE,
            is_early,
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
    fn keep_loaded(
        &mut self,
        on: MountedFileSystem,
        directory: &Arc<Path>,
        now: TimestampMs,
        roll_in_ms: i64,
    ) {
        if (now.0 - self.loaded_at.0).abs() < (roll_in_ms / 2).max(LOAD_INTERVAL_MS_MIN)
            || self.is_running()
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

    fn is_running(&self) -> bool {
        Arc::strong_count(&self.files) > 1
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
        reserve_blocks::reserve(&log, reserved_bytes, directory)?;
        disk::load_directory(directory, LOADED_NAMES_MAX)?;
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
