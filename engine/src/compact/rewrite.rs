//! Writes the files of a compacted segment beside the old ones, with the suffix `.cleaned`.
//!
//! Blocking. Unfinished files are removed on failure, or by the next start after a crash.

use crate::disk;
use crate::disk::atomic_file;
use crate::index::entry::{IndexEntry as _, relative};
use crate::index::indexing_rule::{IndexedBatch, IndexingRule};
use crate::index::transactions::TxnIndexEntry;
use crate::read::batch_walk::BatchLocation;
use crate::segment::file_name::{SegmentFileKind, SegmentFileName, SegmentFileStage};
use crate::segment::sealed::SegmentFileSizes;
use protocol::ids::{Offset, Position};
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

/// The kinds of files that a compacted segment has.
pub(crate) const KINDS: [SegmentFileKind; 4] = [
    SegmentFileKind::Log,
    SegmentFileKind::OffsetIndex,
    SegmentFileKind::TimeIndex,
    SegmentFileKind::TxnIndex,
];

/// A segment that is being written.
#[derive(Debug)]
pub(crate) struct CleanedSegmentWriter {
    directory: Arc<Path>,
    base_offset: Offset,
    log: File,
    buffer: Vec<u8>,
    buffer_bytes: usize,
    end: Position,
    rule: IndexingRule,
    offsets: Vec<u8>,
    times: Vec<u8>,
}

/// A compacted segment whose files are complete and durable, but not yet part of the log.
#[derive(Debug)]
pub(crate) struct CleanedSegment {
    pub(crate) directory: Arc<Path>,
    pub(crate) base_offset: Offset,
    pub(crate) lengths: SegmentFileSizes,
}

/// Path of a file of a compacted segment.
pub(crate) fn path(
    directory: &Path,
    base_offset: Offset,
    kind: SegmentFileKind,
    stage: SegmentFileStage,
) -> PathBuf {
    let name = SegmentFileName {
        base_offset,
        kind,
        stage,
    };
    name.within(directory)
}

impl CleanedSegmentWriter {
    pub(crate) fn begin(
        directory: Arc<Path>,
        base_offset: Offset,
        index_interval_bytes: u32,
        buffer_bytes: usize,
    ) -> io::Result<Self> {
        remove_unfinished(&directory, base_offset);
        let log = path(
            &directory,
            base_offset,
            SegmentFileKind::Log,
            SegmentFileStage::Cleaned,
        );
        let log = disk::open(OpenOptions::new().write(true).create_new(true), &log)?;
        Ok(Self {
            directory,
            base_offset,
            log,
            buffer: Vec::new(),
            buffer_bytes,
            end: Position::ZERO,
            rule: IndexingRule::new(base_offset, index_interval_bytes),
            offsets: Vec::new(),
            times: Vec::new(),
        })
    }

    /// Appends a batch, or a message of format 0 or 1.
    pub(crate) fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        let too_large = || io::Error::other("a compacted segment would exceed 4 GiB");
        let bytes = u32::try_from(batch.len()).map_err(|_| too_large())?;
        if self.end.0.checked_add(bytes).is_none() {
            return Err(too_large());
        }
        let found = BatchLocation::parse(batch, self.end).map_err(io::Error::other)?;
        // The CRC does not cover base offsets.
        if relative(found.last_offset, self.base_offset).is_none() {
            let offset = found.last_offset;
            return Err(disk::invalid(
                &self.log,
                format!("a batch ends at offset {offset}, out of the segment's range"),
            ));
        }
        let entries = self.rule.add_batch(&IndexedBatch {
            position: self.end,
            bytes,
            last_offset: found.last_offset,
            max_timestamp: found.max_timestamp,
        });
        entries.offset.inspect(|e| e.encode(&mut self.offsets));
        entries.time.inspect(|e| e.encode(&mut self.times));
        self.buffer.extend_from_slice(batch);
        self.end += bytes;
        if self.buffer.len() >= self.buffer_bytes {
            self.write_out()?;
        }
        Ok(())
    }

    fn write_out(&mut self) -> io::Result<()> {
        let written = u64::from(self.end.0) - self.buffer.len() as u64;
        disk::write_at(&self.log, &self.buffer, written)?;
        self.buffer.clear();
        Ok(())
    }

    /// Writes the remaining data and syncs all files. The segment gets the modification time of its
    /// sources.
    pub(crate) fn finish(
        mut self,
        aborted: &[TxnIndexEntry],
        modified: SystemTime,
    ) -> io::Result<CleanedSegment> {
        self.write_out()?;
        disk::set_modified(&self.log, modified)?;
        disk::sync_all(&self.log)?;
        self.rule
            .time_entry()
            .inspect(|e| e.encode(&mut self.times));
        let mut transactions = Vec::new();
        aborted.iter().for_each(|e| e.encode(&mut transactions));
        for (kind, content) in [
            (SegmentFileKind::OffsetIndex, &self.offsets),
            (SegmentFileKind::TimeIndex, &self.times),
            (SegmentFileKind::TxnIndex, &transactions),
        ] {
            if kind == SegmentFileKind::TxnIndex && content.is_empty() {
                continue;
            }
            let path = path(
                &self.directory,
                self.base_offset,
                kind,
                SegmentFileStage::Cleaned,
            );
            let file = disk::create(&path)?;
            disk::write_at(&file, content, 0)?;
            disk::sync_all(&file)?;
        }
        Ok(CleanedSegment {
            lengths: SegmentFileSizes {
                log: self.end,
                offset_index: self.offsets.len(),
                time_index: self.times.len(),
                txn_index: transactions.len(),
            },
            directory: self.directory,
            base_offset: self.base_offset,
        })
    }
}

/// Removes the files of an unfinished segment.
pub(crate) fn remove_unfinished(directory: &Path, base_offset: Offset) {
    for kind in KINDS {
        let path = path(directory, base_offset, kind, SegmentFileStage::Cleaned);
        if let Err(error) = atomic_file::remove(&path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove a file of an unfinished compaction");
        }
    }
}
