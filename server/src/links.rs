//! Connections from this node to other brokers of its cluster.
//!
//! A follower copies its leader's log (`fetcher`). A leader reports to the controller which replicas
//! are in sync (`controller`).

pub(crate) mod connection;
pub(crate) mod controller;
pub(crate) mod endpoint;
pub(crate) mod fetcher;
pub(crate) mod retry;

use std::rc::Rc;

use crate::node::membership::Membership;
use crate::shard::Shard;

/// Starts what a member of a cluster does for its leaders on this shard.
pub fn start(shard: &Rc<Shard>) {
    if let Membership::Standalone = shard.node.membership {
        return;
    }
    ring::spawn(controller::isr_reports::report_forever(shard.clone()));
    ring::spawn(controller::isr_reports::check_lag_forever(shard.clone()));
    ring::spawn(controller::alter_partition::send_forever(shard.clone()));
}
