//! Converts records for clients that do not support batches (KIP-283). They are read from the log,
//! converted in chunks on another thread, and sent from memory.
//!
//! Invariant: the converted records of a partition are no larger than the client's limit, or than
//! the first batch.

use bytes::Buf;
use protocol::batch::{BatchError, BatchView};
use protocol::error::ErrorCode;
use protocol::ids::Offset;
use protocol::legacy_record_set::{
    DownConversionError, LegacyMagic, LegacyRecordSetBuilder, LegacyRecordSetEntryIter,
    down_convert, read, too_large_message,
};

use crate::partition::kafka_error;
use crate::partition::record_slice::RecordSlice;
use crate::partition_walker::yield_between_steps;

/// The size of a chunk. A larger batch is one chunk.
const CHUNK_BYTES: u32 = 128 << 10;
/// The limit of a batch's decompressed records.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, Copy)]
pub struct Target {
    /// The format that the client supports.
    pub magic: LegacyMagic,
    /// The first offset to return.
    pub from: Offset,
}

/// Converts a slice of the log to an old format. The result is no longer than the slice or its
/// first batch. It is returned with the number of converted records.
pub async fn convert(slice: RecordSlice, target: Target) -> Result<(Vec<u8>, u64), ErrorCode> {
    let (mut set, mut records, mut at) = (Vec::new(), 0, 0);
    let mut bytes_max = slice.len() as usize;
    while at < slice.len() && set.len() < bytes_max {
        let mut batches = next(&slice, at, target, CHUNK_BYTES).await?;
        if batches.is_empty() {
            batches = next(&slice, at, target, slice.len()).await?;
        }
        for (step, batch) in batches.iter().flatten().enumerate() {
            yield_between_steps(step).await;
            if set.is_empty() {
                bytes_max = bytes_max.max(batch.set.len());
            }
            set.extend_from_slice(&batch.set);
            (records, at) = (records + batch.records, at + batch.bytes_read as u32);
        }
        match batches.last() {
            Some(Ok(_)) => {}
            Some(Err(error)) if set.is_empty() => return Err(*error),
            Some(Err(_)) | None => break,
        }
    }
    set.truncate(bytes_max);
    if set.is_empty() && at > 0 {
        set = too_large_message();
    }
    Ok((set, records))
}

/// Converts the complete batches in the next `bytes_max` bytes, up to the first that fails.
async fn next(
    slice: &RecordSlice,
    at: u32,
    target: Target,
    bytes_max: u32,
) -> Result<Vec<Result<Batch, ErrorCode>>, ErrorCode> {
    let mut chunk = slice.clone();
    chunk.narrow(at..at + (slice.len() - at).min(bytes_max));
    let bytes = chunk.into_bytes().await;
    let mut rest = bytes.map_err(|error| kafka_error::of_io(&error))?;
    let batches = std::iter::from_fn(move || {
        let batch = convert_one(&rest, target).transpose()?;
        rest.advance(batch.as_ref().map_or(rest.len(), |it| it.bytes_read));
        Some(batch)
    });
    Ok(ring::compute(|| batches.collect()).await)
}

struct Batch {
    set: Vec<u8>,
    /// Its size in the log.
    bytes_read: usize,
    /// 0 if the client supports it as it is.
    records: u64,
}

/// Converts the first batch. Returns `None` if it is incomplete.
fn convert_one(bytes: &[u8], target: Target) -> Result<Option<Batch>, ErrorCode> {
    let batch = match BatchView::first_of(bytes) {
        Ok(batch) => batch,
        Err(BatchError::OtherMagic(0 | 1)) => return convert_old(bytes, target.magic),
        Err(BatchError::Truncated { .. }) => return Ok(None),
        Err(_) => return Err(ErrorCode::CorruptMessage),
    };
    match down_convert(&batch, target.magic, target.from, DECOMPRESSED_BYTES_MAX) {
        Ok(set) => Ok(Some(Batch {
            // Transaction markers are left out.
            records: match set.is_empty() {
                true => 0,
                false => batch.header.records_count.max(0) as u64,
            },
            set,
            bytes_read: batch.bytes.len(),
        })),
        Err(DownConversionError::Zstandard) => Err(ErrorCode::UnsupportedCompressionType),
        Err(DownConversionError::Batch(_)) => Err(ErrorCode::CorruptMessage),
    }
}

/// Converts a message of an old format, which an adopted log may contain.
fn convert_old(bytes: &[u8], magic: LegacyMagic) -> Result<Option<Batch>, ErrorCode> {
    let mut entries = LegacyRecordSetEntryIter::new(bytes);
    let Some(Ok(entry)) = entries.next() else {
        return Ok(None);
    };
    let message = &bytes[..entries.position()];
    if entry.magic == 0 || magic == LegacyMagic::V1 {
        return Ok(Some(Batch {
            set: message.to_vec(),
            bytes_read: message.len(),
            records: 0,
        }));
    }
    let compression = entry.compression().map_err(|_| ErrorCode::CorruptMessage)?;
    let mut builder = LegacyRecordSetBuilder::new(magic, compression, None);
    let mut records = 0;
    read(message, DECOMPRESSED_BYTES_MAX, &mut |record| {
        records += 1;
        let timestamp = record.timestamp.unwrap_or_default();
        builder.append(record.offset, timestamp, record.key, record.value);
    })
    .map_err(|_| ErrorCode::CorruptMessage)?;
    Ok(Some(Batch {
        set: builder.finish(),
        bytes_read: message.len(),
        records,
    }))
}
