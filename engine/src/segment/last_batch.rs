//! Finds the first timestamp and the last batch of a segment that will be written again, from the
//! headers.
//! Blocking. Damage is reported as `None`, so that the caller can repair it; read failures are
//! errors.

use crate::disk::error::if_valid;
use crate::index::entry::{OffsetIndexEntry, relative};
use crate::read::batch_walk::{BatchLocation, find_blocking};
use protocol::ids::{Offset, Position, TimestampMs};
use std::io;

/// The last batch, searched from the newest index entry on. The outer `None` means that the entry
/// is wrong or that the bytes up to `end` are not complete batches.
#[allow(clippy::option_option, reason = "the outer one reports damage")]
pub(crate) fn last_batch(
    file: &std::fs::File,
    newest: Option<OffsetIndexEntry>,
    base: Offset,
    end: Position,
) -> io::Result<Option<Option<BatchLocation>>> {
    let start = newest.map_or(Position::ZERO, |entry| entry.position);
    let (mut first, mut last, mut sound) = (None, None, true);
    let walked = find_blocking(file, start..end, |batch| {
        // The CRC does not cover base offsets.
        let follows = last.is_none_or(|last: BatchLocation| last.last_offset < batch.last_offset);
        sound &= follows && relative(batch.last_offset, base).is_some();
        first.get_or_insert(batch.last_offset);
        last = Some(*batch);
        !sound
    });
    if unless_damaged(walked)?.is_none() || !sound {
        return Ok(None);
    }
    let indexed = newest.map(|entry| base + i64::from(entry.relative_offset));
    Ok((indexed.is_none() || indexed == first).then_some(last))
}

/// The timestamp of a segment's first batch.
pub(crate) fn first_timestamp(
    file: &std::fs::File,
    end: Position,
) -> io::Result<Option<TimestampMs>> {
    let first = find_blocking(file, Position::ZERO..end, |_| true);
    Ok(unless_damaged(first)?.flatten().map(|b| b.max_timestamp))
}

/// Returns `None` if the data is damaged, and an error if it could not be read.
fn unless_damaged<T>(walked: io::Result<T>) -> io::Result<Option<T>> {
    match walked {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        walked => if_valid(walked),
    }
}
