//! Shows the node to other threads of the process: its state for probes, its metadata, and its metrics.
//!
//! The steps of a scrape, which `scrape` takes on the caller's thread:
//! 1. `hosted_replicas` lists each shard's replicas from the image.
//! 2. `shard_calls` has every shard copy its numbers (`shard_snapshot`), a few in each turn.
//! 3. The `*_samples` modules and `consumer_lag` turn the copies into samples.
//!
//! Invariant: a scrape waits for no disk and for no other process. What needs those is fetched by timers
//! (`disk_space`, `lag_rounds`). Another timer, `traffic`, computes the rates that `chiplog top` and the console show.

mod cluster_samples;
mod console_listener;
mod consumer_lag;
mod coordinator_samples;
mod disk_space;
mod group_progress;
mod hosted_replicas;
mod kafka_exporter_samples;
mod kraft_samples;
mod lag_rounds;
mod leader_offsets;
mod metadata_source;
mod node_status;
mod process_samples;
mod replica_samples;
mod restart_probes;
mod scrape;
mod shard_calls;
mod shard_snapshot;
mod share_lag;
mod tiered_probe;
mod tiered_samples;
mod tiered_state;
mod traffic;
mod write_times;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, SystemTime};

use broker::shard::ShardId;
use broker::shard::messaging::ShardMessage;
use config::ServerConfig;
use disk_space::DiskSpaceByLogDir;
use leader_offsets::LeaderOffsets;
use node::SharedNodeState;
use node::directories::LogDirectories;
use node::directories::load_progress::LogLoadCounters;
use node::state::kraft_controller_status::KraftControllerStatus;
use ring::mailbox::MailboxSender;
use ring::{KernelIoInterfaceKind, RuntimeHeartbeat};
use status::BrokerLifecycleState;

/// The [`status::NodeStatus`] of a node. Its start and its stop report to it.
pub struct NodeHealthAndMetricsSource {
    /// The configuration without dynamic settings.
    config: Arc<ServerConfig>,
    started_at: SystemTime,
    has_metrics: AtomicBool,
    status: Mutex<BrokerReadinessState>,
    status_changed: Condvar,
    log_loading: LogLoadCounters,
    kernel_interface: OnceLock<KernelIoInterfaceKind>,
    shards: OnceLock<MonitoredShards>,
    /// A node that is only a KRaft controller has this in place of shards.
    controller: OnceLock<Arc<SharedNodeState>>,
    controller_directories: OnceLock<Arc<LogDirectories>>,
    /// Of any node with the controller role.
    voter: OnceLock<Arc<KraftControllerStatus>>,
    disk_space: DiskSpaceByLogDir,
    remote_offsets: LeaderOffsets,
    /// In seconds since the epoch.
    http_certificate_expires_at_s: Mutex<Option<i64>>,
}

/// What readiness depends on.
#[derive(Clone, Copy, PartialEq, Eq)]
struct BrokerReadinessState {
    state: BrokerLifecycleState,
    has_controller_metadata: bool,
}

/// The node, once its shards are about to start.
struct MonitoredShards {
    node: Arc<SharedNodeState>,
    mailboxes: Vec<MailboxSender<ShardMessage>>,
    heartbeats: Vec<RuntimeHeartbeat>,
}

impl NodeHealthAndMetricsSource {
    /// The monitor of a node that is about to start with this configuration.
    pub fn new(config: &ServerConfig) -> Arc<NodeHealthAndMetricsSource> {
        Arc::new(NodeHealthAndMetricsSource {
            config: Arc::new(config.clone()),
            started_at: SystemTime::now(),
            has_metrics: AtomicBool::new(false),
            status: Mutex::new(BrokerReadinessState {
                state: BrokerLifecycleState::Starting,
                // A KRaft broker has its image before its shards start.
                has_controller_metadata: config.zookeeper.is_none(),
            }),
            status_changed: Condvar::new(),
            log_loading: LogLoadCounters::default(),
            kernel_interface: OnceLock::new(),
            shards: OnceLock::new(),
            controller: OnceLock::new(),
            controller_directories: OnceLock::new(),
            voter: OnceLock::new(),
            disk_space: DiskSpaceByLogDir::default(),
            remote_offsets: LeaderOffsets::default(),
            http_certificate_expires_at_s: Mutex::default(),
        })
    }

    pub(crate) fn set_state(&self, state: BrokerLifecycleState) {
        if state == BrokerLifecycleState::ShuttingDown {
            engine::reserves::begin_stop();
        }
        self.status().state = state;
        self.status_changed.notify_all();
    }

    pub(crate) fn attach_voter(&self, status: Arc<KraftControllerStatus>) {
        self.voter.get_or_init(|| status);
    }

    pub(crate) fn attach_controller(
        &self,
        node: Arc<SharedNodeState>,
        directories: Arc<LogDirectories>,
    ) {
        self.controller_directories.get_or_init(|| directories);
        self.controller.get_or_init(|| node);
    }

    pub(crate) fn set_kernel_interface(&self, interface: KernelIoInterfaceKind) {
        self.kernel_interface.get_or_init(|| interface);
    }

    pub(crate) fn on_controller_metadata(&self) {
        self.status().has_controller_metadata = true;
        self.status_changed.notify_all();
    }

    /// The counters that loading the logs advances.
    pub(crate) fn log_loading(&self) -> &LogLoadCounters {
        &self.log_loading
    }

    /// Makes the shards reachable. `mailboxes[n]` is that of shard n.
    pub(crate) fn attach(
        &self,
        node: Arc<SharedNodeState>,
        mailboxes: Vec<MailboxSender<ShardMessage>>,
    ) {
        let heartbeats = mailboxes.iter().map(|_| RuntimeHeartbeat::default());
        let shards = MonitoredShards {
            node,
            heartbeats: heartbeats.collect(),
            mailboxes,
        };
        assert!(self.shards.set(shards).is_ok(), "a monitor has one node");
    }

    /// The heartbeat for the runtime of an attached shard.
    pub(crate) fn heartbeat_of(&self, shard: ShardId) -> Option<RuntimeHeartbeat> {
        self.shards.get()?.heartbeats.get(shard.0).cloned()
    }

    /// `None` before the shards start.
    pub(crate) fn node(&self) -> Option<&Arc<SharedNodeState>> {
        Some(&self.shards.get()?.node)
    }

    fn wait_for_change_from(&self, known: BrokerReadinessState, timeout: Duration) {
        let is_same = |status: &mut BrokerReadinessState| *status == known;
        let changed = &self.status_changed;
        let waited = changed.wait_timeout_while(self.status(), timeout, is_same);
        drop(waited.expect("lock poisoned"));
    }

    fn status(&self) -> MutexGuard<'_, BrokerReadinessState> {
        self.status.lock().expect("lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use status::{NodeNotReadyReason, NodeStatus};

    use super::*;

    #[test]
    fn a_broker_of_a_cluster_is_ready_between_its_first_metadata_and_the_stop_signal() {
        let config = ServerConfig::local([("zookeeper.connect", "a:2181")]).unwrap();
        let monitor = NodeHealthAndMetricsSource::new(&config);
        assert_eq!(monitor.readiness(), Err(NodeNotReadyReason::Starting));
        monitor.set_state(BrokerLifecycleState::Recovery);
        monitor.log_loading().set_total(3);
        let reason = monitor.readiness().unwrap_err().to_string();
        assert!(reason.contains("3 of 3 logs"), "{reason}");
        monitor.set_state(BrokerLifecycleState::Running);
        let reason = NodeNotReadyReason::NoControllerMetadata;
        assert_eq!(monitor.readiness(), Err(reason));
        assert!(!monitor.wait_until(Duration::ZERO, &|| monitor.readiness().is_ok()));
        std::thread::scope(|scope| {
            scope.spawn(|| monitor.on_controller_metadata());
            assert!(monitor.wait_until(Duration::from_secs(600), &|| monitor.readiness().is_ok()));
        });
        monitor.set_state(BrokerLifecycleState::PendingControlledShutdown);
        assert_eq!(monitor.readiness(), Err(NodeNotReadyReason::Stopping));
    }
}
