//! Reads the headers of the next batches, lets the window acquire records of them, and returns those batches as a slice of the log.

use std::collections::HashSet;
use std::ops::{ControlFlow, Range};

use broker::partition::kafka_error;
use broker::partition::record_slice::RecordSlice;
use broker::shard_requests::fetch_records::FirstBatch;
use coordinator::share::window::{Acquired, Batch, Demand};
use engine::{AbortedTransaction, LogReadError, LogReadRange, SliceBatch};
use protocol::error::ErrorCode;
use protocol::ids::{Offset, ProducerId};

use super::SharePartition;
use super::slice::Found;

/// The headers that one read looks at.
const BATCHES_MAX: usize = 2_048;

/// Acquired records with their batches, which may have other records too.
pub struct Delivery {
    pub acquired: Vec<Acquired>,
    pub slice: RecordSlice,
}

impl SharePartition {
    /// The first available offset and the bound of the group's isolation level, if a fetch can get records.
    pub(super) fn readable(&self) -> Result<Option<(Offset, Offset)>, ErrorCode> {
        self.partition.leader()?;
        let log_start = self.partition.log()?.log_start_offset();
        let bound = match self.settings.get().reads_committed {
            true => self.partition.last_stable_offset()?,
            false => self.partition.high_watermark(),
        };
        let from = self.change(|window| {
            window.follow_log_start(log_start);
            window.next_offset()
        });
        let from = from
            .flatten()
            .filter(|it| *it < bound && !self.writes.is_failing.get());
        Ok(from
            .map(|it| (it, bound))
            .filter(|it| *it != self.empty.get() && !self.awaits_store(it.0)))
    }

    /// The bytes that count for `MinBytes`: those from the first available record on. The maximum if there are later segments.
    pub async fn available_bytes(&self) -> Result<u64, ErrorCode> {
        let Some((from, bound)) = self.readable()? else {
            return Ok(0);
        };
        let read = match self
            .partition
            .log()?
            .read(range(from..bound, 0, FirstBatch::Whole))
        {
            Err(LogReadError::Tiered { .. }) => return Ok(u64::MAX),
            read => read.map_err(|error| error.code())?,
        };
        let slice = read.run().await;
        let slice = slice.map_err(|error| kafka_error::of_io(&error))?;
        Ok(if slice.segment_end < bound {
            u64::MAX
        } else {
            slice.available_bytes.into()
        })
    }

    /// Acquires the next records, in batches of up to `bytes_max` together.
    pub async fn acquire(
        &self,
        demand: &Demand,
        bytes_max: u32,
        first: FirstBatch,
    ) -> Result<Option<Delivery>, ErrorCode> {
        if self.readable()?.is_none() || !self.admits(&demand.member) {
            return Ok(None);
        }
        let _reading = self.reading.lock().await;
        let Some((from, bound)) = self.readable()? else {
            return Ok(None);
        };
        let reach = self.change(|window| window.reach(from, demand.records_max));
        let Some(Found { slice, mut aborted }) =
            self.find(range(from..bound, bytes_max, first)).await?
        else {
            return Ok(None);
        };
        aborted.sort_by_key(|it| std::cmp::Reverse(it.first_offset));
        let mut scan = Scan {
            next: from,
            missing: reach.unwrap_or(0),
            aborted,
            ..Scan::default()
        };
        let scanned = slice.visit_batches(|batch| scan.add(batch));
        scanned.await.map_err(|error| kafka_error::of_io(&error))?;
        self.waiting.read_by.set(None);
        self.waiting.changed.notify();
        // The session may have ended during the read.
        if !self.admits(&demand.member) {
            return Ok(None);
        }
        self.partition.on_sent(bound);
        let acquired =
            self.change(|window| window.acquire(self.now(), demand, from, &scan.batches));
        Ok(acquired.and_then(|acquired| scan.trim(Delivery { acquired, slice })))
    }
}

fn range(offsets: Range<Offset>, bytes_max: u32, first: FirstBatch) -> LogReadRange {
    LogReadRange {
        offset: offsets.start,
        upper_bound: offsets.end,
        bytes_max,
        min_one_batch: first == FirstBatch::Whole,
    }
}

/// The batches of a read so far.
#[derive(Default)]
struct Scan {
    batches: Vec<Batch>,
    /// The place of each in the slice.
    bytes: Vec<Range<u32>>,
    next: Offset,
    /// The offsets that are still to be looked at.
    missing: i64,
    /// The aborted transactions that begin later, the next one last.
    aborted: Vec<AbortedTransaction>,
    /// The producers that are within one.
    aborting: HashSet<ProducerId>,
}

impl Scan {
    fn add(&mut self, batch: SliceBatch) -> ControlFlow<()> {
        while let Some(it) = self
            .aborted
            .pop_if(|it| it.first_offset <= batch.last_offset)
        {
            self.aborting.insert(it.producer_id);
        }
        let is_deliverable = batch.header.is_none_or(|it| {
            if it.attributes.is_control() {
                self.aborting.remove(&it.producer_id);
                return false;
            }
            it.records_count > 0
                && !(it.attributes.is_transactional() && self.aborting.contains(&it.producer_id))
        });
        // The older formats do not show their first offset.
        let start = batch
            .header
            .map_or(self.next, |it| it.base_offset.max(self.next));
        self.next = batch.last_offset.next().max(start);
        if is_deliverable {
            self.missing -= self.next - start;
        }
        self.batches.push(Batch {
            offsets: start..self.next,
            is_deliverable,
        });
        self.bytes.push(batch.bytes);
        match self.missing > 0 && self.batches.len() < BATCHES_MAX {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    }

    /// Cuts off the batches before the first acquired record and after the last. `None` if there is none.
    fn trim(&self, mut delivery: Delivery) -> Option<Delivery> {
        let bytes_of =
            |offset| &self.bytes[self.batches.partition_point(|it| it.offsets.end <= offset)];
        let start = bytes_of(delivery.acquired.first()?.offsets.start).start;
        let end = bytes_of(delivery.acquired.last()?.offsets.end - 1).end;
        delivery.slice.narrow(start..end);
        Some(delivery)
    }
}
