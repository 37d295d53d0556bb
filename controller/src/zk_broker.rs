//! The decisions of a broker in ZooKeeper mode: how it applies its controller's requests, and its checks at start.
//!
//! The controller publishes changes, not records: they are converted to records here, so that a
//! broker's image is only ever changed by records.

mod epoch_fence;
mod leader_and_isr;
mod startup_log_check;
mod stop_replica;
mod substitute_topic_id;
mod update_metadata;
mod zookeeper_identity;

pub use epoch_fence::{ControlRequestEpochs, ControllerFence};
pub use leader_and_isr::{AssignedPartition, AssignedTopic, assigned_topics};
pub use startup_log_check::{LogAtStartup, StartupLogVerdict, is_older_copy};
pub use stop_replica::{PartitionToStop, stopped_partitions};
pub use substitute_topic_id::{substitute_id, wire_topic_id};
pub use update_metadata::{assigned_records, epoch_records, published_records};
pub use zookeeper_identity::{LastSeenZkState, ZkStateMismatch};
