//! Reads a log to its end, batch by batch: the metadata log at start-up, and its new records on a broker.
//!
//! Blocking.

use crate::disk::error::path_of;
use crate::log::Log;
use crate::read::batch_walk::find_blocking;
use crate::segment::scan::SegmentBatchScanner;
use protocol::batch::BatchView;
use protocol::ids::{Offset, Position};
use std::io;
use std::ops::ControlFlow;

impl Log {
    /// Calls `each` with every batch, starting with the one that contains `from`, until it returns
    /// `Break` or the log ends. Returns an error for a wrong CRC.
    pub fn replay(
        &self,
        from: Offset,
        each: &mut dyn FnMut(&BatchView<'_>) -> ControlFlow<()>,
    ) -> io::Result<()> {
        self.replay_with_active_from(from, Position::ZERO, each)
    }

    /// Like [`Log::replay`], for frequent calls: it relies on the active segment's index, instead of walking
    /// over all batches before `from`.
    pub fn replay_tail(
        &self,
        from: Offset,
        each: &mut dyn FnMut(&BatchView<'_>) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let active = &self.segments.active;
        let floor = active.start_of(from).filter(|_| from > active.base_offset);
        let start = floor.map_or(Position::ZERO, |it| it.position);
        self.replay_with_active_from(from, start, each)
    }

    fn replay_with_active_from(
        &self,
        from: Offset,
        start_in_active: Position,
        each: &mut dyn FnMut(&BatchView<'_>) -> ControlFlow<()>,
    ) -> io::Result<()> {
        self.journaling.write_pending()?;
        let sealed = &self.segments.sealed;
        for at in self.segments.floor(from)..=sealed.len() {
            let start = match sealed.get(at) {
                Some(segment) => segment.floor_position_blocking(from)?,
                None => start_in_active,
            };
            let (file, end) = self.segments.file_blocking(at)?;
            let first = find_blocking(&file, start..end, |b| b.last_offset >= from)?;
            let mut scan = SegmentBatchScanner::new(&file, first.map_or(end, |b| b.position), end);
            let scanned = scan.try_for_each(&mut *each);
            if scanned
                .map_err(|it| it.in_file(&path_of(&file)))?
                .is_break()
            {
                break;
            }
        }
        Ok(())
    }
}
