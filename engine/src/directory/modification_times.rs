//! Derives from files' modification times which records of a log are older than some moment. The
//! timestamps of records cannot be used, since producers choose them.
//!
//! Blocking; only reads. Invariant: the result is never too high while the wall clock has not gone
//! back. A copy that does not keep the times of files makes it lower.

use crate::directory::LogDirectory;
use crate::directory::partition_name::TopicPartition;
use crate::disk;
use crate::disk::error::if_found;
use crate::open::leftover_files;
use crate::segment::file_name::{self, SegmentFileKind, SegmentFileStage};
use crate::segment::sealed::modified;
use protocol::batch::{BATCH_OVERHEAD, BatchHeader};
use protocol::ids::{Offset, TimestampMs};
use std::io;

/// The times of files are up to one tick of the kernel behind the wall clock.
const TICK_MS: i64 = 10;

impl LogDirectory {
    /// An offset below which all records of a log were appended before `time`; it may be above the log's
    /// end. Must be called before the log is opened, which removes old producer snapshots.
    pub fn written_before(
        &self,
        partition: &TopicPartition,
        time: TimestampMs,
    ) -> io::Result<Offset> {
        let directory = self.directory_of(partition);
        let mut files = leftover_files::list(&directory)?;
        files.retain(|file| file.stage == SegmentFileStage::Current);
        files.sort_by_key(|file| std::cmp::Reverse(file.base_offset));
        let (mut known, mut next_segment) = (Offset::ZERO, Offset(i64::MAX));
        for file in files {
            let end = match file.kind {
                SegmentFileKind::Log => std::mem::replace(&mut next_segment, file.base_offset),
                // A log that is closed gets one at its end.
                SegmentFileKind::Snapshot => file.base_offset,
                SegmentFileKind::OffsetIndex
                | SegmentFileKind::TimeIndex
                | SegmentFileKind::TxnIndex => continue,
            };
            if end > known && modified(&file.within(&directory))?.0 + TICK_MS < time.0 {
                known = end;
            }
        }
        Ok(known)
    }

    /// The time of the first batch of the metadata log; `None` if that batch no longer exists.
    pub fn metadata_log_began(&self) -> io::Result<Option<TimestampMs>> {
        let log = super::preview::metadata_log(self.path());
        let mut header = [0; BATCH_OVERHEAD];
        let first = disk::open_to_read(&file_name::path(&log, Offset::ZERO, SegmentFileKind::Log));
        let read = if_found(first.and_then(|file| disk::read_at(&file, &mut header, 0)))?;
        let header = read.and_then(|bytes| BatchHeader::parse(&header[..bytes]).ok());
        Ok(header.map(|header| header.max_timestamp))
    }
}
