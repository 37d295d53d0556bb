//! The decisions of a broker in ZooKeeper mode: how it applies its controller's requests, and its checks at start.
//!
//! The controller publishes changes, not records: they are converted to records here, so that a
//! broker's image is only ever changed by records.

mod assigned;
mod fence;
mod found_log;
mod last_seen;
mod published;
mod stopped;
mod topic_id;

pub use assigned::{AssignedPartition, AssignedTopic, assigned_topics};
pub use fence::{ControllerFence, RequestEpochs};
pub use found_log::{Finding, FoundLog, is_older_copy};
pub use last_seen::{LastSeen, Mismatch};
pub use published::{assigned_records, epoch_records, published_records};
pub use stopped::{StoppedPartition, stopped_partitions};
pub use topic_id::{shown_id, substitute_id};
