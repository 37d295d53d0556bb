//! Reads a segment past damage, and decides which batches are at their offsets.
//!
//! Invariant: the returned batches have increasing offsets within the segment's range.
//!
//! Example: the batches have the offsets 0, 1, 66, 3 and 4. The third fills the gap exactly, so it is returned with
//! offset 2. In a compacted log with 0, 66, 5 and 7, its offset is unknown; it is dropped, since two others contradict it.

use super::frames::{Batch, Cause, Frame, Frames, Invalid};
use super::layout::Segment;
use super::listed::Listed;
use super::window::Window;
use super::{Finding, Kind, Progress};
use crate::disk;
use protocol::ids::Offset;
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;

/// The frames that a batch after damage is compared with.
const LOOK_AHEAD: usize = 1024;
const PROGRESS_BYTES: u64 = 256 << 10;

/// What a segment has next.
#[derive(Debug)]
pub enum Event {
    /// Intact records.
    Batch(Batch),
    /// Offsets without a batch and without invalid bytes, as compaction leaves them.
    Gap(Range<Offset>),
    /// Damage, or a note.
    Finding(Box<Finding>),
}

/// An open segment.
#[derive(Debug)]
pub struct Reader<'a> {
    segment: &'a Segment,
    frames: Frames,
    listed: Listed,
    ahead: VecDeque<Frame>,
    events: VecDeque<Event>,
    /// The offset after the last returned batch, and its CRC.
    expected: Offset,
    last_crc: Option<u32>,
    has_gaps: bool,
    has_noted_gap: bool,
    has_ended: bool,
    unreported_bytes: u64,
}

impl<'a> Reader<'a> {
    /// Opens the segment's file.
    pub fn new(segment: &'a Segment) -> io::Result<Self> {
        let file = segment.bytes.map(|_| disk::open_to_read(&segment.path));
        Self::of_file(segment, file.transpose()?)
    }

    pub(super) fn of_file(segment: &'a Segment, file: Option<File>) -> io::Result<Self> {
        let window = file.map(Window::new).transpose()?.unwrap_or_default();
        Ok(Self {
            segment,
            frames: Frames::new(window, segment.offsets()),
            listed: Listed::of(segment)?,
            ahead: VecDeque::new(),
            events: VecDeque::new(),
            expected: segment.base,
            last_crc: None,
            has_gaps: segment.is_compacted,
            has_noted_gap: false,
            has_ended: false,
            unreported_bytes: 0,
        })
    }

    /// `None` at the end.
    #[inline]
    pub fn read(&mut self, progress: Progress<'_>) -> io::Result<Option<Event>> {
        let mut damage: Option<Invalid> = None;
        while self.events.is_empty() && !self.has_ended {
            let invalid = match self.next_frame(progress)? {
                None => {
                    self.end(damage.take());
                    continue;
                }
                Some(Err(invalid)) => invalid,
                Some(Ok(batch)) if damage.is_none() && self.continues(&batch) => {
                    return Ok(Some(self.accept(batch)));
                }
                Some(Ok(batch)) => match self.place(batch, damage.is_some())? {
                    Some(placed) => {
                        self.resume(placed, damage.take());
                        continue;
                    }
                    None => Invalid {
                        bytes: batch.bytes(),
                        cause: if batch.header.base_offset == self.expected && !self.fits(&batch) {
                            Cause::Overlap
                        } else {
                            Cause::Misplaced
                        },
                        claimed: None,
                    },
                },
            };
            let end = invalid.bytes.end;
            damage.get_or_insert(invalid).bytes.end = end;
        }
        Ok(self.events.pop_front())
    }

    /// The bytes of a batch of this segment, with its header as it should be.
    pub fn bytes_of(&mut self, batch: &Batch) -> io::Result<Vec<u8>> {
        self.frames.bytes_of(batch)
    }

    /// Like [`Self::read`], without gaps and findings.
    pub(crate) fn next_batch(&mut self, progress: Progress<'_>) -> io::Result<Option<Batch>> {
        while let Some(event) = self.read(progress)? {
            if let Event::Batch(batch) = event {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    #[inline]
    fn next_frame(&mut self, progress: Progress<'_>) -> io::Result<Option<Frame>> {
        let frame = match self.ahead.pop_front() {
            None => self.read_frame()?,
            frame => frame,
        };
        self.unreported_bytes += match &frame {
            Some(Ok(batch)) => batch.header.size() as u64,
            Some(Err(invalid)) => invalid.bytes.end - invalid.bytes.start,
            None => 0,
        };
        if frame.is_none() || self.unreported_bytes >= PROGRESS_BYTES {
            progress(std::mem::take(&mut self.unreported_bytes));
        }
        Ok(frame)
    }

    #[inline]
    fn read_frame(&mut self) -> io::Result<Option<Frame>> {
        let mut frame = self.frames.next()?;
        if let Some(Ok(batch)) = &mut frame {
            self.listed.correct(batch);
        }
        Ok(frame)
    }

    fn continues(&self, batch: &Batch) -> bool {
        batch.header.base_offset == self.expected && batch.wrong_field.is_none() && self.fits(batch)
    }

    fn fits(&self, batch: &Batch) -> bool {
        let free = self.expected..self.segment.offsets().end;
        free.contains(&batch.header.base_offset) && free.contains(&batch.header.last_offset())
    }

    fn accept(&mut self, batch: Batch) -> Event {
        (self.expected, self.last_crc) = (batch.header.next_offset(), Some(batch.header.crc));
        Event::Batch(batch)
    }

    /// Returns the batch with its true offset, or `None` if it does not belong here.
    fn place(&mut self, batch: Batch, follows_damage: bool) -> io::Result<Option<Batch>> {
        while self.ahead.len() < if follows_damage { LOOK_AHEAD } else { 2 }
            && let Some(frame) = self.read_frame()?
        {
            self.ahead.push_back(frame);
        }
        let next = self.offset_ahead(0);
        let mut moved = batch;
        moved.header.base_offset = self.expected;
        if !follows_damage
            && next == Some(moved.header.next_offset())
            && self.fits(&moved)
            && !self.is_repeated(&batch)
            && !self.listed.has(&batch)
        {
            moved.wrong_field = moved.wrong_field.or(Some("offset"));
            return Ok(Some(moved));
        }
        let skips_end =
            self.expected < self.segment.end && self.segment.end <= batch.header.base_offset;
        if skips_end && self.segment.is_closed && self.ahead.is_empty() {
            return Ok(None);
        }
        // The damage may have reached into its offset.
        let is_detached =
            follows_damage && next > Some(batch.header.next_offset()) && self.is_dense_ahead();
        Ok((self.fits(&batch) && !is_detached && !self.is_contradicted(&batch)).then_some(batch))
    }

    fn is_repeated(&self, batch: &Batch) -> bool {
        self.last_crc == Some(batch.header.crc) && batch.header.next_offset() == self.expected
    }

    /// The first offset of a later frame, or of what follows the segment.
    fn offset_ahead(&self, index: usize) -> Option<Offset> {
        match self.ahead.get(index) {
            Some(frame) => frame.as_ref().ok().map(|it| it.header.base_offset),
            None => Some(self.segment.end),
        }
    }

    fn is_dense_ahead(&self) -> bool {
        let mut pairs = self
            .ahead
            .iter()
            .take(LOOK_AHEAD - 1)
            .enumerate()
            .filter_map(|(at, it)| it.as_ref().ok().zip(self.offset_ahead(at + 1)));
        !self.has_gaps && pairs.all(|(batch, next)| batch.header.next_offset() == next)
    }

    /// Whether keeping this batch would drop more later ones than it saves.
    fn is_contradicted(&self, batch: &Batch) -> bool {
        let is_copy = |other: &Batch| other.header == batch.header;
        let is_below =
            |other: &Batch, end| (self.expected..end).contains(&other.header.base_offset);
        let later = self
            .ahead
            .iter()
            .enumerate()
            .filter_map(|(at, it)| Some((at, it.as_ref().ok()?)));
        let Some((at, rival)) = later
            .clone()
            .find(|(_, it)| is_below(it, batch.offsets().end) && !is_copy(it))
        else {
            return false;
        };
        let (before, after) = (
            self.ahead.range(..at).flatten(),
            self.ahead.range(at..).flatten(),
        );
        let end = before.clone().next_back().unwrap_or(batch).offsets().end;
        let is_rival_continued = self.offset_ahead(at + 1) == Some(rival.offsets().end);
        let dropped =
            after.clone().filter(|it| is_below(it, end)).count() + usize::from(is_rival_continued);
        after.clone().any(is_copy) || dropped > 1 + before.count()
    }

    fn resume(&mut self, batch: Batch, damage: Option<Invalid>) {
        let skipped = self.expected..batch.header.base_offset;
        match damage {
            Some(invalid) => self.report(
                Kind::Bytes,
                invalid.bytes,
                skipped,
                invalid.cause.to_string(),
            ),
            None if skipped.is_empty() => {}
            None => {
                self.has_gaps = true;
                self.skip(skipped);
            }
        }
        if let Some(field) = batch.wrong_field {
            let cause = batch.describe_wrong(field);
            self.report(Kind::Header, batch.bytes(), Range::default(), cause);
        }
        let event = self.accept(batch);
        self.events.push_back(event);
    }

    fn end(&mut self, damage: Option<Invalid>) {
        self.has_ended = true;
        let segment = self.segment;
        let missing = self.expected..segment.end.max(self.expected);
        let is_complete = self.expected >= segment.end;
        match damage {
            Some(Invalid {
                cause: Cause::Zeroes,
                ..
            }) if is_complete && !segment.is_closed => {}
            Some(Invalid {
                cause: Cause::Incomplete,
                bytes,
                ..
            }) if is_complete && segment.may_be_written => {
                self.report(
                    Kind::Note,
                    bytes,
                    Range::default(),
                    "the last batch is being written, or was at a crash",
                );
            }
            Some(invalid) => {
                let claimed = invalid
                    .claimed
                    .filter(|it| it.start == self.expected && segment.next.is_none());
                let end = claimed.map_or(self.expected, |it| it.end).max(segment.end);
                self.report(
                    if invalid.cause == Cause::Overlap {
                        Kind::Overlap
                    } else {
                        Kind::Bytes
                    },
                    invalid.bytes,
                    self.expected..end,
                    invalid.cause.to_string(),
                );
            }
            None if segment.bytes.is_none() => self.report(
                Kind::Missing,
                0..0,
                missing,
                "the file is missing, but not its index",
            ),
            None if missing.is_empty() => {}
            None if segment.next.is_some() => self.skip(missing),
            None => self.report(
                Kind::Missing,
                0..0,
                missing,
                "the log ends before its checkpoint or its last snapshot",
            ),
        }
    }

    fn skip(&mut self, offsets: Range<Offset>) {
        const MISSING: &str = "batches that the last compaction has kept are missing";
        if self.listed.has_any(&offsets) {
            if !self.segment.may_be_rewritten {
                return self.report(Kind::Missing, 0..0, offsets, MISSING);
            }
            if !std::mem::replace(&mut self.has_noted_gap, true) {
                let cause = format!(
                    "{MISSING} from offset {} on, unless Kafka was compacting this log",
                    offsets.start
                );
                self.report(Kind::Note, 0..0, Range::default(), cause);
            }
        }
        self.events.push_back(Event::Gap(offsets));
    }

    fn report(
        &mut self,
        kind: Kind,
        bytes: Range<u64>,
        lost: Range<Offset>,
        cause: impl Into<String>,
    ) {
        let finding = Finding {
            bytes,
            lost,
            ..Finding::new(kind, self.segment.path.clone(), cause)
        };
        self.events.push_back(Event::Finding(Box::new(finding)));
    }
}
