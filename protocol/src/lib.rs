//! Kafka's wire format: ids, error codes, primitives, messages, record batches, the table of APIs.
//! Also what clients and nodes must agree on: names of topics, types of settings, metadata versions.
//!
//! This crate converts between bytes and values, and does no I/O. Decoded bytes come from the
//! network and are not trusted: decoding a frame allocates at most a small multiple of its size.

pub mod api;
pub mod balancer;
pub mod base64;
pub mod batch;
pub mod checksum;
pub mod compression;
pub mod config_key;
pub mod config_values;
pub mod demotion;
pub mod error;
pub mod ids;
pub mod legacy_record_set;
pub mod log_entry;
pub mod messages;
pub mod metadata_version;
pub mod records;
pub mod scram_formatter;
pub mod topic_name;
pub mod wire;
