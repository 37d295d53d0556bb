//! What all threads of a node share (`state`), its log directories, the counters of metrics, quotas and traffic, and the audit log.
//!
//! Must not know shards, connections or partitions' logs at work: the crate `broker` has those.

#![allow(
    missing_docs,
    reason = "items are public only for the other crates of the server"
)]

pub mod audit;
pub mod clock;
pub mod delegation_tokens;
pub mod directories;
pub mod entropy;
pub mod metrics;
pub mod quota;
pub mod state;
pub mod traffic;

pub use state::SharedNodeState;
pub use state::partition_key::TopicIdPartition;
