//! KRaft mode: this node as a broker under the controllers of a KRaft quorum, or as one of those.
//!
//! Controllers send brokers nothing. On the thread `kraft`, the `observer` copies their metadata log and builds
//! images of its committed records, and `lifecycle` registers the broker and sends its heartbeats. On the metadata
//! shard, `publish_images` gives the images to the shards, which take their roles from them, and
//! `watch_registrations`, `report_log_ends` and `probe_suspects` find what to report to the controller. Both sides share `node/state/kraft_status`.
//!
//! With the controller role, the `voter` takes the observer's place, on the thread `controller`. The active controller's
//! decisions are written through `quorum_store`, and `controller_timers` makes those that no request asks for. `demotions` has
//! the part of each role in taking a slow broker out of the way, and `balancer` moves replicas.

mod auto_join;
mod balancer;
pub mod controller_timers;
pub mod demotions;
pub mod describe_voters;
mod heartbeats;
pub mod isolation;
pub mod lifecycle;
mod lifecycle_connection;
pub mod observer;
pub mod preview;
pub mod probe_suspects;
pub mod publish_images;
pub mod quorum_store;
pub mod registration;
pub mod reload_controller_stores;
pub mod report_log_ends;
pub mod voter;
pub mod watch_log_comparisons;
pub mod watch_registrations;
