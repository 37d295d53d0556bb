//! What a strict run counts of its requests. Checksums do not depend on the order of batches.

use protocol::batch::BatchView;

use crate::clock::Nanos;
use crate::latency::LatencyHistogram;

/// The Produce or the Fetch requests that have got their responses.
#[derive(Default)]
pub struct RequestTotals {
    pub requests: u64,
    pub batches: u64,
    pub records: u64,
    /// The size of Produce requests on the wire, or of fetched batches.
    pub bytes: u64,
    pub checksum: u64,
    /// The time since the request was sent, for each produced record or each fetch that brought some.
    pub from_sent: LatencyHistogram,
    /// The time of the last response with records.
    pub last_at: Nanos,
}

impl RequestTotals {
    pub fn add(&mut self, other: &Self) {
        self.requests += other.requests;
        self.batches += other.batches;
        self.records += other.records;
        self.bytes += other.bytes;
        self.checksum = self.checksum.wrapping_add(other.checksum);
        self.from_sent.merge(&other.from_sent);
        self.last_at = self.last_at.max(other.last_at);
    }

    pub fn add_produced(&mut self, partition: usize, records: u32, payload_crc: u32) {
        let (records, crc) = (u64::from(records), u64::from(payload_crc));
        self.add_batch(records, crc << 32 | crc, (partition as u64) << 32 | records);
    }

    pub fn add_fetched(&mut self, partition: usize, batch: &BatchView<'_>) {
        let header = &batch.header;
        let place = (partition as u64) << 48 ^ header.base_offset.0 as u64;
        self.add_batch(header.records_count as u64, header.crc.into(), place);
        self.bytes += batch.bytes.len() as u64;
    }

    pub fn add_latency(&mut self, sent_at: Nanos, now: Nanos, count: u64) {
        self.from_sent.record_many(now.since(sent_at), count);
        self.last_at = now;
    }

    fn add_batch(&mut self, records: u64, content: u64, place: u64) {
        self.batches += 1;
        self.records += records;
        self.checksum = self.checksum.wrapping_add(content.wrapping_mul(place | 1));
    }
}
