//! Compares the batches of two replicas, whose segments may begin at different offsets.

use super::{Batch, Partition, Progress, Reader, Report, Segment, verify};
use protocol::ids::Offset;
use std::io;
use std::ops::Range;

pub(crate) const ALL_OFFSETS: Range<Offset> = Offset::ZERO..Offset(i64::MAX);

/// The result of [`compare`].
#[derive(Debug)]
pub struct Comparison {
    /// The offsets of each replica. Only those that both have are compared.
    pub offsets: [Range<Offset>; 2],
    /// The first offset at which they differ.
    pub difference: Option<(Offset, Difference)>,
    /// The first difference that compaction explains, since each replica runs it by itself.
    pub compacted_from: Option<Offset>,
}

/// How two replicas differ at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Difference {
    /// The batch is damaged or missing in the replica with this index.
    #[error("the {} replica has no intact batch there", ["first", "second"][*.0])]
    Absent(usize),
    /// Both batches are intact.
    #[error("they have different records")]
    Records,
    /// The records are the same.
    #[error("they have different leader epochs")]
    Epoch,
}

/// Reads each replica twice: it must be known first which gaps are damage.
pub fn compare(replicas: [&Partition; 2], progress: Progress<'_>) -> io::Result<Comparison> {
    let reports = [
        verify(replicas[0], progress)?,
        verify(replicas[1], progress)?,
    ];
    let offsets = [0, 1].map(|at| replicas[at].start()..end_with_lost(&reports[at]));
    let common = offsets[0].start.max(offsets[1].start)..offsets[0].end.min(offsets[1].end);
    let mut compacted_from = None;
    let difference = first_difference(replicas, ALL_OFFSETS, progress, |offset, difference| {
        let is_compaction = match difference {
            None => true,
            Some(Difference::Absent(at)) => {
                reports[at].is_compacted && !reports[at].is_lost(offset)
            }
            Some(Difference::Records | Difference::Epoch) => false,
        };
        if is_compaction && common.contains(&offset) {
            compacted_from.get_or_insert(offset);
        }
        !is_compaction && common.contains(&offset)
    })?;
    Ok(Comparison {
        offsets,
        difference,
        compacted_from,
    })
}

pub(crate) fn end_with_lost(report: &Report) -> Offset {
    report
        .lost
        .last()
        .map_or(report.end, |it| it.end.max(report.end))
}

/// The first difference that `counts`. It is called with `None` for a batch that compaction has rewritten differently.
pub(crate) fn first_difference(
    replicas: [&Partition; 2],
    within: Range<Offset>,
    progress: Progress<'_>,
    mut counts: impl FnMut(Offset, Option<Difference>) -> bool,
) -> io::Result<Option<(Offset, Difference)>> {
    let mut cursors = replicas.map(Cursor::new);
    let mut from = within.start;
    while from < within.end {
        let (offsets, difference) = match (
            cursors[0].seek(from, progress)?,
            cursors[1].seek(from, progress)?,
        ) {
            (None, None) => return Ok(None),
            (Some(a), Some(b)) if a.header == b.header => {
                from = a.offsets().end;
                continue;
            }
            (Some(a), Some(b))
                if a.offsets().start < b.offsets().end && b.offsets().start < a.offsets().end =>
            {
                (
                    a.offsets().start.max(b.offsets().start)..a.offsets().end.min(b.offsets().end),
                    difference_of(&a, &b),
                )
            }
            (Some(a), Some(b)) if b.offsets().start < a.offsets().start => {
                (b.offsets(), Some(Difference::Absent(0)))
            }
            (Some(a), _) => (a.offsets(), Some(Difference::Absent(1))),
            (None, Some(b)) => (b.offsets(), Some(Difference::Absent(0))),
        };
        if counts(offsets.start, difference) {
            return Ok(difference.map(|it| (offsets.start, it)));
        }
        from = offsets.end;
    }
    Ok(None)
}

fn difference_of(a: &Batch, b: &Batch) -> Option<Difference> {
    let origin = |it: &Batch| (it.offsets(), it.header.producer_id, it.header.base_sequence);
    let is_rewritten = a.is_compacted() || b.is_compacted();
    match origin(a) == origin(b) && (is_rewritten || a.header.crc == b.header.crc) {
        true => (a.header.leader_epoch != b.header.leader_epoch).then_some(Difference::Epoch),
        false => Some(Difference::Records),
    }
}

/// Goes forward through a partition's intact batches, without the empty ones of a repair.
pub(crate) struct Cursor<'a> {
    later: &'a [Segment],
    pub(crate) reader: Option<Reader<'a>>,
    current: Option<Batch>,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(partition: &'a Partition) -> Self {
        Self {
            later: &partition.segments,
            reader: None,
            current: None,
        }
    }

    /// The first batch that has `offset` or a later one.
    pub(crate) fn seek(
        &mut self,
        offset: Offset,
        progress: Progress<'_>,
    ) -> io::Result<Option<Batch>> {
        while self.current.is_none_or(|it| {
            it.offsets().end <= offset || it.header.records_count == 0 && !it.header.has_producer()
        }) {
            self.current = match &mut self.reader {
                Some(reader) => reader.next_batch(progress)?,
                None => None,
            };
            if self.current.is_none() {
                let skipped = self
                    .later
                    .partition_point(|it| it.next.is_some_and(|next| next <= offset));
                let Some((segment, later)) = self.later[skipped..].split_first() else {
                    break;
                };
                (self.reader, self.later) = (Some(Reader::new(segment)?), later);
            }
        }
        Ok(self.current)
    }
}
