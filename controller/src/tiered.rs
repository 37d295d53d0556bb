//! Finds the topics with tiered storage (KIP-405), of which chiplog serves no replica.
//!
//! It would take the first local offset for the start of the log. Kafka's followers adopt their leader's log start,
//! and as leaders delete the remote segments below it.

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;
use protocol::topic_name;

use crate::decision::ApiError;
use crate::image::{ConfigOverrides, ConfigResourceType, MetadataImage};

const ENABLE: &str = "remote.storage.enable";

/// What an operator can do about replicas of tiered topics.
pub const WAY_OUT: &str = "Run Kafka on this node, or reassign the replicas to brokers that run Kafka. With KRaft you \
    can also delete the remote records: set remote.storage.enable=false and remote.log.delete.on.disable=true for the \
    topic while Kafka leads it. See docs/migrate-from-kafka.md";

/// Whether a topic is tiered. Kafka ignores the setting on its internal topics.
pub fn is_tiered(image: &MetadataImage, topic: &str) -> bool {
    is_set(&image.topic_overrides(topic), ENABLE) && can_be_tiered(topic)
}

/// The tiered topics of which a broker has replicas.
pub fn topics_on(image: &MetadataImage, broker: BrokerId) -> Vec<String> {
    let names = image.resources_with_overrides(ConfigResourceType::Topic);
    let tiered = names.filter(|name| is_tiered(image, name));
    tiered
        .filter_map(|name| image.topic(name))
        .filter(|topic| {
            topic
                .partitions
                .values()
                .any(|it| it.replicas.contains(&broker))
        })
        .map(|topic| topic.name.to_string())
        .collect()
}

/// As in Kafka, tiering ends only with the deletion of the remote records, and never with ZooKeeper (KIP-950).
pub(crate) fn check_change(
    image: &MetadataImage,
    topic: &str,
    after: &ConfigOverrides,
) -> Result<(), ApiError> {
    if !is_tiered(image, topic) || is_set(after, ENABLE) {
        return Ok(());
    }
    let text = if image.is_of_zookeeper() {
        "Tiered storage cannot be disabled for a topic in a cluster with ZooKeeper."
    } else if is_set(after, "remote.log.delete.on.disable") {
        return Ok(());
    } else {
        "Disabling tiered storage deletes the remote records. To do so, also set remote.log.delete.on.disable=true."
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, text))
}

fn can_be_tiered(topic: &str) -> bool {
    !topic_name::is_internal(topic) && topic != "__remote_log_metadata"
}

fn is_set(overrides: &ConfigOverrides, key: &str) -> bool {
    overrides
        .get(key)
        .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}
