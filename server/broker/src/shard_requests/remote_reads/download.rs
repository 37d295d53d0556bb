//! Gets the batches at an offset from the store, and with read_committed their aborted transactions.
//!
//! An abort is indexed in the segment of its marker. The search goes through the store up to the local start, and the
//! fetch continues it in the local segments. Invariant: no segment is left out between the two
//! ([`Downloaded::is_current`]).

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use engine::log::Log;
use engine::{AbortedTransaction, LogReadRange, SliceBatch, index_bytes};
use logging::rate_limit::LineLimit;
use node::state::remote_counters::Count;
use protocol::ids::Offset;
use remote::{ReadRequest, SEGMENTS_AHEAD};
use tiering::Span;

use super::StoreWait;
use super::failure::Failure;
use super::remote_log::RemoteLog;
use crate::shard_requests::fetch_records::FetchIsolation;

/// The segments whose transaction indexes are requested together.
const SEARCHED_TOGETHER: usize = 64;
/// Batches are dropped during a longer search for aborts, and read again: the indexes may be waiting for their memory.
const HELD_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Default)]
pub(super) struct Downloaded {
    /// Whole batches; none if the next one is local.
    pub(super) bytes: Bytes,
    /// The offset after them.
    pub(super) end: Offset,
    pub(super) aborted: Vec<AbortedTransaction>,
    /// The local start at which the search for aborts has to continue, unless it is complete.
    pub(super) searched_to: Option<Offset>,
    is_transactional: bool,
}

impl Downloaded {
    /// Whether a read can still use it.
    pub(super) fn is_current(&self, log: &Log, upper_bound: Offset) -> bool {
        let local_start = log.local_start_offset();
        let is_bounded = match self.bytes.is_empty() {
            true => self.end >= upper_bound.min(local_start),
            false => self.end <= upper_bound,
        };
        is_bounded && self.searched_to.is_none_or(|it| it >= local_start)
    }
}

/// Adds aborted transactions. Segments overlap, and librdkafka would take an entry that it gets twice for the
/// producer's next transaction.
pub fn add_aborted(all: &mut Vec<AbortedTransaction>, more: Vec<AbortedTransaction>) {
    all.extend(more);
    all.sort_unstable_by_key(|it| (it.first_offset, it.producer_id));
    all.dedup();
}

impl RemoteLog {
    pub(super) async fn download(
        self,
        range: LogReadRange,
        isolation: FetchIsolation,
    ) -> Result<Downloaded, StoreWait> {
        self.count(Count::FetchRequests, 1);
        let read = async {
            let began = ring::timer::now();
            let mut found = self.batches(range).await?;
            if found.is_transactional && isolation == FetchIsolation::ReadCommitted {
                found = self.with_aborted(range, found).await?;
            }
            self.logs()?
                .counters
                .read_times
                .record(began, ring::timer::now());
            Ok(found)
        };
        let found = read
            .await
            .map_err(|failure| self.report(range.offset, &failure))?;
        self.count(Count::FetchBytes, found.bytes.len());
        self.errors
            .on_read(&self.partition.key, range.offset..found.end);
        Ok(found)
    }

    /// The first batches of a range.
    pub(super) async fn batches(&self, range: LogReadRange) -> Result<Downloaded, Failure> {
        let mut next = range.offset;
        while next < range.upper_bound {
            let spans = self.spans(next, 1 + SEGMENTS_AHEAD).await?;
            let start = spans.first().map_or(self.offsets()?.end, |it| it.start);
            if start > next {
                self.log_gap(next, start);
                next = start;
            }
            let Some(span) = spans.first() else { break };
            let read = self.store()?.read(ReadRequest {
                segments: spans.iter().map(|it| it.segment.clone()).collect(),
                offset: next,
                bytes_max: range.bytes_max as usize,
            });
            next = span.end.min(range.upper_bound);
            if let Some(found) = batches_below(&read.await?.bytes, next) {
                return Ok(found);
            }
        }
        Ok(Downloaded {
            end: next,
            ..Downloaded::default()
        })
    }

    async fn with_aborted(
        &self,
        mut range: LogReadRange,
        mut found: Downloaded,
    ) -> Result<Downloaded, Failure> {
        let (mut bytes, upper_bound) = (std::mem::take(&mut found.bytes), found.end);
        {
            let mut search = pin!(self.find_aborted(range.offset, &mut found));
            if let Ok(searched) = ring::timer::timeout(HELD_MAX, &mut search).await {
                searched?;
            } else {
                drop(bytes);
                search.await?;
                range.upper_bound = upper_bound;
                bytes = self.batches(range).await?.bytes;
            }
        }
        Ok(Downloaded { bytes, ..found })
    }

    async fn find_aborted(&self, from: Offset, found: &mut Downloaded) -> Result<(), Failure> {
        let mut searched: Option<Span> = None;
        loop {
            let next = searched.as_ref().map_or(from, |it| it.end);
            let mut spans = self.spans(next, SEARCHED_TOGETHER).await?;
            let start = spans.first().map_or(self.offsets()?.end, |it| it.start);
            if let Some(before_gap) = searched.filter(|it| (found.end..start).contains(&it.end)) {
                return self.require_ended(&before_gap, found.end).await;
            }
            if spans.is_empty() {
                found.searched_to = Some(start);
                return Ok(());
            }
            let aborted = self.store()?.aborted(&spans, from, found.end).await?;
            add_aborted(&mut found.aborted, aborted.transactions);
            if aborted.is_complete {
                return Ok(());
            }
            if spans.len() == SEARCHED_TOGETHER {
                ring::yield_to_end_of_turn().await;
            }
            searched = spans.pop();
        }
    }

    /// Checks that all transactions with records below `end` have ended within `span`.
    async fn require_ended(&self, span: &Span, end: Offset) -> Result<(), Failure> {
        let state = self.store()?.log_state(&span.segment).await?;
        let producers = index_bytes::producers(&state.snapshot)?;
        let mut open = producers.iter().filter_map(|it| it.transaction_start);
        let have_ended = span.is_whole() && open.all(|start| start >= end);
        have_ended.ok_or(Failure::UnknownOutcome(span.end))
    }

    fn log_gap(&self, start: Offset, end: Offset) {
        static LINES: LineLimit = LineLimit::few();
        if let Some(more) = LINES.due(self.partition.key) {
            let (partition, last) = (self.partition.name(), end - 1);
            tracing::warn!(%partition, "a read skips offsets {start} to {last}, which no remote segment has{more}");
        }
    }
}

fn batches_below(bytes: &Bytes, bound: Offset) -> Option<Downloaded> {
    let (mut last, mut is_transactional) = (None, false);
    for batch in SliceBatch::all(bytes).take_while(|it| it.last_offset < bound) {
        is_transactional |= batch
            .header
            .is_some_and(|it| it.attributes.is_transactional());
        last = Some(batch);
    }
    last.map(|last| Downloaded {
        bytes: bytes.slice(..last.bytes.end as usize),
        end: last.last_offset.next(),
        is_transactional,
        ..Downloaded::default()
    })
}
