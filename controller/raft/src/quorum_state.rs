//! What a node knows about elections: the leader, and the contents of its `quorum-state` file.

use protocol::ids::{BrokerId, LeaderEpoch};

use crate::voter_set::{RaftEndpoint, RaftReplicaKey};

/// The leader of a KRaft quorum, which is the active controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftLeader {
    /// Its node id.
    pub id: BrokerId,
    /// The epoch in which it was elected.
    pub epoch: LeaderEpoch,
    /// The address at which it has responded.
    pub endpoint: RaftEndpoint,
}

/// The contents of `quorum-state`. The default stands for a file that does not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftQuorumState {
    /// The version of the file's format: 0 in a static quorum, 1 in a dynamic one.
    pub version: u8,
    /// The node never follows a leader of an earlier epoch.
    pub epoch: LeaderEpoch,
    /// The leader of that epoch, if it is known.
    pub leader: Option<BrokerId>,
    /// The candidate that this node has voted for in that epoch.
    pub voted: Option<RaftReplicaKey>,
    /// The voters of a static quorum.
    pub voters: Vec<BrokerId>,
}
