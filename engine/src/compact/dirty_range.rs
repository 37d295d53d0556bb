//! Finds the part of a log that needs compaction: from the end of the last compaction to the first
//! segment that must not be compacted, because it is active, not committed, or too young.

use crate::config::LogConfig;
use crate::log::Log;
use crate::read::batch_walk::find_blocking;
use crate::segment::sealed::SealedSegment;
use protocol::ids::{Offset, Position, TimestampMs};
use std::io;
use std::sync::Arc;

/// A planned check of a log's dirty part.
#[derive(Debug)]
pub struct PlannedCompactionDirtyRangeCheck {
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    active_base: Offset,
    log_start: Offset,
    log_end: Offset,
    last_stable: Offset,
    cleaned_to: Option<Offset>,
    config: Arc<LogConfig>,
}

/// The range and urgency of a log's next compaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanableRange {
    /// Start of the dirty part.
    pub first_dirty: Offset,
    /// Base offset of the first segment that must not be compacted.
    pub first_uncleanable: Offset,
    /// The share of bytes that are dirty, 0 to 1.
    pub ratio: f64,
    /// The ratio exceeds `min.cleanable.dirty.ratio`, or `max.compaction.lag.ms` has passed.
    pub is_due: bool,
}

impl Log {
    /// Plans a check; `None` if the log is not to be compacted.
    pub fn check_dirty(&self, high_watermark: Offset) -> Option<PlannedCompactionDirtyRangeCheck> {
        let wanted = self.config.cleanup.compact && !self.is_uncleanable && !self.is_offline();
        wanted.then(|| PlannedCompactionDirtyRangeCheck {
            sealed: self.segments.sealed.clone(),
            active_base: self.segments.active.base_offset,
            log_start: self.log_start,
            log_end: self.log_end,
            last_stable: self.last_stable_offset(high_watermark),
            cleaned_to: self.cleaned_to,
            config: self.config.clone(),
        })
    }
}

impl PlannedCompactionDirtyRangeCheck {
    /// Runs the check; `None` if there is nothing to compact.
    pub fn run_blocking(&self, now: TimestampMs) -> io::Result<Option<CleanableRange>> {
        let first_dirty = self.first_dirty();
        let uncleanable = self.first_uncleanable_offset(first_dirty, now)?;
        let first_uncleanable = match self.sealed.get(self.floor(uncleanable)) {
            Some(segment) if uncleanable < self.active_base => segment.base_offset,
            _ => self.active_base,
        };
        let bytes = |from: usize, below: Offset| -> u64 {
            let segments = self.sealed.iter().skip(from);
            let segments = segments.take_while(|s| s.base_offset < below);
            segments.map(|s| u64::from(s.end.0)).sum()
        };
        let dirty_from = self.floor(first_dirty.min(first_uncleanable));
        let dirty = bytes(dirty_from, first_uncleanable);
        let total = bytes(0, first_dirty) + dirty;
        if total == 0 {
            return Ok(None);
        }
        let ratio = dirty as f64 / total as f64;
        let overdue = dirty > 0 && self.is_overdue(first_dirty, now)?;
        Ok(Some(CleanableRange {
            first_dirty,
            first_uncleanable,
            ratio,
            is_due: overdue || ratio > self.config.cleanable_ratio_min,
        }))
    }

    fn first_dirty(&self) -> Offset {
        match self.cleaned_to {
            Some(offset) if offset >= self.log_start && offset <= self.log_end => offset,
            _ => self.log_start,
        }
    }

    fn first_uncleanable_offset(
        &self,
        first_dirty: Offset,
        now: TimestampMs,
    ) -> io::Result<Offset> {
        let mut first = self.last_stable.min(self.active_base);
        let lag_ms = self.config.compaction_lag_ms_min;
        if lag_ms > 0 {
            for segment in &self.sealed[self.floor(first_dirty)..] {
                if segment.has_since_blocking(TimestampMs(now.0.saturating_sub(lag_ms - 1)))? {
                    first = first.min(segment.base_offset);
                    break;
                }
            }
        }
        Ok(first.max(first_dirty))
    }

    /// Whether a dirty segment has a first record older than `max.compaction.lag.ms`.
    fn is_overdue(&self, first_dirty: Offset, now: TimestampMs) -> io::Result<bool> {
        let latest = now.0.saturating_sub(self.config.compaction_lag_ms_max);
        if latest <= 0 || first_dirty > self.active_base {
            return Ok(false);
        }
        for segment in &self.sealed[self.floor(first_dirty)..] {
            let first = find_blocking(
                segment.file_blocking()?,
                Position::ZERO..segment.end,
                |_| true,
            )?;
            if first.is_some_and(|batch| (1..latest).contains(&batch.max_timestamp.0)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Index of the sealed segment that contains an offset; the number of sealed segments if the
    /// active one does.
    fn floor(&self, offset: Offset) -> usize {
        if offset >= self.active_base {
            return self.sealed.len();
        }
        self.sealed
            .partition_point(|s| s.base_offset <= offset)
            .saturating_sub(1)
    }
}
