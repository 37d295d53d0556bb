//! Reserves blocks for a new segment, and gives back those that it does not use.
//!
//! On ext4 an append into blocks that are not reserved waits while writeback allocates others for the same file, and
//! that may have to read the device. Reserved blocks do not count for a file's length, so readers and recovery do not
//! see them. They are only an optimisation: no error here fails a write. They are reserved only on file systems that give
//! them back ([`File::gains_by_reserving`]).

use crate::append::in_flight::InFlightWrite;
use crate::append::next_segment::NextSegment;
use crate::append::reservation::{Reservation, WantedBlocks};
use crate::append::write::PlannedLogWrite;
use crate::directory::space::DiskSpace;
use crate::disk;
use crate::log::Log;
use crate::segment::file_name::{SegmentFileKind, SegmentFileName};
use protocol::ids::TimestampMs;
use ring::file::File;
use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

/// Reservations leave a tenth of a disk free, or this much of a large one.
const KEPT_FREE_BYTES_MAX: u64 = 16 << 30;
/// Half of it lasts for the second that may pass until the logs give their space back.
const KEPT_FREE_BYTES_MIN: u64 = 2 << 30;

impl DiskSpace {
    /// Whether all logs on the disk must give their reserved space back.
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.usable_bytes < self.kept_free() / 2
    }

    fn kept_free(&self) -> u64 {
        (self.total_bytes / 10).clamp(KEPT_FREE_BYTES_MIN, KEPT_FREE_BYTES_MAX)
    }
}

impl Log {
    /// Whether it may have what only busy logs get: blocks beyond its end, a prepared segment, a tail in memory, or a place
    /// in a journal.
    pub fn has_reserved_space(&self) -> bool {
        self.segments.active.file.has_reserved_blocks()
            || self.next_segment.is_some()
            || self.direct.has_tail()
            || self
                .journaling
                .attachment()
                .is_some_and(|it| it.has_place())
    }

    /// Whether giving that back would free blocks.
    pub fn has_reserved_blocks(&self) -> bool {
        let next = self.next_segment.as_ref();
        self.segments.active.file.has_reserved_blocks() || next.is_some_and(NextSegment::has_blocks)
    }

    /// Whether it has been written too little lately to keep reserved space.
    pub fn is_quiet(&self, now: TimestampMs) -> bool {
        self.write_rate.is_quiet(now)
    }

    /// Gives the reserved space back. That cuts the file, so it is a write, which is run and passed to
    /// [`Log::finish_write`] like any other. `None` if one is in flight.
    pub fn start_release(&mut self, now: TimestampMs) -> Option<PlannedLogWrite> {
        if self.in_flight.is_some() || self.is_offline() {
            return None;
        }
        self.next_segment = None;
        self.direct.drop_tail();
        let attachment = self.journaling.attachment();
        (attachment.filter(|it| it.has_place())).inspect(|it| it.close());
        self.in_flight = Some(InFlightWrite::begin(self.log_end, now));
        let release = self.segments.active.file.begin_release();
        Some(PlannedLogWrite::of_file(self, release))
    }
}

/// Reserves blocks for an empty file in `directory`, if its disk has twice as much to spare. `None` if other logs have
/// used up the limit. Blocking.
pub(super) fn reserve(
    file: &File,
    wanted: WantedBlocks,
    directory: &Path,
) -> io::Result<Option<Reservation>> {
    /// The reservations that the free space may not show yet.
    static PENDING_BYTES: AtomicU64 = AtomicU64::new(0);
    let total_bytes = DiskSpace::of(directory)?.total_bytes;
    let Some(reservation) = Reservation::take(file.disk(), total_bytes, wanted) else {
        return Ok(None);
    };
    let bytes = reservation.bytes();
    let pending = PENDING_BYTES.fetch_add(bytes, Ordering::SeqCst) + bytes;
    let reserved = DiskSpace::of(directory).and_then(|space| {
        match pending <= space.usable_bytes.saturating_sub(space.kept_free()) / 2 {
            true => disk::reserve(file, 0..bytes),
            false => Err(io::Error::other("the disk has too little space to spare")),
        }
    });
    PENDING_BYTES.fetch_sub(bytes, Ordering::SeqCst);
    reserved.map(|()| Some(reservation))
}

/// Frees the blocks after `end`. Blocking; with the mount option `discard` it waits for the device.
pub(super) fn release(file: &File, end: u64) {
    let released = disk::second_descriptor(file).and_then(|second| {
        match disk::has_blocks_behind_end(&second)? {
            true => file.truncate_with(|| disk::trim(&second, end)),
            false => Ok(()),
        }
    });
    if let Err(error) = released {
        tracing::debug!(%error, "reserved blocks stay until their segment is deleted");
    }
}

/// Frees what a crash has left reserved in a log directory. Recovery does that too, but needs free space before. Blocking.
pub(crate) fn release_all(log_directory: &Path) {
    for partition in disk::list(log_directory).unwrap_or_default() {
        release_in(&partition.path());
    }
}

/// Frees what is reserved in the directory of a log that is not in use. Blocking.
pub(crate) fn release_in(directory: &Path) {
    for entry in disk::list(directory).unwrap_or_default() {
        release_at(&entry.path());
    }
}

/// Frees what is reserved in a file, if it has the batches of a segment. Nothing may append to it. Blocking.
pub(crate) fn release_at(path: &Path) {
    let name = path
        .file_name()
        .and_then(|it| SegmentFileName::parse(it.to_str()?));
    if name.is_some_and(|it| it.kind == SegmentFileKind::Log)
        && let Ok(file) = disk::open(OpenOptions::new().write(true), path)
        && let Ok(end) = disk::length(&file)
    {
        release(&File::from_std(file), end);
    }
}
