//! Checks the metadata log before it is opened: recovery would cut off what follows damage, and topics
//! that are cut off there lose their logs.
//!
//! Every change of the metadata is synced before the response. So a crash leaves at most an incomplete
//! last write: its end is missing, or blocks of it are zeroes. Whatever else is missing or damaged had
//! been stored durably. Blocking; only reads.

use crate::directory::preview::metadata_log;
use crate::directory::{METADATA_TOPIC, RECOVERY_POINTS, checkpoint};
use crate::disk;
use crate::disk::error::if_valid;
use crate::metadata_log_files::snapshot;
use crate::open::leftover_files;
use crate::segment::scan::{SegmentBatchScanner, SegmentScanError};
use protocol::batch::{BATCH_OVERHEAD, BatchHeader, BatchView, LOG_OVERHEAD};
use protocol::ids::{Offset, Position};
use std::io;
use std::ops::ControlFlow;
use std::path::Path;

/// A disk writes blocks of this size or a multiple of it.
const BLOCK_BYTES: usize = 512;

/// The state of the metadata log's records.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MetadataLogIntegrity {
    /// There are none.
    Empty,
    /// They are complete, except perhaps for a write that was in progress.
    Complete,
    /// Records that existed are damaged or missing. The text names the file and the problem.
    Damaged(String),
}

/// Checks the metadata log of a log directory.
pub(crate) fn check(log_directory: &Path) -> io::Result<MetadataLogIntegrity> {
    let directory = metadata_log(log_directory);
    let segments = leftover_files::segments(&directory)?;
    let snapshot = snapshot::complete(&directory)?
        .iter()
        .map(|it| it.offset)
        .max();
    // The snapshot has what is before it.
    let first = segments.partition_point(|(base, _)| Some(*base) <= snapshot);
    let mut end = snapshot;
    for (n, (base, path)) in segments.iter().enumerate().skip(first.saturating_sub(1)) {
        let found = match scan(path, *base)? {
            Ok(found) => found,
            Err(damage) => return Ok(MetadataLogIntegrity::Damaged(damage)),
        };
        let next = segments.get(n + 1).map(|(base, _)| *base);
        if next.is_some_and(|next| next != found.end || !found.ends_with_zeroes) {
            let (path, at) = (path.display(), found.bytes);
            let damage = format!("{path} is damaged at byte {at}, and other segments follow");
            return Ok(MetadataLogIntegrity::Damaged(damage));
        }
        if found.bytes > 0 {
            end = end.max(Some(found.end));
        }
    }
    let known_end = known_end(log_directory)?;
    Ok(match end {
        None if known_end == Offset::ZERO => MetadataLogIntegrity::Empty,
        Some(end) if end >= known_end => MetadataLogIntegrity::Complete,
        end => MetadataLogIntegrity::Damaged(format!(
            "{} ends at offset {}, and had records up to offset {known_end}",
            directory.display(),
            end.unwrap_or(Offset::ZERO)
        )),
    })
}

/// Records up to here were synced.
fn known_end(log_directory: &Path) -> io::Result<Offset> {
    let points = checkpoint::read_offsets(&log_directory.join(RECOVERY_POINTS));
    // A damaged checkpoint says nothing.
    let points = if_valid(points)?.unwrap_or_default();
    let metadata = points
        .iter()
        .find(|(partition, _)| &*partition.topic == METADATA_TOPIC);
    Ok(metadata.map_or(Offset::ZERO, |(_, offset)| *offset))
}

/// The valid batches at the beginning of a segment.
struct ValidSegmentPrefix {
    bytes: u32,
    /// The offset after them.
    end: Offset,
    /// All bytes after them are zeroes, if there are any.
    ends_with_zeroes: bool,
}

/// Reads a segment up to the first invalid batch. The error says that valid batches follow it.
fn scan(path: &Path, base: Offset) -> io::Result<Result<ValidSegmentPrefix, String>> {
    let file = disk::open_to_read(path)?;
    let length = u32::try_from(disk::length(&file)?).unwrap_or(u32::MAX);
    let mut scan = SegmentBatchScanner::new(&file, Position::ZERO, Position(length));
    let mut valid = ValidSegmentPrefix {
        bytes: 0,
        end: base,
        ends_with_zeroes: true,
    };
    let scanned = scan.try_for_each(|batch| {
        valid.end = batch.header.next_offset();
        ControlFlow::Continue(())
    });
    valid.bytes = scan.position().0;
    match scanned {
        Ok(_) => return Ok(Ok(valid)),
        Err(SegmentScanError::Io(error)) => return Err(error),
        Err(SegmentScanError::Damaged(..)) => {}
    }
    let mut rest = vec![0; (length - valid.bytes) as usize];
    disk::read_exact_at(&file, &mut rest, u64::from(valid.bytes))?;
    valid.ends_with_zeroes = is_zero(&rest);
    Ok(match next_valid(&rest, valid.end) {
        Some(next) if !has_unwritten_block(&rest[..next], valid.bytes) => Err(format!(
            "{} is damaged at byte {}, and valid records follow",
            path.display(),
            valid.bytes
        )),
        _ => Ok(valid),
    })
}

/// Where the next valid batch begins in bytes that do not begin with one.
fn next_valid(bytes: &[u8], after: Offset) -> Option<usize> {
    let last = bytes.len().checked_sub(BATCH_OVERHEAD)?;
    (1..=last).find(|at| {
        let rest = &bytes[*at..];
        BatchHeader::parse(rest).is_ok_and(|header| {
            header.base_offset > after
                && header.size() <= rest.len()
                && BatchView::first_of(rest).is_ok_and(|batch| batch.validate_relaxed().is_ok())
        })
    })
}

/// Whether a block is zero, as where a write was interrupted. `position` is that of the bytes.
fn has_unwritten_block(bytes: &[u8], position: u32) -> bool {
    let in_first = BLOCK_BYTES - position as usize % BLOCK_BYTES;
    let (first, others) = bytes.split_at(in_first.min(bytes.len()));
    // A batch that begins at the end of a block may have only zeroes there: it begins with its offset.
    let is_first_unwritten = first.len() > LOG_OVERHEAD && is_zero(first);
    is_first_unwritten
        || others
            .as_chunks::<BLOCK_BYTES>()
            .0
            .iter()
            .any(|it| is_zero(it))
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::{BatchBuilder, BatchOptions, NewRecord};

    const FILE: &str = "__cluster_metadata-0/00000000000000000000.log";

    /// A log directory with three batches of one record, and where each of them begins.
    fn written() -> (tempfile::TempDir, Vec<u8>, usize) {
        let directory = tempfile::tempdir().unwrap();
        std::fs::create_dir(directory.path().join("__cluster_metadata-0")).unwrap();
        let mut bytes = Vec::new();
        for offset in 0..3_i64 {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.append(&NewRecord {
                value: Some(&[7; 700]),
                ..NewRecord::default()
            });
            let mut batch = batch.finish();
            batch[..8].copy_from_slice(&offset.to_be_bytes());
            bytes.extend(batch);
        }
        let size = bytes.len() / 3;
        (directory, bytes, size)
    }

    fn checked(directory: &tempfile::TempDir, bytes: &[u8]) -> MetadataLogIntegrity {
        std::fs::write(directory.path().join(FILE), bytes).unwrap();
        check(directory.path()).unwrap()
    }

    fn assert_damaged(integrity: MetadataLogIntegrity, words: &str) {
        let MetadataLogIntegrity::Damaged(text) = integrity else {
            panic!("{integrity:?} is not damaged");
        };
        assert!(text.contains(words), "{text}");
    }

    #[test]
    fn an_interrupted_write_is_no_damage() {
        let (directory, bytes, size) = written();
        assert_eq!(checked(&directory, &[]), MetadataLogIntegrity::Empty);
        assert_eq!(checked(&directory, &[0; 4096]), MetadataLogIntegrity::Empty);
        assert_eq!(checked(&directory, &bytes), MetadataLogIntegrity::Complete);
        assert_eq!(
            checked(&directory, &bytes[..size + 9]),
            MetadataLogIntegrity::Complete
        );
        // The last two batches were written together, and only the end of them arrived.
        let mut torn = bytes.clone();
        torn[size..1024].fill(0);
        assert_eq!(checked(&directory, &torn), MetadataLogIntegrity::Complete);
        let mut torn = bytes;
        torn[1024..1536].fill(0);
        assert_eq!(checked(&directory, &torn), MetadataLogIntegrity::Complete);
    }

    #[test]
    fn damage_before_valid_records_is_found_wherever_it_is() {
        let (directory, bytes, size) = written();
        for at in 0..2 * size {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x55;
            let found = checked(&directory, &damaged);
            // Offset and leader epoch are not in the checksum.
            let is_unchecked = (0..8).contains(&(at % size)) || (12..16).contains(&(at % size));
            if !is_unchecked {
                assert_damaged(found, "valid records follow");
            }
        }
    }

    #[test]
    fn records_that_were_synced_must_exist() {
        let (directory, bytes, size) = written();
        let points = directory.path().join(RECOVERY_POINTS);
        std::fs::write(&points, "0\n1\n__cluster_metadata 0 3\n").unwrap();
        assert_eq!(checked(&directory, &bytes), MetadataLogIntegrity::Complete);
        let short = &bytes[..2 * size];
        assert_damaged(checked(&directory, short), "ends at offset 2, and had");
        assert_damaged(checked(&directory, &[]), "ends at offset 0, and had");
        let zeroes = vec![0; bytes.len()];
        assert_damaged(checked(&directory, &zeroes), "ends at offset 0, and had");
    }

    #[test]
    fn damage_before_another_segment_is_found() {
        let (directory, bytes, size) = written();
        let second = directory.path().join(FILE.replace("0.log", "2.log"));
        std::fs::write(second, &bytes[2 * size..]).unwrap();
        let mut first = bytes[..2 * size].to_vec();
        assert_eq!(checked(&directory, &first), MetadataLogIntegrity::Complete);
        first.extend([0; 100]);
        assert_eq!(checked(&directory, &first), MetadataLogIntegrity::Complete);
        assert_damaged(checked(&directory, &first[..size]), "other segments follow");
    }
}
