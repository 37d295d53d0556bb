//! The cluster's metadata: its store, its changes, and how a new image reaches every shard.

pub mod assign_directories;
pub mod bootstrap_credentials;
pub mod change;
pub mod change_logging;
pub mod committed_image_feed;
mod cordons;
pub(crate) mod install_image;
pub mod kraft;
pub mod publish;
pub mod startup_records;
pub mod store;
#[cfg(test)]
mod testing;
