//! Searches the log for the batches of a producer that its snapshot lacks.
//!
//! A producer may send its last five batches again, but Kafka's snapshots have only the last one. The others are
//! searched when one of them arrives, so that a start reads nothing for them. The search takes the place of a write:
//! the append stays in the queue, and later ones wait behind it.

use crate::append::AppendError;
use crate::append::check_batches_and_enqueue::QueuedAppend;
use crate::append::finish::CompletedAppend;
use crate::log::Log;
use crate::producers::entry::{BATCHES_REMEMBERED, ProducerBatchMetadata};
use crate::read::batch_walk::find_blocking;
use crate::read::offset_lookup::ActiveSegmentLookupView;
use crate::segment::sealed::SealedSegment;
use protocol::batch::BatchHeader;
use protocol::ids::Offset;
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// The number of offsets in the first step backwards. Each further step has twice as many.
const FIRST_STEP: i64 = 256;
/// No step begins after this much of the log. Requests that were in flight together are much closer.
const SEARCHED_BYTES_MAX: u64 = 1 << 30;

/// A search for a batch that was sent again, and for the producer's batches after it.
#[derive(Debug)]
pub(crate) struct BatchSearch {
    repeated: BatchHeader,
    /// The first offset of the producer's oldest known batch.
    before: Offset,
    sealed: Arc<Vec<Arc<SealedSegment>>>,
    active: ActiveSegmentLookupView,
}

/// The batches that a search has found, oldest first.
pub(crate) type FoundBatches = io::Result<Vec<ProducerBatchMetadata>>;

impl Log {
    /// The offset before which the log may have the first queued append, although its producer's state does not.
    pub(crate) fn search_needed_before(&self, append: &QueuedAppend) -> Option<Offset> {
        let before = self.producers.may_lack(&append.first().header)?;
        (append.origin.is_client() && !self.is_offline()).then_some(before)
    }

    pub(crate) fn plan_search(&self) -> Option<Box<BatchSearch>> {
        let append = self.queue.front()?;
        let before = self.search_needed_before(append)?;
        Some(Box::new(BatchSearch {
            repeated: append.first().header,
            before,
            sealed: self.segments.sealed.clone(),
            active: self.view_active(),
        }))
    }

    /// If the log could not be read, fails the append with an error that its producer retries.
    pub(crate) fn finish_search(&mut self, found: FoundBatches, done: &mut Vec<CompletedAppend>) {
        let append = self.queue.front().expect("the append has stayed queued");
        match found {
            Ok(found) => self.producers.add_earlier(&append.first().header, &found),
            Err(error) => {
                let why = format!("cannot search for a batch that was sent again: {error}");
                done.push((append.token, Err(AppendError::WriteFailed(why))));
                self.queue.remove(1);
            }
        }
    }
}

impl BatchSearch {
    pub(crate) fn run_blocking(&self) -> FoundBatches {
        let (mut found, mut bytes) = (Vec::new(), 0);
        let (mut end, mut step) = (self.before, FIRST_STEP);
        for segment in self.sealed.iter().map(Some).chain([None]).rev() {
            let base = segment.map_or(self.active.base_offset, |it| it.base_offset);
            while end > base && bytes < SEARCHED_BYTES_MAX && !self.is_enough(&found) {
                let start = (end - step).max(base);
                found.splice(..0, self.batches_in(segment, start..end, &mut bytes)?);
                (end, step) = (start, step.saturating_mul(2));
            }
        }
        Ok(found)
    }

    fn is_enough(&self, found: &[ProducerBatchMetadata]) -> bool {
        let is_later = |oldest: &ProducerBatchMetadata| oldest.follows(self.repeated.base_sequence);
        found.len() + 1 >= BATCHES_REMEMBERED || !found.first().is_none_or(is_later)
    }

    /// The producer's last batches that end within `offsets`. No `segment` means the active one.
    fn batches_in(
        &self,
        segment: Option<&Arc<SealedSegment>>,
        offsets: Range<Offset>,
        bytes: &mut u64,
    ) -> FoundBatches {
        let active = &self.active;
        let (file, from, end) = match segment {
            Some(it) => (
                it.file_blocking()?,
                it.floor_position_blocking(offsets.start)?,
                it.end,
            ),
            None => (
                active.file.clone(),
                active.floor_position(offsets.start)?,
                active.end,
            ),
        };
        let mut found = Vec::new();
        find_blocking(file, from..end, |batch| {
            *bytes += u64::from(batch.bytes);
            if let Some(header) = batch.header
                && offsets.contains(&batch.last_offset)
                && header.producer_id == self.repeated.producer_id
                && header.producer_epoch == self.repeated.producer_epoch
                && !header.attributes.is_control()
            {
                if found.len() == BATCHES_REMEMBERED {
                    found.remove(0);
                }
                found.push(ProducerBatchMetadata {
                    last_sequence: header.last_sequence(),
                    last_offset: batch.last_offset,
                    offset_delta: header.last_offset_delta,
                    timestamp: header.max_timestamp,
                });
            }
            batch.last_offset >= offsets.end
        })?;
        Ok(found)
    }
}
