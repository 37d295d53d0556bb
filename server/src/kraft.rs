//! KRaft mode: this node as a broker under the controllers of a KRaft quorum, or as one of those.
//!
//! Controllers send brokers nothing. On the thread `kraft`, the `observer` copies their metadata log and builds
//! images of its committed records, and `lifecycle` registers the broker and sends its heartbeats. On the metadata
//! shard, `publish_images` gives the images to the shards, which take their roles from them, and
//! `watch_registrations` and `report_log_ends` find what the controller must be told. Both sides share `node/kraft_status`.
//!
//! With the controller role, the `voter` takes the observer's place, on the thread `controller`. The active controller's
//! decisions are written through `quorum_store`, and `controller_timers` makes those that no request asks for.

mod auto_join;
pub(crate) mod controller_timers;
pub(crate) mod describe_voters;
mod heartbeats;
pub(crate) mod isolation;
pub(crate) mod lifecycle;
mod lifecycle_connection;
pub(crate) mod observer;
pub(crate) mod preview;
pub(crate) mod publish_images;
pub(crate) mod quorum_store;
pub(crate) mod registration;
pub(crate) mod reload_controller_stores;
pub(crate) mod report_log_ends;
pub(crate) mod voter;
pub(crate) mod watch_log_comparisons;
pub(crate) mod watch_registrations;
