//! The node: one thread for each core, each with its own connections and partitions.
//!
//! - A produce request: `connection` → `request/frame` → `connection/dispatch` →
//!   `handle/records/produce` → `routing/scatter` (→ `shard/mail` to the owning shard) →
//!   `routing/append` → `partition` → engine, and back through `connection/reply_queue`.
//! - A fetch: `handle/records/fetch` → `routing/read` → log slices, which the connection sends from the
//!   files.
//! - A change to topics: `handle/topics` → `metadata/change` → `metadata/install` on every shard.

#![recursion_limit = "256"]

mod clock;
mod cluster;
pub mod config;
mod connection;
mod coordination;
mod directories;
mod entropy;
mod handle;
mod key_store;
mod links;
mod listeners;
pub mod logging;
mod maintenance;
mod metadata;
mod moving;
mod node;
mod partition;
mod request;
mod routing;
mod shard;
mod start;
mod stop;
#[cfg(test)]
mod tests;

pub use cluster::recovery::RecoveryProgress;
pub use start::recovery::{RecoverError, recover_zookeeper};
pub use start::{ServeError, serve};

const _: () = assert!(
    !replication::IS_DEFECTIVE || cfg!(all(feature = "bug-early-ack", debug_assertions)),
    "the features of chiplog-replication lose records"
);
