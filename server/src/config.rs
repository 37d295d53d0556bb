//! The configuration of the node: Kafka's `server.properties`, read once at startup.
//!
//! `file` reads it, `keys` is the table of its keys, `listeners` parses addresses, and `load` creates the
//! typed [`ServerConfig`], with `connections`, `coordinators` and `metadata_log` for parts of it.
//! `unsupported_features` rejects what chiplog lacks, `warnings` and `misspelled_keys` name what is ignored,
//! `zk_mode_hints` detects a forgotten `zookeeper.connect`, `dynamic` applies settings that are changed at
//! run time, `zookeeper` has the settings of ZooKeeper mode and `zookeeper_tls` those of its connections,
//! `describe` serves DescribeConfigs, and `topic_log` derives the configuration of a log.
//!
//! Nothing here opens a socket or a data directory. Invariant: a `ServerConfig` is completely validated; no
//! later step rejects a value.

pub mod connections;
pub mod coordinators;
pub mod describe;
pub mod dynamic;
mod file;
pub mod keys;
pub mod listeners;
pub mod load;
pub mod metadata_log;
mod misspelled_keys;
pub mod replication;
pub mod request_versions;
pub mod secret;
pub mod throttled_replicas;
pub mod topic_log;
mod unsupported_features;
mod warnings;
pub mod zk_controller;
pub mod zk_mode_hints;
pub mod zookeeper;
pub mod zookeeper_tls;

use std::path::PathBuf;
use std::time::Duration;

pub use controller::config_values::ConfigValues;
use controller::topics::internal::InternalTopicSettings;
use protocol::ids::{BrokerId, Uuid};

pub use connections::ConnectionSettings;
pub use coordinators::{GroupSettings, TransactionSettings};
pub use engine::config::BatchValidationLevel;
pub use listeners::{ListenerEndpoint, SecurityProtocol};
pub use load::ConfigError;
pub use metadata_log::MetadataLogSettings;
pub use replication::ReplicationSettings;
pub use request_versions::InterBrokerVersions;
pub use zk_controller::ControllerSettings;
pub use zookeeper::ZooKeeperSettings;
pub use zookeeper_tls::ZooKeeperTls;

/// The configuration of a node. Field names are Kafka's keys; sizes are in bytes.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// All keys that are set, for DescribeConfigs.
    pub values: ConfigValues,
    /// Warnings for the operator, such as unknown keys.
    pub warnings: Vec<String>,

    /// `node.id` or `broker.id`; 0 if neither is set. In ZooKeeper mode a missing id is generated at startup.
    pub node_id: BrokerId,
    /// The ZooKeeper cluster that the node belongs to; `None` if it is standalone.
    pub zookeeper: Option<ZooKeeperSettings>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `listeners`: the addresses to bind. An empty host is all addresses.
    pub listeners: Vec<ListenerEndpoint>,
    /// `advertised.listeners`, by default `listeners`. An empty host and port 0 are replaced when
    /// the listeners are bound (`advertised`).
    pub advertised_listeners: Vec<ListenerEndpoint>,
    /// `log.dirs` or `log.dir`; at least one, without duplicates.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`.
    pub metadata_log_dir: Option<PathBuf>,
    /// `chiplog.lost.log.dirs`: the ids of log directories that will not return.
    pub lost_log_dirs: Vec<Uuid>,

    /// `num.shards`; `None` is one for each core.
    pub num_shards: Option<usize>,
    /// `chiplog.io`; `None` chooses the best available interface.
    pub kernel_interface: Option<ring::IoInterface>,
    /// `chiplog.segment.writes=inline`: shards may wait for a disk when they append.
    pub inline_segment_writes: bool,
    /// `chiplog.validation`: how thoroughly batches of clients are checked.
    pub validation: BatchValidationLevel,

    /// `queued.max.request.bytes`; `None` derives it from the available memory.
    pub queued_max_request_bytes: Option<usize>,
    /// `socket.request.max.bytes`.
    pub socket_request_max_bytes: usize,
    /// `socket.send.buffer.bytes`; `None` uses the system's default.
    pub socket_send_buffer_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` uses the system's default.
    pub socket_receive_buffer_bytes: Option<usize>,
    /// `socket.listen.backlog.size`.
    pub socket_listen_backlog_size: u32,
    /// `connections.max.idle.ms`; `None` never closes idle connections.
    pub connections_max_idle: Option<Duration>,
    /// The limits on the number and rate of connections.
    pub connections: ConnectionSettings,
    /// `fetch.max.bytes`.
    pub fetch_max_bytes: usize,
    /// `max.incremental.fetch.session.cache.slots`.
    pub max_incremental_fetch_session_cache_slots: usize,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,

    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `auto.create.topics.enable`.
    pub auto_create_topics_enable: bool,
    /// `delete.topic.enable`.
    pub delete_topic_enable: bool,
    /// The settings of the internal topics.
    pub internal_topics: InternalTopicSettings,

    /// `num.replica.alter.log.dirs.threads`, or the number of `log_dirs`.
    pub num_replica_alter_log_dirs_threads: usize,
    /// `num.recovery.threads.per.data.dir`.
    pub num_recovery_threads_per_data_dir: usize,
    /// `log.retention.check.interval.ms`.
    pub log_retention_check_interval: Duration,
    /// `log.initial.task.delay.ms`.
    pub log_initial_task_delay: Duration,
    /// `log.cleaner.enable`.
    pub log_cleaner_enable: bool,
    /// `log.cleaner.dedupe.buffer.size`.
    pub log_cleaner_dedupe_buffer_size: usize,
    /// `log.cleaner.threads`.
    pub log_cleaner_threads: usize,
    /// `log.cleaner.io.buffer.size`.
    pub log_cleaner_io_buffer_size: usize,
    /// `log.cleaner.io.buffer.load.factor`.
    pub log_cleaner_io_buffer_load_factor: f64,
    /// `log.cleaner.backoff.ms`.
    pub log_cleaner_backoff: Duration,
    /// `log.cleaner.io.max.bytes.per.second`.
    pub log_cleaner_io_max_bytes_per_second: f64,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub replica_high_watermark_checkpoint_interval: Duration,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`, which can only be set at run time.
    pub replica_alter_log_dirs_io_max_bytes_per_second: u64,
    /// The settings of replication between brokers.
    pub replication: ReplicationSettings,
    /// The settings that apply while this broker is the controller in ZooKeeper mode.
    pub controller: ControllerSettings,

    /// The metadata log and its snapshots.
    pub metadata_log: MetadataLogSettings,
    /// The settings of the group coordinator.
    pub groups: GroupSettings,
    /// The settings of the transaction coordinator.
    pub transactions: TransactionSettings,
    /// `producer.id.expiration.check.interval.ms`.
    pub producer_id_expiration_check_interval: Duration,
}
