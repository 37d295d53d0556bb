//! Converts batches for clients that support only magic 0 and 1. Headers and control records are
//! dropped, and Zstandard is not supported.

use super::{LegacyMagic, LegacyRecordSetBuilder};
use crate::batch::{BatchError, BatchView, Compression, RecordView, TimestampType};
use crate::ids::Offset;

/// The reason why a batch cannot be converted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DownConversionError {
    /// The batch is compressed with Zstandard.
    #[error("formats before magic 2 do not support Zstandard")]
    Zstandard,
    /// The batch is damaged, or its decompressed records are too large.
    #[error(transparent)]
    Batch(#[from] BatchError),
}

/// Converts a batch; the result is empty if the batch has no data records. Records before `from`
/// are dropped if the batch is uncompressed, as old clients expect. The decompressed records may
/// have up to `bytes_max` bytes.
pub fn down_convert(
    batch: &BatchView<'_>,
    magic: LegacyMagic,
    from: Offset,
    bytes_max: usize,
) -> Result<Vec<u8>, DownConversionError> {
    let header = &batch.header;
    if header.attributes.is_control() {
        return Ok(Vec::new());
    }
    let compression = batch.compression()?;
    if compression == Compression::Zstd {
        return Err(DownConversionError::Zstandard);
    }
    let log_append_time = match header.attributes.timestamp_type() {
        TimestampType::CreateTime => None,
        TimestampType::LogAppendTime => Some(header.max_timestamp),
    };
    let mut builder = LegacyRecordSetBuilder::new(magic, compression, log_append_time);
    let mut scratch = Vec::new();
    for record in batch.records_in(&mut scratch, bytes_max)? {
        let RecordView {
            offset,
            timestamp,
            key,
            value,
            ..
        } = record?;
        if compression != Compression::None || offset >= from {
            builder.append(offset, timestamp, key, value);
        }
    }
    Ok(builder.finish())
}

/// The response to an old client if there are records but none can be converted: a message that is
/// larger than the response, so that the client does not believe it has reached the end.
#[must_use]
pub fn too_large_message() -> Vec<u8> {
    /// Larger than the bytes that follow, and possible for a batch.
    const SIZE: i32 = 61;
    let mut out = (-1_i64).to_be_bytes().to_vec();
    out.extend_from_slice(&SIZE.to_be_bytes());
    out
}
