//! Finds the records of a segment that are newer than the header of their batch says, and so than its time index.
//!
//! A leader corrects such headers. Versions that did not have stored them: sarama leaves the field unset. So the records
//! of batches of unknown origin are read once: all of them if the segment may have a record of the time in question, which
//! is if the file was written after that time or one of its ends has such a record. A large file without a wrong
//! header gets a stamp, so that later processes need not read it.
//!
//! Blocking, except for [`RecordTimes::add_unchecked`] and [`check_in_background`]. Changes no batch.

use crate::append::record_rules::{DECOMPRESSED_BYTES_MAX, each_record};
use crate::disk::stamp;
use crate::segment::scan::{SegmentBatchScanner, SegmentScanError};
use crate::segment::sealed::SealedSegment;
use protocol::ids::{Position, TimestampMs};
use protocol::log_entry::BatchOrLegacyMessage;
use ring::LowPriorityThreadPool;
use ring::file::File;
use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};

/// This much of a segment's beginning is always read.
const HEAD_BYTES: u32 = 128 << 10;
/// A smaller segment is quickly read, and gets no stamp.
const STAMPED_BYTES_MIN: u32 = 4 << 20;
/// The least distance between two entries of [`Scanned::newer`].
const INTERVAL_BYTES: u32 = 1 << 20;

/// What is known about one segment. The default is one whose headers are all right.
#[derive(Debug, Default)]
pub(crate) struct RecordTimes {
    /// Where the first batch of unknown origin begins.
    unchecked_start: AtomicU32,
    /// Where the last one ends.
    unchecked_end: AtomicU32,
    /// Where a batch begins shortly before that.
    tail: AtomicU32,
    scanned: Mutex<Scanned>,
    /// The file's length at its last stamp.
    stamped_end: AtomicU32,
}

#[derive(Debug, Default)]
struct Scanned {
    end: Position,
    /// The end of the last tail that was read.
    tail_end: Position,
    /// The largest timestamp in those tails that its header does not have.
    newer_in_tail: Option<TimestampMs>,
    /// Batches with a wrong header, each with the largest timestamp of those up to the next entry.
    newer: Vec<(Position, TimestampMs)>,
}

impl RecordTimes {
    /// Adds a file of an earlier process, whose last batches are `tail`.
    pub(crate) fn add_stored(
        &self,
        open: impl FnOnce() -> io::Result<File>,
        tail: Range<Position>,
    ) {
        let end = tail.end.0;
        if end >= STAMPED_BYTES_MIN && open().is_ok_and(|it| stamp::is_set(&it, end)) {
            self.stamped_end.store(end, Ordering::Relaxed);
        } else {
            self.tail.store(tail.start.0, Ordering::Release);
            self.unchecked_end.store(end, Ordering::Release);
        }
    }

    /// Adds appended batches of unknown origin.
    pub(crate) fn add_unchecked(&self, batches: Range<Position>) {
        if self.unchecked_end.load(Ordering::Acquire) == 0 {
            self.unchecked_start
                .store(batches.start.0, Ordering::Release);
        }
        self.unchecked_end.store(batches.end.0, Ordering::Release);
        self.tail.store(batches.start.0, Ordering::Release);
    }

    /// Reads what is needed to find the records at or after `since`. `modified` is the time of the file.
    pub(crate) fn examine(
        &self,
        open: impl Fn() -> io::Result<File>,
        modified: impl FnOnce() -> io::Result<TimestampMs>,
        since: TimestampMs,
    ) -> io::Result<&Self> {
        let tail = Position(self.tail.load(Ordering::Acquire));
        let (mut scanned, end) = self.progress();
        if scanned.end >= end {
            return Ok(self);
        }
        if scanned.tail_end < end {
            let (file, mut of_tail) = (
                open()?,
                Scanned {
                    end: tail,
                    ..Scanned::default()
                },
            );
            of_tail.read_to(&file, end, end)?;
            scanned.read_to(&file, Position(HEAD_BYTES), end)?;
            scanned.newer_in_tail = scanned.newer_in_tail.max(of_tail.largest());
            scanned.tail_end = end;
        }
        let newer = scanned.largest().max(scanned.newer_in_tail);
        if newer >= Some(since) || modified()? >= since {
            scanned.read_to(&open()?, end, end)?;
        }
        Ok(self)
    }

    /// Reads all batches of unknown origin that were not read yet.
    pub(crate) fn examine_all(&self, open: impl FnOnce() -> io::Result<File>) -> io::Result<&Self> {
        let (mut scanned, end) = self.progress();
        if scanned.end < end {
            scanned.read_to(&open()?, end, end)?;
        }
        Ok(self)
    }

    /// Stamps a large file that takes no more appends and ends at `end`, if all its headers are known to be right.
    pub(crate) fn stamp(&self, open: impl FnOnce() -> io::Result<File>, end: Position) {
        // A search that holds the lock has not finished reading.
        let is_right = self.scanned.try_lock().is_ok_and(|it| {
            it.end.0 >= self.unchecked_end.load(Ordering::Acquire) && it.newer.is_empty()
        });
        if is_right
            && end.0 >= STAMPED_BYTES_MIN
            && self.stamped_end.swap(end.0, Ordering::Relaxed) != end.0
            && let Ok(file) = open()
        {
            stamp::set(&file, end.0);
        }
    }

    /// Where to start looking for a record at or after `since` that the time index does not show.
    pub(crate) fn start_of(&self, since: TimestampMs) -> Option<Position> {
        let scanned = self.scanned.lock().expect("lock poisoned");
        let first = scanned.newer.iter().find(|(_, time)| *time >= since);
        first.map(|(position, _)| *position)
    }

    /// The largest timestamp that the time index does not show.
    pub(crate) fn largest(&self) -> TimestampMs {
        let scanned = self.scanned.lock().expect("lock poisoned");
        scanned.largest().unwrap_or(TimestampMs::NONE)
    }

    /// How far it was read, and where the batches of unknown origin end.
    fn progress(&self) -> (MutexGuard<'_, Scanned>, Position) {
        let end = Position(self.unchecked_end.load(Ordering::Acquire));
        let mut scanned = self.scanned.lock().expect("lock poisoned");
        scanned.end = scanned
            .end
            .max(Position(self.unchecked_start.load(Ordering::Acquire)));
        (scanned, end)
    }
}

/// Has a segment that was just closed checked and stamped. All files of a new replica are newer than their records, so
/// its first search by time would otherwise read all of them.
pub(crate) fn check_in_background(segment: &Arc<SealedSegment>) {
    static THREAD: LazyLock<LowPriorityThreadPool> =
        LazyLock::new(|| LowPriorityThreadPool::start("time-checks", 1));
    if segment.end.0 < STAMPED_BYTES_MIN {
        return;
    }
    let segment = Arc::downgrade(segment);
    // It runs without being awaited.
    drop(THREAD.run(move || {
        if let Some(segment) = segment
            .upgrade()
            .filter(|it| it.file_state.require_in_log().is_ok())
            && let Err(error) = segment.all_record_times_blocking()
        {
            tracing::debug!(%error, "a closed segment is checked only by a search by time");
        }
    }));
}

impl Scanned {
    fn largest(&self) -> Option<TimestampMs> {
        self.newer.iter().map(|(_, time)| *time).max()
    }

    /// Continues with the batches that begin before `to`. Records that cannot be read have no time.
    fn read_to(&mut self, file: &File, to: Position, end: Position) -> io::Result<()> {
        let scan = SegmentBatchScanner::new(file, self.end, end);
        let mut scan = scan.with_block_bytes(HEAD_BYTES as usize);
        while self.end < to.min(end) {
            match scan.next_of_any_format() {
                Ok(Some(BatchOrLegacyMessage::Batch(batch))) => {
                    let _ = each_record(&batch, DECOMPRESSED_BYTES_MAX, |record| {
                        if record.timestamp > batch.header.max_timestamp {
                            self.add(record.timestamp);
                        }
                        ControlFlow::Continue(())
                    });
                }
                Ok(Some(BatchOrLegacyMessage::Message(_))) => {}
                Ok(None) | Err(SegmentScanError::Damaged(..)) => self.end = end,
                Err(SegmentScanError::Io(error)) => return Err(error),
            }
            self.end = self.end.max(scan.position());
        }
        Ok(())
    }

    /// Adds a record of the batch at `self.end`.
    fn add(&mut self, timestamp: TimestampMs) {
        match self.newer.last_mut() {
            Some((from, largest)) if self.end - *from < INTERVAL_BYTES => {
                *largest = timestamp.max(*largest)
            }
            _ => self.newer.push((self.end, timestamp)),
        }
    }
}
