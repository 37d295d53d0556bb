//! Stops the node: connections are closed after requests in progress are completed, every log is
//! flushed and closed, then checkpoints and the clean-shutdown marker are written.

mod pause_appends;

use std::io;
use std::rc::Rc;
use std::time::Duration;

use broker::connection::registry::ConnectionRegistry;
use broker::shard::Shard;
use broker::shard::messaging::{Responder, ShardRequest};
use cluster::inter_broker::controller_client::controlled_shutdown;
use cluster::kraft::lifecycle;
use cluster::kraft::observer::SharedKraftMetadataLogCopy;
use cluster::metadata::change::{MetadataChangeQueue, MetadataChangeShardRequest};
use controller::MetadataRecordsAndResponse;
use controller::standalone_bootstrap::{self, RegisteredBrokerState};
use engine::ClosedLogCheckpoint;
use engine::log::Log;
use node::directories::PartitionCheckpointOffsets;
use node::state::kraft_status::KraftBrokerStatus;
use node::state::metadata_mode::ZkBrokerStatus;
use protocol::ids::{BrokerEpoch, Offset};
use ring::DiskCallKind;
use ring::event::{First, first_of};
use status::BrokerLifecycleState;

use crate::coordination;
use crate::log_dir_moves::LogDirMoves;
use crate::maintenance::audit_minutes;
use crate::monitor::NodeHealthAndMetricsSource;
use pause_appends::PauseAppendsShardRequest;

/// The time allowed to complete requests in progress.
const RESPONSE_WITHIN: Duration = Duration::from_secs(5);
/// How long a broker in KRaft mode waits for the metadata of its controlled shutdown.
const NEW_LEADERS_WITHIN: Duration = Duration::from_secs(2);
/// How often the remaining connections are counted.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// Requests a shard to complete requests in progress and close its connections. All shards do so before
/// the first one closes a log, since requests may need partitions of other shards.
struct DrainConnectionsShardRequest;

impl ShardRequest for DrainConnectionsShardRequest {
    type Response = ();

    fn serve(self, shard: &Rc<Shard>, done: Responder<()>) {
        let shard = shard.clone();
        ring::spawn(async move {
            drain_shard(&shard).await;
            done.put(());
        });
    }
}

async fn drain_shard(shard: &Rc<Shard>) {
    const REASON: &str = "the server is shutting down";
    let connections = ConnectionRegistry::of(shard);
    shard.stop();
    coordination::end_all(shard);
    let deadline = ring::timer::now() + RESPONSE_WITHIN;
    while !connections.is_empty() && ring::timer::now() < deadline {
        connections.drain(REASON);
        ring::timer::sleep(LOOK_INTERVAL).await;
    }
    connections.close_all(REASON);
}

/// These logs of a shard free the file descriptors that closing the others concurrently needs.
const CLOSED_ONE_BY_ONE: usize = 32;

/// Requests a shard to close its logs.
struct CloseLogsShardRequest;

#[derive(Default)]
struct CloseLogsResult {
    /// All checkpoints. Those of logs that could not be closed are from before.
    checkpoints: Vec<PartitionCheckpointOffsets>,
    /// The number of logs that could not be closed.
    failed: usize,
}

impl ShardRequest for CloseLogsShardRequest {
    type Response = CloseLogsResult;

    fn serve(self, shard: &Rc<Shard>, done: Responder<CloseLogsResult>) {
        let shard = shard.clone();
        ring::spawn(async move { done.put(stop_shard(&shard).await) });
    }
}

impl CloseLogsResult {
    async fn close(&mut self, shard: &Shard, log: Log, high_watermark: Offset) {
        let checkpoint = shard.node.directories.checkpoint_of(&log, high_watermark);
        let disk = log.disk();
        let closed = disk.offload(DiskCallKind::Change, move || log.close());
        self.add(shard, checkpoint, closed.await);
    }

    fn add(
        &mut self,
        shard: &Shard,
        mut checkpoint: PartitionCheckpointOffsets,
        closed: io::Result<ClosedLogCheckpoint>,
    ) {
        match closed {
            Ok(closed) => {
                checkpoint.recovery_point = closed.recovery_point;
                checkpoint.log_start = closed.checkpointed_start;
            }
            Err(error) => {
                tracing::error!(partition = %checkpoint.partition, %error, "could not close a log");
                // A failed directory is not marked as clean in any case.
                let failed = shard.node.directories.has_failed(checkpoint.directory);
                self.failed += usize::from(!failed);
            }
        }
        self.checkpoints.push(checkpoint);
    }
}

async fn stop_shard(shard: &Rc<Shard>) -> CloseLogsResult {
    let _lock = shard.log_creation.lock().await;
    let mut logs = Vec::new();
    for partition in shard.partitions() {
        if let Some(copy) = LogDirMoves::of(shard).cancel(&partition.key).await {
            let end = copy.log_end_offset();
            logs.push((copy, end));
        }
        logs.extend(partition.retire().await);
    }
    let mut logs = logs.into_iter();
    let mut stopped_logs = CloseLogsResult::default();
    for (log, high_watermark) in logs.by_ref().take(CLOSED_ONE_BY_ONE) {
        stopped_logs.close(shard, log, high_watermark).await;
    }
    let closing = logs.map(|(log, high_watermark)| {
        let checkpoint = shard.node.directories.checkpoint_of(&log, high_watermark);
        let closed = log.disk().offload(DiskCallKind::Sync, move || log.close());
        (checkpoint, closed)
    });
    for (checkpoint, closed) in closing.collect::<Vec<_>>() {
        stopped_logs.add(shard, checkpoint, closed.await);
    }
    stopped_logs
}

/// Stops the node. This runs on the metadata shard; afterwards the threads of all shards may end.
/// `observed_log` ends the observer of a KRaft quorum, if the node has one.
pub async fn stop_node(
    shard: &Rc<Shard>,
    observed_log: Option<SharedKraftMetadataLogCopy>,
    monitor: &NodeHealthAndMetricsSource,
) {
    if let Some(status) = shard.node.kraft_broker() {
        monitor.set_state(BrokerLifecycleState::PendingControlledShutdown);
        leave_kraft_cluster(shard, status).await;
        shard
            .broadcast(|| PauseAppendsShardRequest::ThenStepDown)
            .await;
    }
    if let Some(member) = shard.node.zk_broker() {
        monitor.set_state(BrokerLifecycleState::PendingControlledShutdown);
        leave_zk_cluster(shard, member).await;
    }
    monitor.set_state(BrokerLifecycleState::ShuttingDown);
    shard.broadcast(|| DrainConnectionsShardRequest).await;
    audit_minutes::collect(shard).await;
    let mut stopped_logs = CloseLogsResult::default();
    for of_shard in shard.broadcast(|| CloseLogsShardRequest).await {
        stopped_logs.checkpoints.extend(of_shard.checkpoints);
        stopped_logs.failed += of_shard.failed;
    }
    let epoch = shard.node.broker_epoch(&shard.image());
    let mut metadata_log = None;
    if shard.node.kraft_broker().is_none() {
        metadata_log = end_metadata_store(shard, epoch).await;
    }
    if let Some(log_copy) = observed_log {
        metadata_log = log_copy.take_log().await;
    }
    if let Some(log) = metadata_log {
        let end = log.log_end_offset();
        stopped_logs.close(shard, log, end).await;
    }
    let directories = shard.node.directories.clone();
    let zk_broker = shard.node.zk_broker();
    let is_zk_broker = zk_broker.is_some();
    let unreported = zk_broker.map(|it| it.unreported_logs(&shard.image(), shard.node.broker_id));
    let hides_loss = unreported.is_some_and(|logs| !logs.are_intact());
    for (_, disk) in shard.node.directories.disks() {
        // Waits for checkpoints that are being written.
        disk.offload(DiskCallKind::Slow, || ()).await;
    }
    let marked = ring::offload_concurrent(move || {
        directories.stop_journals();
        directories.write_checkpoints(&stopped_logs.checkpoints)?;
        if stopped_logs.failed > 0 || hides_loss {
            return Ok(());
        }
        if is_zk_broker {
            directories.on_replicas_closed(&stopped_logs.checkpoints);
        }
        directories.mark_clean(epoch)
    });
    if let Err(error) = marked.await {
        tracing::error!(
            %error,
            "could not write the clean-shutdown marker; the next start recovers the logs"
        );
    }
    zk_mode::leave(shard).await;
}

/// Hands the leaderships over, with the help of a broker or, during a migration, of a KRaft controller.
async fn leave_zk_cluster(shard: &Rc<Shard>, member: &ZkBrokerStatus) {
    member.begin_leaving();
    let has_controller = member.controller().is_some() || member.kraft_control().is_some();
    let pauses = shard.config.replication.controlled_shutdown_enable && has_controller;
    if pauses {
        shard
            .broadcast(|| PauseAppendsShardRequest::UntilElection)
            .await;
    }
    let handing_over = controlled_shutdown::hand_over(shard);
    if !zk_mode::migration::leave_quorum(shard).await
        && let First::B(()) = first_of(handing_over, zk_mode::wrong_zookeeper(shard)).await
    {
        tracing::warn!(
            "stopping without handing leaderships over, which needs the right ZooKeeper"
        );
    }
    if pauses {
        // The controller responds before its requests have reached this broker, and they may never do.
        shard
            .broadcast(|| PauseAppendsShardRequest::ThenStepDown)
            .await;
    }
}

/// Hands the leaderships over, and ends the session with the controller.
async fn leave_kraft_cluster(shard: &Rc<Shard>, status: &KraftBrokerStatus) {
    let is_enabled = shard.config.replication.controlled_shutdown_enable;
    let Some(settings) = shard.config.kraft.as_ref().filter(|_| is_enabled) else {
        return status.allow_shutdown();
    };
    if status.fatal_error().is_none() && status.responding_controller().is_some() {
        shard
            .broadcast(|| PauseAppendsShardRequest::UntilElection)
            .await;
    }
    lifecycle::hand_over(status, settings).await;
    if status.fatal_error().is_some() || status.active_controller().is_none() {
        return;
    }
    // The controller does not wait for this broker's image. Without it, appends in progress would wait for
    // followers that have turned to the new leaders.
    let fenced = status.wait_until(|status| {
        let image = shard.image();
        let own = image.broker(status.broker_id);
        own.is_none_or(|own| own.fenced).then_some(())
    });
    let _ = ring::timer::timeout(NEW_LEADERS_WITHIN, fenced).await;
}

/// Ends the changes of metadata, and returns the log of a standalone node's store.
async fn end_metadata_store(shard: &Rc<Shard>, epoch: BrokerEpoch) -> Option<Log> {
    let metadata = shard.metadata_service::<Rc<MetadataChangeQueue>>();
    let node = shard.node.broker_id;
    let stopped = MetadataChangeShardRequest::new(move |_| {
        let record = standalone_bootstrap::advance(node, epoch, RegisteredBrokerState::Stopped);
        Ok(MetadataRecordsAndResponse {
            records: vec![record],
            outcome: (),
        })
    });
    metadata.end(stopped).await
}
