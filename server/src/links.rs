//! Connections from this node to other brokers of its cluster.
//!
//! A follower replicates its leader's log (`replica_fetcher`). A leader reports to the controller which
//! replicas are in sync (`controller_client`).

pub(crate) mod connection;
pub(crate) mod controller;
pub(crate) mod endpoint;
pub(crate) mod fetcher;
pub(crate) mod retry;

use std::rc::Rc;

use crate::node::membership::Membership;
use crate::shard::Shard;

/// Starts the tasks that maintain the in-sync replicas of this shard's leaders, in ZooKeeper mode.
pub fn start(shard: &Rc<Shard>) {
    if let Membership::Standalone = shard.node.membership {
        return;
    }
    ring::spawn(controller::isr_reports::report_forever(shard.clone()));
    ring::spawn(controller::isr_reports::check_lag_forever(shard.clone()));
    ring::spawn(controller::alter_partition::send_forever(shard.clone()));
}
