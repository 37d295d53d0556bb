//! APIs for topics and their partitions.

mod change_deadline;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod delete_topics;
mod deletion_authorizer;
pub(crate) mod describe_topic_partitions;
pub(crate) mod metadata;
pub(crate) mod reachable_brokers;
