//! Repairs a stopped partition: every intact batch stays at its offset.
//!
//! Blocking. A [`Plan`] only reads. `merge` joins the intact batches, less the `moved` ones, with those of each `source`,
//! and `markers` ends the transactions whose markers are still missing, if need be by the operator's `answers`. `rewrite` writes the new files, with empty batches
//! for lost offsets, so that none is given out again. `staging` puts them in place.
//!
//! Invariant: after a crash the partition is the old one or the repaired one.

mod answers;
mod markers;
mod merge;
mod moved;
mod rewrite;
mod source;
mod staging;

pub use answers::{Answer, Question};
pub use markers::{Decision, Outcome};
pub use source::Uploaded;

use crate::TopicPartition;
use crate::directory::METADATA_TOPIC;
use crate::directory::lock::LogDirectoryLock;
use crate::verify::layout::refusal;
use crate::verify::log_dir::is_same_topic;
use crate::verify::transactions::Transactions;
use crate::verify::{Kind, Partition, Progress, Report, verify};
use merge::{Item, Merge};
use protocol::ids::{LeaderEpoch, Offset, Uuid};
use source::{Origin, Source};
use staging::Staging;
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
    /// The offsets that come from the store of tiered storage.
    pub downloaded: Vec<Range<Offset>>,
    /// The offsets that neither has.
    pub lost: Vec<Range<Offset>>,
    /// The transactions that get a new marker, or need an operator's attention.
    pub decisions: Vec<Decision>,
    /// The records that may have been aborted or committed. Each needs an answer.
    pub questions: Vec<Question>,
    answers: Vec<Answer>,
    transactions: Transactions,
    partition: Partition,
    /// The first that has a batch is used.
    sources: Vec<Source>,
    /// For a new `partition.metadata`.
    topic_id: Option<Uuid>,
    _lock: LogDirectoryLock,
}

impl Plan {
    /// Fails if the directory is in use, or if `replica` has another history.
    pub fn new(path: &Path, replica: Option<&Path>, progress: Progress<'_>) -> io::Result<Self> {
        let lock = LogDirectoryLock::take_offline(&Partition::at(path)?.log_dir.path, path)?;
        let partition = Partition::at(path)?;
        if partition.marker.is_some() && partition.log_dir.is_formatted {
            return Err(refusal(
                path,
                "its last records may be only in a journal. Run `chiplog segments replay` with all log directories of its node first",
            ));
        }
        if partition.has_swap {
            return Err(refusal(
                path,
                "a compaction was interrupted. Copy the directory, and let a broker complete it first",
            ));
        }
        let mut plan = Self {
            report: verify(&partition, progress)?,
            copied: Vec::new(),
            downloaded: Vec::new(),
            lost: Vec::new(),
            decisions: Vec::new(),
            questions: Vec::new(),
            answers: Vec::new(),
            transactions: Transactions::default(),
            partition,
            sources: Vec::new(),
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
                .or(plan.replica().and_then(|it| it.report.topic_id));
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

    /// Takes lost batches also from these segments of tiered storage. Their files must stay until the plan is executed.
    pub fn add_uploaded(
        &mut self,
        segments: Vec<Uploaded>,
        progress: Progress<'_>,
    ) -> io::Result<()> {
        for segment in segments {
            self.add_segment(segment, progress)?;
        }
        self.replace_lost(progress)
    }

    /// What names the partition in tiered storage; `None` if its directory does not show that.
    pub fn identity(&self) -> Option<(&TopicPartition, Uuid)> {
        let id = self.topic_id.or(self.report.topic_id);
        self.partition.name.as_ref().zip(id)
    }

    /// Each leader epoch with an offset that it has certainly reached in this log.
    pub fn epoch_ends(&self) -> Vec<(LeaderEpoch, Offset)> {
        self.report.epochs.ends()
    }

    /// Whether records are gone after the repair, or may be: invalid bytes at the log's end do not tell their offsets.
    pub fn loses_records(&self) -> bool {
        let last = self.partition.segments.last().filter(|it| !it.is_closed);
        let ends_log =
            |file: &Path, end| last.is_some_and(|it| it.path == file && it.bytes == Some(end));
        !self.lost.is_empty()
            || self.report.is_open_ended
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
        if let Some(open) = self.unanswered().next() {
            let why = format!("no file shows whether {open} were aborted");
            return Err(refusal(&self.partition.path, &why));
        }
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

    fn replace_lost(&mut self, progress: Progress<'_>) -> io::Result<()> {
        let mut transactions = Transactions::new(&self.partition)?;
        let (mut copied, mut downloaded, mut lost) = (Vec::new(), Vec::new(), Vec::new());
        let mut record = |origin, offsets| match origin {
            Some(Origin::Replica) => extend(&mut copied, offsets),
            Some(Origin::Store) => extend(&mut downloaded, offsets),
            None => extend(&mut lost, offsets),
        };
        let mut merge = Merge::new(self);
        for segment in &self.partition.segments {
            transactions.begin_segment(segment)?;
            merge.segment(segment, progress, &mut |item| {
                match item {
                    Item::Own(batch, _) => transactions.add(&batch),
                    Item::Copied(batch, _, origin) => {
                        transactions.add(&batch);
                        record(Some(origin), batch.offsets());
                    }
                    Item::Lost(offsets) => {
                        transactions.add_lost(offsets.clone());
                        record(self.compacted_in(&offsets), offsets);
                    }
                }
                Ok(())
            })?;
            transactions.end_segment();
        }
        transactions.finish();
        self.transactions = transactions;
        (self.copied, self.downloaded, self.lost) = (copied, downloaded, lost);
        (self.decisions, self.questions) = markers::decide(self)?;
        Ok(())
    }
}

fn extend(ranges: &mut Vec<Range<Offset>>, next: Range<Offset>) {
    match ranges.last_mut() {
        Some(last) if last.end == next.start => last.end = next.end,
        _ => ranges.push(next),
    }
}
