//! Decisions of a node that follows the log of a KRaft quorum (KIP-595, KIP-630, KIP-853).
//!
//! Pure: no clock, no thread, no socket, no file. The server describes its copy of the metadata log in a
//! [`RaftLogSummary`], creates a [`RaftObserver`] from it, and repeats these steps:
//!
//! 1. `next_request` returns what to send, to which controller, and after which delay.
//! 2. The result goes to `on_fetch_response`, `on_fetch_snapshot_response` or `on_request_failed`.
//! 3. The server carries out the returned [`RaftObserverAction`]s in their order.
//!
//! The observer assumes that every action succeeds. After one has failed, it must be replaced by one that is
//! created from the files.

mod log_summary;
mod observer;
mod quorum_state;
mod voter_set;

pub use log_summary::{RaftBatchError, RaftLogSummary, RaftOffsetAndEpoch};
pub use observer::{
    RaftLogConflict, RaftObserver, RaftObserverAction, RaftObserverReport, RaftObserverRequest,
    RaftObserverRequestBody, RaftObserverSettings,
};
pub use quorum_state::{RaftLeader, RaftQuorumState};
pub use voter_set::{RaftEndpoint, RaftVoter};
