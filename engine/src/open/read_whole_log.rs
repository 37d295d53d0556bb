//! Reads a log to its end, batch by batch: the metadata log at start-up, and its new records on a broker.
//!
//! Blocking.

use crate::disk::error::path_of;
use crate::log::Log;
use crate::read::batch_walk::find_blocking;
use crate::segment::scan::SegmentBatchScanner;
use protocol::batch::BatchView;
use protocol::ids::{Offset, Position};
use ring::file::File;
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
        let first = self.segments.floor(from);
        for segment in self.segments.sealed.iter().skip(first) {
            let start = segment.floor_position_blocking(from)?;
            let file = segment.file_blocking()?;
            if replay_stretch(&file, (start, segment.end), from, each)?.is_break() {
                return Ok(());
            }
        }
        let active = &self.segments.active;
        replay_stretch(
            active.file.shared(),
            (start_in_active, active.file.end()),
            from,
            each,
        )
        .map(|_| ())
    }
}

fn replay_stretch(
    file: &File,
    (start, end): (Position, Position),
    from: Offset,
    each: &mut dyn FnMut(&BatchView<'_>) -> ControlFlow<()>,
) -> io::Result<ControlFlow<()>> {
    let first = find_blocking(file, start..end, |b| b.last_offset >= from)?;
    let Some(first) = first else {
        return Ok(ControlFlow::Continue(()));
    };
    let mut scan = SegmentBatchScanner::new(file, first.position, end);
    scan.try_for_each(each)
        .map_err(|error| error.in_file(&path_of(file)))
}
