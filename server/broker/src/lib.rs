//! The data path: shards with their connections and partitions, Produce, Fetch and the replica fetcher.
//!
//! - A produce request: `connection` → `request/frame` → `connection/dispatch` → `produce` (→ `shard/lists` to the owning
//!   shard) → `shard_requests/append_records` → `partition` → engine, and back through `request/response_queue`.
//! - A fetch: `fetch` → `shard_requests/fetch_records` → slices of logs, which the connection sends without copying.
//! - A follower: `replica_fetcher` → `partition/append_as_follower`.
//!
//! Must not know controllers, coordinators or other handlers. It reaches them through `handlers` and
//! `shard/role_change_hooks`, which the server implements.

#![recursion_limit = "256"]
#![allow(
    missing_docs,
    reason = "items are public only for the other crates of the server"
)]

pub mod audit;
pub mod authorizer;
pub mod connection;
pub mod fetch;
pub mod handlers;
pub mod leader_hints;
pub mod listeners;
pub mod outbound;
pub mod partition;
pub mod partition_walker;
pub mod peers;
pub mod produce;
pub mod replica_fetcher;
pub mod request;
pub mod request_fields;
pub mod shard;
pub mod shard_requests;
pub mod transaction;
pub mod transactional_append;
pub mod transport;
