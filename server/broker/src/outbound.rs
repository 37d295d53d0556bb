//! Connections from this node to other brokers of its cluster.

pub mod backoff;
pub mod connection;
pub mod endpoint;
pub mod probe;
