//! Searches segments for aborted transactions, and for the first record since a time.

use std::sync::Arc;

use bytes::Bytes;
use engine::{AbortedTransaction, TimestampAndOffset, index_bytes};
use protocol::ids::{Offset, TimestampMs};
use protocol::log_entry::BatchOrLegacyMessage;
use tiering::{Segment, Span};

use super::Reader;
use super::cache::{Load, Use};
use crate::Result;
use crate::worker::PARALLEL_MAX;

/// An entry of a `.txnindex`, and where it has the offset of its marker.
const ABORT_BYTES: usize = 34;
const MARKER_AT: usize = 18;
/// A search usually ends after few entries, and a shard should not walk the others.
const ABORTS_PER_STEP: usize = 64;

/// The result of a search for aborted transactions.
#[derive(Clone, Debug, Default)]
pub struct Aborted {
    /// In the order of their markers. Segments that overlap can repeat one.
    pub transactions: Vec<AbortedTransaction>,
    /// Whether later segments cannot have more of them.
    pub is_complete: bool,
}

impl Reader {
    pub async fn aborted(
        self: &Arc<Self>,
        spans: &[Span],
        from: Offset,
        to: Offset,
    ) -> Result<Aborted> {
        let mut found = Aborted::default();
        for (at, Span { segment, end, .. }) in spans.iter().enumerate() {
            if segment.has_no_aborts {
                continue;
            }
            let key = (segment.id.uuid, 0);
            let index = match self.aborts.mark(key, Use::Finished) {
                Some(index) => index,
                None => {
                    self.load_aborts_ahead(&spans[at..], (2 + at).min(PARALLEL_MAX));
                    self.aborts
                        .get(key, Use::Finished, || self.load_aborts(segment))
                        .await?
                }
            };
            let index = &index[..markers_before(&index, *end)];
            for step in index[markers_before(index, from)..].chunks(ABORT_BYTES * ABORTS_PER_STEP) {
                let flow = index_bytes::aborted(step, from, to, &mut found.transactions);
                if flow
                    .map_err(|cause| self.damaged_indexes(segment, cause))?
                    .is_break()
                {
                    found.is_complete = true;
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }

    /// Runs on the worker, since it may decompress batches.
    pub async fn find_time(
        self: &Arc<Self>,
        segment: &Arc<Segment>,
        time: TimestampMs,
        from: Offset,
    ) -> Result<Option<TimestampAndOffset>> {
        let layout = self.layout(segment).await?;
        let mut first = layout.block_of(from);
        if first + 1 < layout.block_count() {
            let both = self
                .index_range(segment, 0..layout.indexes.time.end)
                .await?;
            let (offsets, times) = both.split_at(layout.indexes.time.start);
            let position = index_bytes::check(offsets, times, &[], segment.start, segment.size)
                .and_then(|()| index_bytes::position_of_time(offsets, times, segment.start, time))
                .map_err(|cause| self.damaged_indexes(segment, cause))?;
            first = first.max(
                layout
                    .starts
                    .partition_point(|it| it.position <= position.0 as usize)
                    - 1,
            );
        }
        for number in first..layout.block_count() {
            let block = self.block(&layout, number).await?;
            self.blocks.mark(layout.key(number), Use::Finished);
            for batch in BatchOrLegacyMessage::all(&block.bytes).flatten() {
                let header = batch.header();
                if header.max_timestamp < time || header.last_offset() < from {
                    continue;
                }
                let found = index_bytes::record_since(batch.bytes(), from, time);
                if let Some(record) =
                    found.map_err(|cause| self.backend.damaged(&layout.log_key, cause))?
                {
                    return Ok(Some(record));
                }
            }
            self.require_whole(layout.key(number), &block)?;
        }
        Ok(None)
    }

    /// Kafka 3.9 does not record which segments have aborts, so a search may need the manifests of all later ones.
    /// The longer it gets, the more are loaded at once.
    fn load_aborts_ahead(self: &Arc<Self>, spans: &[Span], count: usize) {
        let candidates = spans.iter().filter(|it| !it.segment.has_no_aborts);
        for Span { segment, .. } in candidates.take(count) {
            let key = (segment.id.uuid, 0);
            if !self.aborts.contains(key) {
                self.aborts
                    .start(key, Use::Finished, || self.load_aborts(segment));
            }
        }
    }

    fn load_aborts(self: &Arc<Self>, segment: &Arc<Segment>) -> Load<Bytes> {
        let (this, segment) = (self.clone(), segment.clone());
        Box::pin(async move {
            let range = match this.layouts.ready((segment.id.uuid, 0)) {
                Some(layout) => layout.indexes.transactions.clone(),
                None => this.manifest_of(&segment).await?.indexes.transactions,
            };
            let index = this
                .index_range(&segment, range.unwrap_or_default())
                .await?;
            let checked = index_bytes::check(&[], &[], &index, segment.start, segment.size);
            checked.map_err(|cause| this.damaged_indexes(&segment, cause))?;
            Ok(Bytes::copy_from_slice(&index))
        })
    }
}

/// The length of the entries whose markers are before `offset`.
fn markers_before(index: &[u8], offset: Offset) -> usize {
    let marker = |entry: &[u8]| {
        entry[MARKER_AT..]
            .first_chunk()
            .map(|it| i64::from_be_bytes(*it))
    };
    let (entries, _) = index.as_chunks::<ABORT_BYTES>();
    entries.partition_point(|entry| marker(entry) < Some(offset.0)) * ABORT_BYTES
}
