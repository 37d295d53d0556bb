//! Connections from this node to other brokers of its cluster.
//!
//! A follower replicates its leader's log (`replica_fetcher`). A leader reports to the controller which
//! replicas are in sync (`controller_client`).

pub(crate) mod backoff;
pub(crate) mod broker_connection;
pub(crate) mod controller_client;
pub(crate) mod dedicated_thread;
pub(crate) mod endpoint;
pub(crate) mod forwarding;
pub(crate) mod kraft_controller_connection;
pub(crate) mod query_replica_logs;
pub(crate) mod replica_fetcher;

use std::rc::Rc;

use controller_client::{alter_partition, assign_replicas_to_dirs, isr_updates, offline_replicas};

use crate::shard::Shard;

/// Starts the tasks that maintain the in-sync replicas of this shard's leaders, and those that report log
/// directories to a KRaft controller. A standalone node has neither.
pub fn start(shard: &Rc<Shard>) {
    if !shard.node.metadata_mode.has_other_brokers() {
        return;
    }
    ring::spawn(isr_updates::report_forever(shard.clone()));
    ring::spawn(isr_updates::check_lag_forever(shard.clone()));
    ring::spawn(alter_partition::send_forever(shard.clone()));
    if shard.node.kraft_broker().is_some() {
        ring::spawn(offline_replicas::report_forever(shard.clone()));
        ring::spawn(assign_replicas_to_dirs::send_forever(shard.clone()));
    }
}
