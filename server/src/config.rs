//! The configuration of the node: Kafka's `server.properties`, read once at startup.
//!
//! `file` reads it, `combine_sources` adds overrides and defaults, and `providers` resolves references.
//! `keys` is the table of its keys, `listeners` parses addresses, and `load` creates the
//! typed [`ServerConfig`], with `connections`, `coordinators` and `metadata_log` for parts of it.
//! `listener_security` has the TLS and SASL settings of each listener, and `http` those of the HTTP port.
//! `stored_passwords` decrypts those of dynamic settings, and `delegation_tokens` has the key of tokens.
//! `unapplied_security` rejects settings whose loss would weaken a listener.
//! `unsupported_features` rejects what chiplog lacks, `warnings` and `misspelled_keys` name what is ignored,
//! `zk_mode_hints` detects a forgotten `zookeeper.connect`, `dynamic` applies settings that are changed at
//! run time, `zookeeper` has the settings of ZooKeeper mode and `zookeeper_tls` those of its connections,
//! `kraft` has those of KRaft mode and `kraft_controller` those of its controller role,
//! `describe` serves DescribeConfigs, and `topic_log` derives the configuration of a log.
//!
//! Nothing here opens a socket, or changes a data directory. Invariant: a `ServerConfig` is completely validated; no
//! later step rejects a value.

pub(crate) mod authorizer;
mod cluster_id;
mod combine_sources;
pub(crate) mod connections;
pub(crate) mod coordinators;
pub(crate) mod delegation_tokens;
pub(crate) mod describe;
pub(crate) mod dynamic;
mod file;
pub mod http;
pub(crate) mod keys;
pub(crate) mod kraft;
pub(crate) mod kraft_controller;
pub(crate) mod listener_security;
pub(crate) mod listeners;
pub(crate) mod load;
mod logging_format;
pub(crate) mod metadata_log;
mod metric_reporters;
pub mod metrics_collection;
mod misspelled_keys;
mod node_storage;
mod providers;
mod quota_windows;
pub(crate) mod replication;
pub(crate) mod request_versions;
pub(crate) mod stored_passwords;
pub(crate) mod throttled_replicas;
pub(crate) mod topic_log;
mod unapplied_security;
mod unsupported_features;
mod warnings;
pub(crate) mod zk_controller;
pub(crate) mod zk_mode_hints;
pub(crate) mod zookeeper;
pub(crate) mod zookeeper_tls;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use controller::topics::internal::InternalTopicSettings;
pub(crate) use protocol::config_values::ValidatedConfigValues;
use protocol::ids::{BrokerId, Uuid};
use security::properties_file::ConfigKeySourceLocations;

pub(crate) use authorizer::AuthorizerSettings;
pub use cluster_id::CLUSTER_ID_KEY;
pub use combine_sources::{ConfigOverrideWithOrigin, is_known_key};
pub(crate) use connections::ConnectionLimitSettings;
pub(crate) use coordinators::{ConsumerGroupAndOffsetSettings, TransactionSettings};
pub(crate) use engine::config::BatchValidationLevel;
pub(crate) use kraft::KraftBrokerSettings;
pub use kraft::is_in_kraft_mode;
pub(crate) use listeners::ListenerEndpoint;
pub use load::ConfigError;
pub use logging_format::LogLineFormat;
pub(crate) use metadata_log::MetadataLogSettings;
pub use node_storage::{KraftControllerAdvertisedListener, NodeStorageSettings};
pub(crate) use quota_windows::QuotaWindowDurations;
pub(crate) use replication::ReplicationSettings;
pub(crate) use request_versions::ReplicaFetcherRequestVersions;
pub(crate) use zk_controller::ZkControllerSettings;
pub(crate) use zookeeper::ZooKeeperSettings;
pub(crate) use zookeeper_tls::ZooKeeperTlsSettings;

/// Whether each shard is pinned to a CPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShardPinningMode {
    /// Where the node has its CPUs to itself.
    Auto,
    Always,
    Never,
}

/// The configuration of a node. Field names are Kafka's keys; sizes are in bytes.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// All keys that are set, for DescribeConfigs.
    pub(crate) values: ValidatedConfigValues,
    /// Warnings for the operator, such as unknown keys.
    pub(crate) warnings: Vec<String>,
    /// Where the keys are set. It is empty if dynamic settings apply.
    pub(crate) origins: ConfigKeySourceLocations,

    /// `node.id` or `broker.id`; 0 if neither is set. In ZooKeeper mode a missing id is generated at startup.
    pub(crate) node_id: BrokerId,
    /// The ZooKeeper cluster that the node belongs to; `None` in the other modes.
    pub(crate) zookeeper: Option<ZooKeeperSettings>,
    /// The KRaft quorum whose broker the node is; `None` in the other modes.
    pub(crate) kraft: Option<KraftBrokerSettings>,
    /// Encrypts dynamic passwords for ZooKeeper; `None` in the other modes.
    pub(crate) password_codec: Option<Arc<stored_passwords::DynamicConfigPasswordCodec>>,
    /// `None` without `delegation.token.secret.key`.
    pub(crate) delegation_tokens: Option<delegation_tokens::DelegationTokenSettings>,
    /// `chiplog.cluster.id`, for the new log directories of a standalone node.
    pub(crate) cluster_id: Option<String>,
    pub(crate) rack: Option<String>,
    /// `None` if there is no authorizer: then every client may do everything.
    pub(crate) authorizer: Option<AuthorizerSettings>,
    /// `listeners`: the addresses to bind. An empty host is all addresses.
    pub(crate) listeners: Vec<ListenerEndpoint>,
    /// `advertised.listeners`, by default `listeners`. An empty host and port 0 are replaced when
    /// the listeners are bound (`advertised`).
    pub(crate) advertised_listeners: Vec<ListenerEndpoint>,
    /// The TLS and SASL settings of each of `listeners`.
    pub(crate) listener_security: listener_security::ListenerSecurityMap,
    /// The HTTP port: metrics, probes and the console.
    pub http: http::HttpPortSettings,
    /// `log.dirs` or `log.dir`; at least one, without duplicates.
    pub(crate) log_dirs: Vec<PathBuf>,
    pub(crate) metadata_log_dir: Option<PathBuf>,
    /// `chiplog.lost.log.dirs`: the ids of log directories that will not return.
    pub(crate) lost_log_dirs: Vec<Uuid>,

    /// `num.shards`; `None` is one for each core.
    pub(crate) num_shards: Option<usize>,
    /// `chiplog.pin.shards`.
    pub(crate) pin_shards: ShardPinningMode,
    /// `chiplog.io`; `None` chooses the best available interface.
    pub(crate) kernel_interface: Option<ring::KernelIoInterfaceKind>,
    /// `chiplog.segment.writes=inline`: shards may wait for a disk when they append.
    pub(crate) inline_segment_writes: bool,
    /// `chiplog.validation`: how thoroughly batches of clients are checked.
    pub(crate) validation: BatchValidationLevel,

    /// `queued.max.request.bytes`; `None` derives it from the available memory.
    pub(crate) queued_max_request_bytes: Option<usize>,
    pub(crate) socket_request_max_bytes: usize,
    /// `socket.send.buffer.bytes`; `None` uses the system's default.
    pub(crate) socket_send_buffer_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` uses the system's default.
    pub(crate) socket_receive_buffer_bytes: Option<usize>,
    pub(crate) socket_listen_backlog_size: u32,
    /// `connections.max.idle.ms`; `None` never closes idle connections.
    pub(crate) connections_max_idle: Option<Duration>,
    pub(crate) connections: ConnectionLimitSettings,
    pub(crate) quota_windows: QuotaWindowDurations,
    pub(crate) fetch_max_bytes: usize,
    pub(crate) max_incremental_fetch_session_cache_slots: usize,
    pub(crate) request_timeout: Duration,

    pub(crate) num_partitions: i32,
    pub(crate) default_replication_factor: i16,
    pub(crate) auto_create_topics_enable: bool,
    pub(crate) delete_topic_enable: bool,
    pub(crate) internal_topics: InternalTopicSettings,

    /// `num.replica.alter.log.dirs.threads`, or the number of `log_dirs`.
    pub(crate) num_replica_alter_log_dirs_threads: usize,
    pub(crate) num_recovery_threads_per_data_dir: usize,
    pub(crate) log_retention_check_interval: Duration,
    pub(crate) log_initial_task_delay: Duration,
    pub(crate) log_cleaner_enable: bool,
    pub(crate) log_cleaner_dedupe_buffer_size: usize,
    pub(crate) log_cleaner_threads: usize,
    pub(crate) log_cleaner_io_buffer_size: usize,
    pub(crate) log_cleaner_io_buffer_load_factor: f64,
    pub(crate) log_cleaner_backoff: Duration,
    pub(crate) log_cleaner_io_max_bytes_per_second: f64,
    pub(crate) replica_high_watermark_checkpoint_interval: Duration,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`, which can only be set at run time.
    pub(crate) replica_alter_log_dirs_io_max_bytes_per_second: u64,
    pub(crate) replication: ReplicationSettings,
    /// The settings that apply while this broker is the controller in ZooKeeper mode.
    pub(crate) controller: ZkControllerSettings,

    /// The metadata log and its snapshots.
    pub(crate) metadata_log: MetadataLogSettings,
    pub(crate) groups: ConsumerGroupAndOffsetSettings,
    pub(crate) transactions: TransactionSettings,
    pub(crate) producer_id_expiration_check_interval: Duration,
}
