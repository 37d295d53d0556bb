//! Finds the first record at or after a timestamp in the bytes of batches. May have to decompress them.

use super::batch_walk::BatchLocation;
use super::offset_lookup::TimestampAndOffset;
use crate::append::record_rules;
use crate::disk;
use protocol::batch::BatchView;
use protocol::ids::{Offset, Position, TimestampMs};
use protocol::legacy_record_set::{self, LegacyRecordError};
use ring::file::File;
use std::io;

/// The first record of a batch at or after both `log_start` and `target`, or why the batch is invalid.
pub(crate) fn first_in_batch(
    bytes: &[u8],
    batch: &BatchLocation,
    log_start: Offset,
    target: TimestampMs,
) -> Result<Option<TimestampAndOffset>, String> {
    let found = if batch.header.is_none() {
        message_since(bytes, log_start, target).map_err(|error| error.to_string())?
    } else {
        let view = BatchView::first_of(bytes).map_err(|error| error.to_string())?;
        match record_rules::first_since(&view, log_start, target) {
            Ok(found) => found,
            Err(_) if batch.max_timestamp < target => None,
            // The disk has returned what a producer sent, so the header is all that is known.
            Err(_) if view.computed_crc() == view.header.crc => {
                Some((batch.max_timestamp, view.header.base_offset.max(log_start)))
            }
            Err(error) => return Err(error.to_string()),
        }
    };
    Ok(found.map(|(timestamp, offset)| TimestampAndOffset {
        timestamp,
        offset,
        leader_epoch: batch.leader_epoch,
    }))
}

/// The same for a batch in a file.
pub(super) fn record_since(
    file: &File,
    batch: &BatchLocation,
    log_start: Offset,
    target: TimestampMs,
) -> io::Result<Option<TimestampAndOffset>> {
    let mut bytes = vec![0; batch.bytes as usize];
    disk::read_exact_at(file, &mut bytes, u64::from(batch.position.0))?;
    first_in_batch(&bytes, batch, log_start, target).map_err(|why| disk::invalid(file, why))
}

/// The same for consecutive batches.
pub(super) fn first_in_memory(
    mut bytes: &[u8],
    log_start: Offset,
    target: TimestampMs,
) -> Result<Option<TimestampAndOffset>, String> {
    while !bytes.is_empty() {
        let batch = BatchLocation::parse(bytes, Position::ZERO).map_err(|it| it.to_string())?;
        let (first, rest) = bytes.split_at(batch.bytes as usize);
        if let Some(found) = first_in_batch(first, &batch, log_start, target)? {
            return Ok(Some(found));
        }
        bytes = rest;
    }
    Ok(None)
}

/// The same in a message of format 1, which may be a wrapper of many.
fn message_since(
    message: &[u8],
    log_start: Offset,
    target: TimestampMs,
) -> Result<Option<(TimestampMs, Offset)>, LegacyRecordError> {
    let mut found = None;
    let limit = record_rules::DECOMPRESSED_BYTES_MAX;
    legacy_record_set::read(message, limit, &mut |record| {
        let timestamp = record.timestamp.unwrap_or(TimestampMs::NONE);
        if timestamp >= target && record.offset >= log_start {
            found.get_or_insert((timestamp, record.offset));
        }
    })?;
    Ok(found)
}
