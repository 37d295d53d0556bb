//! ListOffsets: finds the earliest or latest offset, or the first one at or after a timestamp.
//!
//! Queries that need no file return at once. Others run on a helper thread, since they may
//! have to decompress a batch. Returns the offset of a record, not of its batch.

use crate::append::write::is_transient;
use crate::disk;
use crate::index::active::ActiveSegmentIndex;
use crate::index::entry::{
    IndexEntry, OffsetIndexEntry, TimeIndexEntry, count_while, floor, floor_time,
    relative_to_search,
};
use crate::index::repair;
use crate::index::repair::SegmentReaderForIndexValidation;
use crate::journal::attachment::Attachment;
use crate::log::Log;
use crate::read::batch_walk::{BatchLocation, find_blocking};
use crate::read::first_record::{first_in_memory, record_since};
use crate::segment::file_name::SegmentFileKind;
use crate::segment::record_times::RecordTimes;
use crate::segment::sealed::SealedSegment;
use crate::segment::{file_name, sealed};
use bytes::Bytes;
use protocol::ids::{LeaderEpoch, Offset, Position, TimestampMs};
use ring::DiskCallKind;
use ring::file::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Which offset a ListOffsets request looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListOffsetsQuery {
    /// The first in the log (-2).
    Earliest,
    /// The first on local disk (-4).
    EarliestLocal,
    /// The end of the log (-1). The caller limits it to what the consumer may read.
    Latest,
    /// The last one in the remote store (-5); -1 if none is known.
    LatestTiered,
    /// The first one that is not in the remote store (-6); -1 if that is unknown, or the log is not tiered.
    EarliestPendingUpload,
    /// The record with the largest timestamp (-3).
    MaxTimestamp,
    /// The first record with this timestamp or a later one.
    At(TimestampMs),
}

/// An offset, and properties of its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// The record's timestamp; none for the ends of the log.
    pub timestamp: TimestampMs,
    /// The offset; -1 if no record matches.
    pub offset: Offset,
    /// Leader epoch of the record; none if unknown.
    pub leader_epoch: LeaderEpoch,
}

/// A ListOffsets look-up: complete already, or a search that needs the segments' files.
#[derive(Debug)]
pub enum ReadyOrPendingOffsetLookup {
    /// The result was found without file access.
    Ready(Option<TimestampAndOffset>),
    /// Needs the files.
    Search(Box<TimestampSearch>),
}

/// A search through the segments.
#[derive(Debug)]
pub struct TimestampSearch {
    target: Option<TimestampMs>,
    log_start: Offset,
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    active: ActiveSegmentLookupView,
    /// The batches after the end of `active`, which a journal has and a full disk does not take.
    pending: Vec<Bytes>,
}

/// The active segment as it was when the look-up began.
#[derive(Debug)]
pub(crate) struct ActiveSegmentLookupView {
    pub(crate) base_offset: Offset,
    directory: Arc<Path>,
    pub(crate) file: File,
    pub(crate) end: Position,
    unwritten: Option<Arc<Attachment>>,
    record_times: Arc<RecordTimes>,
    max_timestamp: TimestampMs,
    index_damaged: Arc<AtomicBool>,
    offsets: ActiveIndexView,
    times: ActiveIndexView,
}

/// An index with one part in its file and the rest in memory.
#[derive(Debug)]
struct ActiveIndexView {
    path: PathBuf,
    bytes_in_file: usize,
    rest: Vec<u8>,
}

impl Log {
    /// Looks up an offset. Searches by time cover the local segments.
    pub fn offset_for_timestamp(&self, query: ListOffsetsQuery) -> ReadyOrPendingOffsetLookup {
        let found = |offset, leader_epoch: Option<LeaderEpoch>| {
            ReadyOrPendingOffsetLookup::Ready(Some(TimestampAndOffset {
                timestamp: TimestampMs::NONE,
                offset,
                leader_epoch: leader_epoch.unwrap_or(LeaderEpoch::NONE),
            }))
        };
        let at = |offset| found(offset, self.epochs.epoch_of(offset));
        let target = match query {
            ListOffsetsQuery::Earliest => return at(self.log_start),
            ListOffsetsQuery::EarliestLocal => return at(self.local_start_offset()),
            ListOffsetsQuery::Latest => return found(self.log_end, self.epochs.latest()),
            ListOffsetsQuery::LatestTiered => {
                let end = self.tiered_end.filter(|end| *end > self.log_start);
                return at(end.unwrap_or(Offset::ZERO) - 1);
            }
            ListOffsetsQuery::EarliestPendingUpload => {
                let is_all_local = self.config.tiering.is_some() && !self.has_remote_part();
                let end = self.tiered_end.or(is_all_local.then_some(self.log_start));
                return at(end.map_or(Offset(-1), |end| end.max(self.log_start)));
            }
            ListOffsetsQuery::MaxTimestamp => None,
            ListOffsetsQuery::At(target) => Some(target),
        };
        ReadyOrPendingOffsetLookup::Search(Box::new(TimestampSearch {
            target,
            log_start: self.log_start,
            sealed: self.segments.sealed.clone(),
            active: self.view_active(),
            pending: Vec::new(),
        }))
    }

    pub(crate) fn view_active(&self) -> ActiveSegmentLookupView {
        let active = &self.segments.active;
        let path = |kind| file_name::path(&self.directory, active.base_offset, kind);
        ActiveSegmentLookupView {
            base_offset: active.base_offset,
            directory: self.directory.clone(),
            file: active.file.shared().clone(),
            end: active.file.end(),
            unwritten: self.journaling.unwritten(),
            record_times: active.record_times.clone(),
            max_timestamp: active.rule.max_timestamp().0,
            index_damaged: active.index_damaged.clone(),
            offsets: ActiveIndexView::of(&active.offset_index, path(SegmentFileKind::OffsetIndex)),
            times: ActiveIndexView::of(&active.time_index, path(SegmentFileKind::TimeIndex)),
        }
    }
}

impl ReadyOrPendingOffsetLookup {
    /// Returns the offset; `None` if no record matches.
    pub async fn run(self) -> io::Result<Option<TimestampAndOffset>> {
        match self {
            Self::Ready(found) => Ok(found),
            Self::Search(search) => {
                let on = search.active.file.disk();
                disk::offload(on, DiskCallKind::Search, move || search.run_blocking()).await
            }
        }
    }

    /// Like `run`, on the calling thread.
    pub fn run_blocking(self) -> io::Result<Option<TimestampAndOffset>> {
        match self {
            Self::Ready(found) => Ok(found),
            Self::Search(search) => search.run_blocking(),
        }
    }
}

impl TimestampSearch {
    fn run_blocking(mut self) -> io::Result<Option<TimestampAndOffset>> {
        self.pending = self.active.write_pending()?;
        match self.target {
            Some(target) => self.first_since(target),
            None => self.of_max_timestamp(),
        }
    }

    fn first_since(&self, target: TimestampMs) -> io::Result<Option<TimestampAndOffset>> {
        let mut skipped = None;
        for segment in self.sealed.iter() {
            if segment.largest_timestamp_blocking()? < target
                && segment.record_times_blocking(target)?.largest() < target
            {
                skipped = Some(segment);
                continue;
            }
            if let Some(found) = self.first_in_skipped(skipped.take(), target)? {
                return Ok(Some(found));
            }
            if let Some(found) = self.first_in(segment, target)? {
                return Ok(Some(found));
            }
        }
        let before = self.first_in_skipped(skipped, target)?;
        if before.is_some()
            || (self.active.largest_timestamp()? < target
                && self.active.record_times(target)?.largest() < target)
        {
            return Ok(before);
        }
        self.first_in_active(target)
    }

    fn first_in_active(&self, target: TimestampMs) -> io::Result<Option<TimestampAndOffset>> {
        let active = &self.active;
        let indexed = active.floor_position(active.floor_time(target)?.max(self.log_start))?;
        let times = active
            .record_times
            .examine_all(|| Ok(active.file.clone()))?;
        let mut found = self.scan(&active.file, active.end, times, indexed, target)?;
        let mut pending = self.pending.iter();
        while let (None, Some(bytes)) = (found, pending.next()) {
            found = first_in_memory(bytes, self.log_start, target)
                .map_err(|why| disk::invalid(&active.file, why))?;
        }
        Ok(found)
    }

    /// Searches the segment just before the first match, if its last time index entry was too low.
    /// Checking that entry against the batches of all segments would take too long.
    fn first_in_skipped(
        &self,
        segment: Option<&Arc<SealedSegment>>,
        target: TimestampMs,
    ) -> io::Result<Option<TimestampAndOffset>> {
        match segment {
            Some(segment) if segment.checked_timestamp_blocking()? >= target => {
                self.first_in(segment, target)
            }
            _ => Ok(None),
        }
    }

    fn first_in(
        &self,
        segment: &Arc<SealedSegment>,
        target: TimestampMs,
    ) -> io::Result<Option<TimestampAndOffset>> {
        let offset = segment
            .floor_time_blocking(target)?
            .unwrap_or(segment.base_offset);
        let indexed = segment.floor_position_blocking(offset.max(self.log_start))?;
        let times = segment.all_record_times_blocking()?;
        self.scan(
            &segment.file_blocking()?,
            segment.end,
            times,
            indexed,
            target,
        )
    }

    /// A segment's first record whose timestamp is at least `target`. Its indexes point to `indexed` for that time.
    fn scan(
        &self,
        file: &File,
        end: Position,
        times: &RecordTimes,
        indexed: Position,
        target: TimestampMs,
    ) -> io::Result<Option<TimestampAndOffset>> {
        let unindexed = times.start_of(target).unwrap_or(end);
        let wanted = |b: &BatchLocation| {
            (b.max_timestamp >= target || (b.header.is_some() && b.position >= unindexed))
                && b.last_offset >= self.log_start
        };
        let mut next = indexed.min(unindexed);
        while let Some(batch) = find_blocking(file, next..end, wanted)? {
            if let Some(found) = record_since(file, &batch, self.log_start, target)? {
                return Ok(Some(found));
            }
            next = batch.end();
        }
        Ok(None)
    }

    fn of_max_timestamp(&self) -> io::Result<Option<TimestampAndOffset>> {
        let (mut best, mut owner) = (self.active.max_timestamp, None);
        best = best.max(self.active.record_times(best)?.largest());
        for segment in self.sealed.iter().rev() {
            let unindexed = segment.record_times_blocking(best)?;
            let candidate = segment.max_timestamp_blocking()?.max(unindexed.largest());
            if candidate >= best {
                (best, owner) = (candidate, Some(segment));
            }
        }
        match owner {
            _ if best < TimestampMs(0) => Ok(None),
            Some(segment) => self.first_in(segment, best),
            None => self.first_in_active(best),
        }
    }
}

impl ActiveSegmentLookupView {
    /// If the disk lacks space, the view ends before the pending batches instead, and they are returned.
    fn write_pending(&mut self) -> io::Result<Vec<Bytes>> {
        let Some(attachment) = self.unwritten.take() else {
            return Ok(Vec::new());
        };
        match attachment.write() {
            Err(error) if is_transient(&error) => {}
            written => return written.map(|()| Vec::new()),
        }
        let (pending, end) = (attachment.pending(), self.end);
        let Some(first) = pending.first().filter(|it| it.position < end) else {
            return Ok(Vec::new());
        };
        let kept = relative_to_search(first.offset, self.base_offset);
        self.offsets.truncate::<OffsetIndexEntry>(kept);
        self.times.truncate::<TimeIndexEntry>(kept);
        self.end = first.position;
        let entries = pending.since(first.offset).into_iter().flatten();
        let entries = entries.take_while(|it| it.position < end);
        Ok(entries.map(|it| it.bytes.clone()).collect())
    }

    fn largest_timestamp(&self) -> io::Result<TimestampMs> {
        if self.max_timestamp >= TimestampMs(0) {
            return Ok(self.max_timestamp);
        }
        self.modified()
    }

    fn record_times(&self, since: TimestampMs) -> io::Result<&RecordTimes> {
        let file = || Ok(self.file.clone());
        (self.record_times).examine(file, || self.modified(), since)
    }

    fn modified(&self) -> io::Result<TimestampMs> {
        let path = file_name::path(&self.directory, self.base_offset, SegmentFileKind::Log);
        sealed::modified(&path)
    }

    fn floor_time(&self, target: TimestampMs) -> io::Result<Offset> {
        let Some(entry) = floor_time(&self.times.entries()?, target) else {
            return Ok(self.base_offset);
        };
        let offset = self.base_offset + i64::from(entry.relative_offset);
        let start = self.floor_position(offset)?;
        if self.batches().confirms_time(&entry, start)? {
            return Ok(offset);
        }
        repair::mark_damaged(&self.index_damaged, &self.times.path);
        Ok(self.base_offset)
    }

    pub(crate) fn floor_position(&self, offset: Offset) -> io::Result<Position> {
        let target = relative_to_search(offset, self.base_offset);
        let floor = floor(&self.offsets.entries()?, target);
        if self.batches().confirms(&floor)? {
            return Ok(floor.position);
        }
        repair::mark_damaged(&self.index_damaged, &self.offsets.path);
        Ok(Position::ZERO)
    }

    fn batches(&self) -> SegmentReaderForIndexValidation<&File> {
        SegmentReaderForIndexValidation {
            file: &self.file,
            base_offset: self.base_offset,
            end: self.end,
        }
    }
}

impl ActiveIndexView {
    fn of<E: IndexEntry>(index: &ActiveSegmentIndex<E>, path: PathBuf) -> Self {
        Self {
            path,
            bytes_in_file: index.bytes_only_in_file(),
            rest: index.encode_memory(),
        }
    }

    /// Keeps the entries below a relative offset. Those in the file never point to pending batches.
    fn truncate<E: IndexEntry>(&mut self, end: u32) {
        let kept = count_while(&self.rest, |it: &E| it.relative_offset() < end);
        self.rest.truncate(kept * E::BYTES);
    }

    fn entries(&self) -> io::Result<Vec<u8>> {
        if self.bytes_in_file == 0 {
            return Ok(self.rest.clone());
        }
        let mut entries = vec![0; self.bytes_in_file];
        disk::read_exact_at(disk::open_to_read(&self.path)?, &mut entries, 0)?;
        entries.extend_from_slice(&self.rest);
        Ok(entries)
    }
}
