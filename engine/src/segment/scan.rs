//! Reads every batch of a segment completely: for recovery, replay and compaction.
//!
//! Blocking: for start-up and `ring::offload`. Reads large blocks in order. A block grows only if a
//! batch is larger, and never beyond the end of the file.

use crate::disk;
use crate::read::batch_walk::BatchLocation;
use protocol::batch::{BATCH_OVERHEAD, BatchError, BatchHeader, BatchView};
use protocol::ids::Position;
use protocol::legacy_record_set;
use std::io;
use std::os::fd::AsFd;

const BLOCK_BYTES: usize = 1 << 20;

/// Why a scan ended before the end.
#[derive(Debug)]
pub(crate) enum SegmentScanError {
    /// The file could not be read.
    Io(io::Error),
    /// The data at this position is not a valid batch.
    Damaged(Position, BatchError),
}

/// A batch, or a message of an old format.
#[derive(Debug)]
pub(crate) enum ScannedBatchOrLegacyMessage<'a> {
    Batch(BatchView<'a>),
    /// One message of formats 0 or 1, perhaps compressed with many inside. Its CRC is not checked
    /// yet.
    Legacy(&'a [u8]),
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

    /// The next batch and its position; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<(Position, BatchView<'_>)>, SegmentScanError> {
        let at = self.next;
        if at >= self.end {
            return Ok(None);
        }
        let damaged = |error| SegmentScanError::Damaged(at, error);
        let left = (self.end - at) as usize;
        self.have(at, left.min(BATCH_OVERHEAD))?;
        let header = BatchHeader::parse(self.at(at)).map_err(damaged)?;
        self.have(at, header.size())?;
        let batch = BatchView::first_of(self.at(at)).map_err(damaged)?;
        batch.validate_relaxed().map_err(damaged)?;
        self.next = at + batch.bytes.len() as u32;
        let batch = BatchView::first_of(self.at(at)).map_err(damaged)?;
        Ok(Some((at, batch)))
    }

    /// The next batch or message of format 0 or 1; `None` at the end.
    pub(crate) fn next_of_any_format(
        &mut self,
    ) -> Result<Option<ScannedBatchOrLegacyMessage<'_>>, SegmentScanError> {
        let at = self.next;
        if at < self.end {
            let left = (self.end - at) as usize;
            self.have(at, left.min(BATCH_OVERHEAD))?;
            if let Some(0 | 1) = legacy_record_set::magic_of(self.at(at)) {
                return Ok(Some(ScannedBatchOrLegacyMessage::Legacy(
                    self.next_legacy(at)?,
                )));
            }
        }
        Ok(self
            .next()?
            .map(|(_, batch)| ScannedBatchOrLegacyMessage::Batch(batch)))
    }

    fn next_legacy(&mut self, at: Position) -> Result<&[u8], SegmentScanError> {
        let damaged = |error| SegmentScanError::Damaged(at, error);
        let found = BatchLocation::parse(self.at(at), at).map_err(damaged)?;
        let bytes = found.bytes as usize;
        self.have(at, bytes)?;
        self.next = at + found.bytes;
        Ok(&self.at(at)[..bytes])
    }

    /// The end of the last valid batch.
    pub(crate) fn position(&self) -> Position {
        self.next
    }

    fn at(&self, at: Position) -> &[u8] {
        &self.block[(at - self.block_at) as usize..]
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
