//! Lists the batches of a slice by their headers, for readers that send only some of them.

use super::batch_walk::BatchLocation;
use super::log_slice::LogSlice;
use super::search::find;
use protocol::batch::BatchHeader;
use protocol::ids::{Offset, Position};
use std::io;
use std::ops::{ControlFlow, Range};

/// A batch that is completely within a slice.
#[derive(Clone, Debug)]
pub struct SliceBatch {
    /// Its bytes, counted from the start of the slice.
    pub bytes: Range<u32>,
    /// The offset of its last record.
    pub last_offset: Offset,
    /// `None` for formats 0 and 1.
    pub header: Option<BatchHeader>,
}

impl SliceBatch {
    /// The batches in memory, up to the first that is incomplete or invalid.
    pub fn all(bytes: &[u8]) -> impl Iterator<Item = SliceBatch> {
        let mut next = Position::ZERO;
        std::iter::from_fn(move || {
            let rest = &bytes[next.0 as usize..];
            let found = BatchLocation::parse(rest, next).ok();
            let found = found.filter(|it| it.bytes as usize <= rest.len())?;
            next = found.end();
            Some(SliceBatch {
                bytes: found.position.0..next.0,
                last_offset: found.last_offset,
                header: found.header,
            })
        })
    }
}

impl LogSlice {
    /// Passes each batch to `visit` until that breaks.
    pub async fn visit_batches(
        &self,
        mut visit: impl FnMut(SliceBatch) -> ControlFlow<()>,
    ) -> io::Result<()> {
        let start = Position(self.position as u32);
        let is_last = |found: &BatchLocation| {
            let end = found.end() - start;
            let batch = SliceBatch {
                bytes: found.position - start..end,
                last_offset: found.last_offset,
                header: found.header,
            };
            end > self.len || visit(batch).is_break() || end == self.len
        };
        find(&self.file, start..start + self.available_bytes, is_last)
            .await
            .map(drop)
    }
}
