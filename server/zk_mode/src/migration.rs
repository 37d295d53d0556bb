//! A broker's part in a migration from ZooKeeper to KRaft (KIP-866), with `zookeeper.metadata.migration.enable`.
//!
//! 1. The broker observes the quorum's log, registers there too, and sends heartbeats (`start/zk_migration`).
//! 2. When all brokers have registered, the quorum's leader takes `/controller` and copies the metadata. From then
//!    on no broker changes it in ZooKeeper (`write_fence`).
//! 3. That controller sends the usual requests (`control_requests`), and writes each change to ZooKeeper before. The
//!    broker sends its own requests, and its clients' admin requests, to the quorum.
//! 4. The broker is restarted in KRaft mode. Or the operator deletes `/controller`, and a broker is elected again.
//!
//! Roles, metadata and settings never come from the quorum's log here: the broker only reports its offset in it.

pub(super) mod write_fence;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::shard::Shard;
use cluster::kraft::{lifecycle, reload_controller_stores};
use cluster::metadata::committed_image_feed::CommittedMetadataImageFeed;
use logging::repeated;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::metadata_mode::ZkBrokerStatus;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, Offset};

use super::ZkModeBrokerComponents;
use super::join_cluster::{JoinClusterError, StartupZkSession};
use write_fence::has_kraft_controller;

/// How often the broker checks whether it can go on.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// What a broker without `zookeeper.metadata.migration.enable` says about a KRaft controller.
pub(super) const NOT_ENABLED: &str = "a KRaft controller controls the cluster (/controller), but \
    zookeeper.metadata.migration.enable is not set. Set it, or start the broker in KRaft mode. To go back to ZooKeeper, \
    see docs/migrate-from-kafka.md";

impl StartupZkSession {
    /// Refuses the start under a KRaft controller. After a completed migration ZooKeeper is out of date, and logs of
    /// newer topics would be renamed.
    pub fn reject_kraft_controller(&self) -> Result<(), JoinClusterError> {
        match self.with_zookeeper(async |zookeeper| has_kraft_controller(zookeeper).await)? {
            true => Err(JoinClusterError::Migrated),
            false => Ok(()),
        }
    }
}

/// Takes the controller that `/controller` or an UpdateMetadata request names.
pub fn follow_controller(member: &ZkBrokerStatus, id: BrokerId, is_kraft_controller: bool) {
    let was_kraft_controller = member.kraft_control().is_some();
    if !is_kraft_controller {
        member.follow_controller(id);
        if was_kraft_controller {
            tracing::info!(
                controller = id.0,
                "a broker controls the cluster again, in place of the KRaft quorum"
            );
        }
    } else if member.migration().is_none() {
        tracing::error!("this broker gets no roles: {NOT_ENABLED}");
    } else if !was_kraft_controller {
        member.follow_kraft_controller();
        tracing::info!(controller = id.0, "a KRaft controller controls the cluster");
    }
}

/// The epoch that a KRaft controller's requests must have, or the error for all of them.
pub(super) fn quorum_epoch(member: &ZkBrokerStatus) -> Result<BrokerEpoch, ErrorCode> {
    let epoch = member.migration().map(|status| status.epoch());
    epoch.ok_or_else(|| {
        if let Some(more) = repeated::due(NOT_ENABLED.to_owned()) {
            tracing::error!("refused a request: {NOT_ENABLED}{more}");
        }
        ErrorCode::StaleBrokerEpoch
    })
}

/// Runs on the metadata shard, once that can serve a controller: has the quorum unfence the broker, and reports the
/// offsets of `feed`.
pub async fn report_offsets(
    shard: Rc<Shard>,
    status: Arc<KraftBrokerStatus>,
    feed: Arc<CommittedMetadataImageFeed>,
) {
    ring::spawn(reload_controller_stores::reload_forever(
        shard,
        status.clone(),
    ));
    status.set_ready_to_unfence();
    let mut offset = Offset(-1);
    loop {
        let newest = feed.newer_than(offset).await;
        offset = newest.offset;
        status.set_installed_offset(offset);
        // A controlled shutdown ends when all other brokers have reported its offset.
        if newest
            .image
            .brokers()
            .any(|it| it.in_controlled_shutdown && !it.fenced)
        {
            status.request_heartbeat();
        }
    }
}

/// Completes when a migrating broker has to stop, and never on other nodes. Runs on the metadata shard.
///
/// Before a KRaft controller has taken over, no problem with the quorum stops a broker: all would have the same one.
pub async fn await_reason_to_stop(shard: &Shard) -> String {
    let status = shard.node.zk_broker().and_then(ZkBrokerStatus::migration);
    let Some((status, broker)) = status.zip(ZkModeBrokerComponents::of(shard)) else {
        return std::future::pending().await;
    };
    loop {
        ring::timer::sleep(CHECK_INTERVAL).await;
        let offline = shard
            .node
            .kraft_control()
            .map(|_| shard.node.offline.keys());
        if let Some(offline) = offline.filter(|keys| !keys.is_empty()) {
            return format!(
                "{} replicas are offline, which a KRaft controller cannot be told in ZooKeeper mode. As in \
                 Kafka the broker stops, so that they get other leaders. Repair what the errors above name",
                offline.len()
            );
        }
        let Some(reason) = status.fatal_error() else {
            continue;
        };
        // That controller sends nothing to a broker without heartbeats, so ZooKeeper is asked too.
        if shard.node.kraft_control().is_some()
            || has_kraft_controller(&*broker.session).await == Ok(true)
        {
            return reason;
        }
        if !status.may_shut_down() {
            status.allow_shutdown();
            tracing::error!(
                reason,
                "this broker goes on with ZooKeeper, but takes no part in the migration until it is restarted, \
                 which deletes its copy of the metadata log"
            );
        }
    }
}

/// Leaves the quorum. Returns whether its controller is in charge, and so has made the controlled shutdown.
pub async fn leave_quorum(shard: &Rc<Shard>) -> bool {
    let status = shard.node.zk_broker().and_then(ZkBrokerStatus::migration);
    let settings = shard
        .config
        .zookeeper
        .as_ref()
        .and_then(|it| it.migration.as_ref());
    let Some((status, settings)) = status.zip(settings) else {
        return false;
    };
    if !shard.config.replication.controlled_shutdown_enable {
        status.allow_shutdown();
        return false;
    }
    if shard.node.kraft_control().is_none() {
        // Nothing waits for it, but the next process can register without waiting for this session.
        status.begin_leaving();
        return false;
    }
    lifecycle::hand_over(status, &settings.quorum).await;
    // The controller drops its requests for a fenced broker. Without them, appends in progress would wait for
    // followers that have turned to the new leaders.
    for to in shard.ids() {
        shard.post_to(to, |there| {
            for partition in there.partitions() {
                if partition.leader().is_ok() {
                    there.step_down(&partition);
                }
            }
        });
    }
    true
}
