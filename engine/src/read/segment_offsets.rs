//! The base offsets of segments, for ListOffsets version 0: instead of the offset for a timestamp,
//! it returned the bases of segments that were modified before it.
//!
//! Blocking: the caller provides the thread.

use crate::log::Log;
use crate::read::offset_lookup::ListOffsetsQuery;
use crate::segment::file_name;
use crate::segment::file_name::SegmentFileKind;
use crate::segment::sealed::{SealedSegment, modified};
use protocol::ids::{Offset, TimestampMs};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// A view of a log's segments.
#[derive(Debug)]
pub struct SegmentListView {
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    active_base: Offset,
    active_path: PathBuf,
    active_is_empty: bool,
    log_start: Offset,
    log_end: Offset,
}

impl Log {
    /// Returns a view of the segments.
    pub fn segment_offsets(&self) -> SegmentListView {
        let active_base = self.segments.active.base_offset;
        SegmentListView {
            sealed: self.segments.sealed.clone(),
            active_base,
            active_path: file_name::path(&self.directory, active_base, SegmentFileKind::Log),
            active_is_empty: active_base == self.log_end,
            log_start: self.log_start,
            log_end: self.log_end,
        }
    }
}

impl SegmentListView {
    /// The latest segment bases, newest first, at most `count_max`: of all segments, of the first
    /// one, or of those modified at or before the requested time. The log's end counts as the base
    /// of a segment modified `now`.
    pub fn run_blocking(
        self,
        query: ListOffsetsQuery,
        now: TimestampMs,
        count_max: usize,
    ) -> io::Result<Vec<Offset>> {
        let bases = self.sealed.iter().map(|segment| segment.base_offset);
        let is_all_remote = self.sealed.is_empty() && self.log_start < self.active_base;
        let end = (!self.active_is_empty || is_all_remote).then_some(self.log_end);
        let mut all: Vec<Offset> = bases.chain([self.active_base]).chain(end).collect();
        // The remote part of a tiered log counts as a part of its first segment.
        all[0] = all[0].min(self.log_start);
        let mut count = match query {
            ListOffsetsQuery::Earliest => 1,
            _ => all.len(),
        };
        if let ListOffsetsQuery::At(time) = query {
            while count > 0 && self.changed_blocking(count - 1, now)? > time {
                count -= 1;
            }
        }
        let found = all[..count].iter().rev().take(count_max);
        Ok(found.map(|base| (*base).max(self.log_start)).collect())
    }

    fn changed_blocking(&self, at: usize, now: TimestampMs) -> io::Result<TimestampMs> {
        match self.sealed.get(at) {
            Some(segment) => segment.open_blocking(SegmentFileKind::Log, modified),
            None if at == self.sealed.len() => modified(&self.active_path),
            None => Ok(now),
        }
    }
}
