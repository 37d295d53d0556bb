//! Provides the producer snapshot at the end of a closed segment. Recovery and compaction keep only some, so a missing
//! or damaged one is rebuilt from an earlier one and the batches.
//!
//! Blocking, and runs while the log is in use. The log does not know a rebuilt file: a truncation lists the directory.

use crate::disk::atomic_file;
use crate::producers::load::replay_segment;
use crate::producers::snapshot;
use crate::producers::table::ProducerStateTable;
use crate::segment::file_name::{self, SegmentFileKind::Snapshot};
use crate::segment::sealed::SealedSegment;
use protocol::ids::{Offset, Position};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The snapshot at `end`, where the last of a log's first `segments` ends.
pub(crate) fn after(
    directory: &Path,
    segments: &[Arc<SealedSegment>],
    end: Offset,
) -> io::Result<Vec<u8>> {
    let content = match read(directory, end)? {
        Some(producers) => return Ok(snapshot::encode(producers.iter())),
        None => snapshot::encode(replay(directory, segments)?.iter()),
    };
    let path = file_name::path(directory, end, Snapshot);
    let last = segments.last().expect("a segment ends there");
    last.file_state
        .replace(|| atomic_file::replace_derived(&path, &content))?;
    Ok(content)
}

/// The producers in the snapshot at an offset; `None` if it is missing or damaged.
pub(crate) fn read(directory: &Path, at: Offset) -> io::Result<Option<ProducerStateTable>> {
    let content = atomic_file::read_bytes(&file_name::path(directory, at, Snapshot))?;
    Ok(content
        .and_then(|it| snapshot::decode(&it).ok())
        .map(ProducerStateTable::of))
}

fn replay(directory: &Path, segments: &[Arc<SealedSegment>]) -> io::Result<ProducerStateTable> {
    let (mut first, mut found) = (segments.len(), None);
    while first > 0 && found.is_none() {
        first -= 1;
        found = read(directory, segments[first].base_offset)?;
    }
    let mut producers = found.unwrap_or_default();
    for segment in &segments[first..] {
        // Otherwise its snapshot may have been missing only for that reason.
        segment.file_state.require_in_log()?;
        replay_segment(
            &segment.file_blocking()?,
            Position::ZERO..segment.end,
            Offset::ZERO,
            &mut producers,
        )?;
        producers.on_high_watermark(Offset(i64::MAX));
    }
    Ok(producers)
}
