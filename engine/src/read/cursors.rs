//! The ends of earlier reads. A reader that continues there needs neither the index nor a walk.
//!
//! Shared between a log and its reads in progress. Stores only the newest ends. They are valid only
//! for the current segments, so a truncation replaces the collection.

use crate::disk;
use crate::read::batch_walk::BatchLocation;
use protocol::batch::BATCH_OVERHEAD;
use protocol::ids::{Offset, Position};
use ring::file::File;
use std::sync::Mutex;

/// Number of stored cursors: the supported number of readers that catch up at the same time.
const CURSORS_MAX: usize = 8;

/// The batch after the end of a read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextLogReadPosition {
    /// Base offset of its segment.
    pub(crate) segment: Offset,
    pub(crate) batch: BatchLocation,
    /// Its first offset, which the reader requests next.
    offset: Offset,
}

/// The cursors of the last reads.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    cursors: Mutex<Vec<NextLogReadPosition>>,
}

impl Cursors {
    /// The cursor at `offset`.
    pub(crate) fn find(&self, offset: Offset) -> Option<NextLogReadPosition> {
        let cursors = self.cursors.lock().expect("lock poisoned");
        cursors.iter().rfind(|end| end.offset == offset).copied()
    }

    /// Stores the end of a read at `position`, where a batch begins, if its header can be read
    /// without blocking.
    pub(crate) fn insert(&self, file: &File, segment: Offset, position: Position) {
        let mut header = [0; BATCH_OVERHEAD];
        let read = disk::try_read_at(file, &mut header, u64::from(position.0));
        if !matches!(read, Ok(Some(BATCH_OVERHEAD))) {
            return;
        }
        let Ok(batch) = BatchLocation::parse(&header, position) else {
            return;
        };
        let Some(offset) = batch.header.map(|header| header.base_offset) else {
            return;
        };
        let mut cursors = self.cursors.lock().expect("lock poisoned");
        cursors.retain(|end| end.offset != offset);
        if cursors.len() == CURSORS_MAX {
            cursors.remove(0);
        }
        cursors.push(NextLogReadPosition {
            segment,
            batch,
            offset,
        });
    }
}
