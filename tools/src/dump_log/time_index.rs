//! Prints time indexes (`.timeindex`), and compares them with their logs.

use std::io::Write;
use std::path::Path;

use super::batch_line;
use super::fatal_error::{DumpLogFatalError, DumpResult};
use super::index_file::DumpedIndexFile;
use super::legacy_messages;
use super::mismatches::DumpLogIndexAndOffsetMismatches;
use super::offset_index::DumpedOffsetIndex;
use super::segment_file::{DumpLogRawBatch, DumpedSegmentFile};
use super::{DumpLogOptions, absolute, sibling};

/// Each entry has a timestamp of eight bytes and a relative offset of four.
const ENTRY_BYTES: usize = 12;
const NO_TIMESTAMP: i64 = -1;
const DECOMPRESSED_BYTES_MAX: usize = i32::MAX as usize;

#[derive(Clone, Copy)]
struct DumpedTimeIndexEntry {
    timestamp: i64,
    offset: i64,
}

struct DumpedTimeIndex(DumpedIndexFile<ENTRY_BYTES>);

impl DumpedTimeIndex {
    fn entry(&self, at: usize) -> DumpedTimeIndexEntry {
        let [timestamp @ .., a, b, c, d] = *self.0.entry(at);
        let relative = i32::from_be_bytes([a, b, c, d]);
        DumpedTimeIndexEntry {
            timestamp: i64::from_be_bytes(timestamp),
            offset: self.0.base_offset.wrapping_add(relative.into()),
        }
    }

    fn sanity_check(&self, path: &Path) -> DumpResult {
        let path = absolute(path);
        let path = path.display();
        if self.0.entries() > 0 {
            let (first, last) = (self.entry(0), self.entry(self.0.entries() - 1));
            let head = format!(
                "Corrupt time index found, time index file ({path}) has non-zero size but the last"
            );
            if last.timestamp < first.timestamp {
                return Err(DumpLogFatalError::corrupt_index(format!(
                    "{head} timestamp is {} which is less than the first timestamp {}",
                    last.timestamp, first.timestamp
                )));
            }
            if last.offset < self.0.base_offset {
                return Err(DumpLogFatalError::corrupt_index(format!(
                    "{head} offset is {} which is less than the first offset {}",
                    last.offset, self.0.base_offset
                )));
            }
        }
        if !self.0.has_complete_entries() {
            return Err(DumpLogFatalError::corrupt_index(format!(
                "Time index file {path} is corrupt, found {} bytes which is neither positive \
                 nor a multiple of {ENTRY_BYTES}",
                self.0.len()
            )));
        }
        Ok(())
    }
}

/// Prints a time index and compares it with its log.
pub fn dump(
    path: &Path,
    options: &DumpLogOptions,
    out: &mut dyn Write,
    mismatches: &mut DumpLogIndexAndOffsetMismatches,
) -> DumpResult {
    let log = DumpedSegmentFile::open(&sibling(path, "log"))?;
    let offsets = DumpedOffsetIndex::open(&sibling(path, "index"))?;
    let index = DumpedTimeIndex(DumpedIndexFile::open(path)?);
    if options.index_sanity_check {
        index.sanity_check(path)?;
        writeln!(out, "{} passed sanity check.", path.display())?;
        return Ok(());
    }
    let mut previous = NO_TIMESTAMP;
    for at in 0..index.0.entries() {
        let entry = index.entry(at);
        if at > 0 && entry.offset == index.0.base_offset {
            // The file of an active segment has unused entries at the end.
            return Ok(());
        }
        check(path, entry, previous, &log, &offsets, mismatches)?;
        if !options.verify_index_only {
            let DumpedTimeIndexEntry { timestamp, offset } = entry;
            writeln!(out, "timestamp: {timestamp} offset: {offset}")?;
        }
        previous = entry.timestamp;
    }
    Ok(())
}

fn check(
    path: &Path,
    entry: DumpedTimeIndexEntry,
    previous: i64,
    log: &DumpedSegmentFile,
    offsets: &DumpedOffsetIndex,
    mismatches: &mut DumpLogIndexAndOffsetMismatches,
) -> DumpResult {
    let start = log.check_position(offsets.position_of(entry.offset))?;
    for batch in log.batches(start, log.len()) {
        let batch = batch?;
        let last = batch_line::last_offset(&batch)?;
        if last < entry.offset {
            continue;
        }
        if last != entry.offset {
            mismatches.time_offset(path, entry.offset, last);
            return Ok(());
        }
        let found = max_timestamp(&batch)?;
        if found != entry.timestamp {
            mismatches.timestamp(path, entry.timestamp, found);
        }
        if previous >= entry.timestamp {
            mismatches.time_order(path, entry.timestamp, previous);
        }
        return Ok(());
    }
    mismatches.time_offset(path, entry.offset, -1);
    Ok(())
}

/// Returns the maximum timestamp of the records, which may differ from that in the header of the
/// batch.
fn max_timestamp(batch: &DumpLogRawBatch) -> DumpResult<i64> {
    let mut largest = NO_TIMESTAMP;
    if batch.magic < 2 {
        let message = legacy_messages::DumpedLegacyMessage::parse(&batch.bytes)?;
        message.for_each(&batch.bytes, &mut |record| {
            largest = largest.max(record.timestamp);
            Ok(())
        })?;
        return Ok(largest);
    }
    let invalid = DumpLogFatalError::invalid_record;
    let view = batch_line::view(batch)?;
    let mut scratch = Vec::new();
    let records = view.records_in(&mut scratch, DECOMPRESSED_BYTES_MAX);
    for record in records.map_err(invalid)? {
        largest = largest.max(record.map_err(invalid)?.timestamp.0);
    }
    Ok(largest)
}
