//! Decides whether the replication of a partition is throttled. In-sync replicas never are, since they would
//! fall out of sync.

use config::throttled_replicas::ThrottledReplicas;
use node::TopicIdPartition;
use protocol::ids::BrokerId;
use replication::ReplicaRole;

use crate::partition::Partition;

/// Whether this node's replica is throttled as a leader and as a follower.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplicaThrottleFlags {
    leading: bool,
    following: bool,
}

impl ReplicaThrottleFlags {
    pub(super) fn new(replicas: &ThrottledReplicas, key: &TopicIdPartition) -> Self {
        ReplicaThrottleFlags {
            leading: replicas.leading.contains(key.partition),
            following: replicas.following.contains(key.partition),
        }
    }
}

impl Partition {
    /// Whether the replicated bytes count towards the limit of this node's role.
    pub fn is_throttled(&self) -> bool {
        let state = self.state.borrow();
        match state.role {
            ReplicaRole::Leading(_) => state.throttled.leading,
            ReplicaRole::Following(_) => state.throttled.following,
            ReplicaRole::Retired { .. } => false,
        }
    }

    /// Whether a follower gets no records while this node exceeds its limit.
    pub fn may_hold_back(&self, follower: BrokerId) -> bool {
        let state = self.state.borrow();
        let leader = state.role.leader();
        state.throttled.leading && leader.is_none_or(|it| it.may_join(follower))
    }

    /// Whether this node fetches nothing while it exceeds its limit. A demoted replica stands in for an in-sync one.
    pub fn may_pause_fetching(&self) -> bool {
        self.state.borrow().throttled.following && self.is_catching_up() && !self.is_demoted()
    }

    /// What this replica may fetch in a second, while it catches up in a move of the balancer.
    pub fn move_rate(&self) -> Option<u64> {
        let rate = self.state.borrow().reassignment.move_rate;
        (rate > 0 && self.is_added_and_catching_up()).then_some(rate)
    }

    /// Whether a reassignment adds this replica, and no producer waits for it yet.
    pub fn is_added_and_catching_up(&self) -> bool {
        self.state.borrow().reassignment.is_added && self.is_catching_up()
    }

    /// Whether this is a follower that lacked committed records after its last fetch.
    pub fn is_catching_up(&self) -> bool {
        matches!(&self.state.borrow().role, ReplicaRole::Following(it) if !it.is_caught_up())
    }
}
