//! What a node with the controller role has the server do, and what it reports for the server's log.

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};

use super::{RaftLogDoubt, RaftRequest, RaftResponse, RaftVoterChangeError};
use crate::log_summary::RaftOffsetAndEpoch;
use crate::observer::{RaftLogConflict, RaftObserverReport};
use crate::quorum_state::{RaftLeader, RaftQuorumState};
use crate::voter_set::{RaftEndpoint, RaftReplicaKey};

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
    /// A new connection was refused, and both nodes allow an election for that.
    Refused,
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
    /// The leader's process seems to have ended.
    #[error(
        "the leader {0} of the metadata quorum refuses connections; another is elected if the voters agree"
    )]
    LeaderRefuses(BrokerId),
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
    /// Like `RefusedLeader`, if the leader's epoch is that of a recovery. The node must end for good: with other former
    /// voters it could elect a second leader.
    #[error(
        "the metadata quorum was recovered without this node, and controller {} at {} leads it in epoch {}: {}",
        .0.id, .0.endpoint, .0.epoch, .1
    )]
    Superseded(RaftLeader, RaftLogConflict),
    /// This node was formatted as the only voter, and has begun to lead while its quorum was down. It must end for good.
    #[error(
        "this controller leads a quorum of its own, but controller {0} leads the cluster's, with this node's former \
         disk as the voter {1}. Changes that were made here since it was formatted are not in the cluster"
    )]
    SecondQuorum(BrokerId, RaftReplicaKey),
    /// A node that doubts its log has not heard from these voters.
    #[error(
        "not voting while the voters {1:?} are silent: this controller's metadata log {0}, so only they may have all \
         committed records. Start them. To accept a loss of metadata instead, stop this node and run \
         `chiplog storage recover-quorum --config FILE --accept-log`"
    )]
    Abstaining(RaftLogDoubt, Vec<i32>),
    /// The quorum has run, and all its logs are empty.
    #[error(
        "not voting: no voter has a metadata log any more. Stop the nodes and put it back. To begin a cluster without \
         any topic instead, run `chiplog storage recover-quorum --config FILE --accept-log` on each"
    )]
    NoLogLeft,
    /// A node that doubts its log has refused a candidate, which may be itself, because another voter has more.
    #[error(
        "not voting for a log that ends at {candidate}: this controller's metadata log {cause}, and that of the voter \
         {voter} ends at {longest}. If no leader is elected, check that this voter runs and reaches the others"
    )]
    AwaitingLongerLog {
        /// Why the node doubts its log.
        cause: RaftLogDoubt,
        /// The end of the candidate's log.
        candidate: RaftOffsetAndEpoch,
        /// The voter with the most complete log.
        voter: BrokerId,
        /// The end of that log.
        longest: RaftOffsetAndEpoch,
    },
    /// A voter's fetch offset has gone back.
    #[error(
        "the voter {voter} has lost metadata records: it had acknowledged those below offset {acknowledged}, and now \
         fetches from offset {offset}. Its directory was formatted again or restored from a backup. Stop no other \
         voter until it has caught up"
    )]
    VoterLostRecords {
        /// Its node id.
        voter: BrokerId,
        /// Its highest fetch offset in this epoch.
        acknowledged: Offset,
        /// Its present one.
        offset: Offset,
    },
    /// The voters have another port for this node than it advertises.
    #[error(
        "this controller advertises {own}, but the voters of the quorum have it at {listed}, where other nodes look \
         for it. In a static quorum, make listeners and controller.quorum.voters agree; in a dynamic one, the next \
         leader that it reaches records the new address"
    )]
    OtherPort {
        /// Its address among the voters.
        listed: RaftEndpoint,
        /// Its advertised address.
        own: RaftEndpoint,
    },
    /// The ids of `controller.quorum.voters` differ from those of the leader, or of the last run.
    #[error(
        "controller.quorum.voters has the ids {own:?}, but {whose} {others:?}. It must be the same on all nodes and \
         must not change, or two leaders can be elected"
    )]
    OtherStaticVoters {
        /// The ids in this node's setting.
        own: Vec<i32>,
        /// The words before the other ids.
        whose: &'static str,
        /// The other ids.
        others: Vec<i32>,
    },
    /// A node that is not among the static voters has asked for a vote.
    #[error(
        "node {0} asks for votes, but is not in this node's controller.quorum.voters. That setting must be the same \
         on all nodes, or two leaders can be elected"
    )]
    UnknownCandidate(BrokerId),
    /// The voter with this node's id has another directory.
    #[error(
        "this controller is only an observer: the voter with its node.id has another directory, so the quorum has one \
         voter less than it counts. Run `chiplog metadata-quorum remove-controller --controller-id {} \
         --controller-directory-id {}`, and then `add-controller` on this node. With chiplog.quorum.rejoin.enable or \
         controller.quorum.auto.join.enable it does that by itself",
        .0.id, .0.directory
    )]
    OtherDirectory(RaftReplicaKey),
}

impl RaftReplicaReport {
    /// Whether an operator has to act if this repeats.
    pub fn is_warning(&self) -> bool {
        match self {
            Self::Fetch(report) => report.is_warning(),
            Self::RefusedLeader(..)
            | Self::NoMajority { .. }
            | Self::RefusedByVoter(..)
            | Self::Superseded(..)
            | Self::SecondQuorum(..)
            | Self::Abstaining(..)
            | Self::NoLogLeft
            | Self::AwaitingLongerLog { .. }
            | Self::VoterLostRecords { .. }
            | Self::OtherPort { .. }
            | Self::OtherStaticVoters { .. }
            | Self::UnknownCandidate(_)
            | Self::OtherDirectory(_) => true,
            Self::LeaderLost(_)
            | Self::LeaderRefuses(_)
            | Self::Candidate(_)
            | Self::Leading(_)
            | Self::Resigned(..)
            | Self::VotersChanged(_) => false,
        }
    }
}
