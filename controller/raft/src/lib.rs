//! Decisions of the nodes of a KRaft quorum (KIP-595, KIP-630, KIP-853, KIP-996).
//!
//! Pure: no clock, no thread, no socket, no file. The server describes its copy of the metadata log in a
//! [`RaftLogSummary`]. A controller creates a [`RaftReplica`] from it, which lists its steps. A broker creates a
//! [`RaftObserver`], and repeats these:
//!
//! 1. `next_request` returns what to send, to which controller, and after which delay.
//! 2. The result goes to `on_fetch_response`, `on_fetch_snapshot_response` or `on_request_failed`.
//! 3. The server carries out the returned [`RaftObserverAction`]s in their order.
//!
//! Both assume that every action succeeds. After one has failed, they must be replaced by one that is
//! created from the files.

mod log_summary;
mod observer;
mod quorum_state;
mod replica;
mod voter_set;

pub use log_summary::{RaftBatchError, RaftLogSummary, RaftOffsetAndEpoch};
pub use observer::{
    RaftLogConflict, RaftObserver, RaftObserverAction, RaftObserverReport, RaftObserverRequest,
    RaftObserverRequestBody, RaftObserverSettings,
};
pub use quorum_state::{RaftLeader, RaftQuorumState};
pub use replica::{
    RECOVERY_EPOCH_STEP, RaftAppendError, RaftLogDoubt, RaftQuorumDescription, RaftReplica,
    RaftReplicaAction, RaftReplicaDescription, RaftReplicaReport, RaftReplicaSettings, RaftRequest,
    RaftRequestFailure, RaftResponse, RaftResponseContent, RaftResponseSource, RaftVoterChange,
    RaftVoterChangeError,
};
pub use voter_set::{RaftEndpoint, RaftListener, RaftReplicaKey, RaftVoter, RaftVoterEntry};

/// Whether one of the `bug-` features is enabled. They exist to test the tests.
pub const IS_DEFECTIVE: bool = cfg!(feature = "defective");
