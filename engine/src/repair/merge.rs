//! Goes through a damaged log in the order of offsets, with another replica's batches in place of the lost ones.

use super::Plan;
use crate::verify::compare::Cursor;
use crate::verify::layout::refusal;
use crate::verify::{Batch, Progress, Reader, Report, Segment};
use protocol::ids::Offset;
use std::io;
use std::ops::Range;

/// A batch comes with the reader that has its bytes.
pub(super) enum Item<'r, 'a> {
    Own(Batch, &'r mut Reader<'a>),
    Copied(Batch, &'r mut Reader<'a>),
    Lost(Range<Offset>),
}

type Visit<'v, 'a> = &'v mut dyn FnMut(Item<'_, 'a>) -> io::Result<()>;

pub(super) struct Merge<'a> {
    plan: &'a Plan,
    lost: &'a [Range<Offset>],
    replica: Option<Cursor<'a>>,
}

impl<'a> Merge<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self {
            plan,
            lost: &plan.report.lost,
            replica: plan.replica.as_ref().map(|(it, _)| Cursor::new(it)),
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
            while let Some((cursor, (replica, report))) =
                self.replica.as_mut().zip(self.plan.replica.as_ref())
                && let Some(batch) = cursor
                    .seek(next, &mut drop)?
                    .filter(|it| it.offsets().start < lost.end)
            {
                let (batch, offsets) = (corrected(batch, report), batch.offsets());
                let own = self
                    .plan
                    .report
                    .epochs
                    .checkpoint
                    .as_ref()
                    .and_then(|it| it.epoch_of(offsets.start));
                if offsets.start < next
                    || offsets.end > lost.end
                    || own.is_some_and(|it| it != batch.header.leader_epoch)
                {
                    return Err(refusal(
                        &replica.path,
                        &format!(
                            "its batch at offset {} is from another leader, so it is no copy of this log",
                            offsets.start
                        ),
                    ));
                }
                if next < offsets.start {
                    visit(Item::Lost(next..offsets.start))?;
                }
                visit(Item::Copied(
                    batch,
                    cursor.reader.as_mut().expect("it has found a batch"),
                ))?;
                next = offsets.end;
            }
            if next < lost.end {
                visit(Item::Lost(next..lost.end))?;
            }
        }
        Ok(())
    }
}

fn corrected(mut batch: Batch, report: &Report) -> Batch {
    if let Some(epoch) = report.epochs.corrected.get(&batch.header.base_offset) {
        batch.header.leader_epoch = *epoch;
    }
    batch
}
