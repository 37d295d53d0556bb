//! One member of a group.

use crate::state_machine::CoordinatorRequestId;

use super::deadlines::GroupTimerDeadline;

#[derive(Clone, Debug, Default)]
pub struct GroupMember {
    /// `group.instance.id` of a static member (KIP-345).
    pub instance: Option<String>,
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// Maximum time between heartbeats, in milliseconds.
    pub session_timeout_ms: i32,
    /// Maximum time to rejoin in a rebalance, in milliseconds.
    pub rebalance_timeout_ms: i32,
    /// The supported protocols with metadata, in order of preference.
    pub protocols: Vec<(String, Vec<u8>)>,
    /// Its assignment; empty before the leader has sent it.
    pub assignment: Vec<u8>,
    /// Its waiting JoinGroup request.
    pub join_request: Option<CoordinatorRequestId>,
    /// Its waiting SyncGroup request.
    pub syncing: Option<CoordinatorRequestId>,
    /// It has not completed a rebalance, so it sends no heartbeats yet.
    pub is_new: bool,
    /// The end of its session.
    pub session: GroupTimerDeadline,
}

impl GroupMember {
    /// Its metadata for a protocol; empty if not supported.
    pub fn metadata(&self, protocol: &str) -> &[u8] {
        let mut known = self.protocols.iter();
        let found = known.find(|(name, _)| name == protocol);
        found.map_or(&[], |(_, metadata)| metadata)
    }

    /// The first of its protocols that is a candidate.
    pub fn vote(&self, is_candidate: impl Fn(&str) -> bool) -> Option<&str> {
        let mut names = self.protocols.iter().map(|(name, _)| &**name);
        names.find(|name| is_candidate(name))
    }

    /// Whether it need not send heartbeats, because it waits for a response.
    pub fn is_waiting(&self) -> bool {
        !self.is_new && (self.join_request.is_some() || self.syncing.is_some())
    }
}
