//! ZooKeeper mode: this node as a broker of a Kafka cluster. It is used only if `zookeeper.connect` is set.
//!
//! `join_cluster` registers the broker, `reregister_and_reload` follows ZooKeeper, `metadata_store` writes to it.
//! `acl_store` reads, follows and writes ACLs. `notifications` finds out what other brokers have changed.
//! `detect_wrong_zookeeper` detects a wrong or outdated ZooKeeper, which `offline_recovery` can rebuild.
//! `control_requests` serves the controller's requests; `controller` sends them if this broker is elected.
//! `ended_brokers` does not wait for the sessions of killed brokers that have given their `removal_permission`.
//! `migration` takes part in a migration to KRaft.
//!
//! Invariant: roles of partitions come from the controller's LeaderAndIsr requests. The metadata in
//! [`live_image`] is for clients and for settings.

#![recursion_limit = "256"]
#![allow(
    missing_docs,
    reason = "items are public only for the other crates of the server"
)]

pub mod acl_store;
mod change_count;
mod cluster_and_broker_id;
pub mod control_requests;
pub mod controller;
mod delegation_tokens;
mod detect_wrong_zookeeper;
mod directory_change_count;
pub mod encode_passwords;
mod ended_brokers;
mod internal_partition_count;
pub mod isr_notification;
pub mod join_cluster;
pub(crate) mod live_image;
pub mod lost_topic_ids;
mod metadata_reader;
mod metadata_store;
pub mod migration;
mod notifications;
pub mod offline_recovery;
mod offline_replicas;
mod peer_registrations;
mod registration;
mod removal_permission;
pub mod reregister_and_reload;
pub mod standalone_records;
mod unreadable_settings;
pub mod update_endpoints;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use zookeeper::ZooKeeperClient;
pub use zookeeper::statistics::ZkClientStatistics;

use broker::shard::Shard;
use broker::shard::services::OptionalService;

/// The pause of a background task after an error.
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(1);

/// The state of a broker in ZooKeeper mode, on the metadata shard.
pub struct ZkModeBrokerComponents {
    session: Arc<zookeeper::session::ZkSession>,
    verifier: Arc<detect_wrong_zookeeper::WrongOrStaleZkDetector>,
    stored_count: directory_change_count::LogDirMetadataChangeCounter,
    acls: acl_store::ZkAclStore,
    /// `None` if the broker takes no part in the controller's election.
    controller: Option<controller::ControllerThreadHandle>,
}

impl OptionalService for ZkModeBrokerComponents {}

impl ZkModeBrokerComponents {
    /// `None` on other shards and on a standalone node.
    fn of(shard: &Shard) -> Option<&Rc<ZkModeBrokerComponents>> {
        shard
            .service::<Option<Rc<ZkModeBrokerComponents>>>()
            .as_ref()
    }
}

/// Whether this is the metadata shard of a broker that has no connection to ZooKeeper.
pub fn is_disconnected(shard: &Shard) -> bool {
    client_statistics(shard).is_some_and(|(_, away_for)| !away_for.is_zero())
}

/// A request that ZooKeeper's leader must confirm, and that changes no znode.
#[derive(Clone, Copy)]
pub enum Probe {
    Sync,
    /// A transaction, which also needs ZooKeeper's disks.
    Write,
}

/// If the probe fails or takes longer than `timeout`, returns how long the session has had no connection. `None` on
/// other shards than the metadata shard, and on a standalone node.
pub async fn silence_of_zookeeper(
    shard: &Shard,
    probe: Probe,
    timeout: Duration,
) -> Option<Duration> {
    const ANY_VERSION: i32 = -1;
    let session = &ZkModeBrokerComponents::of(shard)?.session;
    let znode = ::controller::zookeeper::ZnodePath::Brokers;
    let response = async {
        match probe {
            Probe::Sync => session.sync(&znode).await,
            Probe::Write => {
                let check = zookeeper::ZkWriteOp::Check(znode, ANY_VERSION);
                session.write(vec![check]).await.map(drop)
            }
        }
    };
    let response = ring::timer::timeout(timeout, response).await;
    let has_responded = response.is_ok_and(|it| it.err().is_none_or(|it| it.rejected().is_some()));
    (!has_responded).then(|| session.away_for())
}

/// The counts of the session, and how long it has had no connection. `None` on other shards than the metadata
/// shard, and on a standalone node.
pub fn client_statistics(shard: &Shard) -> Option<(Arc<ZkClientStatistics>, Duration)> {
    let session = &ZkModeBrokerComponents::of(shard)?.session;
    Some((session.statistics().clone(), session.away_for()))
}

/// Completes once the broker reaches a ZooKeeper of another cluster, or an outdated one.
pub async fn wrong_zookeeper(shard: &Shard) {
    const LOOK_INTERVAL: Duration = Duration::from_millis(100);
    let verifier = ZkModeBrokerComponents::of(shard).map(|broker| &broker.verifier);
    while !verifier.is_some_and(|verifier| verifier.has_mismatch()) {
        ring::timer::sleep(LOOK_INTERVAL).await;
    }
}

/// Ends the session of a broker, and with it the registration: the last step of a shutdown, since the
/// controller elects other leaders then.
pub async fn leave(shard: &Rc<Shard>) {
    if let Some(broker) = ZkModeBrokerComponents::of(shard) {
        broker.stored_count.count_shutdown().await;
        if let Some(thread) = &broker.controller {
            thread.stop();
        }
        broker.session.close().await;
    }
}
