//! What `eligible.leader.replicas.version` 1 requires of `min.insync.replicas` (KIP-966).
//!
//! A replica is eligible because no leader commits without it, so all leaders and the controller must apply the same
//! minimum. It is therefore in the metadata: as the cluster's default or for a topic, and never for a single broker.

use protocol::error::ErrorCode;

use crate::decision::ApiError;
use crate::image::{ConfigResourceType, ELR_VERSION, MetadataImage};
use crate::kraft_control::leaderless::drop_outdated_eligible;
use crate::partition_change::TargetReplicasLeaderAndIsr;
use crate::partition_change::candidate_lists::CandidateLists;
use crate::partition_change::candidates_in_image::default_min_insync_replicas;
use crate::record::{ClearElrRecord, MetadataRecord, PartitionChangeRecord, config_record};

/// The name of the setting, for brokers and for topics.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// Completes `records`, which set levels of features, with what a change of this one needs: the settings before them,
/// and the lists in their other fields after them. `own_minimum` is the setting in the controller's file.
pub fn with_feature_change(
    image: &MetadataImage,
    records: Vec<MetadataRecord>,
    own_minimum: usize,
) -> Vec<MetadataRecord> {
    let Some(level) = level_in(&records) else {
        return records;
    };
    let mut all = match level {
        0 => Vec::new(),
        _ => safety_records(image, own_minimum),
    };
    all.extend(records);
    all.extend(drop_outdated_eligible(&applied(image, &all)));
    all
}

/// Completes the records that begin a log with the cluster's default, if they turn the feature on.
pub fn with_first_minimum(
    mut bootstrap: Vec<MetadataRecord>,
    own_minimum: usize,
) -> Vec<MetadataRecord> {
    if level_in(&bootstrap) > Some(0) {
        bootstrap.push(default_record(own_minimum));
    }
    bootstrap
}

/// The records that follow the changes of settings in `records`: a ClearElrRecord for each change of the minimum.
///
/// Kafka stops there, and a partition without a leader then needs an unclean election. So the candidates that the new
/// minimum has not outdated are listed again.
pub fn after_settings(image: &MetadataImage, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let clear = |record: &MetadataRecord| match record {
        MetadataRecord::Config(it) if it.name == MIN_INSYNC_REPLICAS && image.has_elr() => {
            let is_of_topic = it.resource_type == ConfigResourceType::Topic as i8;
            Some(clear_record(if is_of_topic {
                &it.resource_name
            } else {
                ""
            }))
        }
        _ => None,
    };
    let mut following: Vec<_> = records.iter().filter_map(clear).collect();
    if following.is_empty() {
        return following;
    }
    let changed = applied(image, records);
    let cleared = applied(&changed, &following);
    for (topic, index, now) in changed.degraded_partitions() {
        let left = cleared
            .topic_by_id(topic.id)
            .and_then(|it| it.partition(index));
        let left = CandidateLists::of(left.expect("no partition was removed"));
        let target = TargetReplicasLeaderAndIsr::unchanged(now);
        let lists = CandidateLists::after(&target, &changed, topic.id, now);
        if lists != left {
            following.push(MetadataRecord::PartitionChange(PartitionChangeRecord {
                partition_id: index.0,
                topic_id: topic.id,
                ..lists.changes_from(&left)
            }));
        }
    }
    following
}

/// Ends the lists of a topic, or with an empty name those of all topics.
pub(crate) fn clear_record(topic: &str) -> MetadataRecord {
    let topic_name = topic.to_owned().into();
    MetadataRecord::ClearElr(ClearElrRecord { topic_name })
}

/// Whether a setting stays when AlterConfigs replaces all others. Kafka refuses every such request that omits it.
pub fn is_required(image: &MetadataImage, kind: ConfigResourceType, key: &str) -> bool {
    kind == ConfigResourceType::Broker && key == MIN_INSYNC_REPLICAS && image.has_elr()
}

/// Refuses a minimum for one broker, and the removal of the cluster's default, whose `broker` is empty.
pub(crate) fn check_broker_setting(
    image: &MetadataImage,
    broker: &str,
    key: &str,
    value: Option<&str>,
) -> Result<(), ApiError> {
    let text = match (broker, value) {
        _ if key != MIN_INSYNC_REPLICAS || !image.has_elr() => return Ok(()),
        ("", Some(_)) => return Ok(()),
        ("", None) => "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
        _ => "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, text))
}

/// The records that put the minimum into the metadata, if it is not there. Unlike in Kafka, the controller's file does
/// not lower a minimum that all brokers apply.
pub fn safety_records(image: &MetadataImage, own_minimum: usize) -> Vec<MetadataRecord> {
    let kind = ConfigResourceType::Broker;
    let is_set = |name: &&str| {
        image
            .overrides(kind, name)
            .contains_key(MIN_INSYNC_REPLICAS)
    };
    let mut records = Vec::new();
    if !is_set(&"") {
        let brokers = Vec::from_iter(image.brokers().map(|it| it.id));
        let of_brokers = default_min_insync_replicas(image, &brokers);
        records.push(default_record(own_minimum.max(of_brokers)));
    }
    let brokers = image
        .resources_with_overrides(kind)
        .filter(|it| !it.is_empty());
    let removed = |name| config_record((kind, name), MIN_INSYNC_REPLICAS, None);
    records.extend(brokers.filter(is_set).map(removed));
    records
}

fn default_record(minimum: usize) -> MetadataRecord {
    let resource = (ConfigResourceType::Broker, "");
    config_record(resource, MIN_INSYNC_REPLICAS, Some(&minimum.to_string()))
}

fn level_in(records: &[MetadataRecord]) -> Option<i16> {
    records.iter().rev().find_map(|record| match record {
        MetadataRecord::FeatureLevel(it) if it.name == ELR_VERSION => Some(it.feature_level),
        _ => None,
    })
}

fn applied(image: &MetadataImage, records: &[MetadataRecord]) -> MetadataImage {
    let mut image = image.clone();
    for record in records {
        let applied = image.apply(record);
        applied.expect("a record that was decided on the image applies to it");
    }
    image
}
