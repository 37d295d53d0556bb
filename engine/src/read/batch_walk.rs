//! Finds a batch in a segment's file by going from header to header.
//!
//! The walk itself is pure: it requests a block of the file, and the caller reads it. Both the data
//! path, which must not block, and start-up code use it. It only reads headers and does not check
//! CRCs, since the log has checked each batch when it was appended.

use crate::disk;
use protocol::batch::{BatchError, BatchHeader, LOG_OVERHEAD, MAGIC_AT};
use protocol::ids::{LeaderEpoch, Offset, Position, TimestampMs};
use std::io;
use std::ops::Range;

/// Size of a block: the usual distance between two index entries.
pub(crate) const BLOCK_BYTES: usize = 4096;

/// A batch's position in a segment, and properties from its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchLocation {
    pub(crate) position: Position,
    pub(crate) bytes: u32,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp: TimestampMs,
    pub(crate) leader_epoch: LeaderEpoch,
    /// The whole header; `None` for formats 0 and 1.
    pub(crate) header: Option<BatchHeader>,
}

impl BatchLocation {
    /// Parses a header. In formats 0 and 1 this is one message, perhaps a compressed set whose
    /// offset is that of its last record.
    pub(crate) fn parse(header: &[u8], position: Position) -> Result<Self, BatchError> {
        match BatchHeader::parse(header) {
            Ok(h) => Ok(Self {
                position,
                bytes: h.size() as u32,
                last_offset: h.last_offset(),
                max_timestamp: h.max_timestamp,
                leader_epoch: h.leader_epoch,
                header: Some(h),
            }),
            Err(BatchError::OtherMagic(magic @ (0 | 1))) => {
                Self::parse_legacy(header, position, magic)
            }
            Err(error) => Err(error),
        }
    }

    fn parse_legacy(header: &[u8], position: Position, magic: i8) -> Result<Self, BatchError> {
        const TIMESTAMP_AT: usize = MAGIC_AT + 2;
        const OLD_LENGTH_MIN: i32 = 14;
        let length = i32::from_be_bytes(header[8..12].try_into().expect("four bytes"));
        if length < OLD_LENGTH_MIN {
            return Err(BatchError::InvalidLength(length));
        }
        let i64_at = |at: usize| -> Result<i64, BatchError> {
            let bytes = header.get(at..at + 8).ok_or(BatchError::Truncated {
                needed: at + 8,
                available: header.len(),
            })?;
            Ok(i64::from_be_bytes(bytes.try_into().expect("eight bytes")))
        };
        let max_timestamp = match magic {
            1 => TimestampMs(i64_at(TIMESTAMP_AT)?),
            _ => TimestampMs::NONE,
        };
        Ok(Self {
            position,
            bytes: length as u32 + LOG_OVERHEAD as u32,
            last_offset: Offset(i64_at(0)?),
            max_timestamp,
            leader_epoch: LeaderEpoch::NONE,
            header: None,
        })
    }

    /// Position of the next batch.
    pub(crate) fn end(&self) -> Position {
        self.position + self.bytes
    }
}

/// A walk over the batches of a part of a segment's file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchHeaderWalk {
    next: Position,
    end: Position,
}

impl BatchHeaderWalk {
    /// A walk from the beginning of a batch to `end`, which is the end of a batch.
    pub(crate) fn new(Range { start, end }: Range<Position>) -> Self {
        Self { next: start, end }
    }

    /// The position and size of the block that it needs next; `None` at its end.
    pub(crate) fn next_block(&self) -> Option<(u64, usize)> {
        let bytes = || BLOCK_BYTES.min((self.end - self.next) as usize);
        (self.next < self.end).then(|| (self.next.0.into(), bytes()))
    }

    /// Processes that block up to the first batch that `wanted` accepts.
    pub(crate) fn scan_block(
        &mut self,
        block: &[u8],
        mut wanted: impl FnMut(&BatchLocation) -> bool,
    ) -> io::Result<Option<BatchLocation>> {
        let block_at = self.next;
        let block_end = block_at + block.len() as u32;
        while self.next < self.end {
            let header = match self.next < block_end {
                true => &block[(self.next - block_at) as usize..],
                false => &[],
            };
            let batch = match BatchLocation::parse(header, self.next) {
                Ok(batch) => batch,
                Err(BatchError::Truncated { .. }) if self.next > block_at => break,
                Err(error) => return Err(damaged(self.next, &error)),
            };
            // The CRC does not cover base offsets.
            if batch.last_offset < Offset::ZERO || batch.last_offset.0 == i64::MAX {
                return Err(damaged(self.next, &"the offset is out of range"));
            }
            if batch.bytes > self.end - self.next {
                let what = "the batch extends beyond the end of the segment";
                return Err(damaged(self.next, &what));
            }
            if wanted(&batch) {
                return Ok(Some(batch));
            }
            self.next = batch.end();
        }
        Ok(None)
    }
}

fn damaged(position: Position, what: &dyn std::fmt::Display) -> io::Error {
    let text = format!("invalid batch at position {position}: {what}");
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Walks to the first batch that `wanted` accepts, with blocking reads.
pub(crate) fn find_blocking(
    file: impl std::os::fd::AsFd,
    positions: Range<Position>,
    mut wanted: impl FnMut(&BatchLocation) -> bool,
) -> io::Result<Option<BatchLocation>> {
    let (mut walk, mut block) = (BatchHeaderWalk::new(positions), [0; BLOCK_BYTES]);
    while let Some((position, bytes)) = walk.next_block() {
        disk::read_exact_at(&file, &mut block[..bytes], position)?;
        let found = walk.scan_block(&block[..bytes], &mut wanted);
        if let Some(batch) = found.map_err(|what| disk::invalid(&file, what))? {
            return Ok(Some(batch));
        }
    }
    Ok(None)
}
