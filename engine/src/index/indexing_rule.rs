//! Decides which batches get index entries. The same rule applies to appends, to recovery, and to
//! the prediction whether an index will be full.
//!
//! Pure. As in Kafka, a batch gets an offset entry if more than `index.interval.bytes` were written
//! since the last one, excluding the batch itself. It also gets a time entry if the largest
//! timestamp has increased since the last time entry.

use crate::index::entry::{OffsetIndexEntry, TimeIndexEntry, relative};
use protocol::ids::{Offset, Position, TimestampMs};

/// The properties of a batch that the rule uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchToIndex {
    pub(crate) position: Position,
    pub(crate) bytes: u32,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp: TimestampMs,
}

/// The entries for a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchIndexEntries {
    pub(crate) offset: Option<OffsetIndexEntry>,
    pub(crate) time: Option<TimeIndexEntry>,
}

/// The state of the rule within one segment.
#[derive(Clone, Debug)]
pub(crate) struct SegmentIndexer {
    base_offset: Offset,
    interval_bytes: u32,
    bytes_since_entry: u32,
    max_timestamp: TimestampMs,
    max_timestamp_offset: Offset,
    last_time_entry: TimestampMs,
}

impl SegmentIndexer {
    /// For a segment without batches.
    pub(crate) fn new(base_offset: Offset, interval_bytes: u32) -> Self {
        Self {
            base_offset,
            interval_bytes,
            bytes_since_entry: 0,
            max_timestamp: TimestampMs::NONE,
            max_timestamp_offset: base_offset,
            last_time_entry: TimestampMs::NONE,
        }
    }

    /// For a segment whose time index ends with this entry, which has the largest timestamp.
    pub(crate) fn resume(mut self, last: Option<TimeIndexEntry>) -> Self {
        if let Some(last) = last {
            self.last_time_entry = last.timestamp;
            self.add_timestamp(
                last.timestamp,
                self.base_offset + i64::from(last.relative_offset),
            );
        }
        self
    }

    pub(crate) fn set_interval(&mut self, interval_bytes: u32) {
        self.interval_bytes = interval_bytes;
    }

    /// `index.interval.bytes`.
    pub(crate) fn interval_bytes(&self) -> u32 {
        self.interval_bytes
    }

    /// Adds a batch and returns its index entries. Its offsets must be in the segment's range.
    pub(crate) fn add_batch(&mut self, batch: &BatchToIndex) -> BatchIndexEntries {
        self.add_timestamp(batch.max_timestamp, batch.last_offset);
        let mut entries = BatchIndexEntries::default();
        if self.bytes_since_entry > self.interval_bytes {
            entries.offset = Some(OffsetIndexEntry {
                relative_offset: self.relative(batch.last_offset),
                position: batch.position,
            });
            entries.time = self.time_entry();
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry = self.bytes_since_entry.saturating_add(batch.bytes);
        entries
    }

    /// An entry for the largest timestamp, unless the last entry has it already. It is the final
    /// entry of a closed segment's time index.
    pub(crate) fn time_entry(&mut self) -> Option<TimeIndexEntry> {
        if self.max_timestamp <= self.last_time_entry {
            return None;
        }
        self.last_time_entry = self.max_timestamp;
        Some(TimeIndexEntry {
            timestamp: self.max_timestamp,
            relative_offset: self.relative(self.max_timestamp_offset),
        })
    }

    /// The largest timestamp, and the last offset of the first batch that has it.
    pub(crate) fn max_timestamp(&self) -> (TimestampMs, Offset) {
        (self.max_timestamp, self.max_timestamp_offset)
    }

    /// Updates the largest timestamp.
    pub(crate) fn add_timestamp(&mut self, timestamp: TimestampMs, offset: Offset) {
        if timestamp > self.max_timestamp {
            self.max_timestamp = timestamp;
            self.max_timestamp_offset = offset;
        }
    }

    fn relative(&self, offset: Offset) -> u32 {
        relative(offset, self.base_offset).expect("a batch's offsets are relative to its segment")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(at: u32, bytes: u32, timestamp: i64) -> BatchToIndex {
        BatchToIndex {
            position: Position(at),
            bytes,
            last_offset: Offset(1000 + i64::from(at)),
            max_timestamp: TimestampMs(timestamp),
        }
    }

    #[test]
    fn entries_match_kafkas() {
        let mut rule = SegmentIndexer::new(Offset(1000), 100);
        assert_eq!(
            rule.add_batch(&batch(0, 60, 50)),
            BatchIndexEntries::default()
        );
        assert_eq!(
            rule.add_batch(&batch(60, 40, 70)),
            BatchIndexEntries::default(),
            "60 bytes do not exceed the interval of 100"
        );
        assert_eq!(
            rule.add_batch(&batch(100, 1, 60)),
            BatchIndexEntries::default(),
            "100 bytes do not exceed it either"
        );
        let entries = rule.add_batch(&batch(101, 500, 65));
        assert_eq!(
            entries.offset,
            Some(OffsetIndexEntry {
                relative_offset: 101,
                position: Position(101)
            })
        );
        assert_eq!(
            entries.time,
            Some(TimeIndexEntry {
                timestamp: TimestampMs(70),
                relative_offset: 60
            }),
            "the batch with the largest timestamp"
        );
        let entries = rule.add_batch(&batch(601, 500, 70));
        assert_eq!(entries.offset.map(|e| e.position), Some(Position(601)));
        assert_eq!(
            entries.time, None,
            "the largest timestamp has not increased"
        );
        assert_eq!(rule.time_entry(), None);
        rule.add_batch(&batch(1101, 1, 71));
        let last = TimeIndexEntry {
            timestamp: TimestampMs(71),
            relative_offset: 1101,
        };
        assert_eq!(
            rule.clone().time_entry(),
            None,
            "it was added with the offset entry"
        );
        let mut resumed = SegmentIndexer::new(Offset(1000), 100).resume(Some(last));
        assert_eq!(resumed.max_timestamp(), (TimestampMs(71), Offset(2101)));
        assert_eq!(resumed.time_entry(), None);
        resumed.add_batch(&batch(1102, 1, 99));
        assert_eq!(
            resumed.time_entry().map(|e| e.timestamp),
            Some(TimestampMs(99))
        );
    }

    #[test]
    fn without_timestamps_the_time_index_stays_empty() {
        let mut rule = SegmentIndexer::new(Offset(1000), 0);
        for at in 0..5 {
            assert_eq!(rule.add_batch(&batch(at, 10, -1)).time, None);
        }
        assert_eq!(rule.time_entry(), None);
        assert_eq!(rule.max_timestamp(), (TimestampMs::NONE, Offset(1000)));
    }
}
