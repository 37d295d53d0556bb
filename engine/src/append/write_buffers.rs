//! The buffers of one write: batches as received, except for the header bytes that the log sets.
//!
//! Large batches are not copied except for those bytes. Small ones are copied side by side into one
//! buffer. Must not know the log.

use bytes::Bytes;
use protocol::batch::RECORDS_AT;
use ring::buffer::PooledBuffer;
use std::ops::Range;

/// Batches below this size are copied: that costs less than two separate buffers, each of which
/// holds a reference to the frame and is one more element of the vectored write.
const COPY_BELOW_BYTES: usize = 4096;

/// Collects the buffers of one write.
#[derive(Debug)]
pub(crate) struct LogWriteBuffers {
    copies: PooledBuffer,
    cuts: Vec<LogWriteBufferChunk>,
}

#[derive(Debug)]
enum LogWriteBufferChunk {
    /// This many of the copied bytes.
    Copied(usize),
    /// A part of the client's frame.
    Kept(Bytes),
}

/// Approximate number of bytes copied for a batch of this size.
pub(crate) fn copied_bytes(batch_bytes: usize) -> usize {
    match batch_bytes {
        small @ ..COPY_BELOW_BYTES => small,
        _ => RECORDS_AT,
    }
}

impl LogWriteBuffers {
    /// An empty list with capacity for `copied_bytes` copied bytes.
    pub(crate) fn with_capacity(copied_bytes: usize) -> Self {
        Self {
            copies: PooledBuffer::with_capacity(copied_bytes),
            cuts: Vec::new(),
        }
    }

    /// Adds the batch at `place` in a frame, with its first `head.len()` bytes replaced by `head`.
    pub(crate) fn batch(&mut self, head: &[u8], frame: &Bytes, place: Range<usize>) {
        let body = place.start + head.len()..place.end;
        self.copies.extend_from_slice(head);
        if place.len() < COPY_BELOW_BYTES {
            self.copies.extend_from_slice(&frame[body]);
            self.copied(place.len());
        } else {
            self.copied(head.len());
            self.cuts.push(LogWriteBufferChunk::Kept(frame.slice(body)));
        }
    }

    /// Adds batches that are stored as they are.
    pub(crate) fn unchanged(&mut self, batches: Bytes) {
        self.cuts.push(LogWriteBufferChunk::Kept(batches));
    }

    /// Returns the buffers in order.
    pub(crate) fn finish(self) -> Vec<Bytes> {
        let mut copies = self.copies.freeze();
        let piece = |cut| match cut {
            LogWriteBufferChunk::Copied(bytes) => copies.split_to(bytes),
            LogWriteBufferChunk::Kept(bytes) => bytes,
        };
        self.cuts.into_iter().map(piece).collect()
    }

    fn copied(&mut self, bytes: usize) {
        match self.cuts.last_mut() {
            Some(LogWriteBufferChunk::Copied(before)) => *before += bytes,
            _ => self.cuts.push(LogWriteBufferChunk::Copied(bytes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_batches_are_copied_together_and_large_ones_are_not() {
        let frame: Bytes = (0..20_000u32).map(|n| n as u8).collect();
        let places = [0..100, 100..300, 300..8_000, 8_000..8_100, 8_100..20_000];
        let mut pieces = LogWriteBuffers::with_capacity(0);
        for (head, place) in [[1; 17], [2; 17], [3; 17], [4; 17], [5; 17]]
            .iter()
            .zip(places)
        {
            pieces.batch(head, &frame, place);
        }
        pieces.unchanged(frame.slice(..10));
        let pieces = pieces.finish();
        let expected = [
            [
                &[1; 17],
                &frame[17..100],
                &[2; 17],
                &frame[117..300],
                &[3; 17],
            ]
            .concat(),
            frame[317..8_000].to_vec(),
            [&[4; 17], &frame[8_017..8_100], &[5; 17]].concat(),
            frame[8_117..].to_vec(),
            frame[..10].to_vec(),
        ];
        assert_eq!(pieces, expected);
        assert_eq!(pieces[1].as_ptr(), frame[317..].as_ptr());
    }
}
