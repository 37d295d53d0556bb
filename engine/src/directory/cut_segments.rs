//! Takes a log directory offline when another program has cut an active segment, as logrotate's `copytruncate` does to `*.log`.
//!
//! The next append would leave a hole of zeroes before it, and be acknowledged. The kernel reports a cut like any write, so a
//! periodic check reads the size of one earlier batch instead, if the file has grown.

use crate::disk;
use crate::log::Log;
use protocol::ids::{Offset, Position};
use ring::file::File;
use std::ops::Range;

/// The base offset and the size with which each batch begins.
const PREFIX_BYTES: usize = 12;

/// A look at one batch of an active segment.
#[derive(Debug)]
pub struct PlannedCutCheck {
    file: File,
    segment: Offset,
    /// The start of that batch, and the end of the file.
    positions: Range<Position>,
}

impl Log {
    /// `None` unless the file of the active segment has grown since the last call.
    pub fn start_cut_check(&mut self) -> Option<PlannedCutCheck> {
        let (end, active) = (self.end_of_file().0, &mut self.segments.active);
        let grown = &mut active.file.grown;
        if end == grown.end {
            return None;
        }
        // The batches since the last call may be behind the hole.
        let earlier = std::mem::replace(grown, grown.end..end);
        Some(PlannedCutCheck {
            file: active.file.shared().clone(),
            segment: active.base_offset,
            positions: earlier.start..end,
        })
    }

    /// The batch of `check` is missing. That is no fault if the log has cut or left the segment meanwhile.
    pub fn on_missing_batch(&self, check: &PlannedCutCheck) {
        let active = &self.segments.active;
        if (active.base_offset, active.file.grown.end) == (check.segment, check.positions.end) {
            let segment = check.segment.0;
            self.go_offline(&format!(
                "another program has cut the active segment {segment:020}.log"
            ));
        }
    }
}

impl PlannedCutCheck {
    /// A failed read shows nothing. Blocking.
    pub fn is_batch_missing(&self) -> bool {
        let mut prefix = [0; PREFIX_BYTES];
        let read = disk::read_at(&self.file, &mut prefix, self.positions.start.0.into());
        read.is_ok() && prefix == [0; PREFIX_BYTES]
    }
}
