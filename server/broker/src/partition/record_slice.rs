//! The batches that a read returns: a part of a log's tail in memory, of a segment's file, or of a buffer. None is copied
//! before it is sent.

use std::io;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use engine::{LogSlice, SliceBatch, TailSlice};
use protocol::ids::Offset;
use ring::net::Piece;

#[derive(Debug, Clone)]
pub enum RecordSlice {
    Tail(TailSlice),
    File(LogSlice),
    /// From the store, or converted for an old client. Counts for a memory limit until it is dropped.
    Buffer(Bytes),
}

impl RecordSlice {
    /// Keeps only these bytes.
    pub fn narrow(&mut self, kept: Range<u32>) {
        match self {
            Self::Tail(slice) => slice.narrow(kept),
            Self::File(slice) => {
                slice.position += u64::from(kept.start);
                slice.len = kept.end - kept.start;
            }
            Self::Buffer(bytes) => *bytes = bytes.slice(kept.start as usize..kept.end as usize),
        }
    }

    pub fn len(&self) -> u32 {
        match self {
            Self::Tail(slice) => slice.len(),
            Self::File(slice) => slice.len,
            Self::Buffer(bytes) => bytes.len() as u32,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The size of the first batch of a slice that was not narrowed.
    pub fn first_batch_bytes(&self) -> u32 {
        match self {
            Self::Tail(slice) => slice.first_batch_bytes,
            Self::File(slice) => slice.first_batch_bytes,
            Self::Buffer(bytes) => SliceBatch::all(bytes).next().map_or(0, |it| it.bytes.end),
        }
    }

    /// The bytes from its start up to `upper_bound`; `None` if they continue in later segments.
    pub fn available_bytes(&self, upper_bound: Offset) -> Option<u32> {
        match self {
            Self::Tail(slice) => Some(slice.available_bytes),
            Self::File(slice) if slice.segment_end >= upper_bound => Some(slice.available_bytes),
            Self::File(_) | Self::Buffer(_) => None,
        }
    }

    /// The number of offsets in a slice that begins with `readable`. If it ends before that or its segment does, the
    /// number is estimated from its share of the bytes, so that no file is read.
    pub fn records(&self, readable: Range<Offset>) -> f64 {
        let (end, bytes) = match self {
            Self::Tail(slice) => (readable.end, slice.available_bytes),
            Self::File(slice) => (readable.end.min(slice.segment_end), slice.available_bytes),
            Self::Buffer(bytes) => {
                let last = SliceBatch::all(bytes).last();
                let end = last.map_or(readable.start, |it| Offset(it.last_offset.0 + 1));
                (end, self.len())
            }
        };
        let share = f64::from(self.len()) / f64::from(bytes.max(self.len()).max(1));
        (end - readable.start).max(0) as f64 * share
    }

    /// See [`LogSlice::visit_batches`].
    pub async fn visit_batches(
        &self,
        visit: impl FnMut(SliceBatch) -> ControlFlow<()>,
    ) -> io::Result<()> {
        match self {
            Self::Tail(slice) => _ = slice.batches().try_for_each(visit),
            Self::File(slice) if slice.len < slice.first_batch_bytes.max(1) => {}
            Self::File(slice) => slice.visit_batches(visit).await?,
            Self::Buffer(bytes) => _ = SliceBatch::all(bytes).try_for_each(visit),
        }
        Ok(())
    }

    pub async fn into_bytes(self) -> io::Result<Bytes> {
        match self {
            Self::Tail(slice) => Ok(Vec::from_iter(slice.into_pieces()).concat().into()),
            Self::File(slice) => Ok(slice.bytes().await?.freeze()),
            Self::Buffer(bytes) => Ok(bytes),
        }
    }

    /// Adds it to what is sent.
    pub fn send(self, pieces: &mut Vec<Piece>) {
        match self {
            Self::Tail(slice) => slice
                .into_pieces()
                .for_each(|it| pieces.push(Piece::Bytes(it))),
            Self::File(slice) => pieces.push(Piece::File {
                file: slice.file,
                position: slice.position,
                len: slice.len,
            }),
            Self::Buffer(bytes) => pieces.push(Piece::Bytes(bytes)),
        }
    }
}
