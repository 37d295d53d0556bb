//! Reads the batches in a part of a segment, past damage. Several threads can read parts of one file.
//!
//! Only CRCs are checked, and offsets are returned as they are stored.

use super::frames::{Batch, Cause, Frames};
use super::window::Window;
use super::{Finding, Kind};
use protocol::batch::{BATCH_OVERHEAD, BatchHeader};
use protocol::ids::Offset;
use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

/// A larger batch is read twice, since memory for it is taken only after its CRC has confirmed its length.
const TRUSTED_BYTES_MAX: usize = 16 << 20;

/// What follows a range, which decides whether invalid bytes at its end are damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeEnd {
    /// Another batch.
    Batch,
    /// The end of a file, which may be padded with zeroes.
    Segment,
    /// The end of the last file, whose last batch may also be incomplete.
    Log,
}

/// An open part of a segment.
#[derive(Debug)]
pub struct BatchRange<'a> {
    path: &'a Path,
    frames: Frames,
    end: RangeEnd,
    /// The batch whose wrong field was just reported.
    mended: Option<Batch>,
}

/// A batch with its bytes, or damage.
type Entry<'a> = Result<(Batch, Cow<'a, [u8]>), Finding>;

impl<'a> BatchRange<'a> {
    /// `bytes` begin with a batch. `path` names the file in findings, and `offsets` are those that it can have.
    pub fn new(
        path: &'a Path,
        file: File,
        (bytes, end): (Range<u64>, RangeEnd),
        offsets: Range<Offset>,
    ) -> io::Result<Self> {
        let mut window = Window::new(file)?;
        window.end = window.end.min(bytes.end);
        let mut frames = Frames::new(window, offsets);
        frames.position = bytes.start;
        Ok(Self {
            path,
            frames,
            end,
            mended: None,
        })
    }

    /// `None` at the end.
    pub fn read(&mut self) -> io::Result<Option<Entry<'_>>> {
        if let Some(batch) = self.mended.take() {
            return Ok(Some(Ok((batch, self.frames.bytes_of(&batch)?.into()))));
        }
        let (position, window) = (self.frames.position, &mut self.frames.window);
        if position < window.end
            && let Ok(header) = BatchHeader::parse(window.read(position, BATCH_OVERHEAD)?)
            && header.size() <= TRUSTED_BYTES_MAX
        {
            window.read(position, header.size())?;
        }
        let invalid = match self.frames.next()? {
            None => return Ok(None),
            Some(Ok(
                batch @ Batch {
                    wrong_field: Some(field),
                    ..
                },
            )) => {
                self.mended = Some(batch);
                let cause = batch.describe_wrong(field);
                return Ok(Some(Err(Finding {
                    bytes: batch.bytes(),
                    ..Finding::new(Kind::Header, self.path.to_owned(), cause)
                })));
            }
            Some(Ok(batch)) => {
                let size = batch.header.size();
                let bytes = &self.frames.window.read(batch.position, size)?[..size];
                return Ok(Some(Ok((batch, bytes.into()))));
            }
            Some(Err(invalid)) => invalid,
        };
        let is_last = invalid.bytes.end == self.frames.window.end;
        let kind = match (invalid.cause, self.end) {
            (Cause::Zeroes, RangeEnd::Segment | RangeEnd::Log) if is_last => return Ok(None),
            (Cause::Incomplete, RangeEnd::Log) if is_last => Kind::Note,
            _ => Kind::Bytes,
        };
        Ok(Some(Err(Finding {
            bytes: invalid.bytes,
            lost: invalid.claimed.unwrap_or_default(),
            ..Finding::new(kind, self.path.to_owned(), invalid.cause.to_string())
        })))
    }
}
