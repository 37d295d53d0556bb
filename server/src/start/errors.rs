//! The errors with which a node does not start, or ends early.

use broker::listeners::accept::BindError;
use cluster::metadata::store::MetadataStoreStartupError;
use node::directories::LogDirectoriesError;
use zk_mode::join_cluster::JoinClusterError;

const DYNAMIC_SECURITY_HINT: &str =
    ". Settings of this listener were set at run time, and take precedence over the file";

/// Why the node could not start, or ended early.
#[derive(Debug, thiserror::Error)]
pub enum BrokerStartOrRunError {
    /// The configured kernel interface is not available.
    #[error(transparent)]
    Ring(#[from] ring::UringSetupError),
    /// An address cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The stores or logins of a listener cannot be loaded.
    #[error("{error}{}", if *.is_dynamic { DYNAMIC_SECURITY_HINT } else { "" })]
    ListenerSecurity {
        /// The listener, the key and the cause.
        error: config::ConfigError,
        /// Whether some of the listener's settings are not those of the file.
        is_dynamic: bool,
    },
    /// The listeners that were set at run time cannot be opened.
    #[error(
        "{error}. It was set at run time, and is in ZooKeeper at /config/brokers/{broker}. To use the \
         listeners of the file, remove it there: kafka-configs.sh --zookeeper SERVERS --entity-type brokers \
         --entity-name {broker} --alter --delete-config {keys}"
    )]
    DynamicListener {
        /// The id of this broker.
        broker: protocol::ids::BrokerId,
        /// The dynamic settings of its listeners, separated by commas.
        keys: String,
        /// Why the dynamic listener settings are refused.
        error: config::ConfigError,
    },
    /// A password in ZooKeeper that a listener needs cannot be decrypted.
    #[error(transparent)]
    StoredPassword(config::ConfigError),
    /// The node cannot serve its data.
    #[error("{0}. No file was changed")]
    Unsupported(#[from] super::unsupported::Unsupported),
    /// The settings of the store are incomplete.
    #[error("tiered storage: {0}")]
    Store(#[from] remote::Error),
    /// A log directory cannot be used.
    #[error(transparent)]
    Directories(#[from] LogDirectoriesError),
    /// The cluster's metadata cannot be read or written.
    #[error(transparent)]
    Metadata(#[from] MetadataStoreStartupError),
    /// The node cannot join its cluster.
    #[error(transparent)]
    Join(#[from] JoinClusterError),
    /// The broker cannot join its KRaft cluster, or cannot stay in it.
    #[error("{0}")]
    Kraft(String),
    /// The file of the audit log cannot be used.
    #[error("chiplog.audit.log.file={}: {source}", .file.display())]
    Audit {
        /// The value of the setting.
        file: std::path::PathBuf,
        /// Why it cannot be opened.
        source: std::io::Error,
    },
    /// Signals or threads are not available.
    #[error("{what}: {source}")]
    System {
        /// The operation that failed, as the error message names it.
        what: &'static str,
        /// The error of the operating system.
        source: std::io::Error,
    },
}
