//! Builds batches of records for coordinators' logs, control records, compaction, tools and tests.
//! Produce requests are stored as the client built them.

use super::header::{
    BATCH_OVERHEAD, BatchAttributes, BatchHeader, CRC_AT, CRC_COVERS_FROM, Compression,
    LOG_OVERHEAD, TimestampType,
};
use super::record::RecordView;
use crate::compression::{self, CodecAndLevel};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TimestampMs};
use crate::wire::{WireEncoder, varint_len, varlong_len};

/// The properties of a batch. The default is an uncompressed batch of a producer that is not
/// idempotent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchOptions {
    /// The offset of the first record, unless records are added with [`BatchBuilder::append_at`].
    pub base_offset: Offset,
    /// The epoch of the leader that appends the batch.
    pub leader_epoch: LeaderEpoch,
    /// The compression type.
    pub compression: Compression,
    /// The broker's time, which replaces the timestamps of all records.
    pub log_append_time: Option<TimestampMs>,
    /// The id of the idempotent producer.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// The sequence number of the first record.
    pub base_sequence: i32,
    /// Whether the batch is part of a transaction.
    pub transactional: bool,
    /// Whether the records are control records.
    pub control: bool,
    /// The time from which tombstones in the batch can be deleted; set by compaction.
    pub delete_horizon: Option<TimestampMs>,
}

impl Default for BatchOptions {
    fn default() -> Self {
        Self {
            base_offset: Offset::ZERO,
            leader_epoch: LeaderEpoch::NONE,
            compression: Compression::None,
            log_append_time: None,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: -1,
            transactional: false,
            control: false,
            delete_horizon: None,
        }
    }
}

impl BatchOptions {
    /// The properties of an existing batch, without compression and delete horizon.
    #[must_use]
    pub fn of(header: &BatchHeader) -> Self {
        let attributes = header.attributes;
        let by_log = attributes.timestamp_type() == TimestampType::LogAppendTime;
        Self {
            base_offset: header.base_offset,
            leader_epoch: header.leader_epoch,
            compression: Compression::None,
            log_append_time: by_log.then_some(header.max_timestamp),
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            transactional: attributes.is_transactional(),
            control: attributes.is_control(),
            delete_horizon: None,
        }
    }
}

/// A record to add to a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NewRecord<'a> {
    /// Milliseconds since the Unix epoch.
    pub timestamp: TimestampMs,
    /// `None` is a null key, which differs from an empty one.
    pub key: Option<&'a [u8]>,
    /// The value; `None` makes the record a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers: names with optional values.
    pub headers: &'a [(&'a str, Option<&'a [u8]>)],
}

/// Builds a batch from records.
#[derive(Debug)]
pub struct BatchBuilder {
    options: BatchOptions,
    /// Space for the header, followed by the uncompressed records.
    encoder: WireEncoder,
    base_timestamp: Option<TimestampMs>,
    max_timestamp: TimestampMs,
    last_offset_delta: i32,
    records_count: i32,
}

impl BatchBuilder {
    /// Creates a builder for a batch without records.
    #[must_use]
    pub fn new(options: BatchOptions) -> Self {
        let mut encoder = WireEncoder::new();
        encoder.raw(&[0; BATCH_OVERHEAD]);
        Self {
            options,
            encoder,
            base_timestamp: options.delete_horizon,
            max_timestamp: TimestampMs::NONE,
            last_offset_delta: -1,
            records_count: 0,
        }
    }

    /// The current size of the uncompressed batch in bytes.
    #[must_use]
    pub fn size_uncompressed(&self) -> usize {
        self.encoder.len()
    }

    /// Adds a record with the next offset.
    pub fn append(&mut self, record: &NewRecord<'_>) {
        self.append_at(
            self.options.base_offset + i64::from(self.last_offset_delta) + 1,
            record,
        );
    }

    /// Adds a record with a given offset, because compaction keeps the offsets of records.
    ///
    /// # Panics
    ///
    /// If `offset` is not greater than that of the last record, or too far from the base offset.
    pub fn append_at(&mut self, offset: Offset, record: &NewRecord<'_>) {
        let header_len =
            |(name, value): &(&str, _)| bytes_len(Some(name.as_bytes())) + bytes_len(*value);
        let headers_len = record.headers.iter().map(header_len).sum();
        self.begin_record(offset, record, record.headers.len(), headers_len);
        for (name, value) in record.headers {
            write_bytes(&mut self.encoder, Some(name.as_bytes()));
            write_bytes(&mut self.encoder, *value);
        }
    }

    /// Like [`BatchBuilder::append_at`], for a record of another batch. Its headers keep their bytes.
    pub fn copy_at(&mut self, offset: Offset, record: &RecordView<'_>) {
        let fields = NewRecord {
            timestamp: record.timestamp,
            key: record.key,
            value: record.value,
            headers: &[],
        };
        let headers = record.headers;
        self.begin_record(offset, &fields, headers.len(), headers.bytes.len());
        self.encoder.raw(headers.bytes);
    }

    /// Writes a record up to its first header.
    fn begin_record(
        &mut self,
        offset: Offset,
        record: &NewRecord<'_>,
        header_count: usize,
        headers_len: usize,
    ) {
        let offset_delta = i32::try_from(offset - self.options.base_offset)
            .expect("the offsets of a batch differ by an int32");
        assert!(
            offset_delta > self.last_offset_delta,
            "offsets ascend within a batch: delta {offset_delta} after {}",
            self.last_offset_delta
        );
        let base = *self.base_timestamp.get_or_insert(record.timestamp);
        // Old clients may send any timestamp; the delta wraps here and again when it is read.
        let timestamp_delta = record.timestamp.0.wrapping_sub(base.0);
        let len = 1
            + varlong_len(timestamp_delta)
            + varint_len(offset_delta)
            + bytes_len(record.key)
            + bytes_len(record.value)
            + varint_len(header_count as i32)
            + headers_len;
        let out = &mut self.encoder;
        out.varint(i32::try_from(len).expect("a record is smaller than 2 GiB"));
        out.i8(0);
        out.varlong(timestamp_delta);
        out.varint(offset_delta);
        write_bytes(out, record.key);
        write_bytes(out, record.value);
        out.varint(header_count as i32);
        self.last_offset_delta = offset_delta;
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        self.records_count += 1;
    }

    /// Sets the last offset of the batch, which compaction keeps although the last records were
    /// removed.
    ///
    /// # Panics
    ///
    /// If a record has a greater offset, or `offset` is too far from the base offset.
    pub fn extend_to(&mut self, offset: Offset) {
        let delta = i32::try_from(offset - self.options.base_offset)
            .expect("the offsets of a batch differ by an int32");
        assert!(
            delta >= self.last_offset_delta,
            "a batch ends at its last record or after it"
        );
        self.last_offset_delta = delta;
    }

    fn attributes(&self) -> BatchAttributes {
        let options = &self.options;
        let mut attributes = BatchAttributes::default().with_compression(options.compression);
        if options.log_append_time.is_some() {
            attributes = attributes.with_timestamp_type(TimestampType::LogAppendTime);
        }
        if options.transactional {
            attributes = attributes.transactional();
        }
        if options.control {
            attributes = attributes.control();
        }
        if options.delete_horizon.is_some() {
            attributes = attributes.with_delete_horizon();
        }
        attributes
    }

    /// Returns the batch as it is stored and sent.
    ///
    /// # Panics
    ///
    /// If the batch has no records and [`BatchBuilder::extend_to`] was not called.
    #[must_use]
    pub fn finish(self) -> Vec<u8> {
        let encoding = self.options.compression.into();
        self.finish_with(encoding)
    }

    /// Returns the batch with this compression instead of the one in the options.
    ///
    /// # Panics
    ///
    /// As [`BatchBuilder::finish`].
    #[must_use]
    pub fn finish_with(mut self, encoding: CodecAndLevel) -> Vec<u8> {
        self.options.compression = encoding.compression;
        assert!(
            self.last_offset_delta >= 0,
            "a batch spans at least one offset"
        );
        let header = BatchHeader {
            base_offset: self.options.base_offset,
            length: 0,
            leader_epoch: self.options.leader_epoch,
            crc: 0,
            attributes: self.attributes(),
            last_offset_delta: self.last_offset_delta,
            base_timestamp: self.base_timestamp.unwrap_or(TimestampMs::NONE),
            max_timestamp: self.options.log_append_time.unwrap_or(self.max_timestamp),
            producer_id: self.options.producer_id,
            producer_epoch: self.options.producer_epoch,
            base_sequence: self.options.base_sequence,
            records_count: self.records_count,
        };
        let mut bytes = self.encoder.finish().bytes;
        if self.options.compression != Compression::None {
            let records = bytes.split_off(BATCH_OVERHEAD);
            compression::compress(encoding, &records, &mut bytes);
        }
        seal(header, &mut bytes);
        bytes
    }
}

/// Builds a batch from a header and uncompressed records; length, CRC and compression type of the
/// header are replaced. Brokers use this to store batches with another compression than the
/// producer's.
///
/// # Panics
///
/// If the batch would have 2 GiB or more.
#[must_use]
pub fn encode_batch(header: &BatchHeader, records: &[u8], encoding: CodecAndLevel) -> Vec<u8> {
    let mut bytes = vec![0; BATCH_OVERHEAD];
    compression::compress(encoding, records, &mut bytes);
    let attributes = header.attributes.with_compression(encoding.compression);
    seal(
        BatchHeader {
            attributes,
            ..*header
        },
        &mut bytes,
    );
    bytes
}

/// Writes the header in front of the records, with the correct length and CRC.
pub(super) fn seal(mut header: BatchHeader, bytes: &mut [u8]) {
    header.length = i32::try_from(bytes.len() - LOG_OVERHEAD).expect("a batch is under 2 GiB");
    let front = bytes
        .first_chunk_mut::<BATCH_OVERHEAD>()
        .expect("the buffer begins with space for the header");
    header.write(front);
    let crc = crate::checksum::crc32c(&bytes[CRC_COVERS_FROM..]);
    bytes[CRC_AT..][..4].copy_from_slice(&crc.to_be_bytes());
}

fn bytes_len(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varint_len(bytes.len() as i32) + bytes.len())
}

fn write_bytes(out: &mut WireEncoder, bytes: Option<&[u8]>) {
    out.varint(bytes.map_or(-1, |bytes| bytes.len() as i32));
    out.raw(bytes.unwrap_or_default());
}
