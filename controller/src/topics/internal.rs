//! The internal topics, which are created when a client first needs them.

use protocol::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE};

use crate::topics::create::NewTopic;

/// The broker's settings for internal topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InternalTopicSettings {
    /// `offsets.topic.num.partitions`.
    pub offsets_partitions: i32,
    /// `offsets.topic.replication.factor`.
    pub offsets_replication_factor: i16,
    /// `offsets.topic.segment.bytes`.
    pub offsets_segment_bytes: i32,
    /// `transaction.state.log.num.partitions`.
    pub transaction_partitions: i32,
    /// `transaction.state.log.replication.factor`.
    pub transaction_replication_factor: i16,
    /// `transaction.state.log.segment.bytes`.
    pub transaction_segment_bytes: i32,
    /// `transaction.state.log.min.isr`.
    pub transaction_min_isr: i32,
}

/// The topic to create when a client requests one that does not exist.
pub fn new_topic(name: &str, settings: &InternalTopicSettings) -> NewTopic {
    let mut topic = NewTopic::with_defaults(name);
    let mut set = |key: &str, value: &dyn ToString| {
        topic.configs.push((key.into(), Some(value.to_string())));
    };
    match name {
        CONSUMER_OFFSETS => {
            topic.partitions = settings.offsets_partitions;
            topic.replication_factor = settings.offsets_replication_factor;
            set("cleanup.policy", &"compact");
            set("compression.type", &"producer");
            set("segment.bytes", &settings.offsets_segment_bytes);
        }
        TRANSACTION_STATE => {
            topic.partitions = settings.transaction_partitions;
            topic.replication_factor = settings.transaction_replication_factor;
            set("cleanup.policy", &"compact");
            set("compression.type", &"uncompressed");
            set("min.insync.replicas", &settings.transaction_min_isr);
            set("segment.bytes", &settings.transaction_segment_bytes);
            set("unclean.leader.election.enable", &"false");
        }
        _ => {}
    }
    topic
}
