//! Writes the files of a compacted segment beside the old ones, with the suffix `.cleaned`.
//!
//! Blocking. Unfinished files are removed on failure, or by the next start after a crash.

use crate::disk;
use crate::disk::atomic_file;
use crate::index::entry::relative;
use crate::index::repair::OffsetAndTimeIndexBuilder;
use crate::index::transactions::TxnIndexEntry;
use crate::read::batch_walk::BatchLocation;
use crate::segment::file_name::SegmentFileStage::Cleaned;
use crate::segment::file_name::{SegmentFileKind, path_at_stage};
use crate::segment::sealed::SegmentFileSizes;
use protocol::ids::{Offset, Position};
use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

/// A segment that is being written.
#[derive(Debug)]
pub(crate) struct CleanedSegmentWriter {
    directory: Arc<Path>,
    base_offset: Offset,
    log: File,
    buffer: Vec<u8>,
    buffer_bytes: usize,
    end: Position,
    indexes: OffsetAndTimeIndexBuilder,
}

/// A compacted segment whose files are complete and durable, but not yet part of the log.
#[derive(Debug)]
pub(crate) struct CleanedSegment {
    pub(crate) directory: Arc<Path>,
    pub(crate) base_offset: Offset,
    pub(crate) lengths: SegmentFileSizes,
}

impl CleanedSegmentWriter {
    pub(crate) fn begin(
        directory: Arc<Path>,
        base_offset: Offset,
        index_interval_bytes: u32,
        buffer_bytes: usize,
    ) -> io::Result<Self> {
        remove_unfinished(&directory, base_offset);
        let log = path_at_stage(&directory, base_offset, SegmentFileKind::Log, Cleaned);
        let log = disk::open(OpenOptions::new().write(true).create_new(true), &log)?;
        Ok(Self {
            directory,
            base_offset,
            log,
            buffer: Vec::new(),
            buffer_bytes,
            end: Position::ZERO,
            indexes: OffsetAndTimeIndexBuilder::new(base_offset, index_interval_bytes),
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
            let why = format!("a batch ends at offset {offset}, out of the segment's range");
            return Err(disk::invalid(&self.log, why));
        }
        self.indexes.add(&BatchLocation { bytes, ..found });
        self.buffer.extend_from_slice(batch);
        self.end += bytes;
        if self.buffer.len() >= self.buffer_bytes {
            self.write_out()?;
        }
        Ok(())
    }

    fn write_out(&mut self) -> io::Result<()> {
        let written = u64::from(self.end.0) - self.buffer.len() as u64;
        disk::write_copy_at(&self.log, &self.buffer, written)?;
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
        self.indexes.finish();
        let mut transactions = Vec::new();
        aborted.iter().for_each(|e| e.encode(&mut transactions));
        let txn_index =
            (!transactions.is_empty()).then_some((SegmentFileKind::TxnIndex, &transactions[..]));
        for (kind, content) in self.indexes.files().into_iter().chain(txn_index) {
            let path = path_at_stage(&self.directory, self.base_offset, kind, Cleaned);
            let file = disk::create(&path)?;
            disk::write_at(&file, content, 0)?;
            disk::sync_all(&file)?;
        }
        Ok(CleanedSegment {
            lengths: SegmentFileSizes {
                log: self.end,
                offset_index: self.indexes.offsets.len(),
                time_index: self.indexes.times.len(),
                txn_index: transactions.len(),
            },
            directory: self.directory,
            base_offset: self.base_offset,
        })
    }
}

/// Removes the files of an unfinished segment.
pub(crate) fn remove_unfinished(directory: &Path, base_offset: Offset) {
    for kind in SegmentFileKind::OF_SEGMENT {
        let path = path_at_stage(directory, base_offset, kind, Cleaned);
        if let Err(error) = atomic_file::remove(&path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove a file of an unfinished compaction");
        }
    }
}
