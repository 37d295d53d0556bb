//! The internal topics, which are created when a client first needs them.

use protocol::topic_name::{
    CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE,
};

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
    /// `share.coordinator.state.topic.*`.
    pub share: ShareTopicSettings,
    /// `rlmm.config.remote.log.metadata.topic.*`, if tiered storage is on.
    pub remote_log: Option<RemoteLogTopicSettings>,
}

/// The settings of `__remote_log_metadata`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteLogTopicSettings {
    /// `num.partitions`.
    pub partitions: i32,
    /// `replication.factor`.
    pub replication_factor: i16,
    /// `min.isr`.
    pub min_isr: i16,
    /// `retention.ms`.
    pub retention_ms: i64,
}

/// The settings of `__share_group_state`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareTopicSettings {
    /// `num.partitions`.
    pub partitions: i32,
    /// `replication.factor`, if it is set.
    pub replication_factor: Option<i16>,
    /// `min.isr`, if it is set.
    pub min_isr: Option<i32>,
    /// `segment.bytes`.
    pub segment_bytes: i32,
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
        SHARE_GROUP_STATE => {
            // Kafka's defaults are lowered to those of the other two topics, so that the file of a small cluster needs no new key.
            let share = settings.share;
            let replicas = share
                .replication_factor
                .unwrap_or(settings.offsets_replication_factor.min(3));
            let min_isr = settings.transaction_min_isr.min(2).min(replicas.into());
            topic.partitions = share.partitions;
            topic.replication_factor = replicas;
            set("cleanup.policy", &"delete");
            set("compression.type", &"producer");
            set("min.insync.replicas", &share.min_isr.unwrap_or(min_isr));
            // Kafka leaves this to the broker's default, which would delete the state of idle groups.
            set("retention.bytes", &-1);
            set("retention.ms", &-1);
            set("segment.bytes", &share.segment_bytes);
        }
        REMOTE_LOG_METADATA => {
            if let Some(remote_log) = settings.remote_log {
                topic.partitions = remote_log.partitions;
                topic.replication_factor = remote_log.replication_factor;
                set("cleanup.policy", &"delete");
                set("min.insync.replicas", &remote_log.min_isr);
                set("retention.ms", &remote_log.retention_ms);
                // Kafka leaves these to the broker's defaults. A lost record hides a segment whose local copies are deleted.
                set("flush.messages", &1);
                set("retention.bytes", &-1);
                set("unclean.leader.election.enable", &"false");
            }
        }
        _ => {}
    }
    topic
}
