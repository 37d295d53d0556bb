//! Which replicas may answer a fetch: only the leader, or for consumers any of them (KIP-392). A leader may send a
//! consumer on to a follower near it; which one is decided in `replication::leader`.

use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use crate::partition::Partition;
use crate::routing::read::{ReadPart, ReadQuestion};

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadableReplicas {
    /// The leader: for followers, and for consumers of old versions.
    Leader,
    /// Any replica.
    Any,
    /// Any replica, best one on these brokers.
    Near(Arc<[BrokerId]>),
}

impl ReadQuestion {
    /// Refuses what only the leader may answer unless this node leads, and brokers that have no replica of
    /// the partition.
    pub(super) fn check_role(
        &self,
        partition: &Partition,
        part: &ReadPart,
    ) -> Result<(), ErrorCode> {
        if self.replicas != ReadableReplicas::Leader {
            return partition.check_epoch(part.current_leader_epoch);
        }
        let leader = partition.leader_in(part.current_leader_epoch)?;
        match self.follower {
            Some(follower) => leader.check_follower(follower.broker, part.current_leader_epoch),
            None => Ok(()),
        }
    }

    /// The follower that the client should read from instead, if this node leads.
    pub(super) fn nearer_replica(
        &self,
        partition: &Partition,
        part: &ReadPart,
    ) -> Option<BrokerId> {
        let ReadableReplicas::Near(near) = &self.replicas else {
            return None;
        };
        let leader = partition.leader().ok()?;
        leader.follower_near(near, part.fetch_offset)
    }
}
