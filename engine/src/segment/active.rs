//! The segment that is being written.
//!
//! Does not access files: the data to write is returned to the caller.

use crate::append::copies::Kept;
use crate::config::LogConfig;
use crate::index::active::ActiveSegmentIndex;
use crate::index::entry::{
    IndexedPositionWithOffsetBounds, OffsetIndexEntry, TimeIndexEntry, relative_to_search,
};
use crate::index::indexing_rule::{BatchToIndex, SegmentIndexer};
use crate::index::mapped::MappedIndex;
use crate::producers::recent::RecentProducerStates;
use crate::read::recent_batches::{RecentBatchPosition, RecentBatches};
use crate::read::tail::Tail;
use crate::segment::active_file::ActiveFile;
use crate::segment::record_times::RecordTimes;
use protocol::ids::{Offset, Position, TimestampMs};
use ring::file::File;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// A batch that was written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WrittenBatchMetadata {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) position: Position,
    pub(crate) bytes: u32,
    pub(crate) max_timestamp: TimestampMs,
}

/// The segment that is being written.
#[derive(Debug)]
pub(crate) struct ActiveSegment {
    pub(crate) base_offset: Offset,
    pub(crate) file: ActiveFile,
    pub(crate) offset_index: ActiveSegmentIndex<OffsetIndexEntry>,
    pub(crate) time_index: ActiveSegmentIndex<TimeIndexEntry>,
    /// The part of the offset index that is only in the file, for readers.
    pub(crate) index_in_file: Arc<MappedIndex>,
    /// Set when a look-up finds a wrong index entry. The indexes are then rebuilt when the segment
    /// is closed.
    pub(crate) index_damaged: Arc<AtomicBool>,
    pub(crate) rule: SegmentIndexer,
    pub(crate) record_times: Arc<RecordTimes>,
    pub(crate) age: SegmentRollAgeState,
    /// Size in bytes of its index of aborted transactions.
    pub(crate) txn_index_bytes: usize,
    pub(crate) recent: RecentBatches,
    pub(crate) producer_states: RecentProducerStates,
    pub(crate) tail: Tail,
}

/// The state that decides when a segment is closed because of its age.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentRollAgeState {
    /// Largest timestamp of the first batch.
    pub(crate) first_timestamp: Option<TimestampMs>,
    pub(crate) created: TimestampMs,
    /// Subtracted from `segment.ms`.
    pub(crate) jitter_ms: i64,
}

impl WrittenBatchMetadata {
    pub(crate) fn indexed(&self) -> BatchToIndex {
        BatchToIndex {
            position: self.position,
            bytes: self.bytes,
            last_offset: self.last_offset,
            max_timestamp: self.max_timestamp,
        }
    }
}

impl SegmentRollAgeState {
    /// The age of a new segment.
    pub(crate) fn new(created: TimestampMs, config: &LogConfig) -> Self {
        Self {
            first_timestamp: None,
            created,
            jitter_ms: jitter_ms(config),
        }
    }

    /// The age of the segment: by the timestamps of its records if they have any, otherwise by the
    /// clock.
    pub(crate) fn waited_ms(&self, now: TimestampMs, timestamp: TimestampMs) -> i64 {
        match self.first_timestamp {
            Some(first) if first.0 >= 0 => timestamp.0.saturating_sub(first.0),
            _ => now.0.saturating_sub(self.created.0),
        }
    }
}

impl ActiveSegment {
    /// An empty segment, whose files were just created.
    pub(crate) fn new(
        base_offset: Offset,
        file: File,
        now: TimestampMs,
        config: &LogConfig,
    ) -> Self {
        Self {
            base_offset,
            file: ActiveFile::new(file, Position::ZERO),
            offset_index: ActiveSegmentIndex::new(config.index_bytes_max),
            time_index: ActiveSegmentIndex::new(config.index_bytes_max),
            index_in_file: Arc::new(MappedIndex::new(0)),
            index_damaged: Arc::default(),
            record_times: Arc::default(),
            rule: SegmentIndexer::new(base_offset, config.index_interval_bytes),
            age: SegmentRollAgeState::new(now, config),
            txn_index_bytes: 0,
            recent: RecentBatches::default(),
            tail: Tail::default(),
            producer_states: RecentProducerStates::new(config),
        }
    }

    /// Adds a batch written at the end.
    pub(crate) fn add_batch(&mut self, batch: &WrittenBatchMetadata, kept: Option<Kept>) {
        assert_eq!(
            batch.position,
            self.file.end(),
            "a batch is written at the segment's end"
        );
        if batch.position == Position::ZERO {
            self.age.first_timestamp = Some(batch.max_timestamp);
        }
        self.file.accept(batch.bytes);
        let entries = self.rule.add_batch(&batch.indexed());
        if let Some(entry) = entries.offset {
            self.offset_index.push(entry);
        }
        if let Some(entry) = entries.time {
            self.time_index.push(entry);
        }
        self.recent.push(RecentBatchPosition {
            last_offset: batch.last_offset,
            last_offset_delta: (batch.last_offset.0 - batch.base_offset.0) as i32,
            position: batch.position,
            bytes: batch.bytes,
            kept,
        });
    }

    /// Where to start looking for an offset; `None` if that is in the part of the index that is only in the file.
    pub(crate) fn start_of(&self, offset: Offset) -> Option<IndexedPositionWithOffsetBounds> {
        let target = relative_to_search(offset, self.base_offset);
        let entries = (self.offset_index).entries_while(|e| e.relative_offset <= target)?;
        Some(match entries.split_last() {
            Some((entry, before)) => {
                IndexedPositionWithOffsetBounds::of(*entry, before.last().copied())
            }
            None => IndexedPositionWithOffsetBounds::BEGINNING,
        })
    }

    /// The last indexed batch start at or before `position`, if that part of the index is in memory
    /// or mapped.
    pub(crate) fn boundary_before(&self, position: Position) -> Option<Position> {
        match self.offset_index.entries_while(|e| e.position <= position) {
            Some(entries) => entries.last().map(|it| it.position),
            None => self.index_in_file.boundary_before(position),
        }
    }
}

/// A random part of `segment.jitter.ms`.
fn jitter_ms(config: &LogConfig) -> i64 {
    match config.segment_jitter_ms_max.min(config.segment_age_ms_max) {
        ..=0 => 0,
        span => (crate::random::u64() % span as u64) as i64,
    }
}
