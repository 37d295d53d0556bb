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
//! `kraft` has those of KRaft mode and `kraft_controller` those of its controller role, `tiering` those of tiered storage,
//! `describe` serves DescribeConfigs, and `topic_log` derives the configuration of a log.
//!
//! Nothing here opens a socket, or changes a data directory. Invariant: a `ServerConfig` is completely validated; no
//! later step rejects a value.

#![expect(
    missing_docs,
    reason = "fields have the names of the keys that `keys` describes"
)]

pub mod audit;
pub mod authorizer;
mod cluster_id;
mod combine_sources;
pub mod connections;
mod consumer_groups;
pub mod coordinators;
mod cordons;
pub mod delegation_tokens;
pub mod describe;
pub mod dynamic;
mod file;
pub mod http;
pub mod keys;
pub mod kraft;
pub mod kraft_controller;
pub mod listener_security;
pub mod listeners;
pub mod load;
mod logging_format;
pub mod metadata_log;
mod metric_reporters;
pub mod metrics_collection;
mod misspelled_keys;
mod node_storage;
mod providers;
mod quota_windows;
pub mod replication;
pub mod request_versions;
mod share_groups;
pub mod stored_passwords;
mod streams_groups;
pub mod throttled_replicas;
pub mod tiering;
pub mod topic_log;
mod unapplied_security;
mod unsupported_features;
mod warnings;
pub mod zk_controller;
pub mod zk_mode_hints;
pub mod zookeeper;
pub mod zookeeper_tls;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use controller::topics::internal::InternalTopicSettings;
pub use protocol::config_values::ValidatedConfigValues;
use protocol::ids::{BrokerId, Uuid};
use security::properties_file::ConfigKeySourceLocations;

pub use authorizer::AuthorizerSettings;
pub use cluster_id::CLUSTER_ID_KEY;
pub use combine_sources::{ConfigOverrideWithOrigin, is_known_key};
pub use connections::ConnectionLimitSettings;
pub use consumer_groups::{ConsumerGroupSettings, GroupNumber};
pub use coordinators::{ConsumerGroupAndOffsetSettings, TransactionSettings};
pub use engine::config::BatchValidationLevel;
pub use keys::FORMAT_RELEASE_DEFAULT;
pub use kraft::KraftBrokerSettings;
pub use kraft::is_in_kraft_mode;
pub use listeners::ListenerEndpoint;
pub use load::ConfigError;
pub use logging_format::LogLineFormat;
pub use metadata_log::MetadataLogSettings;
pub use node_storage::{
    FIRST_USERS_KEY, FIRST_VOTERS_KEY, KraftControllerAdvertisedListener, NodeStorageSettings,
};
pub use quota_windows::QuotaWindowDurations;
pub use replication::{BalanceSettings, ReplicationSettings};
pub use request_versions::ReplicaFetcherRequestVersions;
pub use share_groups::{ShareCoordinatorSettings, ShareGroupSettings};
pub use streams_groups::StreamsGroupSettings;
pub use tiering::TieringConfig;
pub use zk_controller::ZkControllerSettings;
pub use zookeeper::ZooKeeperSettings;
pub use zookeeper_tls::ZooKeeperTlsSettings;

/// Whether each shard is pinned to a CPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardPinningMode {
    /// Where the node has its CPUs to itself.
    Auto,
    Always,
    Never,
}

/// The configuration of a node. Field names are Kafka's keys; sizes are in bytes.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// All keys that are set, for DescribeConfigs.
    pub values: ValidatedConfigValues,
    /// Warnings for the operator, such as unknown keys.
    pub warnings: Vec<String>,
    /// Where the keys are set. It is empty if dynamic settings apply.
    pub origins: ConfigKeySourceLocations,

    /// `node.id` or `broker.id`; 0 if neither is set. In ZooKeeper mode a missing id is generated at startup.
    pub node_id: BrokerId,
    /// The ZooKeeper cluster that the node belongs to; `None` in the other modes.
    pub zookeeper: Option<ZooKeeperSettings>,
    /// The KRaft quorum whose broker the node is; `None` in the other modes.
    pub kraft: Option<KraftBrokerSettings>,
    /// Encrypts dynamic passwords for ZooKeeper; `None` in the other modes.
    pub password_codec: Option<Arc<stored_passwords::DynamicConfigPasswordCodec>>,
    /// `None` without `delegation.token.secret.key`.
    pub delegation_tokens: Option<delegation_tokens::DelegationTokenSettings>,
    /// `None` without `chiplog.audit.log.file`.
    pub audit: Option<audit::AuditSettings>,
    /// `chiplog.cluster.id`, for the new log directories of a standalone node.
    pub cluster_id: Option<String>,
    pub rack: Option<String>,
    /// `None` if there is no authorizer: then every client may do everything.
    pub authorizer: Option<AuthorizerSettings>,
    /// `listeners`: the addresses to bind. An empty host is all addresses.
    pub listeners: Vec<ListenerEndpoint>,
    /// `advertised.listeners`, by default `listeners`. An empty host and port 0 are replaced when
    /// the listeners are bound (`advertised`).
    pub advertised_listeners: Vec<ListenerEndpoint>,
    /// The TLS and SASL settings of each of `listeners`.
    pub listener_security: listener_security::ListenerSecurityMap,
    /// The HTTP port: metrics, probes and the console.
    pub http: http::HttpPortSettings,
    /// `log.dirs` or `log.dir`; at least one, without duplicates.
    pub log_dirs: Vec<PathBuf>,
    /// `cordoned.log.dirs`: those of `log_dirs` that get no new logs.
    pub cordoned_log_dirs: Vec<PathBuf>,
    pub metadata_log_dir: Option<PathBuf>,
    /// `chiplog.lost.log.dirs`: the ids of log directories that will not return.
    pub lost_log_dirs: Vec<Uuid>,

    /// `num.shards`; `None` is one for each core.
    pub num_shards: Option<usize>,
    /// `chiplog.pin.shards`.
    pub pin_shards: ShardPinningMode,
    /// `chiplog.io`; `None` chooses the best available interface.
    pub kernel_interface: Option<ring::KernelIoInterfaceKind>,
    /// `chiplog.segment.writes=inline`: shards may wait for a disk when they append.
    pub inline_segment_writes: bool,
    /// `chiplog.journal`.
    pub journal: engine::journal::Setting,
    /// `chiplog.durable.acks`.
    pub has_durable_acks: bool,
    /// `chiplog.validation`: how thoroughly batches of clients are checked.
    pub validation: BatchValidationLevel,

    /// `queued.max.request.bytes`; `None` derives it from the available memory.
    pub queued_max_request_bytes: Option<usize>,
    pub socket_request_max_bytes: usize,
    /// `socket.send.buffer.bytes`; `None` uses the system's default.
    pub socket_send_buffer_bytes: Option<usize>,
    /// Whether that is set, and so applies to distant peers too.
    pub is_send_buffer_fixed: bool,
    /// `socket.receive.buffer.bytes`; `None` uses the system's default.
    pub socket_receive_buffer_bytes: Option<usize>,
    pub socket_listen_backlog_size: u32,
    /// `connections.max.idle.ms`; `None` never closes idle connections.
    pub connections_max_idle: Option<Duration>,
    pub connections: ConnectionLimitSettings,
    pub quota_windows: QuotaWindowDurations,
    pub fetch_max_bytes: usize,
    pub max_incremental_fetch_session_cache_slots: usize,
    pub request_timeout: Duration,

    pub num_partitions: i32,
    pub default_replication_factor: i16,
    pub auto_create_topics_enable: bool,
    pub delete_topic_enable: bool,
    pub internal_topics: InternalTopicSettings,

    /// `num.replica.alter.log.dirs.threads`, or the number of `log_dirs`.
    pub num_replica_alter_log_dirs_threads: usize,
    pub num_recovery_threads_per_data_dir: usize,
    pub log_retention_check_interval: Duration,
    pub log_initial_task_delay: Duration,
    pub log_cleaner_enable: bool,
    pub log_cleaner_dedupe_buffer_size: usize,
    pub log_cleaner_threads: usize,
    pub log_cleaner_io_buffer_size: usize,
    pub log_cleaner_io_buffer_load_factor: f64,
    pub log_cleaner_backoff: Duration,
    pub log_cleaner_io_max_bytes_per_second: f64,
    pub replica_high_watermark_checkpoint_interval: Duration,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`, which can only be set at run time.
    pub replica_alter_log_dirs_io_max_bytes_per_second: u64,
    pub replication: ReplicationSettings,
    /// The settings that apply while this broker is the controller in ZooKeeper mode.
    pub controller: ZkControllerSettings,

    /// `None` without `remote.log.storage.system.enable`, and on a node that is only a controller.
    pub tiering: Option<TieringConfig>,

    /// The metadata log and its snapshots.
    pub metadata_log: MetadataLogSettings,
    pub groups: ConsumerGroupAndOffsetSettings,
    pub transactions: TransactionSettings,
    pub producer_id_expiration_check_interval: Duration,
}
