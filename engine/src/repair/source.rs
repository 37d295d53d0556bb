//! Decides which batches of another replica, and of segments in tiered storage, may replace lost ones.
//!
//! An operator has named the replica, so one with another history is refused. A store also keeps the branches that
//! unclean elections have replaced, so of its segments only the part that this log shares is used.

use super::{Plan, moved};
use crate::verify::compare::{ALL_OFFSETS, end_with_lost, first_difference};
use crate::verify::layout::refusal;
use crate::verify::log_dir::is_same_topic;
use crate::verify::{Difference, Partition, Progress, Report, verify};
use protocol::ids::Offset;
use std::io;
use std::ops::Range;

/// A segment of the partition in tiered storage.
#[derive(Debug)]
pub struct Uploaded {
    /// From [`Partition::uploaded`].
    pub files: Partition,
    /// Below this offset its leader epochs are those of the log.
    pub common_end: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Replica,
    Store,
}

#[derive(Debug)]
pub(super) struct Source {
    pub(super) origin: Origin,
    pub(super) partition: Partition,
    pub(super) report: Report,
    /// Those at which it is a copy of the log.
    pub(super) offsets: Range<Offset>,
}

impl Plan {
    pub(super) fn add_replica(
        &mut self,
        replica: Partition,
        progress: Progress<'_>,
    ) -> io::Result<()> {
        let report = verify(&replica, progress)?;
        let indexes = self
            .partition
            .name
            .as_ref()
            .zip(replica.name.as_ref())
            .filter(|(a, b)| a.topic == b.topic);
        if self
            .report
            .topic_id
            .zip(report.topic_id)
            .is_some_and(|(a, b)| !is_same_topic(a, b))
            || indexes.is_some_and(|(a, b)| a != b)
        {
            return Err(refusal(
                &replica.path,
                "it belongs to another topic or partition",
            ));
        }
        let both = [&self.partition, &replica];
        if !self.report.lost.is_empty() {
            moved::discard(both, (&mut self.report, &report), progress)?;
        }
        let needed = self.report.lost.last().map(|it| it.end);
        let conflict = first_difference(both, ALL_OFFSETS, progress, |offset, it| {
            it == Some(Difference::Records) && !self.report.is_lost(offset)
        })?;
        if let Some((offset, _)) = conflict.filter(|(offset, _)| Some(*offset) <= needed) {
            return Err(refusal(
                &replica.path,
                &format!(
                    "it has other records at offset {offset}, so it is no copy of this log. If those here are the wrong ones, \
                     move their .log file away and repeat"
                ),
            ));
        }
        self.sources.push(Source {
            origin: Origin::Replica,
            offsets: replica.segments[0].base..end_with_lost(&report),
            partition: replica,
            report,
        });
        Ok(())
    }

    pub(super) fn add_segment(
        &mut self,
        segment: Uploaded,
        progress: Progress<'_>,
    ) -> io::Result<()> {
        let Uploaded { files, common_end } = segment;
        let (both, report) = ([&self.partition, &files], verify(&files, progress)?);
        // On another branch, a batch that its producer has sent again is at another offset.
        if Some(common_end) == files.uploaded_end {
            moved::discard(both, (&mut self.report, &report), progress)?;
        }
        let mut offsets = files.start()..common_end;
        let conflict = first_difference(both, offsets.clone(), progress, |offset, it| {
            it == Some(Difference::Records) && !self.report.is_lost(offset)
        })?;
        // A node that was put back from a backup uses epochs again. Its branch may begin in the lost offsets before.
        if let Some((at, _)) = conflict.filter(|it| it.0 < common_end) {
            let before = self.report.lost.iter().filter(|it| it.start < at);
            offsets.end = before.rfold(at, |end, it| if it.end >= end { it.start } else { end });
        }
        self.sources.push(Source {
            origin: Origin::Store,
            partition: files,
            report,
            offsets,
        });
        Ok(())
    }

    pub(super) fn replica(&self) -> Option<&Source> {
        self.sources.iter().find(|it| it.origin == Origin::Replica)
    }

    /// Where it shows that these offsets need no records. They may span several remote segments.
    pub(super) fn compacted_in(&self, offsets: &Range<Offset>) -> Option<Origin> {
        let mut next = offsets.start;
        loop {
            let source = self.sources.iter().find(|source| {
                let is_damaged = |it: &Range<Offset>| it.start < offsets.end && next < it.end;
                source.report.is_compacted
                    && source.offsets.contains(&next)
                    && !source.report.lost.iter().any(is_damaged)
            })?;
            next = source.offsets.end;
            if next >= offsets.end {
                return Some(source.origin);
            }
        }
    }
}
