//! Divides a segment into blocks at entries of its offset index, so that no batch lies in two.
//!
//! The index itself is not kept: for 1 GiB it has up to 2 MiB, and the layout 32 KiB.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use engine::index_bytes;
use protocol::batch::BatchError;
use protocol::ids::Offset;
use protocol::log_entry::BatchOrLegacyMessage;
use tiering::Segment;

use super::Reader;
use super::cache::{Key, Load, Use};
use crate::format::chunks::Chunks;
use crate::format::key;
use crate::format::offset_index::{self, Entry};
use crate::memory::BLOCK_BYTES;
use crate::{Indexes, Manifest, Result, Suffix};

/// Where the index has no entry for more blocks than this, the batches are read to find borders.
const GAP_BLOCKS_MAX: usize = 8;

pub(super) struct Layout {
    pub segment: Arc<Segment>,
    /// Of the `.log` object.
    pub log_key: String,
    pub chunks: Chunks,
    pub indexes: Indexes<Range<usize>>,
    /// Where each block begins. The offset is that of one of its batches, except in the first block.
    pub starts: Vec<Entry>,
    /// The offset after each block's last batch; `i64::MAX` until it has been read.
    ends: Vec<AtomicI64>,
    /// For each block, [`Reader::read_count`] when a consumer last read it to its end.
    pub finished_at: Vec<AtomicU64>,
}

impl Layout {
    pub fn block_count(&self) -> usize {
        self.starts.len()
    }

    pub fn key(&self, number: usize) -> Key {
        (self.segment.id.uuid, self.starts[number].position)
    }

    /// The block with the first batch from `offset` on, or the one before it.
    pub fn block_of(&self, offset: Offset) -> usize {
        let number = self
            .starts
            .partition_point(|it| it.offset <= offset)
            .saturating_sub(1);
        let is_before = self
            .ends
            .get(number)
            .is_some_and(|end| end.load(Relaxed) <= offset.0);
        number + usize::from(is_before)
    }

    /// The positions of a block's batches.
    pub fn range(&self, number: usize) -> Range<usize> {
        let next = self.starts.get(number + 1);
        self.starts[number].position..next.map_or(self.chunks.segment_bytes, |it| it.position)
    }

    /// What is downloaded for a block: its batches, and the base offset of the next one.
    pub fn download_range(&self, number: usize) -> Range<usize> {
        let range = self.range(number);
        range.start..self.chunks.segment_bytes.min(range.end + size_of::<i64>())
    }

    pub fn note_end(&self, number: usize, end: Offset) {
        self.ends[number].store(end.0, Relaxed);
    }

    pub fn memory_bytes(&self) -> usize {
        let blocks =
            size_of_val(&*self.starts) + size_of_val(&*self.ends) + size_of_val(&*self.finished_at);
        size_of::<Self>() + self.log_key.len() + self.chunks.heap_bytes() + blocks
    }
}

impl Reader {
    pub(super) async fn layout(self: &Arc<Self>, segment: &Arc<Segment>) -> Result<Arc<Layout>> {
        self.layouts
            .get((segment.id.uuid, 0), Use::Finished, || {
                self.load_layout(segment)
            })
            .await
    }

    pub(super) fn load_layout(self: &Arc<Self>, segment: &Arc<Segment>) -> Load<Arc<Layout>> {
        let (this, segment) = (self.clone(), segment.clone());
        Box::pin(async move {
            let Manifest {
                chunks, indexes, ..
            } = this.manifest_of(&segment).await?;
            let is_one_block = chunks.segment_bytes <= block_bytes(&chunks);
            let range = if is_one_block {
                0..0
            } else {
                indexes.offset.clone()
            };
            let index = this.index_range(&segment, range).await?;
            let checked = index_bytes::check(&index, &[], &[], segment.start, segment.size);
            checked.map_err(|cause| this.damaged_indexes(&segment, cause))?;
            let mut layout = Layout {
                log_key: key::of(&this.prefix, &segment, Suffix::Log)?,
                starts: choose_starts(&index, segment.start, &chunks),
                ends: Vec::new(),
                finished_at: Vec::new(),
                segment,
                chunks,
                indexes,
            };
            drop(index);
            this.divide_gaps(&mut layout).await?;
            layout.starts.shrink_to_fit();
            layout.ends = layout.starts.iter().map(|_| i64::MAX.into()).collect();
            layout.finished_at = layout.starts.iter().map(|_| 0.into()).collect();
            Ok(Arc::new(layout))
        })
    }

    /// A large `index.interval.bytes` would otherwise make a whole segment one block.
    async fn divide_gaps(&self, layout: &mut Layout) -> Result<()> {
        let step = block_bytes(&layout.chunks);
        let mut starts = Vec::new();
        for number in 0..layout.block_count() {
            let Range {
                start: mut position,
                end,
            } = layout.range(number);
            if end - position <= step * GAP_BLOCKS_MAX {
                starts.push(layout.starts[number]);
                continue;
            }
            while position < end {
                let range = position..end.min(position + step);
                let bytes = self
                    .log_range(&layout.log_key, &layout.chunks, range, None)
                    .await?;
                let (Some(offset), Some(length)) = (bytes.first_chunk(), block_length(&bytes))
                else {
                    return Err(self.backend.damaged(
                        &layout.log_key,
                        format!("no batch begins at byte {position}"),
                    ));
                };
                let offset = Offset(i64::from_be_bytes(*offset));
                starts.push(Entry { offset, position });
                position += length;
            }
        }
        layout.starts = starts;
        Ok(())
    }
}

fn block_bytes(chunks: &Chunks) -> usize {
    match chunks.is_compressed() {
        true => BLOCK_BYTES.next_multiple_of(chunks.chunk_bytes),
        false => BLOCK_BYTES,
    }
}

/// A plain block is as large as one fetch can take. A compressed one begins as early in a chunk as it can, since all
/// before it is decompressed too.
fn choose_starts(index: &[u8], base: Offset, chunks: &Chunks) -> Vec<Entry> {
    let (step, size) = (block_bytes(chunks), chunks.segment_bytes);
    let mut starts = Vec::from_iter((size > 0).then_some(Entry {
        offset: base,
        position: 0,
    }));
    let mut entries = offset_index::entries(index, base).peekable();
    let mut start = 0;
    while let Some(entry) = entries.next() {
        let is_border = match chunks.is_compressed() {
            true => entry.position / step > start / step,
            false => entries.peek().map_or(size, |next| next.position) > start + step,
        };
        if is_border && (start + 1..size).contains(&entry.position) {
            start = entry.position;
            starts.push(entry);
        }
    }
    starts
}

/// The length of the whole batches in `bytes`, or of the first if that is longer.
fn block_length(bytes: &[u8]) -> Option<usize> {
    match BatchOrLegacyMessage::first_of(bytes) {
        Ok(_) => Some(
            BatchOrLegacyMessage::all(bytes)
                .flatten()
                .map(|it| it.bytes().len())
                .sum(),
        ),
        Err(BatchError::Truncated { needed, .. }) => Some(needed),
        Err(_) => None,
    }
}
