//! The response of ZooKeeper or of the quorum's leader to a request that only asks whether it is available.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::messages::describe_log_dirs::DescribeLogDirsResult;
use protocol::messages::describe_quorum::ReplicaState;

/// Whether the node's metadata still follows the cluster.
#[derive(Clone, Debug)]
pub enum MetadataSourceState {
    /// It has responded. A standalone node is its own source.
    Responding(QuorumReplicas),
    /// It has not responded. The node has not heard from it for at least this time.
    Silent(Duration),
}

/// The members of a KRaft quorum. Both lists are empty without a quorum, or if the node may not describe it.
#[derive(Clone, Debug, Default)]
pub struct QuorumReplicas {
    /// The leader lists itself with the present time.
    pub voters: Vec<ReplicaState>,
    /// The other nodes that have fetched from this leader.
    pub observers: Vec<ReplicaState>,
    /// Those of the voters that are no brokers.
    pub controller_disks: ControllerDisks,
}

/// The directories of each controller; `None` without a response. Kafka's controllers list none.
pub type ControllerDisks = BTreeMap<i32, Option<Vec<DescribeLogDirsResult<'static>>>>;
