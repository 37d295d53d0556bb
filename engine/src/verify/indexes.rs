//! Compares a segment's offset index and time index with its batches.
//!
//! Which batches have an entry depends on a setting and on how they were appended, so only the entries' meaning is checked.

use super::{Batch, Finding, Kind, Segment};
use crate::disk;
use crate::disk::error::if_found;
use crate::index::entry::{IndexEntry, OffsetIndexEntry, TimeIndexEntry};
use crate::segment::file_name::SegmentFileKind::{self, OffsetIndex, TimeIndex};
use protocol::ids::{Offset, TimestampMs};
use std::io;
use std::ops::Range;
use std::path::Path;

pub(super) struct Indexes<'a> {
    segment: &'a Segment,
    offsets: Entries<OffsetIndexEntry>,
    times: Entries<TimeIndexEntry>,
    /// Of the batches so far; the offset is relative.
    last_offset: Option<u32>,
    max_timestamp: TimestampMs,
}

struct Entries<E> {
    bytes: Vec<u8>,
    taken: usize,
    previous: Option<E>,
    next: Option<E>,
    fault: Option<String>,
}

impl<'a> Indexes<'a> {
    /// To be called before the segment is opened, so that a running broker's entries have their batches.
    pub(super) fn read(segment: &'a Segment) -> io::Result<Self> {
        Ok(Self {
            segment,
            offsets: Entries::read(segment, OffsetIndex)?,
            times: Entries::read(segment, TimeIndex)?,
            last_offset: None,
            max_timestamp: TimestampMs::NONE,
        })
    }

    #[inline]
    pub(super) fn add(&mut self, batch: &Batch) {
        let (last, timestamp) = (
            (batch.header.last_offset() - self.segment.base) as u32,
            batch.header.max_timestamp,
        );
        while let Some(entry) = self
            .offsets
            .next
            .filter(|it| u64::from(it.position.0) < batch.bytes().end)
        {
            // Kafka gives several batches that are appended at once one entry, with the last offset of all.
            let follows = self
                .offsets
                .previous
                .is_none_or(|it| it.relative_offset < last);
            self.offsets.take(
                u64::from(entry.position.0) == batch.position
                    && last <= entry.relative_offset
                    && follows,
            );
        }
        while let Some(entry) = self.times.next.filter(|it| it.relative_offset <= last) {
            self.times.take(
                entry.timestamp == timestamp && (timestamp > self.max_timestamp || batch.is_legacy),
            );
        }
        (self.last_offset, self.max_timestamp) = (Some(last), self.max_timestamp.max(timestamp));
    }

    /// A finding if the segment ends with this gap, and an entry is for a batch in it.
    pub(super) fn check_gap(&self, gap: &Range<Offset>) -> Option<Finding> {
        let by_time = self
            .times
            .next
            .filter(|it| it.timestamp > self.max_timestamp);
        let next = [
            self.offsets.next.map(|it| it.relative_offset),
            by_time.map(|it| it.relative_offset),
        ];
        let is_indexed = next
            .into_iter()
            .flatten()
            .any(|it| gap.contains(&(self.segment.base + i64::from(it))));
        (is_indexed && gap.end == self.segment.end).then(|| Finding {
            lost: gap.clone(),
            ..Finding::new(
                Kind::Missing,
                self.segment.path.clone(),
                "the file is shorter than its index says",
            )
        })
    }

    pub(super) fn finish(mut self) -> Vec<Finding> {
        if !self.segment.may_be_written {
            const BEYOND: &str = "an entry is beyond the segment's last batch";
            if self.offsets.next.is_some()
                || self.offsets.previous.map(|it| it.relative_offset) > self.last_offset
            {
                self.offsets.fail(BEYOND);
            }
            if self.times.next.is_some() {
                self.times.fail(BEYOND);
            }
        }
        let indexed = self
            .times
            .previous
            .map_or(TimestampMs(0), |it| it.timestamp);
        if self.segment.is_closed && indexed < self.max_timestamp {
            self.times
                .fail("it lacks the segment's largest timestamp, by which retention deletes");
        }
        let faults = [
            (OffsetIndex, self.offsets.fault),
            (TimeIndex, self.times.fault),
        ];
        faults
            .into_iter()
            .filter_map(|(kind, fault)| {
                Some(Finding::new(Kind::Index, self.segment.file(kind), fault?))
            })
            .collect()
    }
}

impl<E: IndexEntry> Entries<E> {
    fn read(segment: &Segment, kind: SegmentFileKind) -> io::Result<Self> {
        let content = if_found(read_until_zeroes(&segment.file(kind)))?;
        let is_missing = content.is_none();
        let (mut bytes, length) = content.unwrap_or_default();
        // Kafka fills the indexes of the active segment with zeroes. The first entry may consist of zeroes itself.
        let used = bytes
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |at| at + 1)
            .next_multiple_of(E::BYTES);
        bytes.truncate(used);
        let next = bytes.get(..E::BYTES).map(E::decode);
        let mut entries = Self {
            bytes,
            taken: 0,
            previous: None,
            next,
            fault: None,
        };
        if segment.is_closed && is_missing && segment.bytes > Some(0) {
            entries.fail("the file is missing");
        } else if segment.is_closed && !length.is_multiple_of(E::BYTES) {
            entries.fail("it ends within an entry");
        } else if segment.is_closed
            && segment.next.is_some()
            && used.max(E::BYTES) < length
            && segment.bytes > Some(0)
        {
            entries.fail("it ends with zeroes");
        }
        Ok(entries)
    }

    fn take(&mut self, matches_batch: bool) {
        let is_in_order = self
            .next
            .zip(self.previous)
            .is_none_or(|(it, previous)| it.may_follow(&previous));
        if !matches_batch || !is_in_order {
            return self.fail(&format!(
                "the entry at byte {} does not match its batch",
                self.taken
            ));
        }
        self.taken += E::BYTES;
        self.previous = self.next;
        self.next = self
            .bytes
            .get(self.taken..self.taken + E::BYTES)
            .map(E::decode);
    }

    fn fail(&mut self, cause: &str) {
        self.fault.get_or_insert_with(|| cause.to_owned());
        self.next = None;
    }
}

/// The entries of a file, which megabytes of zeroes may follow, and its length.
fn read_until_zeroes(path: &Path) -> io::Result<(Vec<u8>, usize)> {
    let file = disk::open_to_read(path)?;
    let (mut bytes, mut part) = (Vec::new(), [0; 4096]);
    loop {
        let read = disk::read_at(&file, &mut part, bytes.len() as u64)?;
        bytes.extend_from_slice(&part[..read]);
        if part[..read].iter().all(|byte| *byte == 0) {
            return Ok((bytes, disk::length(&file)? as usize));
        }
    }
}
