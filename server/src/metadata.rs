//! The cluster's metadata: its store, its changes, and how a new image reaches every shard.

pub(crate) mod assign_directories;
pub(crate) mod bootstrap_credentials;
pub(crate) mod change;
mod change_logging;
pub(crate) mod committed_image_feed;
mod cordons;
pub(crate) mod install_image;
pub(crate) mod kraft;
pub(crate) mod publish;
pub(crate) mod startup_records;
pub(crate) mod store;
#[cfg(test)]
mod testing;
