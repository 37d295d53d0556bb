//! What one thread of the load counts between two samples.

use super::plan::BenchGroupRead;
use super::request_totals::RequestTotals;
use super::run_context::BenchRunContext;
use crate::clock::Nanos;
use crate::latency::LatencyHistogram;
use crate::results::{BenchRecordAccounting, BenchRecordsAndBytes, BenchTransferredBytes};

/// The counters of a thread. The fields mean the same as those of [`crate::results::BenchIntervalSample`].
#[derive(Default)]
pub struct BenchThreadSample {
    pub produced: BenchRecordsAndBytes,
    pub consumed: BenchRecordsAndBytes,
    pub caught_up: BenchRecordsAndBytes,
    pub transferred: BenchTransferredBytes,
    pub publish_latency: LatencyHistogram,
    pub end_to_end_latency: LatencyHistogram,
    pub lateness: LatencyHistogram,
    /// Without what only the partitions' ledgers know.
    pub accounting: BenchRecordAccounting,
    pub produces: RequestTotals,
    pub fetches: RequestTotals,
    pub cpu: Nanos,
    /// The time in which the thread did not wait for events, whether or not it had a core.
    pub busy: Nanos,
}

impl BenchThreadSample {
    pub fn add(&mut self, other: &Self) {
        for (own, other) in [
            (&mut self.produced, other.produced),
            (&mut self.consumed, other.consumed),
            (&mut self.caught_up, other.caught_up),
        ] {
            own.records += other.records;
            own.bytes += other.bytes;
        }
        self.transferred = self.transferred.plus(other.transferred);
        self.publish_latency.merge(&other.publish_latency);
        self.end_to_end_latency.merge(&other.end_to_end_latency);
        self.lateness.merge(&other.lateness);
        self.produces.add(&other.produces);
        self.fetches.add(&other.fetches);
        self.cpu = self.cpu.plus(other.cpu);
    }

    /// Counts a request with the frame of its response, if it has one.
    pub fn add_exchange(&mut self, request_bytes: usize, response: Option<&[u8]>) {
        let response_bytes = response.map_or(0, |frame| size_of::<i32>() + frame.len());
        self.transferred.sent_bytes += request_bytes as u64;
        self.transferred.received_bytes += response_bytes as u64;
    }

    /// Counts records that a group has received.
    pub fn add_consumed(&mut self, records: u64, read: BenchGroupRead, run: &BenchRunContext) {
        self.accounting.consumed += records;
        let total = match read {
            BenchGroupRead::Tail => &mut self.consumed,
            BenchGroupRead::CatchUp if run.caught_up_at.get().is_none() => &mut self.caught_up,
            BenchGroupRead::CatchUp => return,
        };
        total.records += records;
        total.bytes += (records as f64 * run.batches.mean_payload_bytes()).round() as u64;
    }

    pub fn add_accounting_to(&self, total: &mut BenchRecordAccounting) {
        total.sent += self.accounting.sent;
        total.acknowledged += self.accounting.acknowledged;
        total.aborted += self.accounting.aborted;
        total.unsent += self.accounting.unsent;
        total.consumed += self.accounting.consumed;
        total.released += self.accounting.released;
    }
}
