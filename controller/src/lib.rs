//! Decisions about cluster metadata, and the image on which they are made.
//!
//! A decision turns a request into records and a response (`topics`, `producer_ids`,
//! `alter_configs`, `quotas`, `scram`, `features`, [`directories`]; in standalone mode also
//! [`elections`], [`reassignments`] and [`brokers`]).
//! The caller commits the records to the metadata log, applies them to the image, and then sends the
//! response. A broker in ZooKeeper mode applies what its controller publishes ([`member`]).
//!
//! `zookeeper` reads and writes the metadata of a Kafka cluster with ZooKeeper; [`cluster_control`]
//! decides as the controller of such a cluster, which includes every leader fail-over.
//!
//! This crate reads no clock and does no I/O; randomness is passed in as `Draw`. Records have
//! KRaft's format, so that Kafka's tools can read the log.

pub mod adopt;
pub mod alter_configs;
pub mod base64;
pub mod bootstrap;
pub mod brokers;
pub mod client_metrics;
pub mod cluster_control;
pub mod config_key;
pub mod config_source;
pub mod config_values;
pub mod decision;
pub mod directories;
pub mod elections;
pub mod features;
pub mod image;
pub mod leadership;
pub mod member;
pub mod metadata_version;
pub mod placement;
pub mod producer_ids;
pub mod quotas;
pub mod reassignments;
pub mod record;
pub mod record_codec;
pub mod scram;
pub mod scram_formatter;
pub mod topic_config;
pub mod topic_name;
pub mod topics;
pub mod zookeeper;

#[cfg(test)]
mod testing;

pub use decision::{Decision, Draw, Messages, Refusal};
pub use image::Image;
pub use record::Record;
