//! Prints the line of a batch.

use std::io::Write;

use protocol::batch::{BatchAttributes, BatchHeader, BatchView, TimestampType};

use super::fatal_error::{DumpLogFatalError, DumpResult};
use super::legacy_messages;
use super::segment_file::DumpLogRawBatch;

/// The magic of record batches; older formats have lower ones.
const MAGIC_BATCH: i8 = 2;

/// The names of codecs, indexed by their id in the attributes.
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// Prints the line of a batch, and returns the data for the lines of its records.
pub fn print(
    batch: &DumpLogRawBatch,
    out: &mut dyn Write,
) -> DumpResult<DumpLogRecordBatchContext> {
    let size = batch.bytes.len();
    if batch.magic < MAGIC_BATCH {
        let message = legacy_messages::DumpedLegacyMessage::parse(&batch.bytes)?;
        let timestamp_type = message.timestamp_type_name();
        writeln!(
            out,
            "offset: {} position: {} {timestamp_type}: {} size: {size} magic: {} \
             compresscodec: {} crc: {} isvalid: {}",
            message.offset,
            batch.position,
            message.timestamp,
            message.magic,
            codec_name(message.attributes)?,
            message.crc,
            message.is_valid,
        )?;
        return Ok(DumpLogRecordBatchContext::Legacy { timestamp_type });
    }
    let header = header(batch)?;
    let attributes = header.attributes;
    let timestamp_type = timestamp_type_name(attributes.timestamp_type());
    let horizon = match header.delete_horizon() {
        Some(horizon) => format!("OptionalLong[{horizon}]"),
        None => "OptionalLong.empty".into(),
    };
    let computed = view(batch)?.computed_crc();
    writeln!(
        out,
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} \
         producerId: {} producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} \
         isControl: {} deleteHorizonMs: {horizon} position: {} {timestamp_type}: {} \
         size: {size} magic: {} compresscodec: {} crc: {} isvalid: {}",
        header.base_offset,
        header.last_offset(),
        header.records_count,
        header.base_sequence,
        header.last_sequence(),
        header.producer_id,
        header.producer_epoch,
        header.leader_epoch,
        attributes.is_transactional(),
        attributes.is_control(),
        batch.position,
        header.max_timestamp,
        batch.magic,
        codec_name(attributes)?,
        header.crc,
        computed == header.crc,
    )?;
    Ok(DumpLogRecordBatchContext::Batch {
        timestamp_type,
        header: Box::new(header),
    })
}

/// The data of a batch that the lines of its records need.
pub enum DumpLogRecordBatchContext {
    /// A message of a format before Kafka 0.11.
    Legacy { timestamp_type: &'static str },
    /// A record batch of magic 2.
    Batch {
        timestamp_type: &'static str,
        header: Box<BatchHeader>,
    },
}

pub fn header(batch: &DumpLogRawBatch) -> DumpResult<BatchHeader> {
    BatchHeader::parse(&batch.bytes).map_err(DumpLogFatalError::corrupt_record)
}

pub fn view(batch: &DumpLogRawBatch) -> DumpResult<BatchView<'_>> {
    BatchView::first_of(&batch.bytes).map_err(DumpLogFatalError::corrupt_record)
}

/// Returns the last offset of a batch of any format.
pub fn last_offset(batch: &DumpLogRawBatch) -> DumpResult<i64> {
    match batch.magic < MAGIC_BATCH {
        true => Ok(legacy_messages::DumpedLegacyMessage::parse(&batch.bytes)?.offset),
        false => Ok(header(batch)?.last_offset().0),
    }
}

/// Returns Kafka's name of a timestamp type.
pub fn timestamp_type_name(kind: TimestampType) -> &'static str {
    match kind {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

fn codec_name(attributes: BatchAttributes) -> DumpResult<&'static str> {
    let id = usize::from(attributes.0.unsigned_abs() & 7);
    let unknown =
        || DumpLogFatalError::illegal_argument(format!("Unknown compression type id: {id}"));
    CODECS.get(id).copied().ok_or_else(unknown)
}
