//! What the observer has the server do, and what it reports for the server's log.

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};

use crate::log_summary::{RaftBatchError, RaftOffsetAndEpoch};
use crate::quorum_state::{RaftLeader, RaftQuorumState};
use crate::voter_set::RaftEndpoint;

/// A step that the server completes before the next one. Bytes are borrowed from the response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RaftObserverAction<'a> {
    /// Replace `quorum-state`, durably.
    StoreQuorumState(RaftQuorumState),
    /// Remove the records from this offset on. It is the start of a batch, and they are not committed.
    Truncate(Offset),
    /// Append these batches unchanged. They are complete, have valid CRCs, and begin at the log's end.
    Append(&'a [u8]),
    /// The records below this offset are committed, and may be applied. It is the end of a batch or of the
    /// snapshot. The first one after a start may repeat what was known before.
    Commit(Offset),
    /// Add bytes to the download of the leader's snapshot. Position 0 begins a new one.
    WriteSnapshotChunk {
        /// The id of the snapshot.
        snapshot: RaftOffsetAndEpoch,
        /// The number of bytes that were written before.
        position: u64,
        /// The bytes, which need not end with a batch.
        bytes: &'a [u8],
    },
    /// Drop the download of this snapshot.
    DiscardSnapshot(RaftOffsetAndEpoch),
    /// The download is complete. Check it, store this `quorum-state` and then the snapshot durably, empty the log
    /// and restart it at the snapshot's end, then call `on_snapshot_installed`. If it is damaged, only drop it: it
    /// is fetched again. Until then its sender is not accepted as the leader, since only the snapshot's records
    /// can show that they are those of another quorum.
    InstallSnapshot(RaftOffsetAndEpoch, RaftQuorumState),
    /// The leader's log is not the one that the local log was copied from. Nothing was changed, and the
    /// observer goes on looking for a leader whose log is.
    RefuseLeader(RaftLeader, RaftLogConflict),
    /// Write a line to the log. Warnings repeat with every attempt.
    Report(RaftObserverReport),
}

/// Something that cannot happen between a quorum and a copy of its log. The quorum was formatted again or
/// restored from a backup, or the copy comes from another quorum with the same cluster id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaftLogConflict {
    /// The leader lacks records that were committed, or that were written in its own epoch.
    #[error("its log has lost records: it reports {leaders}, and the local copy ends at {local}")]
    MissingRecords {
        /// The end of the leader's last epoch up to that of the local log.
        leaders: RaftOffsetAndEpoch,
        /// The end of the local log.
        local: RaftOffsetAndEpoch,
    },
    /// The leader has another batch in the place of the local log's last one.
    #[error("its records at offset {0} differ from those of the local copy")]
    DifferentRecords(Offset),
    /// The leader offers a snapshot that would replace newer committed records.
    #[error("its snapshot ends at {snapshot}, but the local copy is committed up to {committed}")]
    OlderSnapshot {
        /// The id of the snapshot.
        snapshot: RaftOffsetAndEpoch,
        /// The end of the local log's committed records.
        committed: RaftOffsetAndEpoch,
    },
    /// `quorum-state` has another leader for the same epoch.
    #[error("node {0} has led the same epoch")]
    OtherLeaderInEpoch(BrokerId),
}

/// An event for the server's log; its text is the line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaftObserverReport {
    /// A new leader has served a fetch.
    #[error("following the metadata log of controller {} at {} in epoch {}", .0.id, .0.endpoint, .0.epoch)]
    Following(RaftLeader),
    /// A controller knows no leader.
    #[error("the controller at {endpoint} knows no leader of the quorum in epoch {epoch}")]
    NoLeader {
        /// The controller that was asked.
        endpoint: RaftEndpoint,
        /// Its epoch.
        epoch: LeaderEpoch,
    },
    /// A controller names a leader, but neither it nor the voter set has the address.
    #[error(
        "the address of the active controller {0} is unknown: check controller.quorum.voters or \
         controller.quorum.bootstrap.servers, and the first of controller.listener.names"
    )]
    UnknownLeaderAddress(BrokerId),
    /// A controller is in an earlier epoch than a leader that this node has followed.
    #[error(
        "the controller at {endpoint} is in epoch {epoch}, but this node has followed a leader of epoch \
         {local_epoch}; if all controllers are behind, the quorum was formatted again or restored from a backup"
    )]
    ControllerIsBehind {
        /// The controller that was asked.
        endpoint: RaftEndpoint,
        /// Its epoch.
        epoch: LeaderEpoch,
        /// The epoch in `quorum-state`.
        local_epoch: LeaderEpoch,
    },
    /// A controller responded with an error that has nothing to do with elections.
    #[error("the controller at {endpoint} refuses to serve the metadata log: {} ({})", .error.name(), .error.message())]
    Refused {
        /// The controller that was asked.
        endpoint: RaftEndpoint,
        /// For example `INCONSISTENT_CLUSTER_ID` or `CLUSTER_AUTHORIZATION_FAILED`.
        error: ErrorCode,
    },
    /// A response breaks the protocol.
    #[error("the response of {endpoint} is not that of a KRaft controller: {reason}")]
    InvalidResponse {
        /// The controller that was asked.
        endpoint: RaftEndpoint,
        /// What is wrong with the response.
        reason: &'static str,
    },
    /// A fetched batch was not appended, and is fetched again.
    #[error("the controller at {endpoint} sent records that cannot be appended: {source}")]
    InvalidBatch {
        /// The leader.
        endpoint: RaftEndpoint,
        /// What is wrong with the batch.
        source: RaftBatchError,
    },
    /// The leader's snapshot is above the limit.
    #[error(
        "the snapshot of the controller at {endpoint} has {bytes} bytes, and the limit is {bytes_max}"
    )]
    SnapshotTooLarge {
        /// The leader.
        endpoint: RaftEndpoint,
        /// The size of the snapshot.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
}

impl RaftObserverReport {
    /// Whether the observer makes no progress for as long as this repeats.
    pub fn is_warning(&self) -> bool {
        !matches!(self, RaftObserverReport::Following(_))
    }
}
