//! What the HTTP port and the console know of a node: [`NodeStatus`], and the types that it returns. `traffic` has what
//! the console and the tools ask of each broker.
//!
//! Must not know the node's code, so that a change there does not rebuild them. The server's `monitor` implements the trait.

mod console_listener;
pub mod console_tickets;
mod metadata_source;
mod state;
mod tiered;
pub mod traffic;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use config::ServerConfig;
use controller::MetadataImage;
use engine::TopicPartition;
use metrics::MetricSamplesOfScrape;
use protocol::demotion::Demotion;
use protocol::ids::{BrokerId, Uuid};
use replication::restart_checks::{BrokerInSyncReport, BrokerSafeToStopReport};
use security::sasl::SaslMechanism;
use security::tls::TlsServerContext;

pub use console_listener::{
    WebConsoleClusterMode, WebConsoleKafkaListener, WebConsoleUnusableListenerError,
};
pub use metadata_source::{ControllerDisks, MetadataSourceState, QuorumReplicas};
pub use state::{
    BrokerLifecycleState, NodeMetadataNotCurrentError, NodeNotReadyReason, ShardUnresponsiveError,
    StalledShard, StartupLogLoadProgress,
};
pub use tiered::{CopyWait, TieredPartition};

/// What brokers know the console by, also in their logs and quotas.
pub const CONSOLE_CLIENT_ID: &str = "chiplog-console";
/// The error beside the results of its DescribeLogDirs without topics, from a broker that ZooKeeper does not respond to.
pub const NO_ZOOKEEPER: protocol::error::ErrorCode = protocol::error::ErrorCode::BrokerNotAvailable;

/// What other threads know of the node, from before its start until after its end. No method blocks unless it
/// says so.
pub trait NodeStatus: Send + Sync {
    /// Makes the node run the timers that metrics need. To be called before the node starts.
    fn enable_metrics(&self);

    /// Reports the certificate that the HTTP port uses from now on, for the series of its expiry.
    fn set_http_certificate(&self, tls: &TlsServerContext);

    /// Where the node is between its start and its end.
    fn state(&self) -> BrokerLifecycleState;

    /// How many of the logs in the directories were loaded at the start.
    fn log_load_progress(&self) -> StartupLogLoadProgress;

    /// Whether the node serves clients: its logs are loaded and their directory exists, its listeners accept, and in a
    /// cluster it has received the controller's metadata once. It does not depend on ZooKeeper, the KRaft
    /// quorum or other brokers after that, unless it is cut off from all of them.
    fn readiness(&self) -> Result<(), NodeNotReadyReason>;

    /// The shard whose last turn is longest ago, if that is more than `limit`. Shards that have not started or
    /// have ended are not stalled.
    fn stalled_shard(&self, limit: Duration) -> Option<StalledShard>;

    /// The configuration. Once the shards run, it has the dynamic settings and a generated broker id.
    fn config(&self) -> Arc<ServerConfig>;

    /// The metadata that clients get; `None` before the shards start.
    fn image(&self) -> Option<Arc<MetadataImage>>;

    /// The node's id; `None` before the shards start, since it may have to be generated.
    fn broker_id(&self) -> Option<BrokerId>;

    /// The `min.insync.replicas` of a topic, which may be a default of this broker.
    fn min_insync_replicas(&self, image: &MetadataImage, topic: &str) -> usize;

    /// Blocks until `holds` returns true, or for `timeout`, and returns its last result. It is called again
    /// whenever the state changes or the controller's first metadata arrives.
    fn wait_until(&self, timeout: Duration, holds: &dyn Fn() -> bool) -> bool;

    /// Collects all series. While the shards do not run there are only those of the process and of its state.
    /// It changes no value, so several Prometheus servers see the same. Blocks.
    ///
    /// # Errors
    /// If a shard does not respond within 5 s.
    fn scrape(&self) -> Result<MetricSamplesOfScrape, ShardUnresponsiveError>;

    /// Whether the replicas of this node are in sync, except those that a reassignment is adding. Blocks.
    fn in_sync_report(&self) -> Result<BrokerInSyncReport, NodeMetadataNotCurrentError>;

    /// What stopping this node now would do to its partitions and to the quorum. Blocks.
    fn safe_to_stop_report(&self) -> Result<BrokerSafeToStopReport, NodeMetadataNotCurrentError>;

    /// The broker that is demoted for being slow, as far as this one knows.
    fn demotion(&self) -> Option<Demotion>;

    /// What the controller's balancer is doing.
    fn balancer(&self) -> protocol::balancer::Status;

    /// Sends a request to ZooKeeper or to the leader of the quorum, which may be silent for `timeout`. Blocks.
    ///
    /// # Errors
    /// If a shard does not respond within 5 s.
    fn ask_metadata_source(
        &self,
        timeout: Duration,
    ) -> Result<MetadataSourceState, ShardUnresponsiveError>;

    /// Reports on the tiered partitions that this node leads. Blocks.
    ///
    /// # Errors
    /// The report, if a partition has an error, or if its remote segments are not known.
    fn tiering_report(&self) -> Result<String, String>;

    /// The partitions of one topic or of all, sorted. Blocks.
    ///
    /// # Errors
    /// If a shard does not respond within 5 s.
    fn tiered_partitions(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<TieredPartition>, ShardUnresponsiveError>;

    /// The size of the readable remote segments of any partition of the cluster; `None` if they are not known.
    fn remote_bytes(&self, topic: Uuid, partition: i32) -> Option<u64>;

    /// The partitions of which this node has set records aside, each with the directory and the size of those records.
    fn set_aside(&self) -> Vec<(TopicPartition, PathBuf, u64)>;

    /// The listener named `wanted`, or else the best one.
    fn console_listener(
        &self,
        wanted: Option<&str>,
    ) -> Result<WebConsoleKafkaListener, WebConsoleUnusableListenerError>;

    /// The mechanisms of [`Self::console_listener`], which are known while the node starts too.
    fn console_mechanisms(
        &self,
        wanted: Option<&str>,
    ) -> Result<Vec<SaslMechanism>, WebConsoleUnusableListenerError>;

    /// Whether the HTTP port or a listener is bound or advertised under this name.
    fn is_own_host_name(&self, host: &str) -> bool;
}
