//! The node: one thread for each core, each with its own connections and partitions.
//!
//! - A produce request: `connection` → `request/frame` → `connection/dispatch` →
//!   `handle/records/produce` → `shard_requests/split_by_shard` (→ `shard/messaging` to the owning shard) →
//!   `shard_requests/append_records` → `partition` → engine, and back through `connection/response_queue`.
//! - A fetch: `handle/records/fetch` → `shard_requests/fetch_records` → log slices, which the connection sends from the
//!   files.
//! - A change to topics: `handle/topics` → `metadata/change` → `metadata/install_image` on every shard.

#![recursion_limit = "256"]

mod admin;
mod authorizer;
mod clock;
mod connection;
mod coordination;
mod delegation_tokens;
mod directories;
mod entropy;
mod handle;
mod handlers;
mod inter_broker;
mod kraft;
mod listeners;
mod log_dir_moves;
pub mod logging;
mod maintenance;
mod metadata;
mod metrics;
pub mod monitor;
mod node;
mod partition;
mod quota;
mod request;
mod shard;
mod shard_requests;
mod share;
mod start;
mod stop;
mod tiered;
mod transaction;
mod transport;
mod zk;

pub use entropy::random_uuid;
pub use metadata::bootstrap_credentials::BootstrapScramCredentials;
pub use metadata::kraft::format_files::{
    encode_bootstrap_checkpoint, encode_initial_voters_snapshot,
};
pub use start::recover_quorum_command::{
    KraftQuorumRecovery, KraftQuorumRecoveryError, StoppedMetadataLogSummary,
};
pub use start::recover_zookeeper_command::{RecoverZooKeeperCommandError, recover_zookeeper};
pub use start::{BrokerStartOrRunError, prepare_process, serve};
pub use zk::offline_recovery::ZkMetadataRebuildProgress;

const _: () = assert!(
    !replication::IS_DEFECTIVE || cfg!(all(feature = "bug-early-ack", debug_assertions)),
    "the features of chiplog-replication lose records"
);
const _: () = assert!(
    !raft::IS_DEFECTIVE,
    "the features of chiplog-raft lose records"
);
