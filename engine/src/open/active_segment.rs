//! Opens a log's last segment for writing, and checks its indexes against its last batches. Blocking.

use crate::config::LogConfig;
use crate::disk;
use crate::disk::error::if_found;
use crate::index::active::ActiveSegmentIndex;
use crate::index::entry::{OffsetIndexEntry, floor_position};
use crate::index::indexing_rule::SegmentIndexer;
use crate::index::mapped::MappedIndex;
use crate::index::repair::SegmentReaderForIndexValidation;
use crate::segment::active::ActiveSegment;
use crate::segment::active_file::ActiveFile;
use crate::segment::file_name;
use crate::segment::file_name::SegmentFileKind;
use crate::segment::file_name::SegmentFileKind::{OffsetIndex, TimeIndex, TxnIndex};
use crate::segment::last_batch::{first_timestamp, last_batch};
use protocol::ids::{Offset, Position, TimestampMs};
use ring::file::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Whether the last time entry matches its batch. Later entries and retention depend on it.
pub(super) fn last_time_entry_matches(
    active: &ActiveSegment,
    offset_index: &Path,
) -> io::Result<bool> {
    let Some(last) = active.time_index.last() else {
        return Ok(true);
    };
    let offset = active.base_offset + i64::from(last.relative_offset);
    let start = match active.start_of(offset) {
        Some(floor) => floor.position,
        None => match active.index_in_file.map::<OffsetIndexEntry>(offset_index)? {
            Some(entries) => entries.read(|e| floor_position(e, last.relative_offset))?,
            None => return Ok(false),
        },
    };
    let batches = SegmentReaderForIndexValidation {
        file: active.file.shared(),
        base_offset: active.base_offset,
        end: active.file.end(),
    };
    batches.confirms_time(&last, start)
}

/// Opens a segment for writing, and returns it with the offset after its last batch. `None` if its
/// indexes or its last batches are damaged.
pub(crate) fn open_active(
    directory: &Path,
    base: Offset,
    config: &LogConfig,
    now: TimestampMs,
) -> io::Result<Option<(ActiveSegment, Offset)>> {
    let path = file_name::path(directory, base, SegmentFileKind::Log);
    let read_index = |kind| disk::read(&file_name::path(directory, base, kind));
    let bytes_max = config.index_bytes_max;
    let offsets = read_index(OffsetIndex)?;
    let times = read_index(TimeIndex)?;
    let indexes = ActiveSegmentIndex::from_file(&offsets, bytes_max)
        .zip(ActiveSegmentIndex::from_file(&times, bytes_max));
    let Some((offset_index, time_index)) = indexes else {
        return Ok(None);
    };
    let file = disk::open_to_change(&path)?;
    let length = disk::length(&file)?;
    let Ok(length) = u32::try_from(length) else {
        return Ok(None);
    };
    let newest = offset_index.last();
    let Some(last) = last_batch(&file, newest, base, Position(length))? else {
        return Ok(None);
    };
    let txn_index = file_name::path(directory, base, TxnIndex);
    // Treating an unreadable index as empty would expose aborted records.
    let txn_index_bytes = if_found(disk::metadata(&txn_index))?.map_or(0, |it| it.len() as usize);
    let first = first_timestamp(&file, Position(length))?;
    let rule = SegmentIndexer::new(base, config.index_interval_bytes).resume(time_index.last());
    let (file, end) = (File::from_std(file), Position(length));
    let mut active = ActiveSegment {
        file: ActiveFile::new(file.clone(), end),
        index_in_file: Arc::new(MappedIndex::new(offset_index.bytes_only_in_file())),
        offset_index,
        time_index,
        rule,
        txn_index_bytes,
        ..ActiveSegment::new(base, file.clone(), now, config)
    };
    active.age.first_timestamp = first;
    let tail = newest.map_or(Position::ZERO, |entry| entry.position);
    active.record_times.add_stored(|| Ok(file), tail..end);
    let next = last.map_or(base, |batch| batch.last_offset.next());
    Ok(Some((active, next)))
}
