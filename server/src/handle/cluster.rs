//! APIs for the cluster: brokers, the metadata quorum, elections, log directories, and the requests of
//! a controller.

pub(crate) mod alter_replica_log_dirs;
pub(crate) mod api_versions;
pub(crate) mod describe_cluster;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_quorum;
mod describe_traffic;
pub(crate) mod elect_leaders;
pub(crate) mod envelope;
pub(crate) mod leader_and_isr;
pub(crate) mod partition_reassignments;
pub(crate) mod raft_voters;
pub(crate) mod requests_to_controller;
pub(crate) mod stop_replica;
pub(crate) mod unregister_broker;
pub(crate) mod unregister_controller;
pub(crate) mod update_features;
pub(crate) mod update_metadata;
