//! The cluster's metadata: its store, its changes, and how a new image reaches every shard.

pub(crate) mod change;
pub(crate) mod install;
mod kraft;
pub(crate) mod placement;
pub(crate) mod producer_ids;
pub(crate) mod publish;
mod reports;
pub(crate) mod start_up;
pub(crate) mod store;
#[cfg(test)]
mod testing;
