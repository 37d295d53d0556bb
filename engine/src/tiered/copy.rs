//! Prepares a closed segment for its upload: the open file, and the five indexes that Kafka stores with it.
//!
//! The log goes on meanwhile. Retention and moves leave an open file as it is, but a truncation may cut it and append
//! other records. So the caller checks [`CopySource::is_intact`] after the upload, before it records the copy.

use super::snapshots;
use crate::directory::checkpoint;
use crate::disk;
use crate::disk::atomic_file::sync_directory;
use crate::disk::error::invalid_file;
use crate::index::transactions;
use crate::leader_epochs::LeaderEpochCache;
use crate::log::Log;
use crate::read::batch_walk::find_blocking;
use crate::segment::file_name::SegmentFileKind;
use crate::segment::sealed::SealedSegment;
use protocol::ids::{LeaderEpoch, Offset, Position, TimestampMs};
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The next segment to copy, whose files are not opened yet.
#[derive(Debug)]
pub struct PlannedCopy {
    disk: ring::MountedFileSystem,
    directory: Arc<Path>,
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    at: usize,
    end: Offset,
    log_start: Offset,
    is_durable: bool,
    /// Up to `end`.
    epochs: LeaderEpochCache,
}

/// All that is uploaded and recorded for a segment.
#[derive(Debug)]
pub struct SegmentToCopy {
    /// Its base offset.
    pub start: Offset,
    /// The base offset of the next segment.
    pub end: Offset,
    /// The largest timestamp of its records; the time of the file if they have none.
    pub max_timestamp: TimestampMs,
    /// The size of its batches in bytes. The file may be longer.
    pub size: u32,
    /// The batches.
    pub log: File,
    /// The leader epochs with their first offsets in this segment; at least one.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// What is stored beside the batches.
    pub indexes: SegmentIndexes,
    /// For the check after the upload.
    pub source: CopySource,
}

/// The contents of a segment's other files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentIndexes {
    /// `.index`.
    pub offsets: Vec<u8>,
    /// `.timeindex`.
    pub times: Vec<u8>,
    /// The `.snapshot` at the segment's end.
    pub snapshot: Vec<u8>,
    /// `leader-epoch-checkpoint`, from the log start to the segment's end.
    pub epochs: Vec<u8>,
    /// `.txnindex`, if a transaction was aborted in the segment.
    pub transactions: Option<Vec<u8>>,
}

/// The local segment of a copy. The default stands for a file that belongs to no log.
#[derive(Clone, Debug, Default)]
pub struct CopySource(Option<Arc<SealedSegment>>);

impl CopySource {
    /// False once a truncation has reached the segment, or its log was deleted.
    pub fn is_intact(&self) -> bool {
        self.0
            .as_ref()
            .is_none_or(|it| !it.file_state.is_discarded())
    }
}

impl Log {
    /// Whether the segment that contains `from` is closed, and too young to be copied. A time of closing that is unknown
    /// or in the future delays nothing.
    pub fn is_copy_delayed(&self, from: Offset, now: TimestampMs) -> bool {
        let Some(lag) = self.config.copying().and_then(|it| it.copy_lag) else {
            return false;
        };
        let at = self.segments.floor(from.max(self.log_start));
        let (Some(segment), Some(end)) =
            (self.segments.sealed.get(at), self.segments.next_base(at))
        else {
            return false;
        };
        let age_ms = segment.closed_at.map(|it| now.0.saturating_sub(it.0));
        let is_young = |lag_ms| age_ms.is_some_and(|it| (0..lag_ms).contains(&it));
        lag.ms.is_none_or(is_young) && lag.bytes.is_none_or(|it| self.untiered(end).bytes < it)
    }

    /// Plans to copy the segment that contains `from`, or the first one after it. `None` unless the topic copies, and
    /// the segment is closed and ends at or below `last_stable`.
    pub fn plan_copy(&self, from: Offset, last_stable: Offset) -> Option<PlannedCopy> {
        self.config.copying().filter(|_| !self.is_offline())?;
        let at = self.segments.floor(from.max(self.log_start));
        let end = self
            .segments
            .next_base(at)
            .filter(|it| *it <= last_stable)?;
        let mut epochs = self.epochs.clone();
        epochs.truncate_from_end(end);
        Some(PlannedCopy {
            disk: self.disk(),
            directory: self.directory.clone(),
            sealed: self.segments.sealed.clone(),
            at,
            end,
            log_start: self.log_start,
            is_durable: end <= self.recovery_point,
            epochs,
        })
    }
}

impl PlannedCopy {
    /// The file system on whose threads [`PlannedCopy::run`] belongs.
    pub fn disk(&self) -> ring::MountedFileSystem {
        self.disk
    }

    /// Opens and reads the files. Blocking. Fails if the segment has left the log meanwhile.
    pub fn run(self) -> io::Result<SegmentToCopy> {
        let opened = self.prepare();
        self.sealed[self.at].file_state.require_in_log()?;
        opened
    }

    fn prepare(&self) -> io::Result<SegmentToCopy> {
        let segment = &self.sealed[self.at];
        let log = segment.open_blocking(SegmentFileKind::Log, |path| disk::open_to_read(path))?;
        let epochs = self.own_epochs(segment, &log)?;
        if !self.is_durable {
            // After a power loss the log must not give out offsets again that the store has.
            disk::sync_data(&log)?;
            sync_directory(&self.directory)?;
        }
        // This repairs a wrong time index, so it comes first.
        let indexed = segment.checked_timestamp_blocking()?;
        let unindexed = segment.record_times_blocking(indexed)?;
        let (offsets, times) = segment.look_up_blocking(|offsets, times| {
            Ok((offsets.read(<[u8]>::to_vec)?, times.read(<[u8]>::to_vec)?))
        })?;
        Ok(SegmentToCopy {
            start: segment.base_offset,
            end: self.end,
            max_timestamp: indexed.max(unindexed.largest()),
            size: segment.end.0,
            log,
            epochs,
            indexes: SegmentIndexes {
                offsets,
                times,
                snapshot: snapshots::after(&self.directory, &self.sealed[..=self.at], self.end)?,
                epochs: checkpoint::encode_epochs(self.epochs.entries()),
                transactions: read_transactions(segment)?,
            },
            source: CopySource(Some(segment.clone())),
        })
    }

    /// Fails if a record has no epoch: no reader would find it in the store.
    fn own_epochs(
        &self,
        segment: &SealedSegment,
        log: &File,
    ) -> io::Result<Vec<(LeaderEpoch, Offset)>> {
        let first = find_blocking(log, Position::ZERO..segment.end, |it| {
            it.last_offset >= self.log_start
        })?;
        if self
            .epochs
            .epoch_of(first.map_or(self.end, |it| it.last_offset))
            .is_none()
        {
            let why = "records without a leader epoch, such as those of formats 0 and 1, cannot be tiered. Delete them \
                       with `chiplog delete-records`";
            return Err(disk::invalid(log, why));
        }
        let mut own = self.epochs.clone();
        own.truncate_from_start(segment.base_offset);
        Ok(own.starts().collect())
    }
}

fn read_transactions(segment: &SealedSegment) -> io::Result<Option<Vec<u8>>> {
    if segment.txn_index_bytes == 0 {
        return Ok(None);
    }
    let content = segment.open_blocking(SegmentFileKind::TxnIndex, |path| disk::read(path))?;
    if content.len() != segment.txn_index_bytes
        || !transactions::is_valid(&content, segment.base_offset)
    {
        let path = segment.path(SegmentFileKind::TxnIndex);
        return Err(invalid_file(
            &path,
            "it is damaged; see `chiplog segments repair`",
        ));
    }
    Ok(Some(content))
}
