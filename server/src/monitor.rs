//! Shows the node to other threads of the process: its state for probes, its metadata, and its metrics.
//!
//! The steps of a scrape, which `scrape` takes on the caller's thread:
//! 1. `hosted_replicas` lists each shard's replicas from the image.
//! 2. `shard_calls` has every shard copy its numbers (`shard_snapshot`), a few in each turn.
//! 3. The `*_samples` modules and `consumer_lag` turn the copies into samples.
//!
//! Invariant: a scrape waits for no disk and for no other process. What needs those is fetched by timers
//! (`disk_space`, `leader_offsets`), which run only if the node has an HTTP port.

mod broker_state;
mod cluster_samples;
mod console_listener;
mod consumer_lag;
mod coordinator_samples;
mod disk_space;
mod hosted_replicas;
mod kafka_exporter_samples;
mod kraft_samples;
mod leader_offsets;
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

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, SystemTime};

use broker::shard::ShardId;
use broker::shard::messaging::ShardMessage;
pub use broker_state::{BrokerLifecycleState, NodeNotReadyReason};
use config::ServerConfig;
use config::describe::BrokerConfigDescriber;
use config::topic_log::topic_settings;
pub use console_listener::{
    WebConsoleClusterMode, WebConsoleKafkaListener, WebConsoleUnusableListenerError,
};
use controller::MetadataImage;
use disk_space::DiskSpaceByLogDir;
use leader_offsets::PeerBrokerHighWatermarkCache;
use node::SharedNodeState;
use node::directories::LogDirectories;
use node::directories::load_progress::LogLoadCounters;
pub use node::directories::load_progress::StartupLogLoadProgress;
pub use node::metrics::{NodeTrafficTotals, TopicTrafficTotals};
pub use node::state::console_tickets::{ConsoleTicket, ConsoleTickets};
use node::state::kraft_controller_status::KraftControllerStatus;
use protocol::ids::BrokerId;
pub use restart_probes::NodeMetadataNotCurrentError;
use ring::mailbox::MailboxSender;
use ring::{KernelIoInterfaceKind, RuntimeHeartbeat};
use security::tls::TlsServerContext;
pub use shard_calls::ShardUnresponsiveError;
pub use tiered_state::{CopyWait, TieredPartition};

/// What other threads know of the node, from before its start until after its end. No method blocks unless it
/// says so.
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
    remote_offsets: PeerBrokerHighWatermarkCache,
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

/// A shard that has not completed a turn for too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StalledShard {
    /// The number of the shard; `None` for that of the KRaft controller.
    pub shard: Option<usize>,
    /// The time since its last turn.
    pub since_last_turn: Duration,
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
            remote_offsets: PeerBrokerHighWatermarkCache::default(),
            http_certificate_expires_at_s: Mutex::default(),
        })
    }

    /// Makes the node run the timers that metrics need. To be called before [`crate::serve`].
    pub fn enable_metrics(&self) {
        self.has_metrics.store(true, Ordering::Relaxed);
    }

    /// Reports the certificate that the HTTP port uses from now on, for the series of its expiry.
    pub fn set_http_certificate(&self, tls: &TlsServerContext) {
        let expiry = self.http_certificate_expires_at_s.lock();
        *expiry.expect("lock poisoned") = tls.certificate_expires_at_s();
    }

    /// Where the node is between its start and its end.
    pub fn state(&self) -> BrokerLifecycleState {
        self.status().state
    }

    /// How many of the logs in the directories were loaded at the start.
    pub fn log_load_progress(&self) -> StartupLogLoadProgress {
        self.log_loading.progress()
    }

    /// Whether the node serves clients: its logs are loaded and their directory exists, its listeners accept, and in a
    /// cluster it has received the controller's metadata once. It does not depend on ZooKeeper, the KRaft
    /// quorum or other brokers after that, unless it is cut off from all of them.
    pub fn readiness(&self) -> Result<(), NodeNotReadyReason> {
        let status = *self.status();
        match status.state {
            BrokerLifecycleState::Running if self.node().is_some_and(|it| it.is_cut_off()) => {
                Err(NodeNotReadyReason::CutOff)
            }
            BrokerLifecycleState::Running if status.has_controller_metadata => {
                let directories = self
                    .node()
                    .map(|it| &it.directories)
                    .or(self.controller_directories.get());
                let cause = directories.and_then(|it| it.cause_of_no_storage());
                cause.map_or(Ok(()), |it| Err(NodeNotReadyReason::NoLogDirectory(it)))
            }
            BrokerLifecycleState::Running => Err(NodeNotReadyReason::NoControllerMetadata),
            BrokerLifecycleState::Starting => Err(NodeNotReadyReason::Starting),
            BrokerLifecycleState::Recovery
                if self.config.kraft.is_some() && self.node().is_some() =>
            {
                Err(NodeNotReadyReason::Fenced)
            }
            BrokerLifecycleState::Recovery => {
                Err(NodeNotReadyReason::LoadingLogs(self.log_load_progress()))
            }
            BrokerLifecycleState::PendingControlledShutdown
            | BrokerLifecycleState::ShuttingDown
            | BrokerLifecycleState::NotRunning => Err(NodeNotReadyReason::Stopping),
        }
    }

    /// The shard whose last turn is longest ago, if that is more than `limit`. Shards that have not started or
    /// have ended are not stalled.
    pub fn stalled_shard(&self, limit: Duration) -> Option<StalledShard> {
        let of_broker = self
            .shards
            .get()
            .into_iter()
            .flat_map(|it| (0..).map(Some).zip(&it.heartbeats));
        let heartbeats = of_broker.chain(self.voter.get().map(|it| (None, &it.heartbeat)));
        let running = heartbeats.filter_map(|(shard, heartbeat)| {
            let since_last_turn = heartbeat.since_last_turn()?;
            Some(StalledShard {
                shard,
                since_last_turn,
            })
        });
        let slowest = running.max_by_key(|it| it.since_last_turn);
        slowest.filter(|it| it.since_last_turn > limit)
    }

    /// The configuration. Once the shards run, it has the dynamic settings and a generated broker id.
    pub fn config(&self) -> Arc<ServerConfig> {
        let live = self.node().map(|node| node.published.config());
        live.unwrap_or_else(|| self.config.clone())
    }

    /// The metadata that clients get; `None` before the shards start.
    pub fn image(&self) -> Option<Arc<MetadataImage>> {
        Some(self.node()?.published.image())
    }

    /// The node's id; `None` before the shards start, since it may have to be generated.
    pub fn broker_id(&self) -> Option<BrokerId> {
        Some(self.node()?.broker_id)
    }

    /// The `min.insync.replicas` of a topic, which may be a default of this broker.
    pub fn min_insync_replicas(&self, image: &MetadataImage, topic: &str) -> usize {
        let config = self.node().map_or(&self.config, |node| &node.config);
        let broker = BrokerConfigDescriber::new(config, image);
        topic_settings(&broker, &image.topic_overrides(topic)).min_insync_replicas
    }

    /// Blocks until `holds` returns true, or for `timeout`, and returns its last result. It is called again
    /// whenever the state changes or the controller's first metadata arrives.
    pub fn wait_until(
        &self,
        timeout: Duration,
        holds: impl Fn(&NodeHealthAndMetricsSource) -> bool,
    ) -> bool {
        let began = std::time::Instant::now();
        loop {
            let known = *self.status();
            if holds(self) {
                return true;
            }
            match timeout.checked_sub(began.elapsed()) {
                Some(left) => self.wait_for_change_from(known, left),
                None => return false,
            }
        }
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
        assert!(!monitor.wait_until(Duration::ZERO, |it| it.readiness().is_ok()));
        std::thread::scope(|scope| {
            scope.spawn(|| monitor.on_controller_metadata());
            assert!(monitor.wait_until(Duration::from_secs(600), |it| it.readiness().is_ok()));
        });
        monitor.set_state(BrokerLifecycleState::PendingControlledShutdown);
        assert_eq!(monitor.readiness(), Err(NodeNotReadyReason::Stopping));
    }
}
