//! The result of a read: a part of a segment's file, to be sent without copying.

use crate::disk;
use protocol::ids::Offset;
use ring::buffer::PooledBuffer;
use ring::file::File;
use std::io;

/// Consecutive batches in a file. The file stays readable even if the segment is deleted.
#[derive(Clone, Debug)]
pub struct LogSlice {
    /// The segment's file.
    pub file: File,
    /// Position of the first batch.
    pub position: u64,
    /// Number of bytes; 0 if there is nothing to read.
    pub len: u32,
    /// Size of the first batch; may exceed `len`.
    pub first_batch_bytes: u32,
    /// Number of bytes that the segment has for this reader without a size limit.
    pub available_bytes: u32,
    /// Base offset of the next segment: all records in the slice have lower offsets.
    pub segment_end: Offset,
}

impl LogSlice {
    pub(crate) fn empty(file: File) -> Self {
        Self {
            file,
            position: 0,
            len: 0,
            first_batch_bytes: 0,
            available_bytes: 0,
            segment_end: Offset(0),
        }
    }

    /// Whether there is nothing to read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Reads the bytes, for callers that need the records.
    pub async fn bytes(&self) -> io::Result<PooledBuffer> {
        disk::read_async(&self.file, self.len as usize, self.position).await
    }
}
