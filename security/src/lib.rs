//! Encryption and authentication for both ends of a connection: the node, the tools and the benchmark.
//!
//! Must not know the node's runtime, its metadata or its logs.

pub mod key_store;
pub mod principal;
pub mod secret;
