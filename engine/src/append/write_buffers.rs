//! The buffers of one write: batches as received, except for the header bytes that the log sets.
//!
//! Small batches are copied side by side (`copies`). Large ones are not copied except for those bytes. Must not know
//! the log.

use crate::append::copies;
use bytes::Bytes;
use smallvec::SmallVec;
use std::ops::Range;

/// Batches below this size are copied: that costs less than two separate buffers, each of which
/// holds a reference to the frame and is one more element of the vectored write.
pub(crate) const COPY_BELOW_BYTES: usize = 4096;

/// The bytes of one write, in order. A large batch has two pieces.
pub(crate) type Pieces = SmallVec<[Bytes; 2]>;

/// Collects the buffers of one write. A thread has one of these at a time.
#[derive(Debug, Default)]
pub(crate) struct LogWriteBuffers {
    /// Readers get these pieces too, so large batches are copied as well.
    pub(crate) is_for_tail: bool,
    /// The same for pending bytes, which would otherwise keep whole frames in memory.
    pub(crate) is_for_journal: bool,
    pieces: Pieces,
}

impl LogWriteBuffers {
    /// Adds the batches at `place` in a frame, with their first `head.len()` bytes replaced by `head`.
    pub(crate) fn add(&mut self, head: &[u8], frame: &Bytes, place: Range<usize>) {
        let body = place.start + head.len()..place.end;
        if self.is_for_tail || self.is_for_journal || place.len() < COPY_BELOW_BYTES {
            return self.push(copies::add([head, &frame[body]]));
        }
        self.push(copies::add([head, &[]]));
        self.push(copies::take());
        self.pieces.push(frame.slice(body));
    }

    /// Returns the buffers in order.
    pub(crate) fn finish(mut self) -> Pieces {
        self.push(copies::take());
        self.pieces
    }

    fn push(&mut self, copy: Option<Bytes>) {
        if let Some(copy) = copy {
            self.pieces.push(copy);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_batches_are_copied_together_and_large_ones_are_not() {
        let frame: Bytes = (0..20_000u32).map(|n| n as u8).collect();
        let mut buffers = LogWriteBuffers::default();
        let mut expected = Vec::new();
        for place in [0..100, 100..300, 300..10_000, 10_000..10_050] {
            buffers.add(&[7; 17], &frame, place.clone());
            expected.extend([&[7; 17], &frame[place.start + 17..place.end]].concat());
        }
        let pieces = buffers.finish();
        assert_eq!(pieces.concat(), expected);
        assert_eq!(
            Vec::from_iter(pieces.iter().map(Bytes::len)),
            [317, 9683, 50]
        );
        assert_eq!(pieces[1].as_ptr(), frame[317..].as_ptr());
    }
}
