//! Requests of a broker to its controller, and those of a controller for the logs of replicas.
//!
//! A leader reports which replicas are in sync (`controller_client`), and a broker passes on the requests that the
//! controller decides (`forwarding`).

pub mod controller_client;
pub mod dedicated_thread;
pub mod forwarding;
pub(crate) mod kraft_controller_connection;
pub mod query_replica_logs;

use std::rc::Rc;

use broker::shard::Shard;

use controller_client::{alter_partition, assign_replicas_to_dirs, isr_updates, offline_replicas};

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
