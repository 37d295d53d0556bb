//! Loads a block, checks its batches once, and cuts responses from it.
//!
//! No CRC covers a base offset. A changed one overlaps a neighbour, also across blocks, or contradicts the index.
//! Only in the gaps of a log that was once compacted can it go unnoticed.

use std::sync::Arc;

use bytes::Bytes;
use protocol::batch::BatchError;
use protocol::ids::Offset;
use protocol::log_entry::BatchOrLegacyMessage as Batch;

use super::admission::Buffers;
use super::cache::{Key, Load};
use super::layout::Layout;
use super::{Batches, Reader, UNFINISHED};
use crate::format::next_offset;
use crate::memory::Memory;
use crate::{Error, Result};

/// Checked batches.
#[derive(Clone)]
pub(super) struct Block {
    pub bytes: Bytes,
    /// The offset after the last batch.
    pub end: Offset,
    /// Why the batches end before the block does.
    damage: Option<Error>,
}

impl Block {
    /// The batches from `offset` on, at least one. `None` if all are before it.
    pub fn batches(&self, offset: Offset, bytes_max: usize) -> Option<Batches> {
        let mut headers = Batch::all(&self.bytes).flatten().map(|it| it.header());
        let (mut first, mut start) = (headers.next()?, 0);
        while first.last_offset() < offset {
            start += first.size();
            first = headers.next()?;
        }
        let (mut length, mut end) = (self.bytes.len() - start, self.end);
        if length > bytes_max {
            (length, end) = (first.size(), first.next_offset());
            while let Some(next) = headers.next().filter(|it| length + it.size() <= bytes_max) {
                (length, end) = (length + next.size(), next.next_offset());
            }
        }
        let bytes = self.bytes.slice(start..start + length);
        Some(Batches { bytes, end })
    }

    pub fn memory_bytes(&self) -> usize {
        Memory::size_of(self.bytes.len())
    }
}

impl Reader {
    pub(super) async fn block(
        self: &Arc<Self>,
        layout: &Arc<Layout>,
        number: usize,
    ) -> Result<Block> {
        self.blocks
            .get(layout.key(number), UNFINISHED, || {
                self.load_block(layout, number, None)
            })
            .await
    }

    pub(super) fn load_block(
        self: &Arc<Self>,
        layout: &Arc<Layout>,
        number: usize,
        admitted: Option<Buffers>,
    ) -> Load<Block> {
        let (this, layout) = (self.clone(), layout.clone());
        Box::pin(async move {
            let range = layout.download_range(number);
            let bytes = this
                .log_range(&layout.log_key, &layout.chunks, range, admitted)
                .await?;
            this.check(&layout, number, &bytes)
        })
    }

    /// For a reader that goes beyond a block's batches. The damage may have happened on the way, so the
    /// next reader downloads the block again.
    pub(super) fn require_whole(&self, key: Key, block: &Block) -> Result<()> {
        block
            .damage
            .clone()
            .map_or(Ok(()), Err)
            .inspect_err(|_| self.blocks.reject(key))
    }

    fn check(&self, layout: &Layout, number: usize, bytes: &Bytes) -> Result<Block> {
        let (segment, start) = (&layout.segment, layout.starts[number]);
        let damaged = |at: usize, cause: &dyn std::fmt::Display| {
            let next = layout
                .starts
                .get(number + 1)
                .map_or(segment.end, |it| it.offset);
            let at = start.position + at;
            let cause = format!(
                "at byte {at} of the segment: {cause}. Reading can continue at offset {next}"
            );
            self.backend.damaged(&layout.log_key, cause)
        };
        let (mut length, mut end, mut damage) = (0, segment.start, None);
        let mut matches_index = number == 0;
        for batch in Batch::all(&bytes[..layout.range(number).len()]) {
            let checked = batch.and_then(|batch| check_crc(batch).map(|()| batch));
            let Ok(batch) = checked.inspect_err(|error| damage = Some(damaged(length, error)))
            else {
                break;
            };
            let header = batch.header();
            let Some(next) = next_offset(
                header.base_offset,
                header.last_offset_delta,
                end..segment.end,
            ) else {
                return Err(damaged(length, &"the offsets are out of order"));
            };
            let first = if batch.is_wrapper() {
                end
            } else {
                header.base_offset
            };
            matches_index |= (first..next).contains(&start.offset);
            (length, end) = (length + header.size(), next);
        }
        let next_base = bytes[length..]
            .first_chunk()
            .map(|it| i64::from_be_bytes(*it));
        if !matches_index || next_base.is_some_and(|base| base < end.0) {
            return Err(damage.unwrap_or_else(|| {
                damaged(0, &"the offsets contradict the index or the next batch")
            }));
        }
        if damage.is_none() {
            layout.note_end(number, end);
        }
        let bytes = bytes.slice(..length);
        Ok(Block { bytes, end, damage })
    }
}

fn check_crc(batch: Batch<'_>) -> Result<(), BatchError> {
    match batch {
        Batch::Message(message) => message.check_crc(),
        Batch::Batch(batch) => match (batch.header.crc, batch.computed_crc()) {
            (stored, computed) if stored == computed => Ok(()),
            (stored, computed) => Err(BatchError::Crc { stored, computed }),
        },
    }
}
