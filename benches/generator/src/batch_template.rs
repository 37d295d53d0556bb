//! Batches that are prepared before the run. The records are built once; a batch of any number of
//! records is a header of 61 bytes and a prefix of the same bytes.
//!
//! This works because all records have the timestamp of the batch and offsets relative to its first
//! one. Records are never copied: the header is patched (time, producer, sequence), and its CRC is
//! combined from the CRCs of the patched bytes and of the records.
//!
//! Example: with records of 1,000 bytes and batches of up to 131,072 bytes, the template has 129
//! records. A batch of 3 is a header with the count 3 and about the first 3 x 1,010 bytes.

use std::sync::{Arc, OnceLock};

use protocol::batch::{
    ATTRIBUTES_AT, BASE_SEQUENCE_AT, BASE_TIMESTAMP_AT, BATCH_OVERHEAD, BatchAttributes,
    BatchBuilder, BatchOptions, CRC_AT, CRC_COVERS_FROM, Compression, MAX_TIMESTAMP_AT, NewRecord,
    PRODUCER_EPOCH_AT, PRODUCER_ID_AT,
};
use protocol::checksum::{crc32c, crc32c_append};
use protocol::ids::TimestampMs;

use crate::clock::Nanos;
use crate::payload::PayloadRng;

/// Below this size a CRC is computed from the start, which is faster than combining.
const COMBINE_FROM_BYTES: usize = 2048;
/// The maximum number of records in a batch.
const RECORDS_MAX: usize = 1_000_000;

/// The properties of a template's records.
#[derive(Clone, Copy, Debug)]
pub struct BenchBatchTemplateOptions {
    /// The size of a value in bytes.
    pub record_bytes: usize,
    /// The fraction of a value that is random, from 0 to 1.
    pub random_ratio: f64,
    /// The seed of the random bytes.
    pub seed: u64,
    /// The maximum size of a batch before compression; one record is always allowed.
    pub batch_bytes_max: usize,
    /// The maximum number of records in a batch.
    pub batch_records_max: usize,
    /// The compression of batches.
    pub compression: Compression,
    /// The number of different keys; 0 for records without keys.
    pub keys: u64,
}

/// The records that all batches of a run share.
pub struct BenchRecordBatchTemplate {
    shape: BenchBatchTemplateOptions,
    values: Vec<Vec<u8>>,
    /// The end of each record, relative to the first one's start; `ends[0]` is 0.
    ends: Vec<usize>,
    /// Indexed by the number of records minus one.
    sizes: Vec<OnceLock<BenchPrecomputedRecordBatch>>,
    plain: Arc<[u8]>,
}

/// Precomputed values for batches with a certain number of records.
struct BenchPrecomputedRecordBatch {
    header: [u8; BATCH_OVERHEAD],
    records: Arc<[u8]>,
    records_bytes: usize,
    records_crc: u32,
    /// The contribution of each bit of the header's CRC to the batch's CRC; CRCs are linear.
    header_bits: Option<[u32; 32]>,
}

/// What a producer writes into the header of a batch. They stay the same when it sends the batch again.
#[derive(Clone, Copy, Debug)]
pub struct BenchBatchProducerFields {
    /// The producer id, or -1.
    pub id: i64,
    /// The epoch of that id.
    pub epoch: i16,
    /// The sequence number of the first record.
    pub base_sequence: i32,
    /// Whether the batch is part of a transaction.
    pub is_transactional: bool,
    /// The timestamp of all records.
    pub timestamp: TimestampMs,
}

impl BenchBatchProducerFields {
    /// Those of a producer that is not idempotent.
    pub fn without_id(timestamp: TimestampMs) -> Self {
        Self {
            id: -1,
            epoch: -1,
            base_sequence: -1,
            is_transactional: false,
            timestamp,
        }
    }
}

/// A batch to send: its header, and a prefix of shared records.
pub struct BenchOutgoingRecordBatch {
    /// The header with its CRC.
    pub header: [u8; BATCH_OVERHEAD],
    /// The shared bytes, of which the batch contains the first `records_bytes`.
    pub records: Arc<[u8]>,
    /// The size of the records in bytes.
    pub records_bytes: usize,
}

impl BenchOutgoingRecordBatch {
    /// The size of the batch in bytes.
    pub fn bytes(&self) -> usize {
        BATCH_OVERHEAD + self.records_bytes
    }
}

impl BenchRecordBatchTemplate {
    /// Builds the records of the largest batch.
    pub fn new(shape: BenchBatchTemplateOptions) -> Self {
        let mut noise = PayloadRng::new(shape.seed);
        Self::with_values(shape, || {
            noise.value(shape.record_bytes, shape.random_ratio)
        })
    }

    /// Like [`BenchRecordBatchTemplate::new`], with the caller's values, which have `shape.record_bytes` each.
    pub(crate) fn with_values(
        shape: BenchBatchTemplateOptions,
        mut next_value: impl FnMut() -> Vec<u8>,
    ) -> Self {
        let mut values = Vec::new();
        let mut ends = vec![0];
        let mut builder = BatchBuilder::new(BatchOptions::default());
        loop {
            let value = next_value();
            builder.append(&record(&value, shape.keys));
            let fits = builder.size_uncompressed() <= shape.batch_bytes_max;
            if !values.is_empty() && !fits {
                break;
            }
            values.push(value);
            ends.push(builder.size_uncompressed() - BATCH_OVERHEAD);
            if values.len() >= shape.batch_records_max.min(RECORDS_MAX) {
                break;
            }
        }
        let sizes = (0..values.len()).map(|_| OnceLock::new()).collect();
        let plain = build(&values, shape.keys, Compression::None)[BATCH_OVERHEAD..].into();
        Self {
            shape,
            values,
            ends,
            sizes,
            plain,
        }
    }

    /// The number of records in the largest batch.
    pub fn records_max(&self) -> u32 {
        self.values.len() as u32
    }

    /// The values of the largest batch.
    pub(crate) fn values(&self) -> &[Vec<u8>] {
        &self.values
    }

    /// The maximum size of a record in a batch, before compression.
    pub fn record_bytes_max(&self) -> usize {
        let sizes = self.ends.windows(2).map(|pair| pair[1] - pair[0]);
        sizes.max().unwrap_or(0)
    }

    /// The CRC-32C of the first `records` records, for checksums.
    pub fn payload_crc(&self, records: u32) -> u32 {
        self.sized(records).records_crc
    }

    /// A batch of a template without keys.
    pub fn batch_of(
        &self,
        records: u32,
        producer: BenchBatchProducerFields,
    ) -> BenchOutgoingRecordBatch {
        let sized = self.sized(records);
        let mut header = sized.header;
        patch(&mut header, producer);
        let covered = &header[CRC_COVERS_FROM..];
        let crc = match &sized.header_bits {
            Some(bits) => combine(bits, crc32c(covered)) ^ sized.records_crc,
            None => crc32c_append(crc32c(covered), &sized.records[..sized.records_bytes]),
        };
        header[CRC_AT..][..4].copy_from_slice(&crc.to_be_bytes());
        BenchOutgoingRecordBatch {
            header,
            records: sized.records.clone(),
            records_bytes: sized.records_bytes,
        }
    }

    /// A batch whose values begin with a time, for end-to-end latencies. `stamp` returns the time
    /// of each record, which is written as eight big-endian bytes.
    pub(crate) fn stamped_batch(
        &self,
        records: u32,
        producer: BenchBatchProducerFields,
        stamp: impl Fn(u64) -> Nanos,
    ) -> BenchOutgoingRecordBatch {
        self.patched_batch(records, producer, |bytes, record, value_at| {
            bytes[value_at..][..8].copy_from_slice(&stamp(record).0.to_be_bytes());
        })
    }

    /// An uncompressed batch of a template with keys. `key` returns the key of each record.
    pub(crate) fn keyed_batch(
        &self,
        records: u32,
        producer: BenchBatchProducerFields,
        key: impl Fn(u64) -> u64,
    ) -> BenchOutgoingRecordBatch {
        let length_bytes = varint_bytes(self.shape.record_bytes);
        self.patched_batch(records, producer, |bytes, record, value_at| {
            // The key precedes the value's length.
            bytes[value_at - length_bytes - 8..][..8].copy_from_slice(&key(record).to_be_bytes());
        })
    }

    /// A copy of a batch in which `change` changes each record. It gets all bytes, the index of the
    /// record and the position of its value.
    fn patched_batch(
        &self,
        records: u32,
        producer: BenchBatchProducerFields,
        change: impl Fn(&mut [u8], u64, usize),
    ) -> BenchOutgoingRecordBatch {
        let mut header = self.sized(records).header;
        patch(&mut header, producer);
        let records_bytes = self.ends[records as usize];
        let mut copy: Arc<[u8]> = self.plain[..records_bytes].into();
        let bytes = Arc::get_mut(&mut copy).expect("the copy is not shared yet");
        for record in 0..records as usize {
            // A record ends with its value and one byte for the number of headers, which is 0.
            let value_at = self.ends[record + 1] - 1 - self.shape.record_bytes;
            change(bytes, record as u64, value_at);
        }
        let crc = crc32c_append(crc32c(&header[CRC_COVERS_FROM..]), bytes);
        header[CRC_AT..][..4].copy_from_slice(&crc.to_be_bytes());
        BenchOutgoingRecordBatch {
            header,
            records: copy,
            records_bytes,
        }
    }

    fn sized(&self, records: u32) -> &BenchPrecomputedRecordBatch {
        self.sizes[records as usize - 1].get_or_init(|| self.size(records as usize))
    }

    fn size(&self, records: usize) -> BenchPrecomputedRecordBatch {
        let shape = &self.shape;
        let batch = build(&self.values[..records], shape.keys, shape.compression);
        let (header, payload) = batch.split_at(BATCH_OVERHEAD);
        let shared = match shape.compression {
            Compression::None => {
                let prefix = &self.plain[..self.ends[records]];
                assert_eq!(payload, prefix, "batches share a prefix");
                self.plain.clone()
            }
            _ => payload.into(),
        };
        let header_bits = (payload.len() >= COMBINE_FROM_BYTES).then(|| header_bits(payload.len()));
        BenchPrecomputedRecordBatch {
            header: header.try_into().expect("a header has a fixed size"),
            records: shared,
            records_bytes: payload.len(),
            records_crc: crc32c(payload),
            header_bits,
        }
    }
}

fn record(value: &[u8], keys: u64) -> NewRecord<'_> {
    NewRecord {
        key: (keys > 0).then_some(&[0; 8]),
        value: Some(value),
        ..NewRecord::default()
    }
}

fn build(values: &[Vec<u8>], keys: u64, compression: Compression) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions {
        compression,
        ..BatchOptions::default()
    });
    values
        .iter()
        .for_each(|value| builder.append(&record(value, keys)));
    builder.finish()
}

/// The encoded size of a length field in a record.
fn varint_bytes(length: usize) -> usize {
    let zigzag = (length as u64) << 1;
    (64 - zigzag.leading_zeros()).max(1).div_ceil(7) as usize
}

/// Writes the time and producer fields of a header.
fn patch(header: &mut [u8; BATCH_OVERHEAD], producer: BenchBatchProducerFields) {
    let millis = producer.timestamp.0.to_be_bytes();
    if producer.is_transactional {
        let attributes = i16::from_be_bytes([header[ATTRIBUTES_AT], header[ATTRIBUTES_AT + 1]]);
        let attributes = BatchAttributes(attributes).transactional();
        header[ATTRIBUTES_AT..][..2].copy_from_slice(&attributes.0.to_be_bytes());
    }
    header[BASE_TIMESTAMP_AT..][..8].copy_from_slice(&millis);
    header[MAX_TIMESTAMP_AT..][..8].copy_from_slice(&millis);
    header[PRODUCER_ID_AT..][..8].copy_from_slice(&producer.id.to_be_bytes());
    header[PRODUCER_EPOCH_AT..][..2].copy_from_slice(&producer.epoch.to_be_bytes());
    header[BASE_SEQUENCE_AT..][..4].copy_from_slice(&producer.base_sequence.to_be_bytes());
}

/// The contribution of each bit of a CRC after `len` more bytes.
fn header_bits(len: usize) -> [u32; 32] {
    // The highest bit stands for x^0. A byte multiplies by x^8, which is squared for each digit of `len`.
    let (mut product, mut factor) = (1 << 31, 1 << 23);
    for digit in 0..usize::BITS - len.leading_zeros() {
        let bits = multiples(factor);
        if len >> digit & 1 == 1 {
            product = combine(&bits, product);
        }
        factor = combine(&bits, factor);
    }
    multiples(product)
}

/// `factor` times each bit of a CRC. Each bit stands for x times the one above.
fn multiples(factor: u32) -> [u32; 32] {
    /// CRC-32C's polynomial, reflected.
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let mut bits = [factor; 32];
    for bit in (0..31).rev() {
        bits[bit] = (bits[bit + 1] >> 1) ^ ((bits[bit + 1] & 1) * POLYNOMIAL);
    }
    bits
}

fn combine(bits: &[u32; 32], crc: u32) -> u32 {
    let set = (0..32).filter(|bit| crc >> bit & 1 == 1);
    set.fold(0, |sum, bit| sum ^ bits[bit])
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::BatchView;

    fn template(record_bytes: usize, compression: Compression) -> BenchRecordBatchTemplate {
        BenchRecordBatchTemplate::new(BenchBatchTemplateOptions {
            record_bytes,
            random_ratio: 0.5,
            seed: 1,
            batch_bytes_max: 16_384,
            batch_records_max: usize::MAX,
            compression,
            keys: 0,
        })
    }

    fn producer() -> BenchBatchProducerFields {
        BenchBatchProducerFields::without_id(TimestampMs(1_700_000_000_000))
    }

    fn whole(batch: &BenchOutgoingRecordBatch) -> Vec<u8> {
        [&batch.header[..], &batch.records[..batch.records_bytes]].concat()
    }

    #[test]
    fn batches_of_every_size_are_valid() {
        for record_bytes in [0, 10, 100, 1000] {
            let template = template(record_bytes, Compression::None);
            let mut sequence = 0;
            for records in 1..=template.records_max() {
                let producer = BenchBatchProducerFields {
                    id: 77,
                    epoch: 3,
                    base_sequence: sequence,
                    ..producer()
                };
                let batch = template.batch_of(records, producer);
                let bytes = whole(&batch);
                assert!(bytes.len() <= 16_384 && bytes.len() == batch.bytes());
                let view = BatchView::first_of(&bytes).expect("a batch");
                view.validate_relaxed().expect("valid");
                assert_eq!(view.header.base_sequence, sequence);
                assert_eq!(view.records().expect("plain").count(), records as usize);
                sequence += records as i32;
            }
        }
    }

    #[test]
    fn compressed_batches_are_valid() {
        for compression in Compression::ALL {
            let template = template(100, compression);
            for records in [1, 2, template.records_max()] {
                let bytes = whole(&template.batch_of(records, producer()));
                let view = BatchView::first_of(&bytes).expect("a batch");
                view.validate_relaxed().expect("valid");
                assert_eq!(view.compression(), Ok(compression));
                assert_eq!(view.header.records_count, records as i32);
            }
        }
    }

    #[test]
    fn values_begin_with_timestamps() {
        let template = template(100, Compression::None);
        let stamp = |record| Nanos(1_000_000 + record);
        let batch = template.stamped_batch(70, producer(), stamp);
        let bytes = whole(&batch);
        let view = BatchView::first_of(&bytes).expect("a batch");
        view.validate_relaxed().expect("valid");
        for (at, record) in view.records().expect("plain").enumerate() {
            let value = record.expect("record").value.expect("value");
            assert_eq!(value.len(), 100);
            assert_eq!(value[..8], stamp(at as u64).0.to_be_bytes());
        }
    }

    #[test]
    fn keyed_batches_are_valid() {
        for record_bytes in [8, 63, 64, 1000] {
            let template = BenchRecordBatchTemplate::new(BenchBatchTemplateOptions {
                record_bytes,
                keys: 50,
                ..template(record_bytes, Compression::None).shape
            });
            let mut seen = std::collections::HashMap::new();
            for batch in 0..25 {
                let key = |record| (batch * 8 + record) % 50;
                let bytes = whole(&template.keyed_batch(8, producer(), key));
                let view = BatchView::first_of(&bytes).expect("a batch");
                view.validate_relaxed().expect("valid");
                for record in view.records().expect("plain").map(Result::unwrap) {
                    assert_eq!(record.value.map(<[u8]>::len), Some(record_bytes));
                    *seen.entry(record.key.expect("a key").to_vec()).or_insert(0) += 1;
                }
            }
            assert_eq!(seen.len(), 50);
            assert!(seen.values().all(|&times| times == 4), "{seen:?}");
        }
    }

    #[test]
    fn large_records_get_their_own_batch() {
        assert_eq!(template(100_000, Compression::None).records_max(), 1);
    }
}
