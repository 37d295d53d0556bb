//! Connections from this node to other brokers of its cluster.

pub mod backoff;
pub mod connection;
pub(crate) mod connection_shard;
pub mod endpoint;
pub mod probe;
