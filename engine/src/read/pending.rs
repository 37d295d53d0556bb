//! Reads of batches that a journal has, and their segment does not have yet (`journal/attachment`).
//!
//! A read that begins among them gets them from memory. One that begins in the file has them written first. If the disk
//! stalls or is full, it ends before them instead, so that its reader does not wait for a write.

use super::tail::TailSlice;
use super::{LogReadRange, PendingLogRead, wanted_bytes};
use crate::journal::attachment::Batches;
use crate::log::Log;
use crate::{SliceBatch, disk};
use protocol::ids::{Offset, Position};
use ring::{DiskCallKind, timer};
use std::io;
use std::ops::Range;
use std::time::Duration;

const WRITE_WAIT_MAX: Duration = Duration::from_millis(100);

impl Log {
    /// Whether the active segment's file has the byte at `position`, or all of its batches.
    pub(super) fn is_in_file(&self, position: Position) -> bool {
        let attachment = self.journaling.attachment();
        attachment.is_none_or(|it| it.pending().first().is_none_or(|it| position < it.position))
    }

    /// `None` unless the first batch is pending.
    pub(super) fn read_pending(&self, from: &LogReadRange) -> Option<TailSlice> {
        let pending = self.journaling.attachment()?.pending();
        let end = self.segments.active.file.end();
        slice_of(|offset| pending.since(offset), from, end, self.log_end)
    }
}

impl PendingLogRead {
    /// Makes sure that the read uses only what the active segment's file has.
    pub(super) async fn exclude_pending(&mut self) -> io::Result<()> {
        let Some(attachment) = self.active.unwritten.take() else {
            return Ok(());
        };
        let first = attachment
            .pending()
            .first()
            .map(|it| (it.position, it.offset));
        let Some((end, end_offset)) = first.filter(|it| it.0 < self.active.end) else {
            return Ok(());
        };
        let on = self.disk();
        let write = || disk::offload(on, DiskCallKind::Write, move || attachment.write());
        if self.from.offset >= end_offset {
            return write().await;
        }
        let reach = self.active.start.map(|it| self.from.reach(it.position));
        let is_written = reach.is_none_or(|it| it >= end)
            && on.stalled_for(timer::now()) < WRITE_WAIT_MAX
            && matches!(timer::timeout(WRITE_WAIT_MAX, write()).await, Ok(Ok(())));
        if !is_written {
            (self.active.end, self.log_end) = (end, end_offset);
        }
        Ok(())
    }
}

/// Reads from consecutive writes in memory, which reach `log_end` at `end`. `since` returns them from the one with an offset on.
pub(crate) fn slice_of<'a, I: Iterator<Item = &'a Batches>>(
    since: impl Fn(Offset) -> Option<I>,
    from: &LogReadRange,
    end: Position,
    log_end: Offset,
) -> Option<TailSlice> {
    let locate = |offset| locate(since(offset)?.next()?, offset);
    let first = locate(from.offset)?;
    let limit = match from.upper_bound < log_end {
        true => locate(from.upper_bound)?.start,
        false => end,
    };
    let (first_batch_bytes, available_bytes) = (first.end - first.start, limit - first.start);
    let end = first.start + wanted_bytes(from, first_batch_bytes, available_bytes);
    let entries = since(from.offset)?.take_while(|it| it.position < end);
    let pieces = entries.map(|it| {
        let skipped = first.start.0.saturating_sub(it.position.0) as usize;
        (it.bytes).slice(skipped..it.bytes.len().min((end - it.position) as usize))
    });
    Some(TailSlice {
        pieces: pieces.filter(|it| !it.is_empty()).collect(),
        len: end - first.start,
        first_batch_bytes,
        available_bytes,
    })
}

/// The place of the first batch that ends at or after `offset`.
fn locate(entry: &Batches, offset: Offset) -> Option<Range<Position>> {
    let batch = SliceBatch::all(&entry.bytes).find(|it| it.last_offset >= offset)?;
    Some(entry.position + batch.bytes.start..entry.position + batch.bytes.end)
}
