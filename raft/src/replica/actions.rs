//! What a node with the controller role has the server do, and what it reports for the server's log.

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};

use super::{RaftRequest, RaftResponse, RaftVoterChangeError};
use crate::log_summary::RaftOffsetAndEpoch;
use crate::observer::{RaftLogConflict, RaftObserverReport};
use crate::quorum_state::{RaftLeader, RaftQuorumState};
use crate::voter_set::RaftEndpoint;

/// A step that the server completes before the next one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RaftReplicaAction {
    /// Replace `quorum-state`, durably.
    StoreQuorumState(RaftQuorumState),
    /// Remove the records from this offset on, durably. It is the start of a batch, and they are not committed.
    Truncate(Offset),
    /// Append these batches unchanged. They begin at the log's end.
    Append(Vec<u8>),
    /// Make the log durable.
    Sync,
    /// The records below this offset are committed, and may be applied. It may repeat what was known before.
    Commit(Offset),
    /// Add bytes to the download of the leader's snapshot. Position 0 begins a new one.
    WriteSnapshotChunk {
        /// The number of bytes that were written before.
        position: u64,
        /// The bytes, which need not end with a batch.
        bytes: Vec<u8>,
    },
    /// Drop the download.
    DiscardSnapshot,
    /// The download is complete. Check it, store it durably, restart the log at its end, and call
    /// `on_snapshot_installed`. If it is damaged, only drop it: it is fetched again.
    InstallSnapshot(RaftOffsetAndEpoch),
    /// Begin to send a request. Its result goes to `on_response` or `on_request_failed`, within the request time-out.
    Send {
        /// Identifies the result.
        id: u64,
        /// The controller to send it to.
        destination: RaftEndpoint,
        /// The request.
        request: RaftRequest,
    },
    /// Read the [`RaftResponse::source`], and send the response.
    Respond {
        /// As given to `on_request`.
        token: u64,
        /// The response.
        response: RaftResponse,
    },
    /// A change of the voters is committed or has failed.
    CompleteVoterChange {
        /// As given to `change_voters`.
        token: u64,
        /// The outcome.
        result: Result<(), RaftVoterChangeError>,
    },
    /// Write a line to the log. Warnings repeat with every attempt.
    Report(RaftReplicaReport),
}

/// Why a request has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftRequestFailure {
    /// The other node has none of the request's versions.
    UnsupportedVersion,
    /// The connection failed, the time was over, or the response could not be decoded.
    NoResponse,
}

/// An event for the server's log; its text is the line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaftReplicaReport {
    /// An event of the fetches from the leader.
    #[error(transparent)]
    Fetch(RaftObserverReport),
    /// The leader's log is not the one that the local log was copied from. Nothing was changed.
    #[error(
        "refusing the metadata log of controller {} at {}: {}. A majority of the voters was formatted again or \
         restored from a backup; start them with their former directories",
        .0.id, .0.endpoint, .1
    )]
    RefusedLeader(RaftLeader, RaftLogConflict),
    /// A follower's timer has expired.
    #[error(
        "the leader {0} of the metadata quorum has resigned, or has served no fetch for controller.quorum.fetch.timeout.ms"
    )]
    LeaderLost(BrokerId),
    /// An election timer has expired.
    #[error(
        "no leader of the metadata quorum can be elected: {granted} of {voters} voters have agreed, and a majority is needed"
    )]
    NoMajority {
        /// The voters that have granted their vote, with this one.
        granted: usize,
        /// All voters.
        voters: usize,
    },
    /// The node asks for votes.
    #[error("standing for election as the leader of the metadata quorum in epoch {0}")]
    Candidate(LeaderEpoch),
    /// The node was elected.
    #[error("leading the metadata quorum in epoch {0}")]
    Leading(LeaderEpoch),
    /// The node has stopped leading.
    #[error("resigned as the leader of the metadata quorum in epoch {0}, because {1}")]
    Resigned(LeaderEpoch, &'static str),
    /// A voter has responded with an error that has nothing to do with elections.
    #[error("the voter {0} refuses the requests of this node: {name} ({message})", name = .1.name(), message = .1.message())]
    RefusedByVoter(BrokerId, ErrorCode),
    /// The leader has appended another set of voters.
    #[error("the voters of the metadata quorum are now {0:?}")]
    VotersChanged(Vec<i32>),
}

impl RaftReplicaReport {
    /// Whether the node makes no progress for as long as this repeats.
    pub fn is_warning(&self) -> bool {
        match self {
            Self::Fetch(report) => report.is_warning(),
            Self::RefusedLeader(..) | Self::NoMajority { .. } | Self::RefusedByVoter(..) => true,
            Self::LeaderLost(_)
            | Self::Candidate(_)
            | Self::Leading(_)
            | Self::Resigned(..)
            | Self::VotersChanged(_) => false,
        }
    }
}
