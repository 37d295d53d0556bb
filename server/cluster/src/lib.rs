//! The cluster's metadata on this node: how it is changed and given to the shards (`metadata`), the requests to
//! the controller (`inter_broker`), and KRaft mode (`kraft`).
//!
//! A change of topics goes from `metadata/change` to `metadata/install_image` on every shard.

#![recursion_limit = "256"]
#![allow(
    missing_docs,
    reason = "items are public only for the other crates of the server"
)]

pub mod inter_broker;
pub mod kraft;
pub mod metadata;
