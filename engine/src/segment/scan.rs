//! Reads every batch of a segment completely: for recovery, replay and compaction.
//!
//! Blocking: for start-up and `ring::offload`. Reads large blocks in order. A block grows only if a
//! batch is larger, and never beyond the end of the file.

use crate::disk;
use crate::disk::error::invalid_file;
use crate::read::batch_walk::BatchLocation;
use protocol::batch::{BATCH_OVERHEAD, BatchError, BatchHeader, BatchView};
use protocol::ids::Position;
use protocol::log_entry::BatchOrLegacyMessage;
use std::io;
use std::ops::ControlFlow;
use std::os::fd::AsFd;
use std::path::Path;

const BLOCK_BYTES: usize = 1 << 20;

/// Why a scan ended before the end.
#[derive(Debug)]
pub(crate) enum SegmentScanError {
    /// The file could not be read.
    Io(io::Error),
    /// The data at this position is not a valid batch.
    Damaged(Position, BatchError),
}

impl SegmentScanError {
    /// Damage becomes `InvalidData` of the file at `path`.
    pub(crate) fn in_file(self, path: &Path) -> io::Error {
        match self {
            Self::Io(error) => error,
            Self::Damaged(position, why) => {
                invalid_file(path, format!("invalid batch at position {position}: {why}"))
            }
        }
    }
}

/// A scan through a part of a segment.
#[derive(Debug)]
pub(crate) struct SegmentBatchScanner<F> {
    file: F,
    next: Position,
    end: Position,
    /// The file's bytes from `block_at` on.
    block: Vec<u8>,
    block_at: Position,
    /// Minimum number of bytes for each read.
    block_bytes: usize,
}

impl<F: AsFd> SegmentBatchScanner<F> {
    /// A scan from the beginning of a batch to `end`.
    pub(crate) fn new(file: F, from: Position, end: Position) -> Self {
        Self {
            file,
            next: from,
            end,
            block: Vec::new(),
            block_at: from,
            block_bytes: BLOCK_BYTES,
        }
    }

    /// Changes the number of bytes for each read.
    pub(crate) fn with_block_bytes(self, block_bytes: usize) -> Self {
        Self {
            block_bytes,
            ..self
        }
    }

    /// Calls `each` with the batches until it returns `Break`. A message of an old format is damage.
    pub(crate) fn try_for_each(
        &mut self,
        mut each: impl FnMut(&BatchView<'_>) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, SegmentScanError> {
        let size_of = |header: &[u8]| Ok(BatchHeader::parse(header)?.size());
        while let Some(BatchOrLegacyMessage::Batch(batch)) = self.next_sized(size_of)? {
            if each(&batch).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// The next batch, or a message of format 0 or 1, whose CRC is not checked yet; `None` at the end.
    pub(crate) fn next_of_any_format(
        &mut self,
    ) -> Result<Option<BatchOrLegacyMessage<'_>>, SegmentScanError> {
        self.next_sized(|header| Ok(BatchLocation::parse(header, Position::ZERO)?.bytes as usize))
    }

    fn next_sized(
        &mut self,
        size_of: fn(&[u8]) -> Result<usize, BatchError>,
    ) -> Result<Option<BatchOrLegacyMessage<'_>>, SegmentScanError> {
        let at = self.next;
        if at >= self.end {
            return Ok(None);
        }
        let damaged = |error| SegmentScanError::Damaged(at, error);
        self.have(at, BATCH_OVERHEAD.min((self.end - at) as usize))?;
        let size = size_of(&self.block[(at - self.block_at) as usize..]).map_err(damaged)?;
        self.have(at, size)?;
        let bytes = &self.block[(at - self.block_at) as usize..];
        let entry = BatchOrLegacyMessage::first_of(bytes).map_err(damaged)?;
        if let BatchOrLegacyMessage::Batch(batch) = entry {
            batch.validate_relaxed().map_err(damaged)?;
        }
        self.next = at + size as u32;
        Ok(Some(entry))
    }

    /// The end of the last valid batch.
    pub(crate) fn position(&self) -> Position {
        self.next
    }

    /// Ensures that the block contains `bytes` bytes from `at` on. It is damage if fewer are left.
    fn have(&mut self, at: Position, bytes: usize) -> Result<(), SegmentScanError> {
        let (needed, available) = (bytes, (self.end - at) as usize);
        if needed > available {
            let truncated = BatchError::Truncated { needed, available };
            return Err(SegmentScanError::Damaged(at, truncated));
        }
        let ahead = (at - self.block_at) as usize;
        if ahead + bytes <= self.block.len() {
            return Ok(());
        }
        self.block.drain(..ahead.min(self.block.len()));
        self.block_at = at;
        let had = self.block.len();
        self.block
            .resize(self.block_bytes.clamp(needed, available), 0);
        let position = u64::from(at.0) + had as u64;
        disk::read_exact_at(&self.file, &mut self.block[had..], position)
            .map_err(SegmentScanError::Io)
    }
}
