//! Searches for a batch in a segment's file from header to header, starting at an index entry or
//! any other batch.

use super::SegmentReadView;
use crate::disk;
use crate::index::entry::IndexedPositionWithOffsetBounds;
use crate::read::batch_walk::{BLOCK_BYTES, BatchHeaderWalk, BatchLocation};
use protocol::batch::BATCH_OVERHEAD;
use protocol::ids::{Offset, Position};
use ring::file::File;
use std::io;
use std::ops::Range;

/// The result of a search that started at an index entry.
pub(super) enum BatchSearchResult {
    /// The batch, if it exists.
    Batch(Option<BatchLocation>),
    /// The index entry does not match its batch.
    IndexMismatch,
}

/// Walks from an index position to the first batch that ends at or after an offset.
pub(super) async fn find_from(
    floor: &IndexedPositionWithOffsetBounds,
    view: &SegmentReadView,
    offset: Offset,
) -> io::Result<BatchSearchResult> {
    let mut first = None;
    let is_confirmed_by =
        |batch: &BatchLocation| floor.is_confirmed_by(batch.last_offset, view.base);
    let is_wanted = |batch: &BatchLocation| {
        if first.is_none() {
            first = Some(*batch);
            return !is_confirmed_by(batch) || batch.last_offset >= offset;
        }
        batch.last_offset >= offset
    };
    let found = find(&view.file, floor.position..view.end, is_wanted).await;
    let is_damaged = found
        .as_ref()
        .is_err_and(|error| error.kind() == io::ErrorKind::InvalidData);
    let is_other = match first {
        None => is_damaged || found.is_ok(),
        // Arbitrary data often looks like a message of an old format, but rarely two messages in a
        // row.
        Some(batch) => !is_confirmed_by(&batch) || (is_damaged && batch.header.is_none()),
    };
    match is_other && *floor != IndexedPositionWithOffsetBounds::BEGINNING {
        true => Ok(BatchSearchResult::IndexMismatch),
        false => found.map(BatchSearchResult::Batch),
    }
}

/// Walks to the first batch that `wanted` accepts. Reads cached data without blocking.
pub(super) async fn find(
    file: &File,
    positions: Range<Position>,
    mut wanted: impl FnMut(&BatchLocation) -> bool,
) -> io::Result<Option<BatchLocation>> {
    let mut walk = BatchHeaderWalk::new(positions);
    loop {
        if let Some(batch) = find_cached(file, &mut walk, &mut wanted)? {
            return Ok(Some(batch));
        }
        let Some((position, bytes)) = walk.next_block() else {
            return Ok(None);
        };
        let block = disk::read_async(file, bytes, position).await?;
        let found = walk.scan_block(&block, &mut wanted);
        if let Some(batch) = found.map_err(|what| disk::invalid(file, what))? {
            return Ok(Some(batch));
        }
    }
}

/// Continues the walk as long as data is cached.
fn find_cached(
    file: &File,
    walk: &mut BatchHeaderWalk,
    mut wanted: impl FnMut(&BatchLocation) -> bool,
) -> io::Result<Option<BatchLocation>> {
    let mut block = [0; BLOCK_BYTES];
    while let Some((position, bytes)) = walk.next_block()
        && let Some(read) = disk::try_read_at(file, &mut block[..bytes], position)?
        && read >= bytes.min(BATCH_OVERHEAD)
    {
        let found = walk.scan_block(&block[..read], &mut wanted);
        if let Some(batch) = found.map_err(|what| disk::invalid(file, what))? {
            return Ok(Some(batch));
        }
    }
    Ok(None)
}
