//! What the decisions need to know about the local log: where it begins and ends, how much of it is committed, its
//! epochs, and the voters.
//!
//! Invariants: batches follow each other without gaps, their epochs never fall, the committed offset is the end of
//! a batch or of a snapshot, and nothing below it is truncated.

use std::collections::VecDeque;
use std::fmt;

use protocol::batch::{BatchError, BatchHeader, BatchView};
use protocol::ids::{LeaderEpoch, Offset};
use protocol::wire::DecodeError;

use crate::voter_set::{RaftReplicaKey, RaftVoterSet, RaftVoterSetHistory};

/// The end of a log, of an epoch or of a snapshot. The default is the end of an empty log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftOffsetAndEpoch {
    /// The offset after the last record.
    pub offset: Offset,
    /// The epoch of that record.
    pub epoch: LeaderEpoch,
}

impl fmt::Display for RaftOffsetAndEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} in epoch {}", self.offset, self.epoch)
    }
}

/// Why a batch cannot be part of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaftBatchError {
    /// Its bytes are not a valid batch.
    #[error("the batch at offset {offset} is damaged: {source}")]
    Damaged {
        /// Its first offset.
        offset: Offset,
        /// The damage.
        source: BatchError,
    },
    /// It leaves a gap, overlaps the log, or has an earlier epoch than the log's end.
    #[error(
        "the batch at offset {offset} in epoch {epoch} does not continue a log that ends at {log_end}"
    )]
    OutOfOrder {
        /// Its first offset.
        offset: Offset,
        /// Its epoch.
        epoch: LeaderEpoch,
        /// The end of the log before it.
        log_end: RaftOffsetAndEpoch,
    },
    /// Its `VotersRecord` or `KRaftVersionRecord` cannot be decoded.
    #[error("a control record of the batch at offset {offset} cannot be decoded: {source}")]
    ControlRecord {
        /// Its first offset.
        offset: Offset,
        /// What is wrong with the record.
        source: DecodeError,
    },
}

/// Identifies a batch. The CRC covers its timestamps, so it differs between quorums even for equal records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RaftBatchIdentity {
    pub base_offset: Offset,
    pub end: RaftOffsetAndEpoch,
    crc: u32,
}

impl RaftBatchIdentity {
    pub fn of(header: &BatchHeader) -> RaftBatchIdentity {
        RaftBatchIdentity {
            base_offset: header.base_offset,
            end: RaftOffsetAndEpoch {
                offset: header.next_offset(),
                epoch: header.leader_epoch,
            },
            crc: header.crc,
        }
    }
}

/// A summary of the local copy of the metadata log. The default describes an empty log without a snapshot.
#[derive(Clone, Debug, Default)]
pub struct RaftLogSummary {
    /// Earlier records are only sent as a snapshot.
    start: RaftOffsetAndEpoch,
    /// The end of each epoch that has batches after `start`.
    epoch_ends: Vec<RaftOffsetAndEpoch>,
    committed: RaftOffsetAndEpoch,
    /// The batch that ends at `committed`, unless only a snapshot has its records.
    last_committed: Option<RaftBatchIdentity>,
    uncommitted: VecDeque<RaftBatchIdentity>,
    voters: RaftVoterSetHistory,
}

impl RaftLogSummary {
    /// Begins with the newest snapshot. Its batches go to [`Self::read_snapshot_batch`], then those of the log
    /// to [`Self::append`].
    pub fn after_snapshot(snapshot: RaftOffsetAndEpoch) -> RaftLogSummary {
        RaftLogSummary {
            start: snapshot,
            committed: snapshot,
            ..RaftLogSummary::default()
        }
    }

    /// Takes the voters and kraft.version from a batch of the snapshot, if it has them.
    pub fn read_snapshot_batch(&mut self, batch: &BatchView<'_>) -> Result<(), RaftBatchError> {
        self.voters.read_snapshot_batch(batch)
    }

    /// Adds the next batch of the log. Batches that the snapshot covers may be passed first: with the last of
    /// them, a log that ends at its snapshot can be compared with the leader's. An error changes nothing.
    pub fn append(&mut self, batch: &BatchView<'_>) -> Result<(), RaftBatchError> {
        let identity = RaftBatchIdentity::of(&batch.header);
        let is_covered = identity.base_offset < identity.end.offset
            && identity.end.offset <= self.committed.offset;
        if !is_covered || !self.uncommitted.is_empty() {
            return self.append_at_end(batch);
        }
        if identity.end == self.committed {
            self.last_committed = Some(identity);
        }
        Ok(())
    }

    /// Records that the batches which end at or before `offset` are committed. At a start this may be a high
    /// watermark of an earlier run, if the log was synced up to it: the observer then refuses a quorum that lacks
    /// those batches.
    pub fn commit_to(&mut self, offset: Offset) {
        let count = self
            .uncommitted
            .partition_point(|it| it.end.offset <= offset);
        if let Some(batch) = self.uncommitted.drain(..count).next_back() {
            assert!(
                batch.end.offset > self.committed.offset && batch.end.epoch >= self.committed.epoch,
                "the committed end must rise from {}, but becomes {}",
                self.committed,
                batch.end
            );
            self.committed = batch.end;
            self.last_committed = Some(batch);
        }
        // After a start it has held every batch since the snapshot.
        self.uncommitted.shrink_to(2 * self.uncommitted.len() + 16);
        self.voters.commit_to(self.committed.offset);
    }

    /// The end of the log.
    pub fn end(&self) -> RaftOffsetAndEpoch {
        self.uncommitted.back().map_or(self.committed, |it| it.end)
    }

    pub(crate) fn append_at_end(&mut self, batch: &BatchView<'_>) -> Result<(), RaftBatchError> {
        let (identity, log_end) = (RaftBatchIdentity::of(&batch.header), self.end());
        if identity.base_offset != log_end.offset
            || identity.end.offset <= log_end.offset
            || identity.end.epoch < log_end.epoch
        {
            return Err(RaftBatchError::OutOfOrder {
                offset: identity.base_offset,
                epoch: identity.end.epoch,
                log_end,
            });
        }
        self.voters.append(batch)?;
        self.uncommitted.push_back(identity);
        self.end_epoch_at(identity.end);
        Ok(())
    }

    /// Removes the uncommitted batches that end after `offset`.
    pub(crate) fn truncate_to(&mut self, offset: Offset) {
        assert!(
            offset >= self.committed.offset,
            "the records up to {} are committed, but the log is truncated to {offset}",
            self.committed
        );
        let count = self
            .uncommitted
            .partition_point(|it| it.end.offset <= offset);
        self.uncommitted.truncate(count);
        if !cfg!(feature = "bug-voters-survive-truncation") {
            self.voters.truncate_to(self.end().offset);
        }
        self.end_epoch_at(self.end());
    }

    fn end_epoch_at(&mut self, end: RaftOffsetAndEpoch) {
        while self.epoch_ends.pop_if(|it| it.epoch >= end.epoch).is_some() {}
        if end.offset > self.start.offset {
            self.epoch_ends.push(end);
        }
    }

    /// The records below `offset`, which is committed and the end of a batch, are deleted.
    pub(crate) fn advance_start(&mut self, offset: Offset) {
        let epoch = self
            .epoch_ends
            .iter()
            .find(|it| it.offset >= offset)
            .map(|it| it.epoch);
        if let Some(epoch) = epoch.filter(|_| offset > self.start.offset) {
            self.start = RaftOffsetAndEpoch { offset, epoch };
            self.epoch_ends.retain(|it| it.offset > offset);
        }
    }

    pub(crate) fn start(&self) -> RaftOffsetAndEpoch {
        self.start
    }

    /// The end of the last epoch up to `epoch`; `None` if that lies before the start.
    pub(crate) fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<RaftOffsetAndEpoch> {
        let ends = self.epoch_ends.iter().rev().chain([&self.start]);
        ends.copied().find(|end| end.epoch <= epoch)
    }

    /// Where to truncate if the leader's last epoch up to this log's ends at `leaders`; `None` if that would
    /// remove committed records. The logs may still differ below that offset: the next fetch detects that.
    ///
    /// Example: the leader has epoch 3 up to offset 20 and then epoch 5; this log has epoch 3 up to 15 and
    /// epoch 4 up to 30. The leader reports "offset 20 in epoch 3", and the result is 15.
    pub(crate) fn truncation_offset(&self, leaders: RaftOffsetAndEpoch) -> Option<Offset> {
        let ends = self.uncommitted.iter().rev().map(|it| it.end);
        let own = ends
            .chain([self.committed])
            .find(|end| end.epoch <= leaders.epoch)?;
        let offset = match own.epoch == leaders.epoch {
            true => own.offset.min(leaders.offset),
            false => own.offset,
        };
        (offset >= self.committed.offset).then_some(offset)
    }

    pub(crate) fn committed(&self) -> RaftOffsetAndEpoch {
        self.committed
    }

    pub(crate) fn last_batch(&self) -> Option<RaftBatchIdentity> {
        self.uncommitted.back().copied().or(self.last_committed)
    }

    pub(crate) fn may_be_voter(&self, replica: RaftReplicaKey) -> bool {
        self.voters.may_include(replica)
    }

    pub(crate) fn has_uncommitted_voters(&self) -> bool {
        self.voters.has_uncommitted()
    }

    pub(crate) fn voter_set(&self) -> &RaftVoterSet {
        self.voters.latest()
    }
}
