//! Repairs a stopped partition: every intact batch stays at its offset.
//!
//! Blocking. A [`Plan`] only reads. `merge` joins the intact batches, less the `moved` ones, with those of another replica, and `markers` ends
//! the transactions whose markers are still missing. `rewrite` writes the new files, with empty batches for lost offsets,
//! so that none is given out again. `staging` puts them in place.
//!
//! Invariant: after a crash the partition is the old one or the repaired one.

mod markers;
mod merge;
mod moved;
mod rewrite;
mod staging;

pub use markers::{Decision, Outcome};

use crate::directory::METADATA_TOPIC;
use crate::verify::compare::{end_with_lost, first_difference};
use crate::verify::layout::refusal;
use crate::verify::log_dir::is_same_topic;
use crate::verify::transactions::Transactions;
use crate::verify::{Difference, Kind, Partition, Progress, Report, verify};
use merge::{Item, Merge};
use protocol::ids::{Offset, Uuid};
use staging::{Lock, Staging};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// What a repair would do. No broker can start on the log directory while it exists.
#[derive(Debug)]
pub struct Plan {
    /// The damage.
    pub report: Report,
    /// The offsets that come from the other replica.
    pub copied: Vec<Range<Offset>>,
    /// The offsets that no replica has.
    pub lost: Vec<Range<Offset>>,
    /// The transactions that get a new marker, or need an operator's attention.
    pub decisions: Vec<Decision>,
    partition: Partition,
    replica: Option<(Partition, Report)>,
    /// For a new `partition.metadata`.
    topic_id: Option<Uuid>,
    _lock: Lock,
}

impl Plan {
    /// Fails if the directory is in use, or if `replica` has another history.
    pub fn new(path: &Path, replica: Option<&Path>, progress: Progress<'_>) -> io::Result<Self> {
        let lock = Lock::take(&Partition::at(path)?)?;
        let partition = Partition::at(path)?;
        if partition.has_swap {
            return Err(refusal(
                path,
                "a compaction was interrupted. Copy the directory, and let a broker complete it first",
            ));
        }
        let mut plan = Self {
            report: verify(&partition, progress)?,
            copied: Vec::new(),
            lost: Vec::new(),
            decisions: Vec::new(),
            partition,
            replica: None,
            topic_id: None,
            _lock: lock,
        };
        plan.refuse_overlap()?;
        if let Some(path) = replica {
            plan.add_replica(Partition::at(path)?, progress)?;
        }
        if !plan.report.lost.is_empty() {
            plan.replace_lost(progress)?;
        }
        if plan.has(Kind::TopicId) {
            let expected = plan.partition.expected_topic_id();
            // The log of a deleted topic must not get the id of a new one with its name.
            let id = plan
                .report
                .topic_id
                .filter(|own| expected.is_none_or(|it| !is_same_topic(*own, it)))
                .or(expected)
                .or(plan.replica.as_ref().and_then(|(_, it)| it.topic_id));
            plan.topic_id = Some(id.ok_or_else(|| refusal(path, "partition.metadata is damaged. Copy that of any other partition or replica of the topic"))?);
        }
        if plan.loses_records()
            && plan
                .partition
                .name
                .as_ref()
                .is_some_and(|it| &*it.topic == METADATA_TOPIC)
        {
            return Err(refusal(
                path,
                "the metadata log must not skip records. Name another node's copy, or see docs/recover.md",
            ));
        }
        Ok(plan)
    }

    /// Whether records are gone after the repair, or may be: invalid bytes at the log's end do not tell their offsets.
    pub fn loses_records(&self) -> bool {
        let last = self.partition.segments.last().filter(|it| !it.is_closed);
        let ends_log =
            |file: &Path, end| last.is_some_and(|it| it.path == file && it.bytes == Some(end));
        !self.lost.is_empty()
            || self
                .decisions
                .iter()
                .any(|it| matches!(it.outcome, Outcome::Unknown | Outcome::Removed))
            || self.report.findings.iter().any(|it| {
                it.kind == Kind::Bytes && it.lost.is_empty() && ends_log(&it.file, it.bytes.end)
            })
    }

    /// Returns the directory with the originals of the replaced files; `None` if nothing was damaged.
    pub fn execute(self, progress: Progress<'_>) -> io::Result<Option<PathBuf>> {
        let mut staging = Staging::beside(&self.partition.path)?;
        if self.report.is_sound() {
            return Ok(None);
        }
        rewrite::run(&self, &mut staging, progress)?;
        let originals = staging.link_other_files()?;
        let staged = Partition::read_as(
            &staging.path,
            self.partition.name.clone(),
            self.partition.log_dir.clone(),
        )?;
        if let Some(left) = verify(&staged, progress)?
            .findings
            .iter()
            .find(|it| it.is_damage())
        {
            return Err(refusal(
                &self.partition.path,
                &format!("nothing was changed, since this cannot be repaired: {left}"),
            ));
        }
        staging.exchange()?;
        Ok(Some(self.partition.path.join(originals)))
    }

    fn has(&self, kind: Kind) -> bool {
        self.report.findings.iter().any(|it| it.kind == kind)
    }

    /// The batches would be dropped for the sake of a segment that does not have them.
    fn refuse_overlap(&self) -> io::Result<()> {
        for pair in self.partition.segments.windows(2) {
            let overlaps = self
                .report
                .findings
                .iter()
                .any(|it| it.kind == Kind::Overlap && it.file == pair[0].path);
            if overlaps
                && (pair[1].bytes <= Some(0)
                    || self.report.lost.iter().any(|it| it.contains(&pair[1].base)))
            {
                return Err(refusal(
                    &pair[1].path,
                    "the segment before has its offsets. Move all files of this name away, and verify again",
                ));
            }
        }
        Ok(())
    }

    fn add_replica(&mut self, replica: Partition, progress: Progress<'_>) -> io::Result<()> {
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
        let conflict = first_difference(both, progress, |offset, it| {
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
        self.replica = Some((replica, report));
        Ok(())
    }

    fn replace_lost(&mut self, progress: Progress<'_>) -> io::Result<()> {
        let mut transactions = Transactions::new(&self.partition)?;
        let (mut merge, mut copied, mut lost) = (Merge::new(self), Vec::new(), Vec::new());
        for segment in &self.partition.segments {
            transactions.begin_segment(segment)?;
            merge.segment(segment, progress, &mut |item| {
                match item {
                    Item::Own(batch, _) => transactions.add(&batch),
                    Item::Copied(batch, _) => {
                        transactions.add(&batch);
                        extend(&mut copied, batch.offsets());
                    }
                    Item::Lost(offsets) => {
                        transactions.add_lost(offsets.clone());
                        extend(
                            if self.is_compacted_away(&offsets) {
                                &mut copied
                            } else {
                                &mut lost
                            },
                            offsets,
                        );
                    }
                }
                Ok(())
            })?;
            transactions.end_segment();
        }
        transactions.finish();
        self.decisions = markers::decide(self, &transactions)?;
        (self.copied, self.lost) = (copied, lost);
        Ok(())
    }

    /// Whether the other replica shows that these offsets need no records.
    fn is_compacted_away(&self, offsets: &Range<Offset>) -> bool {
        self.replica.as_ref().is_some_and(|(replica, report)| {
            let is_damaged = report
                .lost
                .iter()
                .any(|it| it.start < offsets.end && offsets.start < it.end);
            report.is_compacted
                && !is_damaged
                && replica.segments[0].base <= offsets.start
                && offsets.end <= end_with_lost(report)
        })
    }
}

fn extend(ranges: &mut Vec<Range<Offset>>, next: Range<Offset>) {
    match ranges.last_mut() {
        Some(last) if last.end == next.start => last.end = next.end,
        _ => ranges.push(next),
    }
}
