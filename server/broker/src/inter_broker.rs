//! Connections from this node to other brokers of its cluster.

pub mod backoff;
pub mod broker_connection;
pub mod endpoint;
