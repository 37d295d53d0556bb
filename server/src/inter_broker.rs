//! Connections from this node to other brokers of its cluster.
//!
//! A follower replicates its leader's log (`replica_fetcher`). A leader reports to the controller which
//! replicas are in sync (`controller_client`).

pub(crate) mod backoff;
pub(crate) mod broker_connection;
pub(crate) mod controller_client;
pub(crate) mod endpoint;
pub(crate) mod replica_fetcher;

use std::rc::Rc;

use controller_client::{alter_partition, isr_updates};

use crate::node::metadata_mode::MetadataMode;
use crate::shard::Shard;

/// Starts the tasks that maintain the in-sync replicas of this shard's leaders, in ZooKeeper mode.
pub fn start(shard: &Rc<Shard>) {
    if let MetadataMode::Standalone = shard.node.metadata_mode {
        return;
    }
    ring::spawn(isr_updates::report_forever(shard.clone()));
    ring::spawn(isr_updates::check_lag_forever(shard.clone()));
    ring::spawn(alter_partition::send_forever(shard.clone()));
}
