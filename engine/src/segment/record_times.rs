//! Finds the records of a segment that are newer than the header of their batch says, and so than its time index.
//!
//! A leader corrects such headers. Versions that did not have stored them: sarama leaves the field unset. The files
//! do not show who wrote them, and reading all of them would make a look-up by time take minutes. So both ends of a
//! segment are read, and the rest only if it may have a record of the time in question: if the file was written after
//! that time, or if one of the ends has such a record.
//!
//! Blocking, except for [`RecordTimes::add_unchecked`]. Changes no file.

use crate::append::record_rules::{DECOMPRESSED_BYTES_MAX, each_record};
use crate::segment::scan::{ScannedBatchOrLegacyMessage, SegmentBatchScanner, SegmentScanError};
use protocol::ids::{Position, TimestampMs};
use ring::file::File;
use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

/// This much of a segment's beginning is always read.
const HEAD_BYTES: u32 = 128 << 10;
/// A look-up reads all of a larger segment only if a header at one of its ends is wrong.
const LOOKUP_BYTES_MAX: u32 = 16 << 20;
/// The least distance between two entries of [`Scanned::newer`].
const INTERVAL_BYTES: u32 = 1 << 20;

/// Why a caller asks for records at or after a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A client waits.
    Lookup,
    /// If there are none, records are deleted.
    Deletion,
}

/// What is known about one segment. The default is one whose headers are all right.
#[derive(Debug, Default)]
pub(crate) struct RecordTimes {
    /// The end of the last batch that this process has not checked as the leader.
    unchecked_end: AtomicU32,
    /// Where a batch begins shortly before that.
    tail: AtomicU32,
    scanned: Mutex<Scanned>,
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
    /// Batches of unknown origin reach up to the end of `tail`, which has the last of them.
    pub(crate) fn add_unchecked(&self, tail: Range<Position>) {
        self.unchecked_end.store(tail.end.0, Ordering::Release);
        self.tail.store(tail.start.0, Ordering::Release);
    }

    /// Reads what is needed to find the records at or after `since`. `modified` is the time of the file.
    pub(crate) fn examine(
        &self,
        open: impl Fn() -> io::Result<File>,
        modified: impl FnOnce() -> io::Result<TimestampMs>,
        since: TimestampMs,
        purpose: Purpose,
    ) -> io::Result<&Self> {
        let tail = Position(self.tail.load(Ordering::Acquire));
        let end = Position(self.unchecked_end.load(Ordering::Acquire));
        let mut scanned = self.scanned.lock().expect("lock poisoned");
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
        let may_read_all =
            purpose == Purpose::Deletion || end.0 <= LOOKUP_BYTES_MAX || newer.is_some();
        if newer >= Some(since) || (may_read_all && modified()? >= since) {
            scanned.read_to(&open()?, end, end)?;
        }
        Ok(self)
    }

    /// The batches whose records were neither checked nor read.
    pub(crate) fn unread(&self) -> Range<Position> {
        self.scanned.lock().expect("lock poisoned").end
            ..Position(self.unchecked_end.load(Ordering::Acquire))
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
                Ok(Some(ScannedBatchOrLegacyMessage::Batch(batch))) => {
                    let _ = each_record(&batch, DECOMPRESSED_BYTES_MAX, |record| {
                        if record.timestamp > batch.header.max_timestamp {
                            self.add(record.timestamp);
                        }
                        ControlFlow::Continue(())
                    });
                }
                Ok(Some(ScannedBatchOrLegacyMessage::Legacy(_))) => {}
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
