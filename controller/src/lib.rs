//! Decisions about cluster metadata, and the image on which they are made.
//!
//! A decision turns a request into records and a response (`topics`, `producer_ids`, [`acls`],
//! `alter_configs`, `quotas`, `scram`, [`delegation_tokens`], `features`, [`replica_directories`]; without ZooKeeper also
//! [`elect_leaders`], [`reassignments`] and [`unregister_broker`]).
//! The caller commits the records to the metadata log, applies them to the image, and then sends the
//! response. A broker in ZooKeeper mode applies what its controller publishes ([`zk_broker`]).
//! [`kraft_control`] has what only the active controller of a KRaft quorum decides. [`balance`] plans moves of replicas.
//!
//! `zookeeper` reads and writes the metadata of a Kafka cluster with ZooKeeper; [`zk_control`]
//! decides as the controller of such a cluster, which includes every leader fail-over. All kinds of controller
//! choose leaders and ISRs by [`partition_rules`].
//!
//! This crate reads no clock and does no I/O; randomness is passed in as `RandomSource`. Records have
//! KRaft's format, so that Kafka's tools can read the log.

pub mod acls;
pub mod adopt_logs;
pub mod alter_configs;
pub mod balance;
mod client_metrics;
pub mod config_source;
pub mod cordons;
pub mod decision;
pub mod delegation_tokens;
pub mod elect_leaders;
pub mod elr;
pub mod fail_over;
pub mod features;
pub mod group_config;
pub mod image;
pub mod kraft_control;
pub mod newer_logs;
pub mod partition_change;
mod partition_invariants;
pub mod partition_rules;
mod placement;
pub mod producer_ids;
pub mod quotas;
pub mod reassignments;
pub mod record;
pub mod record_codec;
pub mod release_levels;
pub mod replica_directories;
pub mod scram;
pub mod standalone_bootstrap;
pub mod tiered;
pub mod topic_config;
pub mod topics;
pub mod unregister_broker;
pub mod zk_broker;
pub mod zk_control;
pub mod zookeeper;

#[cfg(test)]
mod testing;

pub use decision::{ApiError, ErrorMessageBudget, MetadataRecordsAndResponse, RandomSource};
pub use image::MetadataImage;
pub use placement::{ReplicaPlacementBroker, ZkReplicaPlanner};
pub use record::MetadataRecord;
