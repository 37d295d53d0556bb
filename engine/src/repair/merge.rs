//! Goes through a damaged log in the order of offsets, with the batches of its sources in place of the lost ones.

use super::Plan;
use super::source::{Origin, Source};
use crate::verify::compare::Cursor;
use crate::verify::layout::refusal;
use crate::verify::{Batch, Progress, Reader, Report, Segment};
use protocol::ids::Offset;
use std::io;
use std::ops::Range;

/// A batch comes with the reader that has its bytes.
pub(super) enum Item<'r, 'a> {
    Own(Batch, &'r mut Reader<'a>),
    Copied(Batch, &'r mut Reader<'a>, Origin),
    Lost(Range<Offset>),
}

type Visit<'v, 'a> = &'v mut dyn FnMut(Item<'_, 'a>) -> io::Result<()>;

pub(super) struct Merge<'a> {
    plan: &'a Plan,
    lost: &'a [Range<Offset>],
    sources: Vec<(&'a Source, Cursor<'a>)>,
}

impl<'a> Merge<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self {
            plan,
            lost: &plan.report.lost,
            sources: Vec::from_iter(
                plan.sources
                    .iter()
                    .map(|it| (it, Cursor::new(&it.partition))),
            ),
        }
    }

    /// To be called for each segment in turn.
    pub(super) fn segment(
        &mut self,
        segment: &'a Segment,
        progress: Progress<'_>,
        visit: Visit<'_, 'a>,
    ) -> io::Result<()> {
        let mut reader = Reader::new(segment)?;
        while let Some(batch) = reader.next_batch(progress)? {
            if self.plan.report.is_lost(batch.header.base_offset) {
                continue;
            }
            self.replace_below(batch.header.base_offset, visit)?;
            visit(Item::Own(corrected(batch, &self.plan.report), &mut reader))?;
        }
        self.replace_below(segment.next.unwrap_or(Offset(i64::MAX)), visit)
    }

    fn replace_below(&mut self, offset: Offset, visit: Visit<'_, 'a>) -> io::Result<()> {
        while let Some((lost, later)) = self.lost.split_first().filter(|(it, _)| it.start < offset)
        {
            self.lost = later;
            let mut next = lost.start;
            while let Some((batch, at)) = self.first_within(next..lost.end)? {
                let ((source, cursor), offsets) = (&mut self.sources[at], batch.offsets());
                if next < offsets.start {
                    visit(Item::Lost(next..offsets.start))?;
                }
                visit(Item::Copied(
                    batch,
                    cursor.reader.as_mut().expect("it has found a batch"),
                    source.origin,
                ))?;
                next = offsets.end;
            }
            if next < lost.end {
                visit(Item::Lost(next..lost.end))?;
            }
        }
        Ok(())
    }

    /// The earliest batch that a source has of these offsets, and the index of that source.
    fn first_within(&mut self, lost: Range<Offset>) -> io::Result<Option<(Batch, usize)>> {
        let checkpoint = self.plan.report.epochs.checkpoint.as_ref();
        let mut first: Option<(Batch, usize)> = None;
        for (at, (source, cursor)) in self.sources.iter_mut().enumerate() {
            let mut next = lost.start;
            let end = first.map_or(lost.end, |it| it.0.header.base_offset);
            while next.max(source.offsets.start) < end.min(source.offsets.end)
                && let Some(batch) = cursor.seek(next, &mut drop)?
                && batch.header.base_offset < end.min(source.offsets.end)
            {
                let (batch, offsets) = (corrected(batch, &source.report), batch.offsets());
                let own = checkpoint.and_then(|it| it.epoch_of(offsets.start));
                if lost.start <= offsets.start
                    && offsets.end <= lost.end
                    && own.is_none_or(|it| it == batch.header.leader_epoch)
                {
                    first = Some((batch, at));
                    break;
                }
                if source.origin == Origin::Replica {
                    return Err(refusal(
                        &source.partition.path,
                        &format!(
                            "its batch at offset {} is from another leader, so it is no copy of this log",
                            offsets.start
                        ),
                    ));
                }
                next = offsets.end;
            }
        }
        Ok(first)
    }
}

fn corrected(mut batch: Batch, report: &Report) -> Batch {
    if let Some(epoch) = report.epochs.corrected.get(&batch.header.base_offset) {
        batch.header.leader_epoch = *epoch;
    }
    batch
}
