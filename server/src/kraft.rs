//! KRaft mode: this node as a broker under the controllers of a KRaft quorum.
//!
//! Controllers send brokers nothing. On the thread `kraft`, the `observer` copies their metadata log and builds
//! images of its committed records, and `lifecycle` registers the broker and sends its heartbeats. On the metadata
//! shard, `publish_images` gives the images to the shards, which take their roles from them, and
//! `watch_registrations` finds what the controller must be told. Both sides share `node/kraft_status`.

mod heartbeats;
pub(crate) mod lifecycle;
mod lifecycle_connection;
pub(crate) mod observer;
pub(crate) mod publish_images;
pub(crate) mod registration;
pub(crate) mod reload_controller_stores;
pub(crate) mod watch_registrations;
