//! Cuts the segments of a log into pieces that begin with a batch, and leaves out those outside the bounds.
//!
//! The cuts come from the offset index. The newest batches of a running node are not in that file yet, so after
//! its last entry the cuts come from the lengths of the batches. An index has no checksum: a position counts only
//! if a fitting header is there, and otherwise more is read.

use std::fs::File;
use std::io;
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use engine::verify::{Batch, BatchRange, Finding, RangeEnd};
use protocol::batch::{BATCH_OVERHEAD, BatchHeader};
use protocol::ids::Offset;

use crate::{Bounds, Log, Segment, SegmentFiles, Skipping};

/// A search by offset or time reads a few pieces too many.
const PIECES_OF_LOG: u64 = 1024;
const PIECE_BYTES_MIN: u64 = 64 << 10;
const PIECE_BYTES_MAX: u64 = 2 << 20;
/// With more batches in a piece, to read their headers one by one takes longer than to read all bytes.
const HEADERS_OF_PIECE_MAX: usize = 512;

/// Whole batches of one segment.
pub struct Piece<'a> {
    pub segment: &'a Segment,
    /// The bytes of the log before the segment.
    pub bytes_before: u64,
    pub bytes: Range<u64>,
    end: RangeEnd,
    files: Arc<SegmentFiles>,
}

/// The pieces of a log, in its order.
pub struct Pieces<'a> {
    log: &'a Log<'a>,
    bounds: &'a Bounds,
    next_segment: usize,
    bytes_before_next: u64,
    cutter: Option<Cutter<'a>>,
}

/// Finds the cuts of one segment.
struct Cutter<'a> {
    segment: &'a Segment,
    files: Arc<SegmentFiles>,
    file_bytes: u64,
    piece_bytes: u64,
    /// The entries of the offset index after `start`, and how many of them make a piece.
    entries: Range<u64>,
    stride: u64,
    /// The time index ends before the bounds, so only the headers of all batches can exclude more.
    prefers_lengths: bool,
    start: Cut,
}

#[derive(Clone, Copy)]
struct Cut {
    position: u64,
    /// `None` at the end of the file, and where no batch of format 2 begins.
    header: Option<BatchHeader>,
    /// The largest timestamp since the previous cut, if all headers were read.
    max_time_before: Option<i64>,
}

/// The number of threads that have work in a log.
pub fn useful_threads(log: &Log<'_>) -> usize {
    (log.bytes() / PIECE_BYTES_MIN) as usize + 1
}

impl Piece<'_> {
    /// Calls `each` for the batches with their bytes, and for the damage between them.
    pub fn read(
        &self,
        mut each: impl FnMut(Result<(&Batch, &[u8]), Finding>) -> ControlFlow<()>,
    ) -> io::Result<ControlFlow<()>> {
        let (segment, bytes) = (self.segment, (self.bytes.clone(), self.end));
        let failed = |error| segment.failed(error);
        // An index cannot hold an offset that is further from the base.
        let limit = segment.offsets.start.saturating_add(1 << 31);
        let limit = if segment.base < 0 { i64::MAX } else { limit };
        let offsets = Offset(segment.base.max(0))..Offset(limit);
        let file = self.files.log.try_clone().map_err(failed)?;
        let mut range = BatchRange::new(&segment.path, file, bytes, offsets).map_err(failed)?;
        while let Some(entry) = range.read().map_err(failed)? {
            let flow = match entry {
                Ok((it, _)) if !self.files.kept.contains(&it.header.last_offset().0) => continue,
                Ok((batch, bytes)) => each(Ok((&batch, &bytes))),
                Err(finding) => each(Err(finding)),
            };
            if flow.is_break() {
                return Ok(flow);
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

impl<'a> Pieces<'a> {
    pub fn new(log: &'a Log<'a>, bounds: &'a Bounds) -> Self {
        Self {
            log,
            bounds,
            next_segment: 0,
            bytes_before_next: 0,
            cutter: None,
        }
    }

    fn open(&self, index: usize) -> io::Result<Option<Cutter<'a>>> {
        let (segment, bounds) = (&self.log.segments[index], self.bounds);
        let is_outside = segment.offsets.end <= *bounds.offsets.start()
            || segment.offsets.start > *bounds.offsets.end();
        if is_outside && bounds.skipping != Skipping::Nothing {
            return Ok(None);
        }
        let piece_bytes =
            (self.log.bytes() / PIECES_OF_LOG).clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
        let files = (self.log.open)(index, bounds)?;
        let cutter = files.map(|it| Cutter::new(segment, it, piece_bytes, bounds));
        cutter.transpose()
    }

    /// The next piece of the open segment that may have records within the bounds.
    fn cut(&mut self) -> Option<Piece<'a>> {
        let (cutter, bounds) = (self.cutter.as_mut()?, self.bounds);
        while cutter.start.position < cutter.file_bytes {
            let (start, end) = (cutter.start, cutter.next_cut());
            cutter.start = end;
            let is_last = end.position == cutter.file_bytes;
            if bounds.skipping != Skipping::Nothing {
                // No CRC covers an offset. Those at the other cuts are confirmed by the index or their neighbour.
                let offset =
                    |cut: &Cut| Some(cut.header.filter(|_| cut.position > 0)?.base_offset.0);
                if offset(&start).is_some_and(|it| it > *bounds.offsets.end()) {
                    return None;
                }
                if offset(&end).is_some_and(|it| it <= *bounds.offsets.start())
                    || (end.max_time_before).is_some_and(|it| it < *bounds.times.start())
                {
                    continue;
                }
            }
            return Some(Piece {
                segment: cutter.segment,
                bytes_before: self.bytes_before_next - cutter.segment.bytes,
                bytes: start.position..end.position,
                end: match (is_last, self.next_segment == self.log.segments.len()) {
                    (false, _) => RangeEnd::Batch,
                    (true, false) => RangeEnd::Segment,
                    (true, true) => RangeEnd::Log,
                },
                files: cutter.files.clone(),
            });
        }
        None
    }
}

impl<'a> Iterator for Pieces<'a> {
    type Item = io::Result<Piece<'a>>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(piece) = self.cut() {
                return Some(Ok(piece));
            }
            self.cutter = None;
            let (index, segment) = (self.next_segment, self.log.segments.get(self.next_segment)?);
            self.next_segment += 1;
            self.bytes_before_next += segment.bytes;
            match self.open(index) {
                Ok(cutter) => self.cutter = cutter,
                Err(error) => {
                    self.next_segment = self.log.segments.len();
                    return Some(Err(segment.failed(error)));
                }
            }
        }
    }
}

impl<'a> Cutter<'a> {
    fn new(
        segment: &'a Segment,
        files: Arc<SegmentFiles>,
        piece_bytes: u64,
        bounds: &Bounds,
    ) -> io::Result<Self> {
        let file_bytes = files.log.metadata()?.len();
        let entries = count_while::<8>(&files.offset_index, |_| true);
        let mut cutter = Self {
            start: Cut::at(&files.log, 0),
            segment,
            files,
            file_bytes,
            piece_bytes,
            entries: 0..entries,
            stride: (entries.saturating_mul(piece_bytes) / file_bytes.max(1)).max(1),
            prefers_lengths: false,
        };
        if bounds.skipping != Skipping::Nothing {
            cutter.skip_to(bounds);
        }
        Ok(cutter)
    }

    /// Moves the start to the last indexed batch before which all records are outside the bounds.
    fn skip_to(&mut self, bounds: &Bounds) {
        let (first_offset, first_time) = (*bounds.offsets.start(), *bounds.times.start());
        self.skip_to_offset(first_offset, |_| true);
        let index = &self.files.time_index;
        let earlier = count_while::<12>(index, |entry| {
            i64::from_be_bytes(*entry.first_chunk().expect("12 bytes")) < first_time
        });
        self.prefers_lengths = first_time > 0 && earlier == count_while::<12>(index, |_| true);
        if let Some([.., a, b, c, d]) = earlier.checked_sub(1).and_then(|at| read::<12>(index, at))
        {
            let offset = self.absolute([a, b, c, d]);
            self.skip_to_offset(offset, |header| header.max_timestamp.0 < first_time);
        }
    }

    fn skip_to_offset(&mut self, offset: i64, confirms: impl Fn(&BatchHeader) -> bool) {
        let count = count_while(&self.files.offset_index, |[a, b, c, d, ..]: [u8; 8]| {
            self.absolute([a, b, c, d]) <= offset
        });
        let cut = count.checked_sub(1).and_then(|at| self.indexed_cut(at));
        if let Some(cut) = cut.filter(|it| it.header.as_ref().is_some_and(&confirms)) {
            (self.start, self.entries.start) = (cut, count);
        }
    }

    fn next_cut(&mut self) -> Cut {
        if self.prefers_lengths
            && let Some(cut) = self.cut_by_lengths()
        {
            return cut;
        }
        self.prefers_lengths = false;
        while !self.entries.is_empty() {
            self.entries.start = (self.entries.start + self.stride).min(self.entries.end);
            if let Some(cut) = self.indexed_cut(self.entries.start - 1) {
                return cut;
            }
        }
        self.cut_by_lengths().unwrap_or(Cut {
            position: self.file_bytes,
            header: None,
            max_time_before: None,
        })
    }

    /// The cut at an entry of the offset index, if it is after the start and the log confirms it.
    fn indexed_cut(&self, entry: u64) -> Option<Cut> {
        let [a, b, c, d, position @ ..] = read::<8>(&self.files.offset_index, entry)?;
        let position = u64::from(u32::from_be_bytes(position));
        let cut = Cut::at(&self.files.log, position);
        // Kafka's followers and its cleaner give several batches one entry, with the offset of the last one.
        let offsets = self.segment.base..=self.absolute([a, b, c, d]);
        let is_inside = self.start.position < position && position < self.file_bytes;
        (is_inside && offsets.contains(&cut.header?.last_offset().0)).then_some(cut)
    }

    fn cut_by_lengths(&self) -> Option<Cut> {
        let (mut cut, mut max_time) = (self.start, i64::MIN);
        for _ in 0..HEADERS_OF_PIECE_MAX {
            let header = cut.header?;
            max_time = max_time.max(header.max_timestamp.0);
            cut = Cut::at(&self.files.log, cut.position + header.size() as u64);
            if cut.position >= self.file_bytes || cut.header?.base_offset != header.next_offset() {
                return None;
            }
            if cut.position - self.start.position >= self.piece_bytes {
                cut.max_time_before = Some(max_time);
                return Some(cut);
            }
        }
        None
    }

    fn absolute(&self, relative_offset: [u8; 4]) -> i64 {
        (self.segment.base).saturating_add(u32::from_be_bytes(relative_offset).into())
    }
}

impl Cut {
    /// An error is not returned here, but when the piece is read.
    fn at(log: &File, position: u64) -> Cut {
        let mut bytes = [0; BATCH_OVERHEAD];
        let read = log.read_exact_at(&mut bytes, position).ok();
        Cut {
            position,
            header: read.and_then(|()| BatchHeader::parse(&bytes).ok()),
            max_time_before: None,
        }
    }
}

/// The number of entries at the start of an index that satisfy `holds`. The unused ones at its end are zeroes.
fn count_while<const BYTES: usize>(
    index: &Option<File>,
    holds: impl Fn([u8; BYTES]) -> bool,
) -> u64 {
    let metadata = index.as_ref().and_then(|it| it.metadata().ok());
    let (mut low, mut high) = (0, metadata.map_or(0, |it| it.len() / BYTES as u64));
    while low < high {
        let middle = low.midpoint(high);
        match read(index, middle).is_some_and(|entry| entry != [0; BYTES] && holds(entry)) {
            true => low = middle + 1,
            false => high = middle,
        }
    }
    low
}

fn read<const BYTES: usize>(index: &Option<File>, entry: u64) -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    let read = (index.as_ref()?).read_exact_at(&mut bytes, entry * BYTES as u64);
    read.ok().map(|()| bytes)
}
