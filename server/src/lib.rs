//! The node as a whole: its start and stop, its coordinators, its background work, and the handlers of all APIs
//! other than Produce and Fetch.
//!
//! It puts together the data path (the crate `broker`), the cluster's metadata (`cluster`) and ZooKeeper mode
//! (`zk_mode`). `handle/apis` has a row for each API, and `start` the steps of a start in each mode.

#![recursion_limit = "256"]

mod admin;
mod coordination;
mod handle;
mod log_dir_moves;
mod maintenance;
pub mod monitor;
mod reconfigure_listeners;
mod share;
mod start;
mod stop;
mod tiered;

pub use cluster::metadata::bootstrap_credentials::BootstrapScramCredentials;
pub use cluster::metadata::kraft::format_files::{
    encode_bootstrap_checkpoint, encode_initial_voters_snapshot,
};
pub use node::entropy::random_uuid;
pub use start::recover_quorum_command::{
    KraftQuorumRecovery, KraftQuorumRecoveryError, StoppedMetadataLogSummary,
};
pub use start::recover_zookeeper_command::{RecoverZooKeeperCommandError, recover_zookeeper};
pub use start::{BrokerStartOrRunError, prepare_process, serve};
pub use zk_mode::offline_recovery::ZkMetadataRebuildProgress;

const _: () = assert!(
    !replication::IS_DEFECTIVE || cfg!(all(feature = "bug-early-ack", debug_assertions)),
    "the features of chiplog-replication lose records"
);
const _: () = assert!(
    !raft::IS_DEFECTIVE,
    "the features of chiplog-raft lose records"
);
