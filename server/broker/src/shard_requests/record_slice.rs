//! The batches that a read returns: a part of a local segment's file, or of a buffer from the store. Neither is copied
//! before it is sent.

use std::io;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use engine::{LogSlice, SliceBatch};
use protocol::ids::Offset;
use ring::net::BytesOrFileSliceToSend;

#[derive(Debug, Clone)]
pub enum RecordSlice {
    Local(LogSlice),
    /// Counts for the store's memory limit until it is dropped.
    Remote(Bytes),
}

impl RecordSlice {
    /// Keeps only these bytes.
    pub fn narrow(&mut self, kept: Range<u32>) {
        match self {
            Self::Local(slice) => {
                slice.position += u64::from(kept.start);
                slice.len = kept.end - kept.start;
            }
            Self::Remote(bytes) => *bytes = bytes.slice(kept.start as usize..kept.end as usize),
        }
    }

    pub fn len(&self) -> u32 {
        match self {
            Self::Local(slice) => slice.len,
            Self::Remote(bytes) => bytes.len() as u32,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The size of the first batch of a slice that was not narrowed.
    pub fn first_batch_bytes(&self) -> u32 {
        match self {
            Self::Local(slice) => slice.first_batch_bytes,
            Self::Remote(bytes) => SliceBatch::all(bytes).next().map_or(0, |it| it.bytes.end),
        }
    }

    /// The bytes from its start up to `upper_bound`; `None` if they continue in later segments.
    pub fn available_bytes(&self, upper_bound: Offset) -> Option<u32> {
        match self {
            Self::Local(slice) if slice.segment_end >= upper_bound => Some(slice.available_bytes),
            Self::Local(_) | Self::Remote(_) => None,
        }
    }

    /// See [`LogSlice::visit_batches`].
    pub async fn visit_batches(
        &self,
        copy: Option<&[u8]>,
        visit: impl FnMut(SliceBatch) -> ControlFlow<()>,
    ) -> io::Result<()> {
        match self {
            Self::Local(slice) if slice.len < slice.first_batch_bytes.max(1) => {}
            Self::Local(slice) => slice.visit_batches(copy, visit).await?,
            Self::Remote(bytes) => _ = SliceBatch::all(bytes).try_for_each(visit),
        }
        Ok(())
    }

    pub async fn into_bytes(self) -> io::Result<Bytes> {
        match self {
            Self::Local(slice) => Ok(slice.bytes().await?.freeze()),
            Self::Remote(bytes) => Ok(bytes),
        }
    }

    pub fn into_piece(self) -> BytesOrFileSliceToSend {
        match self {
            Self::Local(slice) => BytesOrFileSliceToSend::File {
                file: slice.file,
                position: slice.position,
                len: slice.len,
            },
            Self::Remote(bytes) => BytesOrFileSliceToSend::Bytes(bytes),
        }
    }
}
